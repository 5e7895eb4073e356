//! Collects an export in a file without a name, so that nobody sees it before it is complete.

use conclave_client_lib::CallFailure;
use conclave_client_lib::sealing::Protection;
use conclave_config::ExitCode;
use conclave_config::program::words::counted_remarks;
use conclave_protocol::applications::{EventId, is_bookkeeping, omits_bookkeeping};
use conclave_protocol::kv::call::{CallError, Entry, LeaseId, Revision};
use conclave_records::Layout;
use conclave_sheet::Flaw;
use conclave_sheet::{PRESENT, Sheet, SheetRow, TOO_WIDE, decode_event};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufWriter, Seek as _, Write};
use std::path::PathBuf;

use super::copy_source::{CopySource, Decryption, Inputs};
use super::provenance::LastWrite;
use crate::cli::common::closed_prefixes::closed_prefixes;
use crate::cli::common::{run_blocking, sealed_values};
use crate::cli::import::is_progress;
use crate::cli::output::Failure;

/// The form of a copy, and the directory in which its rows wait.
#[derive(Clone)]
pub(crate) struct SpoolOptions {
    pub(crate) layout: Layout,
    pub(crate) directory: PathBuf,
    /// Whether JSON lines have the keys with a lease. A sheet always has them, since it is never imported.
    pub(crate) with_leased: bool,
    /// Whether a sheet may lack columns for several keys.
    pub(crate) allows_incomplete: bool,
}

/// The rows of a copy.
pub(crate) struct Spool {
    rows: RowWriter,
    options: SpoolOptions,
    pub(crate) count: u64,
    /// The number of keys that are left out for their lease.
    pub(crate) leased: u64,
    /// The number of keys that are left out as an application's bookkeeping.
    pub(crate) bookkeeping: u64,
    /// The prefixes of applications, once a key has needed them.
    closed: Option<Vec<String>>,
    /// The number of rows with each flaw.
    flaws: BTreeMap<Flaw, u64>,
}

/// A key and its value, as far as that was decrypted.
pub(crate) struct Copied<'a> {
    pub(crate) key: &'a [u8],
    /// `None` for a delete.
    pub(crate) value: Option<&'a [u8]>,
    /// The id and the kind of an event, whose data is the value.
    pub(crate) event: Option<&'a (EventId, String)>,
    pub(crate) inputs: &'a Inputs,
}

enum RowWriter {
    Csv(Box<Sheet>),
    Lines(BufWriter<File>),
}

impl SpoolOptions {
    /// CSV, whose rows wait in the system's temporary directory.
    pub(crate) fn sheet() -> Self {
        let (layout, directory) = (Layout::Csv, std::env::temp_dir());
        Self { layout, directory, with_leased: false, allows_incomplete: false }
    }

    fn failed(&self, error: &io::Error) -> Failure {
        Failure::file("write into", &self.directory, error)
    }
}

