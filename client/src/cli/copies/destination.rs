//! The file or stream to which a copy goes.

use conclave_client_lib::text::thousands;
use conclave_config::files::{directory_of, sync_parent};
use conclave_config::program::streams::{is_standard_output, takes_standard_output};
use conclave_records::Layout;
use conclave_system::private::create_replacement;
use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};

use super::copy_source::{CopySource, Decryption};
use super::spool::{Spool, SpoolOptions};
use crate::cli::common::run_blocking;
use crate::cli::output::{Failure, note, warn};

/// What `--out` and `--layout` name.
pub(crate) struct Destination {
    path: PathBuf,
    /// The file to create or replace; `None` for a stream.
    file: Option<PathBuf>,
    pub(crate) options: SpoolOptions,
}

impl Destination {
    pub(crate) fn new(path: &Path, layout: Option<Layout>) -> Result<Self, Failure> {
        let layout = layout.map_or_else(|| layout_of(path), Ok)?;
        let file = regular_file(path).map_err(|error| Failure::file("write", path, &error))?;
        let directory = file.as_ref().map_or_else(std::env::temp_dir, |it| directory_of(it).into());
        let options = SpoolOptions { layout, directory, ..SpoolOptions::sheet() };
        Ok(Self { path: path.to_owned(), file, options })
    }

    pub(crate) fn allowing_incomplete(mut self, is_allowed: bool) -> Self {
        self.options.allows_incomplete = is_allowed;
        self
    }

    pub(crate) fn is_standard_output(&self) -> bool {
        is_standard_output(&self.path)
    }

    /// Writes the copy, and then what its reader should know. `source` has decrypted it, if anything has.
    pub(crate) async fn write(
        &self,
        spool: Spool,
        source: Option<&CopySource>,
    ) -> Result<(), Failure> {
        let decryption = source.map_or_else(Decryption::default, |it| it.decryption.clone());
        let is_keyless =
            decryption.decrypt && source.is_some_and(|it| !it.client.has_encryption_key());
        if is_keyless && spool.has_sealed_rows() {
            return Err(Failure::invalid(
                "this home has no encryption key, so nothing can be decrypted; have its owner run `conclave sealed key --out HOME`, or leave out --decrypt",
            ));
        }
        let (remarks, leased) = (spool.remarks(&decryption), spool.leased);
        match &self.file {
            Some(file) => replace(file, spool, decryption.decrypt).await?,
            None => stream(self.path.clone(), spool).await?,
        }
        remarks.iter().for_each(|remark| warn(remark));
        if leased > 0 {
            note(&format!(
                "keys with a lease that are left out, unless you add --with-leased: {}",
                thousands(leased)
            ));
        }
        source.and_then(CopySource::opened_seals).iter().for_each(|seals| note(seals));
        Ok(())
    }
}

fn layout_of(path: &Path) -> Result<Layout, Failure> {
    match path.extension().unwrap_or_default().to_ascii_lowercase().to_str() {
        Some("csv") => Ok(Layout::Csv),
        Some("jsonl" | "ndjson" | "json") => Ok(Layout::Jsonl),
        _ => Err(Failure::invalid(
            "name a file that ends in .csv or .jsonl, or give --layout csv or --layout jsonl",
        )),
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
async fn replace(path: &Path, spool: Spool, is_secret: bool) -> Result<(), Failure> {
    let failed = |error| Failure::file("write", path, &error);
    let partial = tempfile::Builder::new()
        .suffix(".partial")
        .make_in(directory_of(path), |name| create_replacement(name, path, is_secret));
    // The name stays with this task, which removes it when it is interrupted.
    let (mut file, name) = partial.map_err(failed)?.into_parts();
    let written =
        run_blocking(move || Ok(spool.write(&mut file).and_then(|()| file.sync_all()))).await?;
    written.and_then(|()| Ok(name.persist(path)?)).and_then(|()| sync_parent(path)).map_err(failed)
}

async fn stream(path: PathBuf, spool: Spool) -> Result<(), Failure> {
    run_blocking(move || {
        let written = if is_standard_output(&path) {
            spool.write(&mut io::stdout())
        } else {
            File::options().write(true).open(&path).and_then(|mut it| spool.write(&mut it))
        };
        let error = written.err().filter(|it| !conclave_system::streams::is_closed_pipe(it));
        error.map_or(Ok(()), |error| Err(Failure::file("write", &path, &error)))
    })
    .await
}
