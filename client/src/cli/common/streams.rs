//! A command's input and output. All of it may block for long, and must not keep interrupts from being noticed.

use conclave_config::ExitCode;
use conclave_config::program::streams::Destination;
use std::io::{Read as _, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tokio::io::Interest;
use tokio::net::unix::pipe;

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
    write_out_with_mode(path, bytes, 0o666).await
}

/// As [`write_out`], with the permissions that a new file may have.
pub(crate) async fn write_out_with_mode(
    path: &Path,
    bytes: Vec<u8>,
    mode: u32,
) -> Result<bool, Failure> {
    let (path, mut options) = (path.to_owned(), std::fs::File::options());
    options.write(true).create(true).truncate(true).mode(mode);
    run_blocking(move || match Destination::open(&path, |it| options.open(it)?.write_all(&bytes)) {
        Ok(Destination::Stdout) => print_page(&bytes).map(|_| false),
        Ok(Destination::File(())) => Ok(true),
        Err(error) => Err(Failure::file("write", &path, &error)),
    })
    .await
}

/// Awaits the next thing to print; `None` as soon as the reader closes the pipe. A pipeline with `head` would otherwise wait for it.
pub(crate) async fn while_read<T>(next: impl Future<Output = T>) -> Option<T> {
    let closed = async {
        // A file cannot be watched, and has no reader that could leave. The checked constructor would make writes non-blocking.
        let stdout = pipe::Sender::from_owned_fd_unchecked(
            std::io::stdout().as_fd().try_clone_to_owned().ok()?,
        )
        .ok()?;
        stdout.ready(Interest::ERROR).await.ok().map(drop)
    };
    tokio::select! {
        biased;
        next = next => Some(next),
        Some(()) = closed => None,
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
    let mut bytes = Vec::new();
    input.take(INPUT_BYTES_MAX + 1).read_to_end(&mut bytes).map_err(|error| {
        Failure::new(ExitCode::Io, format!("cannot read the {what} from {from}: {error}"))
    })?;
    if bytes.len() as u64 > INPUT_BYTES_MAX {
        return Err(Failure::invalid(format!("the {what} in {from} has more than 8 MiB")));
    }
    Ok(bytes)
}
