//! Reads and verifies the file of a receipt for a command.

use crate::cli::output::{Failure, warn};
use conclave_config::ExitCode;
use conclave_config::program::streams::open_input;
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::{AnyReceipt, Demand, DemandError, RECEIPT_BYTES_MAX};
use conclave_verdict::{Verified, text_of};
use std::io::Read as _;
use std::path::Path;

/// Reads a file and checks all of it.
pub(super) fn verify<'a>(
    path: &Path,
    genesis: &'a Genesis,
    pins: &[AnyReceipt],
    demand: &Demand,
) -> Result<Verified<'a>, Failure> {
    let verified = Verified::of(&read_text(path)?, genesis, pins, demand).map_err(|error| {
        if matches!(error, DemandError::Receipt(_)) {
            return not_proven(path, error);
        }
        Failure::new(ExitCode::Error, format!("{} is refused: {error}", path.display()))
    })?;
    if let Some(warning) = verified.replaced_signers(pins) {
        warn(&warning);
    }
    Ok(verified)
}

pub(super) fn not_proven(path: &Path, reason: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, format!("{} proves nothing: {reason}", path.display()))
}

pub(super) fn read_text(path: &Path) -> Result<String, Failure> {
    let failed = |error| Failure::file("read", path, &error);
    let mut bytes = Vec::new();
    let file = open_input(path).map_err(failed)?;
    file.take(RECEIPT_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    text_of(&bytes).map_err(|why| not_proven(path, why))
}
