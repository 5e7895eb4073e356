//! The file of an import: opened once, checked to its end if it can be read twice, and then read on a thread of its
//! own.

use conclave_client_lib::sealing::Seals;
use conclave_config::ExitCode;
use conclave_config::program::streams::open_input;
use conclave_protocol::membership::Limits;
use conclave_protocol::sealing::Withheld;
use conclave_records::exported::{has_placeholder, is_export, was_decrypted};
use conclave_records::{KeySource, Options, ParsedRecord, Record, RecordError, Records, open};
use conclave_system::files::is_regular;
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use tokio::sync::mpsc;

use super::meter::CountingReader;
use super::pipeline::ImportProgress;
use super::samples::Samples;
use crate::cli::common::sealed_values::HIDDEN;
use crate::cli::output::{Failure, printable};

/// Records that are read before the import takes them.
const AHEAD_MAX: usize = 64;

/// Notes about records that are shown; one more line says that there are others.
const NOTES_MAX: u64 = 5;

/// The part of a progress key between the client's prefix and the name of the import.
pub(super) const PROGRESS: &str = "_import/";

/// The user's options for reading a file, and the cluster's limits for its records.
#[derive(Debug, Clone)]
pub(super) struct InputOptions {
    pub(super) options: Options,
    /// Whether rows that look like those of an export are stored as they are written.
    pub(super) takes_exports: bool,
    /// Set when the file is opened, so that the summary can tell where the keys came from.
    pub(super) key_source: Arc<OnceLock<KeySource>>,
    /// The prefix to put before every key.
    pub(super) prefix: Vec<u8>,
    /// Whether an entry that `get` printed keeps its key if that begins with `prefix` already.
    pub(super) keeps_prefix: bool,
    /// Set once some of these keys begin with the prefix and some do not. The records before may be wrong too.
    pub(super) mixed: Arc<AtomicBool>,
    pub(super) limits: Limits,
    pub(super) seals: Arc<Seals>,
    /// Whether each record must lie under a seal. The progress digest would confirm a guess at one that is withheld later.
    pub(super) needs_seal: bool,
    /// The prefixes of applications and their events, if a dry run has read them.
    pub(super) closed: Vec<String>,
    /// The most bytes of one key and its value together.
    pub(super) record_bytes_max: usize,
}

/// An open file, or standard input.
#[derive(Debug)]
pub(super) struct Input {
    file: File,
    /// The position from which the file can be read again; `None` for a pipe or a device.
    start: Option<u64>,
    path: PathBuf,
}

impl Input {
    /// Opens a file; `-` is standard input.
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let failed = |error: io::Error| Failure::file("read", path, &error);
        if path.as_os_str() != "-" && path.is_dir() {
            return Err(failed(io::ErrorKind::IsADirectory.into()));
        }
        let mut file = open_input(path).map_err(failed)?;
        let start = if is_regular(&file) { file.stream_position().ok() } else { None };
        Ok(Self { file, start, path: path.to_path_buf() })
    }

    /// Whether the file can be checked before any of its records is written.
    pub(super) fn is_regular(&self) -> bool {
        self.start.is_some()
    }

    /// Its length; 0 where that is unknown.
    pub(super) fn length(&self) -> u64 {
        self.file.metadata().map_or(0, |metadata| metadata.len())
    }

    /// Reads a regular file to its end.
    pub(super) fn check(&self, reading: &InputOptions) -> Result<Samples, Failure> {
        let file =
            self.file.try_clone().map_err(|error| Failure::file("read", &self.path, &error))?;
        let mut records =
            reading.open(file, Arc::default()).map_err(|error| self.invalid(&error))?;
        let mut notes = RecordNotes::default();
        let mut samples = Samples::default();
        while let Some(found) = reading.next(&mut records) {
            let found = found.map_err(|error| self.invalid(&error))?;
            notes.show(&found);
            if found.is_data {
                reading.check_not_closed(&found.record)?;
                samples.add(&found.record.key, &reading.seals);
            }
            samples.leased += u64::from(found.is_leased);
        }
        if let Some(start) = self.start {
            let mut file = &self.file;
            file.seek(SeekFrom::Start(start))
                .map_err(|error| Failure::file("read", &self.path, &error))?;
        }
        Ok(samples)
    }

    /// Reads the records on a thread of its own, because waiting for a pipe must not hold up the network or an
    /// interrupt.
    pub(super) fn stream(
        self,
        reading: InputOptions,
        bytes: Arc<AtomicU64>,
    ) -> mpsc::Receiver<Result<ParsedRecord, RecordError>> {
        let (sender, receiver) = mpsc::channel(AHEAD_MAX);
        std::thread::spawn(move || {
            let mut notes = RecordNotes::default();
            let checked = self.is_regular();
            let mut records = match reading.open(self.file, bytes) {
                Ok(records) => records,
                Err(error) => {
                    // The import may have ended already.
                    let _ = sender.blocking_send(Err(error));
                    return;
                }
            };
            while let Some(found) = reading.next(&mut records) {
                if let Ok(found) = &found
                    && !checked
                {
                    notes.show(found);
                }
                if sender.blocking_send(found).is_err() {
                    // The import ended before the file did.
                    return;
                }
            }
        });
        receiver
    }

    fn invalid(&self, error: &RecordError) -> Failure {
        Failure::invalid(format!(
            "{}: {error}; nothing of this file was written",
            self.path.display()
        ))
    }
}

