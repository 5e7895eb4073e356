//! `conclave token verify`, which checks the fencing token of a lock offline, with the genesis file alone.

use clap::{Args, Subcommand};
use conclave_client_lib::text::insert_bytes;
use conclave_config::{ExitCode, genesis};
use conclave_protocol::kv::call::Revision;
use conclave_protocol::lock::{Fence, FencingToken, TokenError, VerifiedToken};
use conclave_protocol::membership::Genesis;
use serde_json::{Map, Value, json};
use std::ffi::OsString;
use std::path::PathBuf;

use super::receipt_reading::{not_proven, read_text};
use crate::cli::common::{Common, require_proofs};
use crate::cli::output::{Failure, Format, Table, print, print_json, warn};

/// Arguments of `token`.
#[derive(Debug, Args)]
pub(crate) struct TokenCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Prints the token that a token file proves; exits 0 only if its signer held the lock, and it is not stale
    Verify(Verify),
}

#[derive(Debug, Args)]
struct Verify {
    /// The holder's token file or receipt, which `conclave lock` names in CONCLAVE_LOCK_RECEIPT
    receipt: PathBuf,
    /// The name of the lock or election
    #[arg(long, value_name = "NAME")]
    lock: OsString,
    /// The cluster's genesis file, from somebody you trust
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
    /// The highest token that you have accepted; a lower one is stale
    #[arg(long, default_value_t = 0, value_name = "TOKEN")]
    at_least: u64,
    /// A receipt of the same cluster that you trust: earlier members than its own cannot prove a token above --at-least
    #[arg(long, value_name = "RECEIPT")]
    pin: Vec<PathBuf>,
    /// Refuses a receipt without the holder's signature even if it is from before cluster version 3
    #[arg(long)]
    strict: bool,
}

impl TokenCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let Action::Verify(verify) = self.action;
        let genesis = genesis::load(&verify.genesis)?;
        require_proofs(&genesis, "receipts")?;
        let format = common.format(Format::Simple);
        let token = match verify.token(genesis) {
            Ok(token) => token,
            Err(failure) => {
                if format == Format::Json && failure.code == ExitCode::Error {
                    print_json(&json!({"accepted": false, "reason": failure.message}))?;
                }
                return Err(failure);
            }
        };
        warn_of_weak_proof(&token);
        print_token(&token, format).map(|()| ExitCode::Ok)
    }
}

impl Verify {
    fn token(&self, genesis: Genesis) -> Result<VerifiedToken, Failure> {
        let fence = Fence::new(genesis, self.lock.as_encoded_bytes(), Revision(self.at_least));
        let mut fence = if self.strict { fence.strict() } else { fence };
        for path in &self.pin {
            fence.pin(read_text(path)?.as_bytes()).map_err(|error| not_proven(path, error))?;
        }
        fence.verify(read_text(&self.receipt)?.as_bytes()).map_err(|error| {
            if matches!(error, TokenError::Receipt(_)) {
                return not_proven(&self.receipt, error);
            }
            Failure::new(ExitCode::Error, error.to_string())
        })
    }
}

fn warn_of_weak_proof(verified: &VerifiedToken) {
    if !verified.is_signed {
        warn(
            "this receipt is from before cluster version 3 and lacks the holder's signature, so any client could \
             present it; --strict refuses it",
        );
    }
    if let Some(height) = verified.signers_replaced {
        warn(&format!(
            "the voters that attest this token are from before the change in block {height}; it is only as safe as \
             their old keys"
        ));
    }
}

fn print_token(verified: &VerifiedToken, format: Format) -> Result<(), Failure> {
    let FencingToken { revision, key, client, height } = &verified.token;
    match format {
        Format::Simple => print(format!("{revision}\n").as_bytes()),
        Format::Table => {
            let mut table = Table::new(&["token", "key", "client", "height"]);
            let key = String::from_utf8_lossy(key).into_owned();
            table.row([revision.to_string(), key, client.to_string(), height.to_string()]);
            table.print()
        }
        Format::Json => {
            let mut object = Map::new();
            object.insert("accepted".into(), true.into());
            object.insert("token".into(), revision.0.into());
            insert_bytes(&mut object, "key", key);
            object.insert("client".into(), client.to_string().into());
            object.insert("height".into(), height.0.into());
            object.insert("signed".into(), verified.is_signed.into());
            print_json(&Value::from(object))
        }
    }
}
