//! HTTP, for the few pages that a node serves.

use crate::wait;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

/// Longest answer that is read, in bytes. A page has a few kilobytes.
const PAGE_BYTES_MAX: u64 = 4 << 20;
const TIMEOUT: Duration = Duration::from_secs(5);

/// Fetches a page: its status code and body.
///
/// # Errors
/// If nothing answers there, or the answer is no HTTP.
pub fn get(address: SocketAddr, path: &str) -> Result<(u16, String), String> {
    request("GET", address, path, "", "", TIMEOUT)
}

/// Posts JSON, and returns the status code and body of the response. A post cannot be repeated, so it waits longer.
///
/// # Errors
/// As [`get`].
pub fn post(address: SocketAddr, path: &str, json: &str) -> Result<(u16, String), String> {
    request("POST", address, path, "", json, wait::DEADLINE)
}

/// As [`post`], with an idempotency key.
///
/// # Errors
/// As [`get`].
pub fn post_once(
    address: SocketAddr,
    path: &str,
    key: &str,
    json: &str,
) -> Result<(u16, String), String> {
    request("POST", address, path, &format!("Idempotency-Key: {key}\r\n"), json, wait::DEADLINE)
}

/// Puts JSON if a header's condition holds, such as `If-Match: "7"`.
///
/// # Errors
/// As [`get`].
pub fn put_if(
    address: SocketAddr,
    path: &str,
    condition: &str,
    json: &str,
) -> Result<(u16, String), String> {
    request("PUT", address, path, &format!("{condition}\r\n"), json, wait::DEADLINE)
}

fn request(
    method: &str,
    address: SocketAddr,
    path: &str,
    headers: &str,
    json: &str,
    timeout: Duration,
) -> Result<(u16, String), String> {
    let failed = |error: std::io::Error| format!("{method} {address}{path}: {error}");
    let mut stream = TcpStream::connect_timeout(&address, TIMEOUT).map_err(failed)?;
    stream.set_read_timeout(Some(timeout)).map_err(failed)?;
    let request = format!(
        "{method} {path} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\nContent-Type: application/json\r\n\
         {headers}Content-Length: {}\r\n\r\n{json}",
        json.len()
    );
    stream.write_all(request.as_bytes()).map_err(failed)?;
    let mut answer = String::new();
    stream.take(PAGE_BYTES_MAX).read_to_string(&mut answer).map_err(failed)?;
    let (head, body) = answer
        .split_once("\r\n\r\n")
        .ok_or_else(|| format!("{method} {address}{path}: no end of headers in {answer:?}"))?;
    let code = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    Ok((
        code.ok_or_else(|| format!("{method} {address}{path}: no status in {head:?}"))?,
        body.into(),
    ))
}
