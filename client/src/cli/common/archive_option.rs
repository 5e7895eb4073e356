//! The options by which a command reads an archive in place of the cluster.

use clap::Args;
use conclave_archive::{Access, Archive, ArchiveError, Memory, Store};
use conclave_config::archive::Location;
use conclave_config::genesis;
use conclave_protocol::membership::Genesis;
use std::path::PathBuf;

use super::Common;
use crate::cli::output::Failure;

/// `--archive` and its genesis.
#[derive(Debug, Args)]
pub(crate) struct ArchiveOption {
    /// Reads this archive and asks no replica: a folder, or s3://BUCKET/PREFIX
    #[arg(long, value_name = "URL")]
    archive: Option<String>,
    /// The cluster's genesis file, for --archive without a home
    #[arg(long, value_name = "FILE", requires = "archive")]
    genesis: Option<PathBuf>,
}

/// An archive that has not been opened, with the genesis that has to prove it.
pub(crate) struct ArchiveSource {
    location: Location,
    pub(crate) genesis: Genesis,
}

impl ArchiveOption {
    pub(crate) fn is_given(&self) -> bool {
        self.archive.is_some()
    }

    /// `None` if the command asks the cluster.
    pub(crate) fn source(&self, common: &Common) -> Result<Option<ArchiveSource>, Failure> {
        let Some(url) = &self.archive else { return Ok(None) };
        let location = url
            .parse()
            .map_err(|why| Failure::invalid(format!("--archive is not valid: {why}")))?;
        let genesis = match &self.genesis {
            Some(file) => genesis::load(file)?,
            None if common.given_home().is_none() => {
                return Err(Failure::invalid("--archive needs --genesis FILE, or a home"));
            }
            None => common.home_of_client_or_node()?.genesis,
        };
        Ok(Some(ArchiveSource { location, genesis }))
    }
}

impl ArchiveSource {
    /// Compares it with what this user's last `archive verify` has seen. This blocks.
    pub(crate) fn open(&self) -> Result<Archive, Failure> {
        let open = || {
            let mut archive =
                Archive::open(Store::open(&self.location, &Access::default())?, &self.genesis)?;
            Memory::of(&archive)?.map_or(Ok(()), |it| it.check_end(&mut archive))?;
            Ok(archive)
        };
        open().map_err(|error| self.failed(&error))
    }

    pub(crate) fn failed(&self, error: &ArchiveError) -> Failure {
        Failure::new(error.exit_code(), error.at(&self.location))
    }
}
