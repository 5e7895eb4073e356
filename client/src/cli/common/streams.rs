//! A command's input and output. All of it may block for long, and must not keep interrupts from being noticed.

use conclave_client_lib::sealing::Protection;
use conclave_config::program::streams::Destination;
use conclave_config::{ExitCode, bounded};
use std::io::Write as _;
use std::path::{Path, PathBuf};

use super::run_blocking;
use crate::cli::output::{Failure, print_page};

/// The most bytes that a command reads from a file or from standard input: more than any cluster accepts in one
/// request.
const INPUT_BYTES_MAX: u64 = 8 << 20;

/// As [`print_page`], on a thread of its own, because the reader of a pipe may pause for long.
pub(crate) async fn print_aside(text: Vec<u8>) -> Result<bool, Failure> {
    run_blocking(move || print_page(&text)).await
}

/// Writes the file that `--out` names. Returns whether standard output is still free for a result.
pub(crate) async fn write_out(path: &Path, bytes: Vec<u8>) -> Result<bool, Failure> {
    write_value(path, bytes, Protection::Plain).await
}

/// As [`write_out`]. The new file of a value that was sealed is private to its user.
pub(crate) async fn write_value(
    path: &Path,
    bytes: Vec<u8>,
    protection: Protection,
) -> Result<bool, Failure> {
    let path = path.to_owned();
    let create = move |path: &Path| match protection == Protection::Plain {
        true => std::fs::File::create(path),
        false => conclave_system::private::create(path),
    };
    run_blocking(move || match Destination::open(&path, |it| create(it)?.write_all(&bytes)) {
        Ok(Destination::Stdout) => print_page(&bytes).map(|_| false),
        Ok(Destination::File(())) => Ok(true),
        Err(error) => Err(Failure::file("write", &path, &error)),
    })
    .await
}

/// Awaits the next thing to print; `None` as soon as the reader closes the pipe. A pipeline with `head` would otherwise wait for it.
pub(crate) async fn while_read<T>(next: impl Future<Output = T>) -> Option<T> {
    tokio::select! {
        biased;
        next = next => Some(next),
        () = conclave_system::streams::output_closed() => None,
    }
}

/// The text of bytes that the user has supplied.
pub(crate) fn text_of(what: &str, bytes: &[u8]) -> Result<String, Failure> {
    conclave_config::text::decode(bytes)
        .map_err(|error| Failure::invalid(format!("cannot read the {what}: {error}")))
}

/// Reads all of standard input; more than [`INPUT_BYTES_MAX`] is an error.
pub(crate) async fn read_stdin(what: &'static str) -> Result<Vec<u8>, Failure> {
    run_blocking(move || read_all(std::io::stdin(), what, "standard input")).await
}

/// Reads all of a file; more than [`INPUT_BYTES_MAX`] is an error.
pub(crate) async fn read_file(what: &'static str, path: PathBuf) -> Result<Vec<u8>, Failure> {
    run_blocking(move || {
        let file = std::fs::File::open(&path);
        let file = file.map_err(|error| Failure::file("read", &path, &error))?;
        read_all(file, what, &path.display().to_string())
    })
    .await
}

fn read_all(input: impl std::io::Read, what: &str, from: &str) -> Result<Vec<u8>, Failure> {
    bounded::read(input, INPUT_BYTES_MAX).map_err(|error| {
        let code =
            if bounded::is_too_large(&error) { ExitCode::InvalidInput } else { ExitCode::Io };
        Failure::new(code, format!("cannot read the {what} from {from}: {error}"))
    })
}
