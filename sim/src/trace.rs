//! The trace of a run: a hash of everything that happened and, if asked for, a text.
//!
//! Everything that a run does is folded into 128 bits: each event with its time, each frame with its bytes. Two runs of
//! one seed have the same hash or something in the product or the simulator is not a function of the seed.

use std::cell::RefCell;
use std::fmt;
use std::io::{BufWriter, Write};
use std::rc::Rc;

type Lines = Rc<RefCell<BufWriter<Box<dyn Write>>>>;

/// The running hash, and the writer for the text, if there is one.
#[derive(Default)]
pub struct Trace {
    state: [u64; 2],
    events: u64,
    lines: Option<Lines>,
    label: &'static str,
}

impl Trace {
    /// From now on each fact is also written here, a line each.
    pub(crate) fn write_to(&mut self, writer: Box<dyn Write>) {
        self.lines = Some(Rc::new(RefCell::new(BufWriter::new(writer))));
    }

    /// A trace with a hash of its own, whose lines go to the same writer and begin with this label.
    pub(crate) fn fork(&self, label: &'static str) -> Self {
        Self { lines: self.lines.clone(), label, ..Self::default() }
    }

    /// Whether facts are written as text.
    #[must_use]
    pub fn is_read(&self) -> bool {
        self.lines.is_some()
    }

    /// Folds a number in.
    pub fn fold(&mut self, word: u64) {
        let [a, b] = self.state;
        let mixed = (a ^ word).wrapping_mul(0x9fb2_1c65_1e98_df25);
        self.state = [mixed ^ (mixed >> 29), b.rotate_left(23).wrapping_add(mixed)];
    }

    /// Folds bytes and their number in.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.events += 1;
        self.fold(bytes.len() as u64);
        let (chunks, rest) = bytes.as_chunks();
        let mut last = [0; 8];
        last[..rest.len()].copy_from_slice(rest);
        for chunk in chunks {
            self.fold(u64::from_le_bytes(*chunk));
        }
        self.fold(u64::from_le_bytes(last));
    }

    /// Writes a line, if there is a writer. Times in microseconds.
    pub fn line(&mut self, now: u64, text: fmt::Arguments<'_>) {
        if let Some(lines) = &self.lines {
            // A trace that cannot be written is no reason to end a run.
            let _ = writeln!(
                lines.borrow_mut(),
                "{:>6}.{:03} {}{text}",
                now / 1000,
                now % 1000,
                self.label
            );
        }
    }

    /// Flushes the lines written so far.
    pub fn flush(&mut self) {
        if let Some(lines) = &self.lines {
            // An error is ignored, as in `line`.
            let _ = lines.borrow_mut().flush();
        }
    }

    /// The hash of everything so far.
    #[must_use]
    pub fn hash(&self) -> u128 {
        let mut end = [self.state[0], self.state[1] ^ self.events];
        for word in &mut end {
            *word ^= *word >> 32;
            *word = word.wrapping_mul(0xd6e8_feb8_6659_fd93);
            *word ^= *word >> 32;
        }
        u128::from(end[0]) << 64 | u128::from(end[1])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hash_of_a_trace_depends_on_every_byte_and_its_place() {
        let hash = |parts: &[&[u8]]| {
            let mut trace = Trace::default();
            parts.iter().for_each(|part| trace.bytes(part));
            trace.hash()
        };
        assert_eq!(hash(&[b"ab", b"c"]), hash(&[b"ab", b"c"]));
        assert_ne!(hash(&[b"ab", b"c"]), hash(&[b"a", b"bc"]));
        assert_ne!(hash(&[b"ab", b"c"]), hash(&[b"c", b"ab"]));
        assert_ne!(hash(&[b""]), hash(&[]));
        assert_ne!(hash(&[b"0123456789"]), hash(&[b"0123456788"]));
    }
}
