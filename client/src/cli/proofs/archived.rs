//! Makes a receipt from an archive, while no replica needs to run.

use conclave_client_lib::browse::Change;
use conclave_config::ExitCode;
use conclave_protocol::key_changes::changes_of;
use conclave_protocol::receipt::Facts;
use conclave_protocol::types::{RequestPosition, Sequence};

use crate::cli::common::archive_option::ArchiveSource;
use crate::cli::output::Failure;

/// A change of a key, with its receipt in the form of a file.
pub(super) struct Archived {
    pub(super) change: Change,
    pub(super) text: String,
}

impl ArchiveSource {
    /// The last change of the key in this block whose index and version are meant, if there is one. This blocks.
    pub(super) fn receipt(
        &self,
        (key, height): (&[u8], Sequence),
        is_meant: impl Fn(u32, Option<u64>) -> bool,
    ) -> Result<Option<Archived>, Failure> {
        let mut archive = self.open()?;
        let segment = archive.segment_with(height).map_err(|error| self.failed(&error))?;
        let requests = segment
            .block(height)
            .into_iter()
            .flat_map(|it| it.batch.requests.iter().zip(&it.results));
        let found = (0..).zip(requests).filter(|(index, (request, result))| {
            changes_of(key, request, &result.outcome)
                .iter()
                .any(|it| is_meant(*index, it.version()))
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
        let change = changes
            .into_iter()
            .flatten()
            .find(|it| is_meant(it.position.index, it.change.version()));
        let text = receipt.to_portable_json();
        Ok(change.map(|change| Archived { change, text }))
    }
}
