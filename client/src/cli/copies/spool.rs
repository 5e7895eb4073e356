//! Collects an export in a file without a name, so that nobody sees it before it is complete.

use conclave_client_lib::CallFailure;
use conclave_client_lib::sealing::Protection;
use conclave_client_lib::text::{insert_bytes, thousands};
use conclave_config::ExitCode;
use conclave_consensus::clients::frames::page_wire::PageEntry;
use conclave_consensus::execution::kv::call::{CallError, Revision};
use conclave_records::Layout;
use conclave_records::sheet::{CELL_BYTES_MAX, COLUMNS_MAX, Sheet};
use serde_json::Value;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write};
use std::path::Path;

use super::source::Source;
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
    /// The number of values that were not decrypted.
    sealed: u64,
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
        let mut spool = Self { rows, count: 0, revision: first.revision, sealed: 0 };
        let mut next = Some(first);
        while let Some(paged) = next {
            for mut found in paged.page.entries {
                let entry = &mut found.entry;
                let mut protection =
                    source.client.protection(&entry.key, &entry.value, Some(entry.mod_revision));
                if source.open_inputs(&mut entry.value).await? {
                    // This mark keeps `import` from publishing the plaintext.
                    protection = Protection::Readable;
                }
                spool.push(&found, protection).map_err(failed)?;
            }
            progress(spool.count);
            next = pages.next().await.map_err(overtaken)?;
        }
        Ok(spool)
    }

    /// Warnings for the reader of the export.
    pub(crate) fn remarks(&self, source: &Source) -> Vec<String> {
        let mut counted = vec![(source.sealed_values(), self.sealed)];
        if let Rows::Csv(sheet) = &self.rows {
            counted.extend([
                (format!("cells that are cut after {CELL_BYTES_MAX} bytes"), sheet.cut),
                (format!("objects that only the column value has whole, since they repeat a field or do not fit into {COLUMNS_MAX} columns"), sheet.columns.irregular),
                ("rows beyond the last one of a spreadsheet".to_owned(), self.count.saturating_sub(SHEET_ROWS_MAX)),
            ]);
        }
        counted
            .into_iter()
            .filter(|(_, count)| *count > 0)
            .map(|(what, count)| format!("{what}: {}", thousands(count)))
            .collect()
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
        PageEntry { entry, mod_height, .. }: &PageEntry,
        protection: Protection,
    ) -> io::Result<()> {
        match &mut self.rows {
            // Its fields would become columns, and its numbers part of sums.
            Rows::Csv(_) if is_progress(&entry.key, &entry.value) => return Ok(()),
            Rows::Csv(sheet) => sheet.push(
                entry,
                sealed_values::visible(&entry.value, protection),
                protection == Protection::Readable,
            )?,
            Rows::Lines(lines) => {
                let mut line = sealed_values::fields(protection);
                insert_bytes(&mut line, "key", &entry.key);
                insert_bytes(&mut line, "value", &entry.value);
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
        self.sealed += u64::from(protection == Protection::Unreadable);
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
