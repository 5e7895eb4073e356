//! `--receipt FILE`: where the proof of a transaction goes.

use clap::Args;
use conclave_client_lib::browse::Browser;
use conclave_client_lib::internal::retry_unavailable;
use conclave_client_lib::{Client, Committed};
use conclave_config::ExitCode;
use conclave_config::program::streams::Destination;
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::{AnyReceipt, CertifiedReceipt, Receipt};
use conclave_protocol::state_proof::ProvenState;
use conclave_protocol::types::RequestPosition;
use std::fs::File;
use std::io::{ErrorKind, Write as _};
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::timeout;

use super::{closing, print_aside, require_proofs, run_blocking};
use crate::cli::output::{Failure, warn};

/// The longest wait for the client's row once its request is answered. The row is there first, unless the client or the
/// voters are newer than the last checkpoint.
const ROW_WAIT_MAX: Duration = Duration::from_secs(5);

/// Why a receipt lacks the row after that wait.
const NO_CHECKPOINT: &str = "no stable checkpoint of the present voters lists this client yet; for a write, run `conclave receipt get` later";

/// Where a proof goes.
#[derive(Debug, Args)]
pub(crate) struct ReceiptTo {
    /// Writes the receipt of this transaction to a file: proof for anyone who has the genesis. With - it
    /// goes to standard output, in place of the result, which it contains
    #[arg(long, value_name = "FILE")]
    receipt: Option<PathBuf>,
}

impl ReceiptTo {
    /// Whether a receipt was asked for.
    pub(crate) fn is_wanted(&self) -> bool {
        self.receipt.is_some()
    }

    /// The file, as it was typed.
    pub(crate) fn path(&self) -> Option<&PathBuf> {
        self.receipt.as_ref()
    }

    /// Opens the file before the transaction is sent, because the transaction is final even if the receipt cannot be
    /// written.
    pub(crate) async fn open(&self, genesis: &Genesis) -> Result<ReceiptFile, Failure> {
        let Some(path) = self.receipt.clone() else { return Ok(ReceiptFile::default()) };
        require_proofs(genesis, "receipts")?;
        ReceiptFile::open(path).await
    }
}

/// The destination of the receipt, ready to be written.
#[derive(Default)]
pub(crate) struct ReceiptFile {
    destination: Option<Destination<OpenReceiptFile>>,
    /// The state with the client's row or the reason why there is none, if the receipt needs that row.
    row: Option<(Client, Result<ProvenState, String>)>,
}

struct OpenReceiptFile {
    path: PathBuf,
    file: File,
    /// Whether the file was created for this receipt and has not been written yet.
    unused: bool,
}

impl ReceiptFile {
    pub(crate) async fn open(path: PathBuf) -> Result<Self, Failure> {
        let destination =
            run_blocking(move || Destination::open(&path, |it| OpenReceiptFile::new(it.into())))
                .await?;
        Ok(Self { destination: Some(destination), row: None })
    }

    /// Awaits a request as [`Self::beside`] does, and closes the client as [`closing`] does.
    pub(crate) async fn closing<T, E: Into<Failure>>(
        &mut self,
        client: &Client,
        request: impl Future<Output = Result<T, E>>,
    ) -> Result<T, Failure> {
        closing(client, self.beside(client, request)).await
    }

    /// Awaits a request, and meanwhile fetches the row that proves the organization of a client that the genesis lacks.
    pub(crate) async fn beside<T>(
        &mut self,
        client: &Client,
        request: impl Future<Output = T>,
    ) -> T {
        let is_listed = client.genesis().clients.iter().any(|it| it.key == client.key());
        if self.destination.is_none() || is_listed {
            return request.await;
        }
        let fetch = async {
            client.catch_up().await;
            Browser::own_row(client).await.map_err(|error| error.to_string())
        };
        tokio::pin!(fetch, request);
        let (answer, row) = tokio::select! {
            row = &mut fetch => (request.await, Ok(row)),
            answer = &mut request => (answer, timeout(ROW_WAIT_MAX, fetch).await),
        };
        self.row = Some((client.clone(), row.unwrap_or_else(|_| Err(NO_CHECKPOINT.to_owned()))));
        answer
    }

    /// Fetches the receipt of an earlier request in place of this command's, if one was asked for.
    pub(crate) async fn of_earlier(
        &mut self,
        client: &Client,
        position: RequestPosition,
    ) -> Result<Option<Vec<u8>>, Failure> {
        if self.destination.is_none() {
            return Ok(None);
        }
        self.row = None;
        let fetch = || async { Browser::open(client).await?.fetch_receipt(position).await };
        let fetched = retry_unavailable(client, fetch).await?;
        Ok(Some(fetched.receipt.to_portable_json().into_bytes()))
    }

    /// Whether standard output belongs to the receipt.
    pub(crate) fn takes_stdout(&self) -> bool {
        matches!(self.destination, Some(Destination::Stdout))
    }

    /// Writes the receipt, if one was asked for.
    pub(crate) async fn write(self, committed: &Committed) -> Result<(), Failure> {
        self.write_text(committed.receipt()).await
    }

    /// As [`Self::write`], for the text of a receipt.
    pub(crate) async fn write_text(self, receipt: Option<Vec<u8>>) -> Result<(), Failure> {
        let unproven = || {
            let why = "the request was executed, but too few of the replicas that decided its block are left to sign \
                       a receipt; for a write, `conclave receipt get` makes one";
            Failure::new(ExitCode::Error, why)
        };
        let Some(destination) = self.destination else { return Ok(()) };
        let mut receipt = receipt.ok_or_else(unproven)?;
        if let Some((client, row)) = self.row {
            let add = |state| with_row(&receipt, &state, client.genesis());
            match row.and_then(|state| add(state).ok_or_else(|| NO_CHECKPOINT.to_owned())) {
                Ok(certified) => receipt = certified,
                Err(why) => warn(&format!("the receipt does not name the organization: {why}")),
            }
        }
        match destination {
            Destination::Stdout => print_aside(receipt).await.map(|_| ()),
            Destination::File(mut opened) => {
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

/// The text of a receipt with its client's row; `None` if the members changed between the state and the block.
fn with_row(text: &[u8], state: &ProvenState, genesis: &Genesis) -> Option<Vec<u8>> {
    let receipt = Receipt::from_json(str::from_utf8(text).ok()?).ok()?;
    let certified = AnyReceipt::Certified(CertifiedReceipt::attested(receipt, state));
    certified.verify(genesis, &[]).ok().map(|_| certified.to_json().into_bytes())
}

impl OpenReceiptFile {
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
        if conclave_system::files::is_regular(&self.file) {
            self.file.set_len(0)?;
        }
        self.file.write_all(receipt)
    }
}

impl Drop for OpenReceiptFile {
    fn drop(&mut self) {
        if self.unused {
            // There is no receipt, and an empty file would look like one.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}
