//! `conclave export`.

use clap::Args;
use conclave_client_lib::text::thousands;
use conclave_config::ExitCode;
use conclave_protocol::kv::call::{KeyRange, Revision};
use conclave_records::Layout;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::path::PathBuf;

use crate::cli::common::{Common, closing};
use crate::cli::copies::copy_source::{CopySource, Decryption};
use crate::cli::copies::destination::Destination;
use crate::cli::copies::spool::Spool;
use crate::cli::import::meter::Meter;
use crate::cli::output::{Failure, Format, note, print_json, warn};
use crate::cli::past::{PastOptions, ProofOptions, Span, When, copy};

/// Arguments of `export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// The beginning of the keys, such as invoices/inv/rows/
    prefix: OsString,
    /// The file to write; - is standard output
    #[arg(long, value_name = "FILE", required_unless_present = "proof")]
    out: Option<PathBuf>,
    /// CSV is for spreadsheets, and JSON lines are exact [default: by the file's extension]
    #[arg(long, value_name = "LAYOUT")]
    layout: Option<Layout>,
    /// Reads this earlier revision
    #[arg(long, value_name = "N", conflicts_with = "proof", value_parser = clap::value_parser!(u64).range(1..))]
    rev: Option<u64>,
    /// Reads the keys as they were at the end of this month (2026-12) or day (2026-12-31), at this time (2026-12-31T17:00), after block:N, or now
    #[arg(long, value_name = "WHEN", conflicts_with = "rev", value_parser = When::parse)]
    at: Option<When>,
    /// Reads the past from this observer alone, and trusts its reply
    #[arg(long, value_name = "ID", requires = "at", conflicts_with = "archive")]
    observer: Option<u16>,
    /// Also writes the keys with a lease to JSON lines; `import` skips them
    #[arg(long, conflicts_with = "proof")]
    with_leased: bool,
    /// Writes a sheet even if the fields of several keys do not fit into its columns
    #[arg(long)]
    accept_incomplete: bool,
    #[command(flatten)]
    past: PastOptions,
    #[command(flatten)]
    decryption: Decryption,
    #[command(flatten)]
    proof: ProofOptions,
}

impl Export {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let (false, Some(out)) = (self.proof.are_given()?, &self.out) else {
            let time =
                (Span::At(self.at.unwrap_or(When::Now)), self.past.zone_of_extract(self.observer)?);
            let prefix = self.prefix.as_encoded_bytes().to_vec();
            return self.proof.run(common, (prefix, true), time, &self.decryption).await;
        };
        let mut destination =
            Destination::new(out, self.layout)?.allowing_incomplete(self.accept_incomplete);
        destination.options.with_leased = self.with_leased;
        let (summary, when) = match self.past.needing(self.at)? {
            Some(at) => self.past_state(common, &destination, at).await?,
            None => self.revision(common, &destination).await?,
        };
        let count = summary["count"].as_u64().unwrap_or_default();
        if common.format(Format::Simple) == Format::Json && !destination.is_standard_output() {
            print_json(&summary)?;
        } else if count == 0 && summary["left_out_leased_keys"] == 0 {
            warn(&format!("no key has this prefix at {when}"));
        } else {
            note(&format!("keys exported at {when}: {}", thousands(count)));
        }
        Ok(ExitCode::Ok)
    }

    /// Returns the summary, and words for the state.
    async fn revision(
        &self,
        common: &Common,
        destination: &Destination,
    ) -> Result<(Value, String), Failure> {
        let source = CopySource::new(
            &common.connect()?,
            self.prefix.as_encoded_bytes().to_vec(),
            self.decryption.clone(),
        );
        let meter = Meter::new(0);
        let fill = Spool::fill(&source, self.rev.map(Revision), &destination.options, |count| {
            meter.show(count)
        });
        let (spool, revision) = closing(&source.client, fill).await?;
        meter.finish();
        let summary = json!({"count": spool.count, "revision": revision.0, "incomplete": spool.incomplete(), "left_out_leased_keys": spool.leased, "left_out_bookkeeping": spool.bookkeeping});
        destination.write(spool, Some(&source)).await?;
        Ok((summary, format!("revision {revision}")))
    }

    async fn past_state(
        &self,
        common: &Common,
        destination: &Destination,
        at: When,
    ) -> Result<(Value, String), Failure> {
        let keys = KeyRange::prefix(self.prefix.as_encoded_bytes());
        self.past
            .read(common, self.observer, &self.decryption, async |reader, source| {
                let selection = reader.rows(keys, at).await?;
                let summary = copy(reader, &selection, None, source, destination).await?;
                Ok((summary, format!("block {}", selection.height())))
            })
            .await
    }
}
