//! Refuses quotes that the `csv` crate accepts and a ledger must not: those that are never closed, or closed too early.
//!
//! The crate reads `"a"b` as `ab`, and a quote that is never closed as a field that holds the rest of the file.
//! [`StrictQuotes`] reads the text before the crate does, follows the same grammar byte by byte, and ends the input at
//! a mistake with an error that names the line. It also removes what spreadsheets add and RFC 4180 does not allow: a
//! space after each separator, and the line ends of old Macs.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::io::{self, Read};
use std::rc::Rc;

use super::record::{RECORD_BYTES_MAX, RecordError, invalid_data, too_long};

/// Bytes read at once.
const CHUNK_BYTES: usize = 32 << 10;

/// The numbers of the lines on which rows start, for the rows that `StrictQuotes` has passed on; the next row comes
/// first. Empty lines are no rows.
pub(super) type RowLines = Rc<RefCell<VecDeque<u64>>>;

/// The position of the next byte within its row.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum CsvState {
    RowStart,
    FieldStart,
    Plain,
    Quoted,
    /// After a quote in a quoted field: either it ended the field, or it is the first of two quotes that stand for one.
    Quote,
    /// After the closing quote and a space.
    Closed,
}

/// A reader of CSV text that accepts only the quotes of RFC 4180.
pub(super) struct StrictQuotes {
    input: Box<dyn Read>,
    separator: u8,
    /// Whether spaces after a separator do not belong to the field.
    spaced: bool,
    /// Whether a quote at the start of a field opens it; otherwise quotes are text.
    quoting: bool,
    at: CsvState,
    line: u64,
    row_line: u64,
    row_bytes: usize,
    /// Whether the last byte was a carriage return that ended a row.
    returned: bool,
    rows: RowLines,
    /// Checked bytes, of which `read` has returned the first `handed`.
    ready: Vec<u8>,
    handed: usize,
    failed: Option<RecordError>,
    ended: bool,
}

impl StrictQuotes {
    /// Checks `input`, whose first line counts as line `line`.
    pub(super) fn new(input: Box<dyn Read>, separator: u8, spaced: bool, line: u64) -> Self {
        Self {
            input,
            separator,
            spaced,
            quoting: true,
            at: CsvState::RowStart,
            line,
            row_line: line,
            row_bytes: 0,
            returned: false,
            rows: RowLines::default(),
            ready: Vec::new(),
            handed: 0,
            failed: None,
            ended: false,
        }
    }

    /// Takes quotes for text unless `quoting` is set.
    pub(super) fn quoting(self, quoting: bool) -> Self {
        Self { quoting, ..self }
    }

    /// The line numbers of the rows that were passed on. The code that reads a row removes its number.
    pub(super) fn rows(&self) -> RowLines {
        Rc::clone(&self.rows)
    }

    fn check(&mut self, bytes: &[u8]) -> Result<(), RecordError> {
        for byte in bytes {
            let (byte, after_return) = (*byte, std::mem::take(&mut self.returned));
            if byte == b'\n' && after_return {
                continue;
            }
            if self.at == CsvState::RowStart && !matches!(byte, b'\r' | b'\n') {
                (self.row_line, self.row_bytes) = (self.line, 0);
                self.rows.borrow_mut().push_back(self.line);
            }
            self.row_bytes += 1;
            if self.row_bytes > RECORD_BYTES_MAX {
                return Err(RecordError::new(self.row_line, too_long()));
            }
            let next = match (self.at, byte) {
                (CsvState::Quoted, b'"') => CsvState::Quote,
                (CsvState::Quoted, _) => {
                    self.line += u64::from(byte == b'\n');
                    CsvState::Quoted
                }
                (CsvState::Quote, b'"') => CsvState::Quoted,
                (_, b'\r' | b'\n') => {
                    self.returned = byte == b'\r';
                    self.line += 1;
                    self.ready.push(b'\n');
                    self.at = CsvState::RowStart;
                    continue;
                }
                (_, byte) if byte == self.separator => CsvState::FieldStart,
                (CsvState::RowStart | CsvState::FieldStart, b'"') if self.quoting => {
                    CsvState::Quoted
                }
                (CsvState::FieldStart, b' ') if self.spaced => continue,
                (CsvState::RowStart | CsvState::FieldStart | CsvState::Plain, _) => CsvState::Plain,
                (CsvState::Quote | CsvState::Closed, b' ') => {
                    self.at = CsvState::Closed;
                    continue;
                }
                (CsvState::Quote | CsvState::Closed, _) => {
                    let reason = "a field goes on behind its closing quote; a quote inside a quoted \
                                  field is written twice: \"\"; if quotes are text in this file, add --quotes none";
                    return Err(RecordError::new(self.line, reason));
                }
            };
            self.at = next;
            self.ready.push(byte);
        }
        Ok(())
    }

