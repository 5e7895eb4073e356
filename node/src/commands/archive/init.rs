//! `archive init`: writes the marker of a replica's archive.

use super::ArchiveLocation;
use crate::commands::ledger::{Home, unreadable};
use crate::commands::{CommandError, tell};
use crate::storage::OpenError;
use conclave_archive::ArchivePresence;
use conclave_config::ExitCode;
use conclave_config::archive::Location;
use conclave_config::files::sync_parent;
use conclave_ledger::blocks::{floor, lowest, stored_block};
use conclave_protocol::types::Sequence;
use serde_json::{Value, json};
use std::fs::DirBuilder;
use std::io::ErrorKind;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};

#[derive(Clone, Debug, clap::Args)]
pub(super) struct Init {
    /// The replica's home. It may be running.
    #[arg(long, value_name = "DIR", env = "CONCLAVE_HOME")]
    home: PathBuf,
    /// Begin although the replica has pruned old blocks, or lacks some.
    #[arg(long)]
    without_old_blocks: bool,
}

impl Init {
    pub(super) fn run(self) -> Result<Vec<(&'static str, Value)>, CommandError> {
        let (home, place) = (Home::load(&self.home)?, ArchiveLocation::of_home(&self.home)?);
        let (cluster, store) = (home.genesis.cluster(), || place.store(Some(&self.home)));
        let found = match &place.0 {
            Location::Folder(path) if !path.exists() => ArchivePresence::Nothing,
            Location::Folder(_) | Location::Bucket { .. } => {
                conclave_archive::find(&store()?, cluster).map_err(|it| place.fault(it))?
            }
        };
        let first = if let ArchivePresence::Archive(first) = found {
            first
        } else {
            let wanted = self.first_block(&home, found)?;
            if let Location::Folder(path) = &place.0 {
                make_folder(path)?;
            }
            conclave_archive::init(&store()?, cluster, wanted).map_err(|it| place.fault(it))?
        };
        if found != ArchivePresence::Nothing {
            tell(
                "this archive has blocks already, and goes on; for a new one, name another place in node.toml",
            );
        }
        if home.is_running {
            tell(
                "the replica is running; restart it now, unless it has started with this archive in its settings",
            );
        }
        Ok(vec![
            ("archive", json!(place.0.to_string())),
            ("cluster", json!(cluster)),
            ("first_block", json!(first)),
            ("new", json!(found == ArchivePresence::Nothing)),
        ])
    }

    /// The lowest block that the store or the replica has. The replica uploads those that the store lacks.
    fn first_block(&self, home: &Home, found: ArchivePresence) -> Result<Sequence, CommandError> {
        let stored =
            if let ArchivePresence::Unmarked(first) = found { first } else { Sequence(u64::MAX) };
        let ledger = match home.ledger() {
            Err(CommandError::Open(OpenError::Missing { .. })) => return Ok(Sequence(1)),
            opened => opened?,
        };
        let (floor, lowest) =
            (floor(&ledger).map_err(unreadable)?, lowest(&ledger).map_err(unreadable)?);
        // A transferred state comes with only the header of its block.
        let is_whole = lowest == Sequence(1) || stored_block(&ledger, lowest).is_ok();
        let first = if is_whole { lowest } else { lowest.next() }.min(stored);
        if first == Sequence(1) || self.without_old_blocks {
            return Ok(first);
        }
        let advice = if lowest > floor {
            "wait until the replica has fetched them"
        } else {
            "the replica has pruned them; if it has an archive already, check that this is its place and that its disk is mounted"
        };
        let message = format!(
            "the archive would lack the blocks below {first}: {advice}, or add --without-old-blocks"
        );
        Err(CommandError::new(ExitCode::Refused, message))
    }
}

/// Makes no parent, which may be the place of a disk that is not mounted.
fn make_folder(path: &Path) -> Result<(), CommandError> {
    let why = match DirBuilder::new().mode(0o700).create(path).and_then(|()| sync_parent(path)) {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            "its parent does not exist; is the disk mounted?".to_owned()
        }
        Err(error) if error.kind() != ErrorKind::AlreadyExists => error.to_string(),
        Ok(()) | Err(_) => return Ok(()),
    };
    Err(CommandError::new(
        ExitCode::Io,
        format!("cannot make the folder {}: {why}", path.display()),
    ))
}