impl InputOptions {
    fn open(&self, file: File, bytes: Arc<AtomicU64>) -> Result<Pass, RecordError> {
        let records = open(CountingReader::new(file, bytes), &self.options)?;
        if let Some(source) = records.key_source() {
            self.key_source.get_or_init(|| source);
        }
        Ok(Pass { is_whole: records.key_source().is_some(), records, keeps_keys: None, count: 0 })
    }

    fn next(&self, pass: &mut Pass) -> Option<Result<ParsedRecord, RecordError>> {
        Some(pass.records.next()?.and_then(|mut found| {
            self.check_not_exported(&found.record, pass)?;
            if found.is_ambiguous && !self.takes_exports {
                let reason = "the key and the value look like etcd's base64; import the unchanged output of etcdctl to have them \
                    decoded, or add --as-written";
                return Err(RecordError::new(found.record.line, reason));
            }
            let keeps_key = self.keeps_prefix && found.is_entry && self.keeps_key(&found, pass)?;
            let prefix = if keeps_key { &b""[..] } else { &self.prefix };
            self.check_stays_sealed(&mut found, prefix)?;
            found.is_sealed |= pass.is_whole && was_decrypted(&found.record.value);
            let found = admit(found, prefix, (&self.limits, &self.seals), self.record_bytes_max)?;
            let Record { line, key, .. } = &found.record;
            if self.needs_seal && found.is_data && self.seals.over(key).is_none() {
                let why = Withheld::Unsealed(String::from_utf8_lossy(key).into());
                return Err(RecordError::new(
                    *line,
                    format!("nothing was sent of it, because {why}"),
                ));
            }
            Ok(found)
        }))
    }

    /// Refuses to store an export's rendering of a value in place of that value. All rows have the columns of the first.
    fn check_not_exported(&self, record: &Record, pass: &mut Pass) -> Result<(), RecordError> {
        pass.count += 1;
        // With `--columns`, the first record may be the export's header.
        let is_first = pass.count <= 2;
        let is_exported =
            || (is_first && is_export(&record.value)) || has_placeholder(&record.value, HIDDEN);
        if self.takes_exports || !pass.is_whole || !is_exported() {
            return Ok(());
        }
        let reason = "this looks like a row of `conclave export`, which does not restore its value; import an export in \
            .jsonl without --key, or add --as-written to store the rows as they are";
        Err(RecordError::new(record.line, reason))
    }

    /// Notices a prefix that moves a key out of its seal. It refuses only the client's own prefix before a key that has it, since
    /// any other move may be meant.
    fn check_stays_sealed(
        &self,
        found: &mut ParsedRecord,
        prefix: &[u8],
    ) -> Result<(), RecordError> {
        let Record { line, key, value } = &found.record;
        let Some(seal) = self.seals.over(key).filter(|_| !is_progress(key, value)) else {
            return Ok(());
        };
        let moved = [prefix, key].concat();
        let readers = match self.seals.over(&moved) {
            Some(same) if same == seal => return Ok(()),
            Some(other) => format!("the recipients of {:?}", other.prefix),
            None => "every organization".to_owned(),
        };
        let words = format!(
            "the key becomes {:?}, outside the sealed prefix {:?}, where {readers} can read its value",
            String::from_utf8_lossy(&moved),
            seal.prefix
        );
        if self.keeps_prefix && key.starts_with(prefix) {
            return Err(RecordError::new(
                *line,
                words + "; give --prefix '' to keep the keys as they are",
            ));
        }
        found.note = Some(words);
        Ok(())
    }

    fn check_not_closed(&self, Record { line, key, .. }: &Record) -> Result<(), Failure> {
        self.closed.iter().find(|it| key.starts_with(it.as_bytes())).map_or(Ok(()), |prefix| {
            Err(Failure::new(
                ExitCode::Refused,
                format!(
                    "line {line}: the key lies under {prefix:?}, which only its application changes"
                ),
            ))
        })
    }

    /// Whether a key that `get` printed stays as it is. In one file all such keys do or none, because otherwise two
    /// keys could become the same.
    fn keeps_key(&self, found: &ParsedRecord, pass: &mut Pass) -> Result<bool, RecordError> {
        let Record { line, key, value } = &found.record;
        let keeps = key.starts_with(&self.prefix);
        if is_progress(key, value) || *pass.keeps_keys.get_or_insert(keeps) == keeps {
            return Ok(keeps);
        }
        let prefix = printable(&String::from_utf8_lossy(&self.prefix));
        let reason = format!(
            "some keys of this file begin with the prefix '{prefix}' of this client, and some do not; say with \
                 --prefix what to put before each of them"
        );
        self.mixed.store(true, Ordering::Relaxed);
        Err(RecordError::new(*line, reason))
    }
}

