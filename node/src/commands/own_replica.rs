//! Gives an order to the running replica of a home, or asks for its status, over HTTP.

use super::CommandError;
use conclave_config::ExitCode;
use conclave_config::home::node_config::NodeHome;
use serde::Serialize;
use std::io::{self, BufRead as _, BufReader, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// The longest wait for a connection.
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);

/// The most that is read of a response's head, and of a body that is one line of text. Bytes.
const TEXT_BYTES_MAX: u64 = 64 << 10;

/// A response whose head has been read.
pub(super) struct Response {
    head: String,
    /// The body, which ends with the connection.
    pub(super) body: BufReader<TcpStream>,
}

impl Response {
    /// The status code.
    pub(super) fn code(&self) -> Option<&str> {
        self.head.split(' ').nth(1)
    }

    /// The value of a header, whose name is given in lower case.
    pub(super) fn header(&self, name: &str) -> Option<&str> {
        self.head.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
    }

    /// The body as a line of text, as far as it arrives.
    pub(super) fn text(self) -> String {
        let mut text = Vec::new();
        let _ = self.body.take(TEXT_BYTES_MAX).read_to_end(&mut text);
        String::from_utf8_lossy(&text).trim().to_owned()
    }
}

/// Posts an order. `silence_max` is the longest wait for the next bytes of the response.
///
/// # Errors
/// When the replica serves no HTTP, cannot be reached, or refuses.
pub(super) fn post(
    home: &NodeHome,
    path: &str,
    order: &impl Serialize,
    silence_max: Duration,
) -> Result<Response, CommandError> {
    let Some(address) = home.config.http_address else {
        let message = "this command reaches the replica over HTTP: set http_address in node.toml";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    };
    let order = serde_json::to_string(order).expect("an order has numbers and a signature");
    let response = exchange(address, "POST", path, &order, silence_max).map_err(|error| {
        let message = format!("cannot reach the replica at {address}: {error}; is it running?");
        CommandError::new(ExitCode::Unreachable, message)
    })?;
    let refusal = match response.code() {
        Some("200") => return Ok(response),
        Some("404") => {
            "the replica runs an earlier release; start it again with this one".to_owned()
        }
        _ => response.text(),
    };
    Err(CommandError::new(ExitCode::Refused, refusal))
}

/// The replica's `/status`; `None` if it does not respond with one.
pub(super) fn status(address: SocketAddr, silence_max: Duration) -> Option<serde_json::Value> {
    serde_json::from_str(&exchange(address, "GET", "/status", "", silence_max).ok()?.text()).ok()
}

/// Sends one request, and reads the head of its response.
pub(super) fn exchange(
    address: SocketAddr,
    method: &str,
    path: &str,
    body: &str,
    silence_max: Duration,
) -> io::Result<Response> {
    let mut stream = TcpStream::connect_timeout(&address, CONNECT_TIME_MAX)?;
    stream.set_read_timeout(Some(silence_max))?;
    // HTTP/1.0 has no chunked encoding, so a body of unknown length arrives as it is.
    let request = format!(
        "{method} {path} HTTP/1.0\r\nHost: {address}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(request.as_bytes())?;
    let (mut head, mut body) = (String::new(), BufReader::new(stream));
    let mut lines = (&mut body).take(TEXT_BYTES_MAX);
    while !head.ends_with("\r\n\r\n") {
        if lines.read_line(&mut head)? == 0 {
            return Err(io::Error::other("the connection ended without a response"));
        }
    }
    Ok(Response { head, body })
}
