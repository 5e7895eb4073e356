//! Makes an extract in a file without a name, and verifies it as its reader will.

use conclave_client_lib::Client;
use conclave_client_lib::browse::ExtractPart;
use conclave_config::ExitCode;
use conclave_config::program::when::{When, Zone};
use conclave_protocol::applications::omits_bookkeeping;
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::past::{Edge, Scope};
use conclave_protocol::receipt::Demand;
use conclave_verdict::ExtractRows;
use serde_json::Value;
use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::Path;

use super::disclosure::Discloser;
use super::reader::{Reader, Span};
use crate::cli::common::closed_prefixes::closed_prefixes;
use crate::cli::common::disclosing::Labels;
use crate::cli::common::{require_proofs, run_blocking};
use crate::cli::output::Failure;

/// A request for an extract: its keys, its date or period, its signers, and the values to disclose.
pub(crate) struct ExtractRequest {
    /// The key, or the prefix.
    pub(crate) key: Vec<u8>,
    pub(crate) is_prefix: bool,
    pub(crate) span: Span,
    pub(crate) zone: Zone,
    pub(crate) demand: Demand,
    /// The inputs to disclose beside the sealed values; `None` discloses nothing.
    pub(crate) disclosure: Option<Labels>,
}

/// A complete extract.
pub(crate) struct Extract {
    /// It is at its start.
    pub(crate) file: File,
    pub(crate) length: u64,
    /// The JSON that its verifier prints.
    pub(crate) facts: Value,
    /// The blocks between which its dates have fallen, and the seals from which it has plaintexts.
    pub(crate) notes: Vec<String>,
    pub(crate) warnings: Vec<String>,
}

impl ExtractRequest {
    /// Makes the extract in this directory. `progress` gets the number of its rows so far.
    pub(crate) async fn make(
        self,
        client: &Client,
        directory: &Path,
        progress: impl Fn(u64),
    ) -> Result<Extract, Failure> {
        require_proofs(client.genesis(), "extracts")?;
        let failed = |error| Failure::file("write into", directory, &error);
        let mut file = tempfile::tempfile_in(directory).map_err(failed)?;
        let mut discloser = match self.disclosure.clone() {
            Some(labels) => Some(Discloser::new(client, labels).await?),
            None => None,
        };
        let mut reader = Reader::for_extract(client, self.zone.clone()).await?;
        let scope = self.scope(client, &mut reader).await?;
        let browser = reader.browser().expect("it asks the voters");
        let (mut extraction, mut rows) = (browser.extraction(scope, self.demand.clone()), 0);
        while let Some(part) = browser.extract(&mut extraction).await? {
            let bytes = match part {
                ExtractPart::Head(head) => {
                    file.set_len(0).and_then(|()| file.rewind()).map_err(failed)?;
                    rows = 0;
                    head.to_bytes()
                }
                ExtractPart::Page(changes, mut page) => {
                    rows += changes.len() as u64;
                    if let Some(discloser) = &mut discloser {
                        page.openings = discloser.openings(changes).await?;
                    }
                    page.to_bytes()
                }
            };
            file.write_all(&bytes).map_err(failed)?;
            progress(rows);
        }
        let length =
            file.stream_position().and_then(|end| file.rewind().map(|()| end)).map_err(failed)?;
        let (genesis, demand) = (client.genesis().clone(), self.demand);
        let (mut file, facts) = run_blocking(move || {
            let verified =
                ExtractRows::open(&file, &genesis, &[], &demand).and_then(ExtractRows::finish);
            let verified = verified.map_err(|why| {
                Failure::new(ExitCode::Error, format!("the new extract does not verify: {why}"))
            })?;
            let facts = verified.to_json();
            Ok((file, facts))
        })
        .await?;
        file.rewind().map_err(failed)?;
        let (mut notes, warnings) = (reader.edges.clone(), reader.warnings());
        if let Some(discloser) = discloser {
            notes.extend(discloser.finish(facts["sealed"] != 0)?);
        }
        Ok(Extract { file, length, facts, notes, warnings })
    }

    async fn scope(&self, client: &Client, reader: &mut Reader) -> Result<Scope, Failure> {
        let (key, is_prefix, zone) = (self.key.clone(), self.is_prefix, &self.zone);
        // Only the heights of this selection matter.
        let selection = reader.select(KeyRange::ALL, self.span).await?;
        let (since, until) = match self.span {
            Span::At(at) => (None, at),
            Span::Period(since, until) => (since, until.unwrap_or(When::Now)),
        };
        let browser = reader.browser().expect("it asks the voters");
        let end =
            browser.edge(until.end(zone).map_err(Failure::invalid)?, selection.height()).await?;
        let start = match (selection.first_place(), since) {
            (Some(first), Some(since)) => {
                let moment = since.start(zone).map_err(Failure::invalid)?;
                Some(browser.edge(moment, first.position.height.minus(1)).await?)
            }
            (first, _) => first.map(|_| Edge::default()),
        };
        let overlaps = |other: &String| {
            key.starts_with(other.as_bytes()) || other.as_bytes().starts_with(&key)
        };
        // The verdict mentions what is left out, so only an application's extract should say so.
        let omits_bookkeeping = start.is_none()
            && is_prefix
            && omits_bookkeeping(&key)
            && closed_prefixes(client).await?.iter().any(overlaps);
        Ok(Scope { key, is_prefix, omits_bookkeeping, start, end })
    }
}
