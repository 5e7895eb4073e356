//! Collects an export in a file without a name, so that nobody sees it before it is complete.

use conclave_client_lib::CallFailure;
use conclave_client_lib::sealing::Protection;
use conclave_client_lib::text::{insert_bytes, thousands};
use conclave_config::ExitCode;
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::kv::call::{CallError, Entry, Revision};
use conclave_records::Layout;
use conclave_records::sheet::{CELL_BYTES_MAX, COLUMNS_MAX, Sheet};
use serde::de::IgnoredAny;
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write};
use std::path::Path;

use super::flaw::Flaw;
use super::source::{Inputs, Source};
use crate::cli::common::sealed_values;
use crate::cli::import::is_progress;
use crate::cli::output::Failure;

/// LibreOffice and Excel load no more rows below the header.
const SHEET_ROWS_MAX: u64 = (1 << 20) - 1;

/// A prefix as of one revision.
pub(crate) struct Spool {
    rows: Rows,
    pub(super) count: u64,
    pub(super) revision: Revision,
    /// The number of rows with each flaw.
    flaws: BTreeMap<Flaw, u64>,
}

enum Rows {
    Csv(Box<Sheet>),
    Lines(BufWriter<File>),
}

impl Spool {
    /// Reads all keys into a file in `directory`. `progress` gets their number so far.
    pub(crate) async fn fill(
        source: &Source,
        revision: Option<Revision>,
        layout: Layout,
        directory: &Path,
        progress: impl Fn(u64),
    ) -> Result<Self, Failure> {
        let failed = |error| Failure::file("write into", directory, &error);
        let file = tempfile::tempfile_in(directory).map_err(failed)?;
        let rows = if layout == Layout::Csv {
            Rows::Csv(Box::new(Sheet::new(file)))
        } else {
            Rows::Lines(BufWriter::new(file))
        };
        source.check_keys().await?;
        let mut pages = source.pages(revision);
        let first = pages.next().await?.expect("even an empty range has a page");
        // The list tells sealed values from those that only look so, and has to be newer than they are.
        source.client.seals().await?;
        let mut spool = Self { rows, count: 0, revision: first.revision, flaws: BTreeMap::new() };
        let mut next = Some(first);
        while let Some(paged) = next {
            let (mut entries, heights): (Vec<_>, Vec<_>) =
                paged.page.entries.into_iter().map(|it| (it.entry, it.mod_height)).unzip();
            let inputs = source.open(&mut entries, |_| true).await?;
            for ((entry, height), inputs) in entries.iter().zip(heights).zip(inputs) {
                let protection = if inputs.has_plaintext {
                    // This mark keeps `import` from publishing the plaintext.
                    Protection::Readable
                } else {
                    source.client.protection(&entry.key, &entry.value, Some(entry.mod_revision))
                };
                spool.push((entry, height), protection, inputs).map_err(failed)?;
            }
            progress(spool.count);
            next = pages.next().await.map_err(overtaken)?;
        }
        Ok(spool)
    }

    /// Warnings for the reader of the export.
    pub(crate) fn remarks(&self, source: &Source) -> Vec<String> {
        let mut counted = Vec::from_iter(
            self.flaws.iter().map(|(flaw, count)| (source.rows_with(*flaw), *count)),
        );
        if let Rows::Csv(sheet) = &self.rows {
            counted.extend([
                (format!("cells that are cut after {CELL_BYTES_MAX} bytes"), sheet.cut),
                (format!("objects that only the column value has whole, since they repeat a field, are not Unicode, or do not fit into {COLUMNS_MAX} columns"), sheet.columns.irregular),
                ("fields that look like numbers, but are text that a sum skips".to_owned(), sheet.unsummed),
                ("rows that the column $incomplete marks".to_owned(), sheet.incomplete),
                ("rows beyond the last one of a spreadsheet".to_owned(), self.count.saturating_sub(SHEET_ROWS_MAX)),
            ]);
        }
        counted
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(what, count)| format!("{what}: {}", thousands(count)))
            .collect()
    }

    /// The number of rows that lack something of their value.
    pub(super) fn incomplete(&self) -> u64 {
        if let Rows::Csv(sheet) = &self.rows { sheet.incomplete } else { self.flaws.values().sum() }
    }

    /// Writes the export. This blocks.
    pub(crate) fn write(self, out: &mut dyn Write) -> io::Result<()> {
        match self.rows {
            Rows::Csv(sheet) => sheet.finish(out),
            Rows::Lines(lines) => {
                let mut file = lines.into_inner()?;
                file.rewind()?;
                io::copy(&mut file, out).and_then(|_| out.flush())
            }
        }
    }

    fn push(
        &mut self,
        (entry, mod_height): (&Entry, Sequence),
        protection: Protection,
        Inputs { original, flaw, .. }: Inputs,
    ) -> io::Result<()> {
        let mut flaw = (protection == Protection::Unreadable).then_some(Flaw::SealedValue).or(flaw);
        match &mut self.rows {
            // Its fields would become columns, and its numbers part of sums.
            Rows::Csv(_) if is_progress(&entry.key, &entry.value) => return Ok(()),
            Rows::Csv(sheet) => {
                let is_json = || {
                    str::from_utf8(&entry.value)
                        .is_ok_and(|it| serde_json::from_str::<IgnoredAny>(it).is_ok())
                };
                flaw = flaw.or_else(|| Flaw::of_text(&entry.value).filter(|_| !is_json()));
                let value = sealed_values::visible(&entry.value, protection);
                sheet.push(
                    entry,
                    value,
                    protection == Protection::Readable,
                    flaw.map(Flaw::mark),
                )?;
            }
            Rows::Lines(lines) => {
                let mut line = sealed_values::fields(protection);
                insert_bytes(&mut line, "key", &entry.key);
                insert_bytes(&mut line, "value", &entry.value);
                line.extend(original.map(|it| ("original".to_owned(), it.into())));
                // By `mod_revision`, which `get` prints too, `import` knows that the key has its prefix already.
                let numbers = [
                    ("version", entry.version),
                    ("revision", entry.mod_revision.0),
                    ("mod_revision", mod_height.0),
                ];
                line.extend(numbers.map(|(name, number)| (name.to_owned(), number.into())));
                writeln!(lines, "{}", Value::Object(line))?;
            }
        }
        self.count += 1;
        if let Some(flaw) = flaw {
            *self.flaws.entry(flaw).or_default() += 1;
        }
        Ok(())
    }
}

fn overtaken(failure: CallFailure) -> Failure {
    if matches!(failure, CallFailure::Refused(CallError::Compacted { .. })) {
        return Failure::new(
            ExitCode::Refused,
            "the export's revision was compacted before all keys were read; run it again",
        );
    }
    failure.into()
}
