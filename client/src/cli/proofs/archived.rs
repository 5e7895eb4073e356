//! Makes a receipt from an archive, while no replica needs to run.

use clap::Args;
use conclave_archive::{Access, Archive, ArchiveError, Store};
use conclave_client_lib::browse::{Change, ReceiptVersion};
use conclave_config::archive::Location;
use conclave_config::{ExitCode, genesis};
use conclave_consensus::clients::receipt::{AnyReceipt, Facts};
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::types::Sequence;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::execution::kv::changes_of;
use conclave_consensus::execution::sessions::RequestPosition;
use std::path::PathBuf;

use crate::cli::common::Common;
use crate::cli::output::Failure;

/// The options by which a command reads an archive in place of the cluster.
#[derive(Debug, Args)]
pub(super) struct FromArchive {
    /// Reads this archive and asks no replica: a folder, or s3://BUCKET/PREFIX. It needs --height, and discloses nothing
    #[arg(long, value_name = "URL", requires = "height", conflicts_with = "disclose")]
    archive: Option<String>,
    /// The cluster's genesis file, for --archive without a home
    #[arg(long, value_name = "FILE", requires = "archive")]
    genesis: Option<PathBuf>,
}

/// An archive that has not been opened, with the genesis that has to prove it.
pub(super) struct Source {
    location: Location,
    pub(super) genesis: Genesis,
}

/// A change of a key, with its receipt in the form of a file.
pub(super) struct Archived {
    pub(super) change: Change,
    pub(super) text: String,
}

impl FromArchive {
    /// `None` if the command asks the cluster.
    pub(super) fn source(&self, common: &Common) -> Result<Option<Source>, Failure> {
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
        Ok(Some(Source { location, genesis }))
    }
}

impl Source {
    /// The last change of the key in this block that `is_meant`, if there is one. This blocks.
    pub(super) fn receipt(
        &self,
        (key, height): (&[u8], Sequence),
        is_meant: impl Fn(Option<u64>) -> bool,
        version: ReceiptVersion,
    ) -> Result<Option<Archived>, Failure> {
        if version == ReceiptVersion::Second {
            return Err(Failure::invalid(
                "an archive has no attestations, so its receipts have version 3 or 4",
            ));
        }
        let failed =
            |error: ArchiveError| Failure::new(error.exit_code(), error.at(&self.location));
        let store = Store::open(&self.location, &Access::default()).map_err(failed)?;
        let mut archive = Archive::open(store, &self.genesis).map_err(failed)?;
        let segment = archive.segment_with(height).map_err(failed)?;
        let requests = segment
            .block(height)
            .into_iter()
            .flat_map(|it| it.batch.requests.iter().zip(&it.results));
        let found = (0..).zip(requests).filter(|(_, (request, result))| {
            changes_of(key, request, &result.outcome).iter().any(|it| is_meant(it.version()))
        });
        let Some(receipt) = found
            .last()
            .and_then(|(index, _)| archive.receipt(&segment, RequestPosition { height, index }))
        else {
            return Ok(None);
        };
        let unproven = |why| {
            Failure::new(
                ExitCode::Error,
                format!("the receipt of block {height} does not hold: {why}"),
            )
        };
        let organization = match receipt.verify(&self.genesis, &[]).map_err(unproven)? {
            Facts::Request(facts) => facts.organization,
            Facts::Value(_) => None,
        };
        let changes =
            receipt.request().map(|it| Change::proven_by(key, it, organization.as_deref()));
        let change = changes.into_iter().flatten().find(|it| is_meant(it.change.version()));
        let is_portable = version == ReceiptVersion::Fourth
            || (version == ReceiptVersion::OfCluster && archive.version() > ClusterVersion::THIRD);
        let text =
            if is_portable { AnyReceipt::to_portable_json } else { AnyReceipt::to_json }(&receipt);
        Ok(change.map(|change| Archived { change, text }))
    }
}
