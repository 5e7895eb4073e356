//! `conclave-node probe`: the health check of an image that has no HTTP client.

use super::{CommandError, own_replica};
use conclave_config::ExitCode;
use conclave_config::home::node_config::NodeConfig;
use std::io::Write as _;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

/// The longest wait for the response.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// Asks a replica or a gateway whether it is ready.
#[derive(Clone, Debug, clap::Args)]
pub struct ProbeArgs {
    /// The replica's home.
    #[arg(long, env = "CONCLAVE_HOME", value_name = "DIR", required_unless_present = "address")]
    home: Option<PathBuf>,
    /// Ask this HTTP address instead, such as a gateway's.
    #[arg(long, value_name = "IP:PORT")]
    address: Option<SocketAddr>,
    /// Ask only whether the process responds.
    #[arg(long)]
    live: bool,
}

/// Prints `ok` if the process is ready.
///
/// # Errors
/// Why it is not. The exit code is always 1, because Docker defines no other for a health check that fails.
pub fn run(args: ProbeArgs) -> Result<(), CommandError> {
    ask(args).map_err(|reason| CommandError::new(ExitCode::Error, reason))?;
    Ok(writeln!(std::io::stdout(), "ok")?)
}

fn ask(args: ProbeArgs) -> Result<(), String> {
    let address = match (args.address, args.home) {
        (None, Some(home)) => NodeConfig::load(home).map_err(|it| it.to_string())?.http_address,
        (address, _) => address,
    };
    let address = address.ok_or("a probe needs HTTP: set http_address in node.toml")?;
    let path = if args.live { "/livez" } else { "/readyz" };
    let response = own_replica::exchange(address, "GET", path, "", SILENCE_MAX)
        .map_err(|error| format!("no response from {address}: {error}"))?;
    match response.code() {
        Some("200") => Ok(()),
        _ => Err(format!("not ready: {}", response.text())),
    }
}
