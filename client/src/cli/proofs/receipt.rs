//! `conclave receipt`, and its action `verify`, which checks a receipt offline, with the genesis file alone.

use clap::{Args, Subcommand};
use conclave_client_lib::text::parse_duration;
use conclave_config::{ExitCode, genesis};
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::{
    AnyReceipt, Demand, Facts, Receipt, SignerCount, VerifiedReceipt,
};
use conclave_protocol::types::Timestamp;
use conclave_verdict::{Place, demand, fault_of_age};
use serde_json::json;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use super::document::Document;
use super::extract::{self, SheetOptions};
use super::facts;
use super::receipt_check::CheckReceipt;
use super::receipt_endorse::Endorse;
use super::receipt_get::GetReceipt;
use super::receipt_reading::{Input, not_proven, verify, verify_input};
use crate::cli::common::{Common, require_proofs};
use crate::cli::output::{Failure, Format, note, print, print_json};

/// Arguments of `receipt`.
#[derive(Debug, Args)]
pub(crate) struct ReceiptCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Fetches the receipt of a version of a key from a running cluster or an archive; it shows the whole transaction
    Get(GetReceipt),
    /// Checks a receipt, a disclosure or an extract offline; exits 0 only if it proves what it says
    Verify(Verify),
    /// Adds the attestations of all voters to a receipt, for a verifier that demands more signers
    Endorse(Endorse),
    /// Asks your own replica about a receipt; exits 0 if it confirms it, 1 if it has another block, 2 if it cannot tell
    Check(CheckReceipt),
}

#[derive(Debug, Args)]
struct Verify {
    /// The receipt, as `--receipt`, `receipt get` or `--proof` wrote it
    receipt: PathBuf,
    /// The cluster's genesis file, from somebody you trust
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// Another receipt of the same cluster that you trust: one that contradicts it about blocks, times or members is refused
    #[arg(long, value_name = "RECEIPT")]
    pin: Vec<PathBuf>,
    /// Refuses a receipt whose block is older than this, by this machine's clock: 30s, 5m
    #[arg(long, value_parser = parse_duration, value_name = "DURATION")]
    max_age: Option<Duration>,
    /// Refuses a receipt that fewer voters have signed: quorum
    #[arg(long, value_name = "COUNT")]
    signers: Option<SignerCount>,
    /// Refuses a receipt that this organization of the genesis, or this public key, has not signed
    #[arg(long, value_name = "SIGNER")]
    signed_by: Vec<String>,
    /// Refuses a receipt that does not identify this file, by its SHA-256 or its content
    #[arg(long, value_name = "FILE")]
    document: Option<PathBuf>,
    #[command(flatten)]
    sheet: SheetOptions,
}

impl ReceiptCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let verify = match self.action {
            Action::Get(get) => return common.block_on(get.run(common)),
            Action::Endorse(endorse) => return common.block_on(endorse.run(common)),
            Action::Check(check) => return common.block_on(check.run(common)),
            Action::Verify(verify) => verify,
        };
        let genesis = genesis::load(&verify.genesis)?;
        require_proofs(&genesis, "receipts")?;
        let is_json = common.format(Format::Simple) == Format::Json;
        match verify.check(common, &genesis, is_json) {
            Ok(text) => print(text.as_bytes()).map(|()| ExitCode::Ok),
            Err(failure)
                if is_json
                    && failure.code == ExitCode::Error
                    && !verify.sheet.takes_standard_output() =>
            {
                print_json(&json!({"proven": false, "reason": failure.message}))?;
                Err(failure)
            }
            Err(failure) => Err(failure),
        }
    }
}

impl Verify {
    /// Returns the text to print.
    fn check(&self, common: &Common, genesis: &Genesis, is_json: bool) -> Result<String, Failure> {
        let demand = demand(self.signers, &self.signed_by, genesis)
            .map_err(|error| Failure::invalid(error.to_string()))?;
        let pins: Result<Vec<_>, _> = self.pin.iter().map(|path| read_pin(path, genesis)).collect();
        let (pins, input) = (pins?, Input::open(&self.receipt)?);
        if input.is_extract() {
            if self.document.is_some() {
                return Err(Failure::invalid(
                    "--document needs a receipt; look for the document's SHA-256 in the sheet that --out makes of this extract",
                ));
            }
            let (verified, sheet) = extract::verify(input, (genesis, &pins, &demand), &self.sheet)?;
            self.check_age(verified.time(), genesis)?;
            sheet.map(|it| common.block_on(it.save(&verified))).transpose()?;
            return Ok(match (self.sheet.takes_standard_output(), is_json) {
                (true, _) => {
                    note(&verified.verdict());
                    String::new()
                }
                (_, true) => format!("{}\n", verified.to_json()),
                (_, false) => extract::text(&verified),
            });
        }
        if self.sheet.are_given() {
            return Err(Failure::invalid(
                "--out saves the rows of an extract, and this file is not one",
            ));
        }
        let verified = verify_input(input, genesis, &pins, &demand)?;
        self.check_age(Place::of(&verified.facts).timestamp, genesis)?;
        let document =
            self.document.as_deref().map(|it| Document::confirmed(it, &verified)).transpose()?;
        Ok(if is_json {
            facts::json_with(&verified, document.as_ref()) + "\n"
        } else {
            facts::text_with(&verified, document.as_ref())
        })
    }

    fn check_age(&self, time: Timestamp, genesis: &Genesis) -> Result<(), Failure> {
        let now = UNIX_EPOCH.elapsed().unwrap_or_default();
        let window = Duration::from_millis(genesis.limits.clock_window_ms);
        let fault = self.max_age.and_then(|age_max| fault_of_age(time, now, age_max, window));
        fault.map_or(Ok(()), |why| {
            Err(Failure::new(ExitCode::Error, format!("{} {why}", self.receipt.display())))
        })
    }
}

/// Reads the receipt of a request and checks all of it, also against the receipts in `pins`.
pub fn check(path: &Path, genesis: &Genesis, pins: &[Receipt]) -> Result<VerifiedReceipt, Failure> {
    let pins = Vec::from_iter(pins.iter().cloned().map(AnyReceipt::Attested));
    match verify(path, genesis, &pins, &Demand::default())?.facts {
        Facts::Request(facts) => Ok(facts.receipt),
        Facts::Value(_) => Err(not_proven(path, "it has a value, and no request")),
    }
}

/// Reads a pin and verifies it, because a damaged pin could let a forged receipt pass.
fn read_pin(path: &Path, genesis: &Genesis) -> Result<AnyReceipt, Failure> {
    verify(path, genesis, &[], &Demand::default()).map(|pin| pin.file.receipt().clone())
}
