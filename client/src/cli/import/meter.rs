//! Shows the progress of an import or a copy: as a bar on a terminal, and elsewhere as a line every few
//! seconds.

use conclave_client_lib::text::thousands;
use conclave_config::program::streams::remarks;
use indicatif::{ProgressBar, ProgressStyle};
use std::cell::Cell;
use std::io::{self, IsTerminal as _, Read, Write as _};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The interval between two lines if stderr is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(5);

/// Shows progress on stderr.
#[derive(Debug)]
pub(crate) struct Meter {
    bytes: Arc<AtomicU64>,
    length: u64,
    bar: Option<ProgressBar>,
    shown: Cell<Instant>,
}

impl Meter {
    /// A meter for a file of `length` bytes; 0 if the length is unknown.
    #[must_use]
    pub(crate) fn new(length: u64) -> Self {
        let bar = io::stderr().is_terminal().then(|| {
            let style = ProgressStyle::with_template(if length == 0 {
                "{spinner} {msg}  {elapsed} gone"
            } else {
                "{bar:40.cyan} {percent:>3} %  {msg}  {elapsed} gone, {eta} to go"
            });
            let style = style.unwrap_or_else(|_| ProgressStyle::default_bar());
            ProgressBar::new(length).with_style(style)
        });
        Self { bytes: Arc::default(), length, bar, shown: Cell::new(Instant::now()) }
    }

    /// The counter of bytes read, for [`CountingReader`].
    #[must_use]
    pub(crate) fn bytes(&self) -> Arc<AtomicU64> {
        Arc::clone(&self.bytes)
    }

    /// Shows that this many records are done.
    pub(crate) fn show(&self, records: u64) {
        let bytes = self.bytes.load(Ordering::Relaxed);
        if let Some(bar) = &self.bar {
            if bar.position() != bytes || self.length == 0 {
                bar.set_position(bytes);
                bar.set_message(format!("{} records", thousands(records)));
            }
        } else if self.shown.get().elapsed() >= LINE_EVERY {
            self.shown.set(Instant::now());
            // The import goes on even if its progress cannot be shown.
            let _ = writeln!(remarks(), "{}", line(records, bytes, self.length));
        }
    }

    /// Removes the bar.
    pub(crate) fn finish(&self) {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
    }
}

/// The progress of an import as one line.
fn line(records: u64, bytes: u64, length: u64) -> String {
    let percent = (bytes * 100).checked_div(length).map(|percent| format!(", {percent} %"));
    format!("{} records{}", thousands(records), percent.unwrap_or_default())
}

/// A file that counts the bytes read from it.
#[derive(Debug)]
pub struct CountingReader {
    file: std::fs::File,
    bytes: Arc<AtomicU64>,
}

impl CountingReader {
    /// A file whose reads are added to `bytes`.
    #[must_use]
    pub fn new(file: std::fs::File, bytes: Arc<AtomicU64>) -> Self {
        Self { file, bytes }
    }
}

impl Read for CountingReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.file.read(buffer)?;
        self.bytes.fetch_add(read as u64, Ordering::Relaxed);
        Ok(read)
    }
}

#[cfg(test)]
mod tests {
    use super::line;

    #[test]
    fn only_a_file_of_known_length_has_a_percentage() {
        assert_eq!(line(1200, 50, 200), "1,200 records, 25 %");
        assert_eq!(line(1200, 50, 0), "1,200 records");
    }
}
