//! `conclave export`.

use clap::Args;
use conclave_client_lib::text::thousands;
use conclave_config::ExitCode;
use conclave_config::files::{directory_of, sync_parent};
use conclave_config::program::streams::{is_standard_output, takes_standard_output};
use conclave_consensus::execution::kv::call::Revision;
use conclave_records::Layout;
use serde_json::json;
use std::ffi::OsString;
use std::fs::{File, Permissions};
use std::io;
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use super::source::{Decryption, Source};
use super::spool::Spool;
use crate::cli::common::{Common, closing, run_blocking};
use crate::cli::import::meter::Meter;
use crate::cli::output::{Failure, Format, note, print_json, warn};

/// Arguments of `export`.
#[derive(Debug, Args)]
pub(crate) struct Export {
    /// The beginning of the keys, such as invoices/inv/rows/
    prefix: OsString,
    /// The file to write; - is standard output
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// CSV is for spreadsheets, and JSON lines are exact [default: by the file's extension]
    #[arg(long, value_name = "LAYOUT")]
    layout: Option<Layout>,
    /// Reads this earlier revision
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    rev: Option<u64>,
    #[command(flatten)]
    decryption: Decryption,
}

impl Export {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let layout = self.layout.map_or_else(|| layout_of(&self.out), Ok)?;
        let failed = |error| Failure::file("write", &self.out, &error);
        let file = regular_file(&self.out).map_err(failed)?;
        let directory = file.as_ref().map_or_else(std::env::temp_dir, |it| directory_of(it).into());
        let source = Source::new(&common.connect()?, self.prefix.into_vec(), self.decryption);
        let meter = Meter::new(0);
        let fill = Spool::fill(&source, self.rev.map(Revision), layout, &directory, |count| {
            meter.show(count)
        });
        let spool = closing(&source.client, fill).await?;
        meter.finish();

        let (count, revision, remarks) = (spool.count, spool.revision, spool.remarks(&source));
        let incomplete = spool.incomplete();
        match file {
            Some(file) => replace(&file, spool, source.decryption.decrypt).await?,
            None => stream(self.out.clone(), spool).await?,
        }
        remarks.iter().for_each(|remark| warn(remark));
        source.opened_seals().iter().for_each(|seals| note(seals));
        if common.format(Format::Simple) == Format::Json && !is_standard_output(&self.out) {
            print_json(&json!({"count": count, "revision": revision.0, "incomplete": incomplete}))?;
        } else if count == 0 {
            warn(&format!("no key has this prefix at revision {revision}"));
        } else {
            note(&format!("keys exported at revision {revision}: {}", thousands(count)));
        }
        Ok(ExitCode::Ok)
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
        _ if takes_standard_output(path) => Ok(None),
        Ok(found) if found.is_dir() => Err(io::ErrorKind::IsADirectory.into()),
        Ok(found) => found.is_file().then(|| path.canonicalize()).transpose(),
        Err(_) => Ok(Some(path.to_owned())),
    }
}

/// Writes a file whole or not at all. It is never open to more users than the one that it replaces.
async fn replace(path: &Path, spool: Spool, is_secret: bool) -> Result<(), Failure> {
    let failed = |error| Failure::file("write", path, &error);
    let mode = path.metadata().map_or(0o666, |it| it.permissions().mode())
        & if is_secret { 0o600 } else { 0o666 };
    let partial = tempfile::Builder::new()
        .suffix(".partial")
        .permissions(Permissions::from_mode(mode))
        .tempfile_in(directory_of(path));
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
            File::create(&path).and_then(|mut it| spool.write(&mut it))
        };
        let error = written.err().filter(|it| it.kind() != io::ErrorKind::BrokenPipe);
        error.map_or(Ok(()), |error| Err(Failure::file("write", &path, &error)))
    })
    .await
}
