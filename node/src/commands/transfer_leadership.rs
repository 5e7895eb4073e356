//! `conclave-node transfer-leadership`: makes another replica lead, for example before work on this one's machine.

use super::{CommandError, own_replica};
use crate::http::leadership::{PATH, Transfer};
use conclave_config::home::node_config::NodeHome;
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
}

/// Gives the order and prints who leads.
///
/// # Errors
/// When the replica does not run, does not lead, or nobody takes over.
pub fn run(args: TransferLeadershipArgs) -> Result<(), CommandError> {
    let home = NodeHome::load(&args.home)?;
    let order = Transfer::new((), &home.key, &home.cluster);
    let response = own_replica::post(&home, PATH, &order, PATIENCE)?;
    writeln!(std::io::stdout().lock(), "{}", response.text())?;
    Ok(())
}
