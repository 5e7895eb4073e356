//! The files that a command line names, of which `-` is standard input or output.

use std::fs::File;
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};

/// Names of standard output. It is not opened a second time: if it is redirected to a file, a second handle would write from the
/// start of that file.
const STANDARD_OUTPUT: [&str; 4] = ["-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"];

/// Whether a remark on standard error would end up inside the file that this process writes.
static WOULD_SPOIL: AtomicBool = AtomicBool::new(false);

/// The place to which a command writes what it makes.
#[doc(hidden)]
#[derive(Debug)]
pub enum Destination<F> {
    /// Standard output, where the command must then print nothing else.
    Stdout,
    /// A file.
    File(F),
}

impl<F> Destination<F> {
    /// Calls `create` unless the path names standard output.
    ///
    /// # Errors
    /// Those of `create`.
    pub fn open<E>(path: &Path, create: impl FnOnce(&Path) -> Result<F, E>) -> Result<Self, E> {
        if takes_standard_output(path) { Ok(Self::Stdout) } else { create(path).map(Self::File) }
    }

    /// Flushes standard output, or calls `close` for the file.
    ///
    /// # Errors
    /// When the last bytes cannot be written.
    pub fn finish(self, close: impl FnOnce(F) -> io::Result<()>) -> io::Result<()> {
        if let Self::File(file) = self { close(file) } else { io::stdout().flush() }
    }
}

impl<F: Write> Write for Destination<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if let Self::File(file) = self { file.write(bytes) } else { io::stdout().write(bytes) }
    }

    fn flush(&mut self) -> io::Result<()> {
        if let Self::File(file) = self { file.flush() } else { io::stdout().flush() }
    }
}

/// Whether a path names standard output.
#[must_use]
pub fn is_standard_output(path: &Path) -> bool {
    STANDARD_OUTPUT.iter().any(|name| path.as_os_str() == *name)
}

/// As [`is_standard_output`], and if so reserves it.
pub fn takes_standard_output(path: &Path) -> bool {
    is_standard_output(path).then(reserve_standard_output).is_some()
}

/// Notes that standard output carries a file. If standard error leads into the same file, as under `nohup` or after `2>&1`,
/// [`remarks`] are dropped from now on.
pub fn reserve_standard_output() {
    WOULD_SPOIL.store(conclave_system::streams::output_and_errors_mix(), Ordering::Relaxed);
}

/// The stream for what a command says beside its result, unless it fails.
#[must_use]
pub fn remarks() -> Box<dyn Write> {
    if WOULD_SPOIL.load(Ordering::Relaxed) { Box::new(io::sink()) } else { Box::new(io::stderr()) }
}

/// Opens a file, or standard input for `-`.
///
/// # Errors
/// When the system refuses.
pub fn open_input(path: &Path) -> io::Result<File> {
    if path.as_os_str() == "-" {
        return conclave_system::streams::input();
    }
    File::open(path)
}