    fn fill(&mut self) -> io::Result<()> {
        self.ready.clear();
        self.handed = 0;
        let mut chunk = [0; CHUNK_BYTES];
        while self.ready.is_empty() && self.failed.is_none() && !self.ended {
            let read = self.input.read(&mut chunk)?;
            self.ended = read == 0;
            let open = self.ended && self.at == CsvState::Quoted;
            self.failed = match self.check(&chunk[..read]) {
                Ok(()) if open => Some(RecordError::new(
                    self.row_line,
                    "a quoted field is never closed; if quotes are text in this file, add --quotes none",
                )),
                checked => checked.err(),
            };
        }
        Ok(())
    }
}

impl Read for StrictQuotes {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.handed == self.ready.len() {
            self.fill()?;
        }
        let left = &self.ready[self.handed..];
        if left.is_empty() {
            // The text before the mistake has been returned already.
            return self.failed.take().map_or(Ok(0), |error| Err(invalid_data(error)));
        }
        let length = buffer.len().min(left.len());
        buffer[..length].copy_from_slice(&left[..length]);
        self.handed += length;
        Ok(length)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn strict(text: &str, spaced: bool) -> (String, Option<String>, Vec<u64>) {
        let input = Box::new(io::Cursor::new(text.as_bytes().to_vec()));
        let mut reader = StrictQuotes::new(input, b',', spaced, 1);
        let rows = reader.rows();
        let mut read = Vec::new();
        let error = reader.read_to_end(&mut read).err().map(|error| error.to_string());
        let lines = rows.borrow().iter().copied().collect();
        (String::from_utf8(read).unwrap(), error, lines)
    }

    #[test]
    fn correctly_quoted_text_passes_unchanged() {
        let text = "a,\"b, \"\"c\"\"\nd\"\n\n,\"\"\nit's \"so\",x";
        assert_eq!(strict(text, false), (text.to_owned(), None, vec![1, 4, 5]));
    }

    #[test]
    fn every_kind_of_line_end_ends_a_row_and_stays_in_quotes() {
        assert_eq!(strict("a\r\nb\rc\n\"\r\n\"\r", false).0, "a\nb\nc\n\"\r\n\"\n");
        assert_eq!(strict("a\r\rb\r\n\r\nc", false).2, [1, 3, 5]);
    }

    #[test]
    fn spaces_after_separators_are_removed_if_every_separator_has_one() {
        let text = " a, b,  \"c, d\" ,e f\n";
        assert_eq!(strict(text, true).0, " a,b,\"c, d\",e f\n");
    }

    #[test]
    fn quotes_that_close_too_early_or_never_are_named_with_their_line() {
        for (text, before, error) in [
            ("k\n\"a\"b\nc\n", "k\n\"a\"", "line 2: a field goes on behind its closing quote"),
            ("k\n\"a\nb\" c\n", "k\n\"a\nb\"", "line 3: a field goes on"),
            ("k\na,\"b\nc\n", "k\na,\"b\nc\n", "line 2: a quoted field is never closed"),
        ] {
            let (read, found, _) = strict(text, false);
            assert_eq!(read, before);
            assert!(found.as_deref().is_some_and(|found| found.starts_with(error)), "{found:?}");
        }
    }
}
