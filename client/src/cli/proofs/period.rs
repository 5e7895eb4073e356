//! `conclave history --prefix`: every change of a period.

use clap::Args;
use conclave_client_lib::text::thousands;
use conclave_config::ExitCode;
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::past::Selection;
use conclave_records::Layout;
use std::path::PathBuf;

use crate::cli::common::Common;
use crate::cli::copies::copy_source::{CopySource, Decryption};
use crate::cli::copies::destination::Destination;
use crate::cli::output::{Failure, Format, json_line, note, print_json, warn};
use crate::cli::past::{
    ChangeLine, Opener, PastOptions, ProofOptions, Reader, SelectionLines, Span, SpooledText, When,
    copy,
};

/// The options of `history` that ask for a period.
#[derive(Debug, Args)]
pub(super) struct Period {
    /// The changes of all keys that start with KEY
    #[arg(long)]
    prefix: bool,
    /// From the start of this month (2026-03), this day (2026-03-01), this time (2026-03-01T09:00) or block:N on [default: the first block]
    #[arg(long, value_name = "WHEN", value_parser = When::parse)]
    since: Option<When>,
    /// Up to the end of this month, this day, this time or block:N [default: now]
    #[arg(long, value_name = "WHEN", value_parser = When::parse)]
    until: Option<When>,
    /// The file to write in place of a table; - is standard output
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// CSV is for spreadsheets, and JSON lines are exact [default: by the file's extension]
    #[arg(long, value_name = "LAYOUT", requires = "out")]
    layout: Option<Layout>,
    /// Reads from this observer alone, and trusts its reply
    #[arg(long, value_name = "ID", conflicts_with = "archive")]
    observer: Option<u16>,
    /// Accepts a full block, which may not list all keys whose lease ended in it, and a sheet that lacks columns for several keys
    #[arg(long)]
    accept_incomplete: bool,
    #[command(flatten)]
    past: PastOptions,
    #[command(flatten)]
    decryption: Decryption,
    #[command(flatten)]
    proof: ProofOptions,
}

impl Period {
    pub(super) fn is_given(&self) -> Result<bool, Failure> {
        let Self { prefix, since, until, out, observer, past, decryption, proof, .. } = self;
        let is_given = *prefix
            || since.or(*until).is_some()
            || out.is_some()
            || observer.is_some()
            || past.names_archive()
            || decryption.decrypt
            || proof.are_given()?;
        if !is_given && past.are_given() {
            return Err(Failure::invalid("--zone needs a period, such as --since 2026-03-01"));
        }
        Ok(is_given)
    }

    pub(super) async fn run(
        &self,
        common: &Common,
        key: Vec<u8>,
        limit: Option<u32>,
    ) -> Result<ExitCode, Failure> {
        if self.proof.are_given()? {
            let time =
                (Span::Period(self.since, self.until), self.past.zone_of_extract(self.observer)?);
            return self.proof.run(common, (key, self.prefix), time, &self.decryption).await;
        }
        let keys = if self.prefix { KeyRange::prefix(key) } else { KeyRange::key(key) };
        let destination =
            self.out.as_ref().map(|it| Destination::new(it, self.layout)).transpose()?;
        let destination = destination.map(|it| it.allowing_incomplete(self.accept_incomplete));
        let is_json = common.format(Format::Table) == Format::Json;
        let read =
            self.past.read(common, self.observer, &self.decryption, async |reader, source| {
                reader.allows_incomplete = self.accept_incomplete;
                let selection = reader.period(keys, self.since, self.until).await?;
                let Some(destination) = &destination else {
                    return print(reader, &selection, limit, source, is_json).await;
                };
                let summary = copy(reader, &selection, limit, source, destination).await?;
                if is_json && !destination.is_standard_output() {
                    print_json(&summary)?;
                }
                Ok((summary["count"].as_u64().unwrap_or_default(), summary["more"] == true))
            });
        match read.await? {
            (0, _) if self.prefix => warn("no key with this prefix was changed in this period"),
            (0, _) => warn(
                "this key was not changed in this period; --prefix lists all keys that start with it",
            ),
            (count, true) => warn(&format!(
                "--limit leaves out the changes after the first {}",
                thousands(count)
            )),
            (count, false) => note(&format!("changes in this period: {}", thousands(count))),
        }
        Ok(ExitCode::Ok)
    }
}

/// Prints a table or lines of JSON. Returns their number, and whether the limit has left out any.
async fn print(
    reader: &mut Reader,
    selection: &Selection,
    limit: Option<u32>,
    source: Option<&CopySource>,
    is_json: bool,
) -> Result<(u64, bool), Failure> {
    let mut text = SpooledText::new(if is_json { &[] } else { &ChangeLine::TITLES })?;
    let mut lines = SelectionLines::new(
        reader,
        selection,
        limit,
        source.map_or(Opener::Nothing, |it| Opener::Copy(it, |_| true)),
    );
    while let Some(page) = lines.next(reader).await? {
        for line in page {
            if is_json {
                text.text(&json_line(&line.json(&reader.zone, false).into()))?;
            } else {
                text.row(&line.table_row(&reader.zone))?;
            }
        }
    }
    text.print().await?;
    source.and_then(CopySource::opened_seals).iter().for_each(|seals| note(seals));
    Ok((lines.count, lines.more))
}