/// One pass over a file.
struct Pass {
    records: Records,
    /// Whether keys that `get` printed stay as they are; the first one decides.
    keeps_keys: Option<bool>,
    /// Whether each row or object is stored whole, and does not only hold a key and its value.
    is_whole: bool,
    /// The records so far.
    count: u64,
}

/// Puts the prefix before the key. Refuses a record that the cluster would refuse, because the cluster could not name
/// its line.
fn admit(
    mut found: ParsedRecord,
    prefix: &[u8],
    (limits, seals): (&Limits, &Seals),
    record_bytes_max: usize,
) -> Result<ParsedRecord, RecordError> {
    // Progress keys in the file are not written: the progress of an import into another cluster would be taken for that
    // of an import into this one.
    if is_progress(&found.record.key, &found.record.value) {
        found.is_data = false;
        found.note = Some("the progress key of another import is left out".to_owned());
    }
    found.is_data &= !found.is_leased;
    found.prefix(prefix);
    let is_sealed = seals.over(&found.record.key).is_some();
    if found.is_data && found.is_sealed && !is_sealed {
        let reason = "this value was sealed, and every organization could read it under its key here; seal the prefix first, or remove \
            the field \"sealed\" or the columns $decrypted and $opened";
        return Err(RecordError::new(found.record.line, reason));
    }
    let with_slash = [prefix, b"/"].concat();
    let meant =
        seals.over(&with_slash).filter(|_| found.is_data && !is_sealed && !prefix.is_empty());
    if let Some(seal) = meant {
        let reason = format!(
            "--prefix lacks the last character of the sealed prefix {:?}, so every organization could read this value",
            seal.prefix
        );
        return Err(RecordError::new(found.record.line, reason));
    }
    found.is_sealed = is_sealed;
    let record = &found.record;
    for (what, bytes, limit) in [
        ("key", record.key.len(), limits.key_bytes_max as usize),
        (
            if is_sealed { "value, once sealed," } else { "value" },
            found.stored_bytes(),
            limits.value_bytes_max as usize,
        ),
    ] {
        if bytes > limit {
            let reason =
                format!("the {what} has {bytes} bytes, more than the {limit} the cluster allows");
            return Err(RecordError::new(record.line, reason));
        }
    }
    let bytes = record.key.len() + found.stored_bytes();
    if bytes > record_bytes_max {
        let reason = format!(
            "key and value have {bytes} bytes, more than the {record_bytes_max} that one transaction of this import can \
             hold; a shorter --name raises this limit"
        );
        return Err(RecordError::new(record.line, reason));
    }
    Ok(found)
}

/// Whether a record is the progress key of an import.
pub(crate) fn is_progress(key: &[u8], value: &[u8]) -> bool {
    let named = key.windows(PROGRESS.len()).any(|part| part == PROGRESS.as_bytes());
    named && serde_json::from_slice::<ImportProgress>(value).is_ok()
}

/// Shows the first notes about records on stderr.
#[derive(Debug, Default)]
struct RecordNotes(u64);

impl RecordNotes {
    fn show(&mut self, found: &ParsedRecord) {
        let Some(note) = &found.note else { return };
        self.0 += 1;
        let text = match self.0 {
            ..=NOTES_MAX => format!("note: line {}: {}", found.record.line, printable(note)),
            more if more == NOTES_MAX + 1 => "note: more lines have the same problem".to_owned(),
            _ => return,
        };
        // The import goes on even if the note cannot be shown.
        let _ = writeln!(io::stderr(), "{text}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_record_that_the_cluster_does_not_allow_is_named_with_its_line() {
        let limits = Limits { key_bytes_max: 4, value_bytes_max: 8, ..Limits::default() };
        let found = |key: &str, value: &str| {
            ParsedRecord::new(Record { line: 9, key: key.into(), value: value.into() })
        };
        assert_eq!(
            admit(found("cd", "v"), b"ab", (&limits, &Seals::default()), 11).unwrap().record.key,
            b"abcd"
        );
        for (found, what) in [
            (found("cde", "v"), "key has 5 bytes, more than the 4 the cluster allows"),
            (found("c", "123456789"), "value has 9"),
            (found("cd", "12345678"), "key and value have 12"),
        ] {
            let error = admit(found, b"ab", (&limits, &Seals::default()), 11).unwrap_err();
            assert_eq!(error.line, 9);
            assert!(error.reason.contains(what), "{error}");
        }
    }

    #[test]
    fn progress_records_of_other_imports_are_not_imported_as_data() {
        let progress = ImportProgress::start().encode();
        for (key, value, is_data) in [
            ("_import/a.csv", progress.as_slice(), false),
            ("acme/_import/a.csv", &progress, false),
            ("acme/_import/a.csv", b"mine", true),
            ("acme/imports", &progress, true),
        ] {
            let record = Record { line: 1, key: key.into(), value: value.to_vec() };
            let found =
                admit(ParsedRecord::new(record), b"", (&Limits::default(), &Seals::default()), 999)
                    .unwrap();
            assert_eq!(found.is_data, is_data, "{key}");
            assert_eq!(found.note.is_none(), is_data, "{key}");
        }
    }
}
