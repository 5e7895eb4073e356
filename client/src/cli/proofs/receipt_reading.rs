//! Reads and verifies the file of a receipt for a command.

use super::facts::Verified;
use crate::cli::output::{Failure, warn};
use conclave_config::program::streams::open_input;
use conclave_config::text::decode;
use conclave_config::{ExitCode, date};
use conclave_consensus::clients::receipt::{
    AnyReceipt, Demand, DemandError, RECEIPT_BYTES_MAX, ReceiptError, SignerCount,
};
use conclave_consensus::common::membership::Genesis;
use std::io::Read as _;
use std::path::Path;

/// The demand for so many signers, and for those with these names.
pub(crate) fn demand(
    count: Option<SignerCount>,
    names: &[String],
    genesis: &Genesis,
) -> Result<Demand, DemandError> {
    let counted = count.map_or_else(Demand::default, |count| Demand::default().signers(count));
    names.iter().try_fold(counted, |demand, name| demand.signed_by(name, genesis))
}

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
    if let Some(end) = pins.iter().find_map(|pin| verified.file.receipt().signers_replaced_at(pin))
    {
        warn(&format!(
            "the voters that signed this receipt changed in block {}, at {}; it is only as safe as their old keys",
            end.height,
            date(end.timestamp)
        ));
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
    if bytes.len() > RECEIPT_BYTES_MAX {
        return Err(not_proven(
            path,
            ReceiptError::Text(format!("longer than {RECEIPT_BYTES_MAX} bytes")),
        ));
    }
    decode(&bytes).map_err(|_| not_proven(path, "it is not text"))
}
