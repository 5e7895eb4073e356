//! Reads and verifies the file of a receipt for a command.

use crate::cli::output::{Failure, warn};
use conclave_config::ExitCode;
use conclave_config::program::streams::open_input;
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::extract::FORMAT_PREFIX;
use conclave_protocol::receipt::{AnyReceipt, Demand, DemandError, RECEIPT_BYTES_MAX};
use conclave_verdict::{Verified, text_of};
use std::fs::File;
use std::io::{Chain, Cursor, Read as _};
use std::path::Path;

/// An open file. It may be a pipe, so its first bytes are kept.
pub(super) struct Input<'a> {
    pub(super) path: &'a Path,
    pub(super) bytes: Chain<Cursor<Vec<u8>>, File>,
}

impl<'a> Input<'a> {
    pub(super) fn open(path: &'a Path) -> Result<Self, Failure> {
        let failed = |error| Failure::file("read", path, &error);
        let (file, mut first) = (open_input(path).map_err(failed)?, Vec::new());
        (&file).take(FORMAT_PREFIX.len() as u64).read_to_end(&mut first).map_err(failed)?;
        Ok(Self { path, bytes: Cursor::new(first).chain(file) })
    }

    pub(super) fn is_extract(&self) -> bool {
        self.bytes.get_ref().0.get_ref() == FORMAT_PREFIX
    }

    fn text(self) -> Result<String, Failure> {
        let (path, mut bytes) = (self.path, Vec::new());
        if self.is_extract() {
            return Err(Failure::invalid(format!(
                "{} is an extract, and a receipt is needed here",
                path.display()
            )));
        }
        let read = self.bytes.take(RECEIPT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes);
        read.map_err(|error| Failure::file("read", path, &error))?;
        text_of(&bytes).map_err(|why| not_proven(path, why))
    }
}

/// Reads a file and checks all of it.
pub(super) fn verify<'a>(
    path: &Path,
    genesis: &'a Genesis,
    pins: &[AnyReceipt],
    demand: &Demand,
) -> Result<Verified<'a>, Failure> {
    verify_input(Input::open(path)?, genesis, pins, demand)
}

pub(super) fn verify_input<'a>(
    input: Input<'_>,
    genesis: &'a Genesis,
    pins: &[AnyReceipt],
    demand: &Demand,
) -> Result<Verified<'a>, Failure> {
    let path = input.path;
    let verified = Verified::of(&input.text()?, genesis, pins, demand).map_err(|error| {
        if matches!(error, DemandError::Receipt(_)) {
            return not_proven(path, error);
        }
        refused(path, error)
    })?;
    if let Some(warning) = verified.replaced_signers(pins) {
        warn(&warning);
    }
    Ok(verified)
}

/// The failure of a genuine file that does not meet a demand.
pub(super) fn refused(path: &Path, reason: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("{} is refused: {reason}", path.display()))
}

pub(super) fn not_proven(path: &Path, reason: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("{} proves nothing: {reason}", path.display()))
}

pub(super) fn read_text(path: &Path) -> Result<String, Failure> {
    Input::open(path)?.text()
}
