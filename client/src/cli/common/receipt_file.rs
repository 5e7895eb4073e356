//! `--receipt FILE`: where the proof of a transaction goes.

use clap::Args;
use conclave_config::ExitCode;
use conclave_consensus::common::membership::Genesis;
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;

use super::{print_aside, require_proofs, run_blocking};
use crate::cli::output::Failure;
use crate::client::Committed;

/// Names of standard output. It is not opened a second time: if it is redirected to a file, a second handle would write
/// from the start of that file.
pub(crate) const STDOUT: [&str; 4] = ["-", "/dev/stdout", "/dev/fd/1", "/proc/self/fd/1"];

/// Where a proof goes.
#[derive(Debug, Args)]
pub(crate) struct ReceiptTo {
    /// Writes the receipt of this transaction to a file: proof for anyone who has the genesis. With - it
    /// goes to standard output, in place of the result, which it contains
    #[arg(long = "receipt", value_name = "FILE")]
    file: Option<PathBuf>,
}

impl ReceiptTo {
    /// Whether a receipt was asked for.
    pub(crate) fn is_wanted(&self) -> bool {
        self.file.is_some()
    }

    /// Opens the file before the transaction is sent, because the transaction is final even if the receipt cannot be
    /// written.
    pub(crate) async fn open(&self, genesis: &Genesis) -> Result<ReceiptFile, Failure> {
        let Some(path) = self.file.clone() else { return Ok(ReceiptFile::None) };
        require_proofs(genesis, "receipts")?;
        if STDOUT.iter().any(|name| path.as_os_str() == *name) {
            return Ok(ReceiptFile::Stdout);
        }
        run_blocking(|| Opened::new(path)).await.map(ReceiptFile::File)
    }
}

/// The destination of the receipt, ready to be written.
pub(crate) enum ReceiptFile {
    None,
    Stdout,
    File(Opened),
}

pub(crate) struct Opened {
    path: PathBuf,
    file: File,
    /// Whether the file was created for this receipt and has not been written yet.
    unused: bool,
}

impl ReceiptFile {
    /// Whether standard output belongs to the receipt.
    pub(crate) fn takes_stdout(&self) -> bool {
        matches!(self, Self::Stdout)
    }

    /// Writes the receipt, if one was asked for.
    pub(crate) async fn write(self, committed: &Committed) -> Result<(), Failure> {
        self.write_text(committed.receipt()).await
    }

    /// As [`Self::write`], for the text of a receipt.
    pub(crate) async fn write_text(self, receipt: Option<Vec<u8>>) -> Result<(), Failure> {
        let unproven = || {
            let why = "the request was executed, but too few of the replicas that decided its block are left to sign \
                       a receipt";
            Failure::new(ExitCode::Error, why)
        };
        let receipt = || receipt.ok_or_else(unproven);
        match self {
            Self::None => Ok(()),
            Self::Stdout => print_aside(receipt()?).await.map(|_| ()),
            Self::File(mut opened) => {
                let receipt = receipt()?;
                opened.unused = false;
                run_blocking(move || {
                    let written = opened.write(&receipt);
                    written.map_err(|error| {
                        Failure::file("write the receipt to", &opened.path, &error)
                    })
                })
                .await
            }
        }
    }
}

impl Opened {
    fn new(path: PathBuf) -> Result<Self, Failure> {
        let created = File::create_new(&path).map(|file| (file, true));
        let opened = match created {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                File::options().write(true).open(&path).map(|file| (file, false))
            }
            other => other,
        };
        let (file, created) =
            opened.map_err(|error| Failure::file("write the receipt to", &path, &error))?;
        Ok(Self { path, file, unused: created })
    }

    fn write(&mut self, receipt: &[u8]) -> std::io::Result<()> {
        // An older receipt in the file may be longer than the new one. Devices and pipes cannot be truncated.
        if self.file.metadata()?.is_file() {
            self.file.set_len(0)?;
        }
        self.file.write_all(receipt)
    }
}

impl Drop for Opened {
    fn drop(&mut self) {
        if self.unused {
            // There is no receipt, and an empty file would look like one.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}
