//! A file or a stream that gets its content only once that is complete.

use conclave_config::files::{directory_of, sync_parent};
use conclave_config::program::streams::{is_standard_output, takes_standard_output};
use conclave_system::private::create_replacement;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use crate::cli::common::run_blocking;
use crate::cli::output::Failure;

/// A function that writes the content. It may block.
trait Content: FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static {}

impl<T: FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static> Content for T {}

/// The destination of an option such as `--out`.
pub(crate) struct OutputFile {
    path: PathBuf,
    /// The file to create or replace; `None` for a stream.
    file: Option<PathBuf>,
}

impl OutputFile {
    pub(crate) fn new(path: &Path) -> Result<Self, Failure> {
        let file = regular_file(path).map_err(|error| Failure::file("write", path, &error))?;
        Ok(Self { path: path.to_owned(), file })
    }

    /// The directory in which its content can wait.
    pub(crate) fn directory(&self) -> PathBuf {
        self.file.as_ref().map_or_else(std::env::temp_dir, |it| directory_of(it).into())
    }

    pub(crate) fn is_standard_output(&self) -> bool {
        is_standard_output(&self.path)
    }

    /// Writes it. Only its owner can read a new file that `is_secret`.
    pub(crate) async fn write(
        &self,
        is_secret: bool,
        write: impl FnOnce(&mut dyn Write) -> io::Result<()> + Send + 'static,
    ) -> Result<(), Failure> {
        match &self.file {
            Some(file) => replace(file, write, is_secret).await,
            None => stream(self.path.clone(), write).await,
        }
    }
}

/// The file to create or replace; `None` for standard output, a pipe or a device.
fn regular_file(path: &Path) -> io::Result<Option<PathBuf>> {
    match path.metadata() {
        _ if takes_standard_output(path) || conclave_system::files::is_device_name(path) => {
            Ok(None)
        }
        Ok(found) if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        Ok(found) => found.is_file().then(|| path.canonicalize()).transpose(),
        Err(_) => Ok(Some(path.to_owned())),
    }
}

/// Writes a file whole or not at all. It is never open to more users than the one that it replaces.
async fn replace(path: &Path, write: impl Content, is_secret: bool) -> Result<(), Failure> {
    let failed = |error| Failure::file("write", path, &error);
    let partial = tempfile::Builder::new()
        .suffix(".partial")
        .make_in(directory_of(path), |name| create_replacement(name, path, is_secret));
    // The name stays with this task, which removes it when it is interrupted.
    let (mut file, name) = partial.map_err(failed)?.into_parts();
    let written = run_blocking(move || Ok(write(&mut file).and_then(|()| file.sync_all()))).await?;
    written.and_then(|()| Ok(name.persist(path)?)).and_then(|()| sync_parent(path)).map_err(failed)
}

async fn stream(path: PathBuf, write: impl Content) -> Result<(), Failure> {
    run_blocking(move || {
        let written = if is_standard_output(&path) {
            write(&mut io::stdout())
        } else {
            File::options().write(true).open(&path).and_then(|mut it| write(&mut it))
        };
        let error = written.err().filter(|it| !conclave_system::streams::is_closed_pipe(it));
        error.map_or(Ok(()), |error| Err(Failure::file("write", &path, &error)))
    })
    .await
}
