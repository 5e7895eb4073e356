//! Reads the ledger as it was, and what has changed in a period, from replicas or from an archive.

mod copying;
mod disclosure;
mod extract;
mod line;
mod proof_options;
mod reader;
mod spooled_text;

pub(crate) use conclave_config::program::when::{When, Zone};
pub(crate) use copying::{SelectionLines, copy, spooled};
pub(crate) use extract::{Extract, ExtractRequest};
pub(crate) use line::{ChangeLine, Opener};
pub(crate) use proof_options::ProofOptions;
pub(crate) use reader::{Reader, Span, check_complete, full_block_warning};
pub(crate) use spooled_text::SpooledText;

use clap::Args;

use super::common::archive_option::ArchiveOption;
use super::common::observer::connect_or_observe;
use super::common::{Common, closing};
use super::copies::copy_source::{CopySource, Decryption};
use super::output::{Failure, note, warn};

/// The options that all readings of the past have.
#[derive(Debug, Args)]
pub(crate) struct PastOptions {
    /// The time zone of dates and times, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", value_parser = Zone::parse)]
    zone: Option<Zone>,
    #[command(flatten)]
    archive: ArchiveOption,
}

impl PastOptions {
    pub(crate) fn are_given(&self) -> bool {
        self.zone.is_some() || self.archive.is_given()
    }

    pub(crate) fn names_archive(&self) -> bool {
        self.archive.is_given()
    }

    /// The zone for an extract. Only the voters can sign one.
    pub(crate) fn zone_of_extract(&self, observer: Option<u16>) -> Result<Zone, Failure> {
        let (source, option) = match (self.names_archive(), observer) {
            (true, _) => ("an archive", "--archive"),
            (_, Some(_)) => ("an observer", "--observer"),
            (false, None) => return Ok(self.zone.clone().unwrap_or_default()),
        };
        Err(Failure::invalid(format!(
            "{source} gives no extract, since the present voters have to sign it; leave out {option} or --proof"
        )))
    }

    /// Refuses these options without `--at`.
    pub(crate) fn needing(&self, at: Option<When>) -> Result<Option<When>, Failure> {
        if at.is_none() && self.are_given() {
            return Err(Failure::invalid(
                "--zone and --archive need --at, such as --at 2026-12-31 or --at now",
            ));
        }
        Ok(at)
    }

    /// Does `work` with a reader, and with a source that decrypts unless no replica is asked. Then prints what the reader has noted.
    pub(crate) async fn read<T>(
        &self,
        common: &Common,
        observer: Option<u16>,
        decryption: &Decryption,
        work: impl AsyncFnOnce(&mut Reader, Option<&CopySource>) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let (archive, zone) = (self.archive.source(common)?, self.zone.clone().unwrap_or_default());
        let asks_replicas = archive.is_none() || decryption.decrypt;
        let client =
            if asks_replicas { Some(connect_or_observe(common, observer).await?) } else { None };
        let source = client.as_ref().map(|it| CopySource::new(it, Vec::new(), decryption.clone()));
        let run = async {
            if let Some(source) = &source {
                source.check_keys().await?;
            }
            let mut reader = match (archive, &client) {
                (Some(archive), _) => Reader::of_archive(archive, zone).await?,
                (None, client) => {
                    Reader::of_cluster(client.as_ref().expect("it was connected"), zone).await?
                }
            };
            let done = work(&mut reader, source.as_ref()).await;
            // A failure has already named a full block.
            reader.full_blocks.retain(|_| done.is_ok());
            reader.warnings().iter().for_each(|warning| warn(warning));
            reader.notes().iter().filter(|_| done.is_ok()).for_each(|words| note(words));
            done
        };
        match &client {
            Some(client) => closing(client, run).await,
            None => run.await,
        }
    }
}