impl Spool {
    /// An empty copy. As CSV, it has these columns after the fields.
    pub(crate) fn new(
        options: &SpoolOptions,
        last: &'static [&'static str],
    ) -> Result<Self, Failure> {
        let file = || tempfile::tempfile_in(&options.directory).map_err(|it| options.failed(&it));
        let rows = if options.layout == Layout::Csv {
            RowWriter::Csv(Box::new(Sheet::new([Box::new(file()?), Box::new(file()?)], last)))
        } else {
            RowWriter::Lines(BufWriter::new(file()?))
        };
        let (options, flaws) = (options.clone(), BTreeMap::new());
        Ok(Self { rows, options, count: 0, leased: 0, bookkeeping: 0, closed: None, flaws })
    }

    /// Reads all keys as of one revision, and returns it too. `progress` gets their number so far.
    pub(crate) async fn fill(
        source: &CopySource,
        revision: Option<Revision>,
        options: &SpoolOptions,
        progress: impl Fn(u64),
    ) -> Result<(Self, Revision), Failure> {
        let mut spool = Self::new(options, PRESENT)?;
        source.check_keys().await?;
        let (omits, decodes_events) =
            (omits_bookkeeping(&source.prefix), decodes_events(&source.prefix));
        let mut pages = source.pages(revision);
        let first = pages.next().await?.expect("even an empty range has a page");
        let (revision, mut next) = (first.revision, Some(first));
        while let Some(paged) = next {
            let (mut entries, mut heights, mut events) = (Vec::new(), Vec::new(), Vec::new());
            for row in paged.page.entries {
                let mut entry = row.entry;
                if omits
                    && is_bookkeeping(&entry.key, &entry.value)
                    && spool.is_closed(Some(source), &entry.key).await?
                {
                    spool.bookkeeping += 1;
                } else if entry.lease.is_none()
                    || spool.takes_leased(Some(source), &entry.key).await?
                {
                    let is_event = decodes_events && spool.is_event(source, &entry.key).await?;
                    events.push(is_event.then(|| decode_event(&mut entry.value)).flatten());
                    entries.push(entry);
                    heights.push(row.mod_height);
                }
            }
            let written = Vec::from_iter(heights.iter().copied().map(LastWrite::InBlock));
            let inputs = source.open(&mut entries, &written, |_| true).await?;
            for (((entry, height), inputs), event) in
                entries.iter().zip(heights).zip(&inputs).zip(&events)
            {
                let Entry { key, value, version, mod_revision, lease, .. } = entry;
                // By `mod_revision`, which `get` prints too, `import` knows that the key has its prefix already.
                let fields = || json!({"version": version, "revision": mod_revision.0, "mod_revision": height.0});
                let cells = || vec![version.to_string(), mod_revision.to_string()];
                let copied = Copied { key, value: Some(value), event: event.as_ref(), inputs };
                spool.push(copied, *lease, cells, fields)?;
            }
            progress(spool.count);
            next = pages.next().await.map_err(overtaken)?;
        }
        Ok((spool.settle().await?, revision))
    }

    /// Whether the copy takes this key, which has a lease. If not, it counts the key as left out.
    pub(crate) async fn takes_leased(
        &mut self,
        source: Option<&CopySource>,
        key: &[u8],
    ) -> Result<bool, Failure> {
        if self.options.with_leased || self.options.layout == Layout::Csv {
            return Ok(true);
        }
        // The end of a lease does not remove a key that has come to belong to an application.
        let is_taken = self.is_closed(source, key).await?;
        self.leased += u64::from(!is_taken);
        Ok(is_taken)
    }

    /// Whether a key belongs to an application or to its events.
    async fn is_closed(
        &mut self,
        source: Option<&CopySource>,
        key: &[u8],
    ) -> Result<bool, Failure> {
        if let (Some(source), None) = (source, &self.closed) {
            self.closed = Some(closed_prefixes(&source.client).await?);
        }
        Ok(self.closed.iter().flatten().any(|it| key.starts_with(it.as_bytes())))
    }

    /// Whether a key lies directly under the prefix of an application's events.
    async fn is_event(&mut self, source: &CopySource, key: &[u8]) -> Result<bool, Failure> {
        let folder = &key[..key.iter().rposition(|byte| *byte == b'/').map_or(0, |at| at + 1)];
        Ok(folder.ends_with(b".events/")
            && self.is_closed(Some(source), key).await?
            && self.closed.iter().flatten().any(|it| it.as_bytes() == folder))
    }

    /// Chooses the columns of a sheet after its last row. One key may be too wide for them, which spoils only its own rows.
    pub(crate) async fn settle(mut self) -> Result<Self, Failure> {
        run_blocking(move || {
            let RowWriter::Csv(sheet) = &mut self.rows else { return Ok(self) };
            let spoils_several = sheet.settle().map_err(|it| self.options.failed(&it))?;
            if spoils_several && !self.options.allows_incomplete {
                let why = format!("{TOO_WIDE}, and would stay in the column value; export fewer keys or JSON lines");
                return Err(Failure::new(ExitCode::Error, why).unless("--accept-incomplete"));
            }
            Ok(self)
        })
        .await
    }

    /// Warnings for the reader of the export.
    pub(crate) fn remarks(&self, decryption: &Decryption) -> Vec<String> {
        let mut counted = Vec::from_iter(
            self.flaws.iter().map(|(flaw, count)| (decryption.rows_with(*flaw), *count)),
        );
        if let RowWriter::Csv(sheet) = &self.rows {
            counted.extend(sheet.remarks());
        }
        counted_remarks(counted)
    }

    /// Whether a value or an input has stayed sealed.
    pub(crate) fn has_sealed_rows(&self) -> bool {
        [Flaw::SealedValue, Flaw::SealedInput].iter().any(|it| self.flaws.contains_key(it))
    }

    /// The number of rows that lack something of their value.
    pub(crate) fn incomplete(&self) -> u64 {
        if let RowWriter::Csv(sheet) = &self.rows {
            sheet.incomplete
        } else {
            self.flaws.values().sum()
        }
    }

    /// Writes the export. This blocks.
    pub(crate) fn write(self, out: &mut dyn Write) -> io::Result<()> {
        match self.rows {
            RowWriter::Csv(sheet) => sheet.finish(out),
            RowWriter::Lines(lines) => {
                let mut file = lines.into_inner()?;
                file.rewind()?;
                io::copy(&mut file, out).and_then(|_| out.flush())
            }
        }
    }

    /// Appends a row, which has `cells` in its last columns or else the `fields` of an object.
    pub(crate) fn push(
        &mut self,
        Copied { key, value, event, inputs }: Copied<'_>,
        lease: Option<LeaseId>,
        cells: impl FnOnce() -> Vec<String>,
        fields: impl FnOnce() -> Value,
    ) -> Result<(), Failure> {
        // This mark keeps `import` from publishing the plaintext.
        let protection =
            if inputs.has_plaintext { Protection::Readable } else { inputs.protection };
        let mut flaw =
            (protection == Protection::Unreadable).then_some(Flaw::SealedValue).or(inputs.flaw);
        let written = match &mut self.rows {
            // Its fields would become columns, and its numbers part of sums.
            RowWriter::Csv(_) if value.is_some_and(|it| is_progress(key, it)) => return Ok(()),
            RowWriter::Csv(sheet) => {
                flaw = flaw.or_else(|| value.and_then(Flaw::of_value));
                let value = value.map(|it| sealed_values::visible(it, protection));
                let (event, is_decrypted) =
                    (event.map(|(_, kind)| &kind[..]), protection == Protection::Readable);
                sheet.push(SheetRow { key, value, event, is_decrypted, flaw }, cells())
            }
            RowWriter::Lines(lines) => {
                let mut line = sealed_values::object(key, value, protection, fields());
                line.extend(event_fields(event));
                line.extend(inputs.original.clone().map(|it| ("original".to_owned(), it.into())));
                line.extend(lease.map(|it| ("lease".to_owned(), it.to_string().into())));
                serde_json::to_writer(&mut *lines, &line)
                    .map_err(io::Error::from)
                    .and_then(|()| lines.write_all(b"\n"))
            }
        };
        self.count += 1;
        if let Some(flaw) = flaw {
            *self.flaws.entry(flaw).or_default() += 1;
        }
        written.map_err(|error| self.options.failed(&error))
    }
}

/// Whether an export of this prefix decodes events. One of the whole store is exact.
pub(crate) fn decodes_events(prefix: &[u8]) -> bool {
    !prefix.is_empty()
}

/// The fields that an event adds to the JSON of its row.
pub(crate) fn event_fields(
    event: Option<&(EventId, String)>,
) -> impl Iterator<Item = (String, Value)> {
    let fields = event.map(|(id, kind)| [("event", kind.clone()), ("event_id", id.to_string())]);
    fields.into_iter().flatten().map(|(name, text)| (name.to_owned(), text.into()))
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
