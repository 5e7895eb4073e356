//! Reads the keys that `conclave-node recover` or `snapshot export` wrote, and cuts them into the parts of a recovery.
//! The cuts depend on the rows alone, so every owner computes the same digest.

use conclave_client_lib::text::from_base64;
use conclave_config::bounded::{Lines, is_too_large};
use conclave_config::saved_seal::SavedSeal;
use conclave_config::text::Utf8Text;
use conclave_crypto::Digest;
use conclave_protocol::governance::seals::SEALS_MAX;
use conclave_protocol::governance::takeover::TAKEOVERS_SEARCHED;
use conclave_protocol::governance::{Motion, RecoveryPart};
use serde::Deserialize;
use std::cmp::Reverse;
use std::fs::File;
use std::io::BufReader;
use std::path::{Path, PathBuf};

use crate::cli::output::Failure;

/// A part of several rows has at most so many bytes of keys and values.
const PART_BYTES_MAX: usize = 512 << 10;
/// The most bytes of a key with its value, which have to fit a request of governance.
const ROW_BYTES_MAX: usize = 2 << 20;
/// JSON takes up to six bytes for one.
const LINE_BYTES_MAX: u64 = 7 * ROW_BYTES_MAX as u64;
const SEAL_LINES_MAX: usize = SEALS_MAX * (1 + TAKEOVERS_SEARCHED);
const TOO_LARGE: &str =
    "a vote recovers rows of at most 2 MiB; move this line to a file for `conclave import`";

/// The digests of a whole file.
pub(super) struct StateDigests {
    /// The digest of each part, and then zero.
    pub(super) parts: Vec<Digest>,
    pub(super) keys: u64,
    /// The last generation of each sealed prefix.
    pub(super) seals: Vec<SavedSeal>,
}

impl StateDigests {
    /// Reads a file, and lets `check` refuse each key and value with a reason.
    pub(super) fn of(
        path: &Path,
        mut check: impl FnMut(&[u8], &[u8]) -> Result<(), String>,
    ) -> Result<Self, Failure> {
        let refuse = |why: String| Failure::invalid(format!("{}: {why}", path.display()));
        let (mut file, mut parts, mut keys) = (StateFile::open(path)?, Vec::new(), 0);
        while let Some(part) = file.next_part()? {
            part.rows.iter().try_for_each(|(key, value)| check(key, value)).map_err(refuse)?;
            keys += part.rows.len() as u64;
            parts.push(part.digest_of_rows());
        }
        if keys == 0 {
            return Err(refuse("it has no keys".to_owned()));
        }
        parts.push(Digest::ZERO);
        for at in (1..parts.len()).rev() {
            parts[at - 1] = RecoveryPart::chain(&parts[at - 1], &parts[at]);
        }
        file.seals.sort_by_key(|it| {
            (it.generation.value.prefix.clone(), Reverse(it.generation.value.number))
        });
        file.seals.dedup_by_key(|it| it.generation.value.prefix.clone());
        Ok(Self { parts, keys, seals: file.seals })
    }

    pub(super) fn motion(&self) -> Motion {
        Motion::Recover { state: self.parts[0], keys: self.keys }
    }
}

/// A state file that is being read.
pub(super) struct StateFile {
    path: PathBuf,
    lines: Lines<BufReader<Utf8Text<File>>>,
    /// The row that did not fit the last part.
    carried: Option<Row>,
    /// The seals in the lines that were read.
    seals: Vec<SavedSeal>,
}

type Row = (Vec<u8>, Vec<u8>);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct StateFileLine {
    key: Option<String>,
    key_base64: Option<String>,
    value: Option<String>,
    value_base64: Option<String>,
}

impl StateFile {
    pub(super) fn open(path: &Path) -> Result<Self, Failure> {
        let unreadable = |error| Failure::file("read", path, &error);
        if !path.metadata().map_err(unreadable)?.is_file() {
            return Err(Failure::invalid(format!("{} is not a regular file", path.display())));
        }
        let input = BufReader::new(
            File::open(path).and_then(|it| Utf8Text::new(it, None)).map_err(unreadable)?,
        );
        let lines = Lines::new(input, LINE_BYTES_MAX);
        Ok(Self { path: path.to_owned(), lines, carried: None, seals: Vec::new() })
    }

