//! `archive init`: writes the marker of a replica's archive.

use super::Place;
use crate::commands::CommandError;
use crate::commands::ledger::{Home, unreadable};
use crate::storage::OpenError;
use conclave_config::ExitCode;
use conclave_config::archive::Location;
use conclave_config::files::sync_parent;
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::ledger::{floor, lowest, stored_block};
use serde_json::{Value, json};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Init {
    /// The replica's home. It may be running.
    #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
    home: PathBuf,
    /// Begin above the old blocks that the replica has not fetched, if no peer has them.
    #[arg(long)]
    above_gap: bool,
}

impl Init {
    pub(super) fn run(self) -> Result<Vec<(&'static str, Value)>, CommandError> {
        let (home, place) = (Home::load(&self.home)?, Place::of_home(&self.home)?);
        let wanted = self.first_block(&home)?;
        if let Location::Folder(path) = &place.0 {
            make_folder(path)?;
        }
        let (store, cluster) = (place.store(Some(&self.home))?, home.genesis.cluster());
        let first =
            conclave_archive::init(&store, cluster, wanted).map_err(|it| place.fault(it))?;
        Ok(vec![
            ("archive", json!(place.0.to_string())),
            ("cluster", json!(cluster)),
            ("first_block", json!(first)),
        ])
    }

    fn first_block(&self, home: &Home) -> Result<Sequence, CommandError> {
        let ledger = match home.ledger() {
            Err(CommandError::Open(OpenError::Missing { .. })) => return Ok(Sequence(1)),
            opened => opened?,
        };
        let (floor, lowest) =
            (floor(&ledger).map_err(unreadable)?, lowest(&ledger).map_err(unreadable)?);
        if lowest <= floor {
            return Ok(floor);
        }
        if !self.above_gap {
            let message = format!(
                "the replica lacks blocks below {lowest}; wait until it has fetched them, or if no peer has them, add --above-gap"
            );
            return Err(CommandError::new(ExitCode::Refused, message));
        }
        // A transferred state comes with only the header of its block.
        Ok(if stored_block(&ledger, lowest).is_ok() { lowest } else { lowest.next() })
    }
}

/// Makes no parent, which may be the place of a disk that is not mounted.
fn make_folder(path: &Path) -> Result<(), CommandError> {
    match std::fs::create_dir(path).and_then(|()| sync_parent(path)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(CommandError::new(
            ExitCode::Io,
            format!("cannot make the folder {}: {error}", path.display()),
        )),
        Ok(()) | Err(_) => Ok(()),
    }
}
