//! `conclave demo`: four organizations, one ledger, and every fault that it promises to survive.

mod audience;
mod data;
mod price;
mod stage;
mod story;
mod traitor;

use clap::Args;
use conclave_config::ExitCode;
use std::io::IsTerminal as _;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::cluster::processes;
use super::output::{Failure, print};
use story::Story;

/// Arguments of `demo`.
#[derive(Debug, Args)]
#[command(after_help = "\
Starts four replicas of four organizations on this machine, and imports a data set: Debian's
ieee-data, or a generated one where that is not installed. Then it reads it as each organization,
proves a write offline, kills the primary under load, brings replicas back after a crash and after
the loss of a disk, finds a flipped byte in a ledger, and proves who lied when a replica does. At the
end it shows what that costs, and what a lie does where only crashes are tolerated. Takes about a
minute, uses a directory of its own, and leaves nothing running.")]
pub(super) struct Demo {
    /// Imports a part of the data only
    #[arg(long)]
    fast: bool,
    /// Keeps the cluster's directory, with homes, keys, ledgers and logs
    #[arg(long)]
    keep: bool,
    /// Tells the story on a page in your browser, step by step, and then lets you break the cluster there
    #[arg(long)]
    pub(super) view: bool,
    /// Where to serve that page
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0", requires = "view")]
    listen: SocketAddr,
}

impl Demo {
    pub(super) async fn run(self) -> Result<ExitCode, Failure> {
        let binary = processes::node_binary()?;
        let directory =
            tempfile::Builder::new().prefix("conclave-demo-").tempdir().map_err(|error| {
                Failure::new(ExitCode::Io, format!("cannot make a directory: {error}"))
            })?;
        // Declared before the story and so dropped after it: the replicas must have ended before their directory is
        // removed.
        let (path, _removed_at_the_end) = if self.keep {
            (directory.keep(), None)
        } else {
            (PathBuf::from(directory.path()), Some(directory))
        };
        let story = Story::new(&binary, &path, self.fast);
        let told = if self.view {
            story.show(self.listen, std::io::stdout().is_terminal()).await
        } else {
            story.tell().await
        };
        if self.keep {
            print(format!("the cluster's files are in {}\n", path.display()).as_bytes())?;
        }
        told.map(|()| ExitCode::Ok)
    }
}
