//! The start of a text, read ahead to learn what kind of text it is.

use std::io::{self, Read};

use super::record::RecordError;
use conclave_config::text::Utf8Text;

/// The most bytes that are read ahead, unless the last read brings more; lines may be of any length.
const SAMPLE_BYTES_MAX: usize = 64 << 10;

/// A text whose start can be examined before it is read.
pub(super) struct Sample {
    start: Vec<u8>,
    rest: Utf8Text,
    whole: bool,
}

impl Sample {
    /// A text of which nothing was read yet.
    pub(super) fn new(text: Utf8Text) -> Self {
        Self { start: Vec::new(), rest: text, whole: false }
    }

    /// Returns the start of the text, with at least `lines` complete lines that are not blank, unless the text or
    /// [`SAMPLE_BYTES_MAX`] ends before them. A pipe may bring lines slowly, so a caller should ask for no more than it
    /// needs.
    pub(super) fn look(&mut self, lines: usize) -> Result<&[u8], RecordError> {
        let mut chunk = [0; 4096];
        while !self.whole && self.start.len() < SAMPLE_BYTES_MAX && self.lines() < lines {
            let read = self.rest.read(&mut chunk).map_err(RecordError::from)?;
            self.whole = read == 0;
            self.start.extend_from_slice(&chunk[..read]);
        }
        Ok(&self.start)
    }

    /// The number of complete lines that are not blank.
    fn lines(&self) -> usize {
        let mut lines = self.start.split(|byte| matches!(byte, b'\r' | b'\n'));
        // The last line may be incomplete.
        lines.next_back();
        lines.filter(|line| !line.trim_ascii().is_empty()).count()
    }

    /// The part of the text that was read ahead so far.
    pub(super) fn start(&self) -> &[u8] {
        &self.start
    }

    /// Whether the last line that was read ahead is complete.
    pub(super) fn ends_with_line(&self) -> bool {
        self.whole || self.start.ends_with(b"\n") || self.start.ends_with(b"\r")
    }

    /// Removes the first `bytes` of what was read ahead.
    pub(super) fn skip(&mut self, bytes: usize) {
        self.start.drain(..bytes);
    }

    /// The text, including what was read ahead.
    pub(super) fn into_text(self) -> Box<dyn Read> {
        Box::new(io::Cursor::new(self.start).chain(self.rest))
    }
}
