//! `conclave-node transfer-leadership`: makes another replica lead, for example before work on this one's machine.

use super::{CommandError, own_replica};
use crate::http::leadership::{NAMED_PATH, NamedTransfer, PATH, Transfer};
use conclave_config::home::node_config::NodeHome;
use conclave_protocol::types::ReplicaId;
use std::io::Write as _;
use std::path::PathBuf;
use std::time::Duration;

/// Longer than the replica itself waits.
const PATIENCE: Duration = Duration::from_secs(10);

/// Lets another replica lead, if the one of this home does, and says which. Writes go on meanwhile.
#[derive(Clone, Debug, clap::Args)]
pub struct TransferLeadershipArgs {
    /// The home of the replica that leads, on the machine where it runs.
    #[arg(long, env = "CONCLAVE_HOME", value_name = "DIR")]
    home: PathBuf,
    /// The id of the replica that should lead. It then stays for ten minutes, even if it is far from the others.
    #[arg(long, value_name = "ID", value_parser = parse_id)]
    to: Option<u16>,
}

/// Gives the order and prints who leads.
///
/// # Errors
/// When the replica does not run, does not lead, or nobody takes over.
pub fn run(args: TransferLeadershipArgs) -> Result<(), CommandError> {
    let home = NodeHome::load(&args.home)?;
    let (key, cluster) = (&home.key, &home.cluster);
    let response = match args.to.map(ReplicaId) {
        Some(to) => {
            own_replica::post(&home, NAMED_PATH, &NamedTransfer::new(to, key, cluster), PATIENCE)
        }
        None => own_replica::post(&home, PATH, &Transfer::new((), key, cluster), PATIENCE),
    }?;
    writeln!(std::io::stdout().lock(), "{}", response.text())?;
    Ok(())
}

fn parse_id(text: &str) -> Result<u16, &'static str> {
    text.parse().map_err(|_| "expected the number of a replica, as `conclave members` lists it")
}
