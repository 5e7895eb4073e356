//! `conclave-node transfer-leadership`: makes another replica lead, for example before work on this one's machine.

use super::CommandError;
use crate::http::leadership::{Order, PATH};
use conclave_config::ExitCode;
use conclave_config::node_config::NodeHome;
use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::path::PathBuf;
use std::time::Duration;

/// Longer than the replica itself waits.
const PATIENCE: Duration = Duration::from_secs(10);

/// An answer is one line. Bytes.
const ANSWER_BYTES_MAX: u64 = 64 << 10;

/// Lets another replica lead, if the one of this home does, and says which. Writes go on meanwhile.
#[derive(Clone, Debug, clap::Args)]
pub struct TransferLeadershipArgs {
    /// The home of the replica that leads, on the machine where it runs.
    #[arg(long, env = "CONCLAVE_HOME", value_name = "DIR")]
    home: PathBuf,
}

/// Gives the order and prints who leads.
///
/// # Errors
/// When the replica does not run, does not lead, or nobody takes over.
pub fn run(args: TransferLeadershipArgs) -> Result<(), CommandError> {
    let home = NodeHome::load(&args.home)?;
    let Some(address) = home.config.http_address else {
        let message = "this command reaches the replica over HTTP: set http_address in node.toml";
        return Err(CommandError::new(ExitCode::InvalidInput, message));
    };
    let order = Order::new(&home.key, &home.cluster);
    let order = serde_json::to_string(&order).expect("a number and a signature");
    let answer = post(address, &order).map_err(|error| {
        let message = format!("cannot reach the replica at {address}: {error}; is it running?");
        CommandError::new(ExitCode::Unreachable, message)
    })?;
    let (head, body) = answer.split_once("\r\n\r\n").unwrap_or((&answer, ""));
    if head.split(' ').nth(1) != Some("200") {
        return Err(CommandError::new(ExitCode::Refused, body.trim()));
    }
    writeln!(std::io::stdout().lock(), "{}", body.trim())?;
    Ok(())
}

fn post(address: SocketAddr, body: &str) -> Result<String, std::io::Error> {
    let mut stream = TcpStream::connect_timeout(&address, PATIENCE)?;
    stream.set_read_timeout(Some(PATIENCE))?;
    write!(
        stream,
        "POST {PATH} HTTP/1.1\r\nHost: {address}\r\nConnection: close\r\n\
         Content-Type: application/json\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )?;
    let mut answer = String::new();
    stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer)?;
    Ok(answer)
}
