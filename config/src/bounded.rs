//! Readers that stop at a limit, so that no file or stream decides how much memory a program takes.
//!
//! | input                                      | reader                  |
//! |--------------------------------------------|-------------------------|
//! | one that is needed whole                   | [`read`], [`read_file`] |
//! | any number of lines                        | [`Lines`]               |
//! | any number of parts that a parser delimits | [`Limited`]             |
//!
//! Beyond its limit, each fails with [`ErrorKind::FileTooLarge`]. `docs/reference/limits.md` lists the limits.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, BufRead, ErrorKind, Read};
use std::path::Path;
use std::rc::Rc;

/// A line grows by at most so many bytes at once.
const STEP_BYTES: usize = 64 << 10;

/// Reads an input to its end.
///
/// # Errors
/// When it has more than `bytes_max` bytes, or cannot be read.
pub fn read(input: impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    Limited::new(input, &Limit::new(bytes_max)).read_to_end(&mut bytes)?;
    Ok(bytes)
}

/// Reads a whole file.
///
/// # Errors
/// As [`read`].
pub fn read_file(path: impl AsRef<Path>, bytes_max: u64) -> io::Result<Vec<u8>> {
    read(File::open(path)?, bytes_max)
}

/// Whether a reader of this module has failed because of its limit.
#[must_use]
pub fn is_too_large(error: &io::Error) -> bool {
    error.kind() == ErrorKind::FileTooLarge
}

/// The lines of a text that are not blank.
pub struct Lines<R> {
    input: R,
    bytes_max: u64,
    number: u64,
}

impl<R: BufRead> Lines<R> {
    /// A line may have `bytes_max` bytes, including its end.
    pub fn new(input: R, bytes_max: u64) -> Self {
        Self { input, bytes_max, number: 0 }
    }

    /// The number of the line that was last read or refused, from 1.
    pub fn number(&self) -> u64 {
        self.number
    }

    /// The next line; `None` at the end of the text.
    ///
    /// # Errors
    /// When the line is too long, does not fit into memory, or cannot be read.
    pub fn next_line(&mut self) -> io::Result<Option<Vec<u8>>> {
        loop {
            self.number += 1;
            let mut line = self.read()?;
            if line.is_empty() {
                return Ok(None);
            }
            // Files that were joined have a byte-order mark at the start of each part.
            if line.starts_with("\u{feff}".as_bytes()) {
                line.drain(..'\u{feff}'.len_utf8());
            }
            if !line.trim_ascii().is_empty() {
                return Ok(Some(line));
            }
        }
    }

    fn read(&mut self) -> io::Result<Vec<u8>> {
        let (mut line, mut input) = (Vec::new(), (&mut self.input).take(self.bytes_max + 1));
        let mut fits = true;
        while fits
            && (&mut input).take(STEP_BYTES as u64).read_until(b'\n', &mut line)? > 0
            && !line.ends_with(b"\n")
        {
            fits = line.try_reserve(STEP_BYTES).is_ok();
        }
        if !fits {
            // More memory helps only if the line is within the limit.
            input.skip_until(b'\n')?;
        }
        match input.limit() {
            0 => Err(too_large(self.bytes_max)),
            _ if fits => Ok(line),
            _ => Err(ErrorKind::OutOfMemory.into()),
        }
    }
}

/// The bytes that a [`Limited`] reader may return. Its owner sets it again for each part, while a parser holds the reader.
#[derive(Clone)]
pub struct Limit(Rc<Cell<ReadUsage>>);

#[derive(Clone, Copy)]
struct ReadUsage {
    bytes: u64,
    bytes_max: u64,
}

impl Limit {
    /// Allows so many bytes.
    #[must_use]
    pub fn new(bytes_max: u64) -> Self {
        Self(Rc::new(Cell::new(ReadUsage { bytes: 0, bytes_max })))
    }

    /// Allows so many bytes from now on.
    pub fn set(&self, bytes_max: u64) {
        self.0.set(ReadUsage { bytes: 0, bytes_max });
    }
}

/// A reader that fails beyond its [`Limit`], where [`Read::take`] would pretend that the input has ended.
pub struct Limited<R> {
    input: R,
    limit: Limit,
}

impl<R> Limited<R> {
    /// Counts what is read from `input` against this limit.
    pub fn new(input: R, limit: &Limit) -> Self {
        Self { input, limit: limit.clone() }
    }
}

impl<R: Read> Read for Limited<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let ReadUsage { bytes, bytes_max } = self.limit.0.get();
        // At the limit, one more byte tells whether the input ends there.
        let wanted = bytes_max.saturating_sub(bytes).max(1).min(buffer.len() as u64);
        let read = self.input.read(&mut buffer[..wanted as usize])?;
        let bytes = bytes + read as u64;
        self.limit.0.set(ReadUsage { bytes, bytes_max });
        if bytes > bytes_max { Err(too_large(bytes_max)) } else { Ok(read) }
    }
}

fn too_large(bytes_max: u64) -> io::Error {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let fitting = units.into_iter().find(|(bits, _)| bytes_max.trailing_zeros() >= *bits);
    let (bits, unit) = fitting.unwrap_or((0, "bytes"));
    io::Error::new(
        ErrorKind::FileTooLarge,
        format!("it has more than {} {unit}", bytes_max >> bits),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_input_may_end_at_the_limit_and_an_endless_one_is_refused() {
        assert_eq!(read(&[7; 2048][..], 2048).unwrap(), [7; 2048]);
        for input in [&mut &[7u8; 2049][..] as &mut dyn Read, &mut io::repeat(7)] {
            assert_eq!(read(input, 2048).unwrap_err().to_string(), "it has more than 2 KiB");
        }
    }

    #[test]
    fn each_line_has_the_limit_to_itself() {
        let long = "a".repeat(2 * STEP_BYTES - 1) + "\n";
        let text = format!("{long} \r\n\u{feff}b\n{long}c{long}");
        let mut lines = Lines::new(text.as_bytes(), long.len() as u64);
        for expected in [&long, "b\n", &long] {
            assert_eq!(lines.next_line().unwrap().unwrap(), expected.as_bytes());
        }
        assert!(is_too_large(&lines.next_line().unwrap_err()));
        assert_eq!(lines.number(), 5);
    }
}
