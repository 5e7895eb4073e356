//! `conclave token verify`, which checks the fencing token of a lock offline, with the genesis file alone.

use clap::{Args, Subcommand};
use conclave_config::{ExitCode, genesis};
use conclave_consensus::clients::lock::FencingToken;
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::execution::kv::call::Revision;
use serde_json::{Map, Value, json};
use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt as _;
use std::path::PathBuf;

use super::receipt::check;
use crate::cli::common::{Common, require_proofs};
use crate::cli::output::{Failure, Format, Table, print, print_json};
use crate::text::insert_bytes;

/// Arguments of `token`.
#[derive(Debug, Args)]
pub(crate) struct TokenCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Prints the token that a receipt proves; exits 0 only if its owner held the lock, and it is not stale
    Verify(Verify),
}

#[derive(Debug, Args)]
struct Verify {
    /// The holder's receipt, which `conclave lock` names in CONCLAVE_LOCK_RECEIPT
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
}

impl TokenCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let Action::Verify(verify) = self.action;
        let genesis = genesis::load(&verify.genesis)?;
        require_proofs(&genesis, "receipts")?;
        let format = common.format(Format::Simple);
        let token = match verify.token(&genesis) {
            Ok(token) => token,
            Err(failure) => {
                if format == Format::Json && failure.code == ExitCode::Error {
                    print_json(&json!({"accepted": false, "reason": failure.message}))?;
                }
                return Err(failure);
            }
        };
        print_token(&token, format).map(|()| ExitCode::Ok)
    }
}

impl Verify {
    fn token(&self, genesis: &Genesis) -> Result<FencingToken, Failure> {
        let receipt = check(&self.receipt, genesis, &[])?;
        FencingToken::of(&receipt, self.lock.as_bytes())
            .and_then(|token| token.at_least(Revision(self.at_least)))
            .map_err(|error| Failure::new(ExitCode::Error, error.to_string()))
    }
}

fn print_token(token: &FencingToken, format: Format) -> Result<(), Failure> {
    let FencingToken { revision, key, client, height } = token;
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
            print_json(&Value::from(object))
        }
    }
}