    /// The lines of this sealed prefix: its last generation, and then that before each takeover.
    pub(super) fn find_seal(mut self, prefix: &str) -> Result<Vec<SavedSeal>, Failure> {
        while self.seals.iter().all(|it| it.generation.value.prefix != prefix) {
            if self.next_part()?.is_none() {
                break;
            }
        }
        self.seals.retain(|it| it.generation.value.prefix == prefix);
        self.seals.sort_by_key(|it| Reverse(it.generation.value.number));
        Ok(self.seals)
    }

    /// The rows of the next part. The caller sets its `next`.
    pub(super) fn next_part(&mut self) -> Result<Option<RecoveryPart>, Failure> {
        let (mut part, mut bytes) = (RecoveryPart::default(), 0);
        while part.rows.len() < RecoveryPart::ROWS_MAX
            && let Some((key, value)) = self.next_row()?
        {
            bytes += key.len() + value.len();
            if bytes > PART_BYTES_MAX && !part.rows.is_empty() {
                self.carried = Some((key, value));
                break;
            }
            part.rows.push((key.into(), value.into()));
        }
        Ok((!part.rows.is_empty()).then_some(part))
    }

    fn next_row(&mut self) -> Result<Option<Row>, Failure> {
        if self.carried.is_some() {
            return Ok(self.carried.take());
        }
        let why = loop {
            let line = match self.lines.next_line() {
                Ok(Some(line)) => line,
                Ok(None) => return Ok(None),
                Err(error) if is_too_large(&error) => break TOO_LARGE,
                Err(error) => return Err(Failure::file("read", &self.path, &error)),
            };
            match parse(&line) {
                Some((key, value)) if key.len() + value.len() <= ROW_BYTES_MAX => {
                    return Ok(Some((key, value)));
                }
                Some(_) => break TOO_LARGE,
                None => {
                    match SavedSeal::parse(&line).filter(|_| self.seals.len() < SEAL_LINES_MAX) {
                        Some(seal) => self.seals.push(seal),
                        None => {
                            break "expected a key and a value in UTF-8, or an unaltered seal, as `conclave-node recover` and `snapshot export` write them; in place of `export --at`, run `conclave-node archive replay --until`";
                        }
                    }
                }
            }
        };
        Err(Failure::invalid(format!(
            "{}, line {}: {why}",
            self.path.display(),
            self.lines.number()
        )))
    }
}

fn parse(line: &[u8]) -> Option<Row> {
    let StateFileLine { key, key_base64, value, value_base64 } =
        serde_json::from_slice(line).ok()?;
    let bytes = |text: Option<String>, base64: Option<String>| match (text, base64) {
        (Some(text), None) => Some(text.into_bytes()),
        (None, Some(base64)) => from_base64(&base64),
        (Some(_), Some(_)) | (None, None) => None,
    };
    bytes(key, key_base64).filter(|key| !key.is_empty()).zip(bytes(value, value_base64))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digests(text: &str) -> Result<Vec<Digest>, Failure> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, text).unwrap();
        let digests = StateDigests::of(file.path(), |_, _| Ok(()))?.parts;
        let mut file = StateFile::open(file.path())?;
        for pair in digests.windows(2) {
            let part = RecoveryPart { next: pair[1], ..file.next_part()?.unwrap() };
            assert_eq!(part.digest(), pair[0]);
        }
        Ok(digests)
    }

    fn line(bytes: usize) -> String {
        format!("{{\"key\":\"k\",\"value\":\"{}\"}}\n", "v".repeat(bytes))
    }

    #[test]
    fn the_digest_depends_on_the_rows_and_not_on_how_the_file_was_saved() {
        let saved = "\u{feff}{\"value\": \"v\", \"key_base64\": \"aw==\"}\r\n\r\n";
        assert_eq!(digests(saved).unwrap(), digests(&line(1)).unwrap());
        assert_ne!(digests(&line(2)).unwrap(), digests(&line(1)).unwrap());
    }

    #[test]
    fn parts_end_at_their_limits_of_rows_and_bytes() {
        let parts = |text: String| digests(&text).unwrap().len() - 1;
        assert_eq!(parts(line(1).repeat(RecoveryPart::ROWS_MAX + 1)), 2);
        assert_eq!(parts([1, PART_BYTES_MAX, 1, 1].map(line).concat()), 3);
    }

    #[test]
    fn a_file_that_is_empty_cut_or_too_large_is_refused_with_its_line() {
        for (text, words) in [
            (String::new(), "no keys"),
            (line(1) + "{\"key\":\"k", "line 2: expected"),
            (line(ROW_BYTES_MAX), "line 1: a vote recovers"),
        ] {
            assert!(digests(&text).unwrap_err().message.contains(words), "{words}");
        }
    }
}
