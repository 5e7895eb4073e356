//! `conclave put`.

use clap::Args;
use conclave_client_lib::text::insert_bytes;
use conclave_client_lib::{Client, ClientError};
use conclave_config::ExitCode;
use conclave_protocol::kv::call::{self, LeaseId, OpResult, PutLease, Response};
use serde_json::{Map, Value};
use std::ffi::OsString;
use std::io::IsTerminal as _;

use crate::cli::application::explain_refusal;
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::typed::Typed;
use crate::cli::common::visibility::Visibility;
use crate::cli::common::{Common, read_stdin};
use crate::cli::coordination::lease::parse_id;
use crate::cli::output::{Failure, Format, Table, print, print_json};

/// Arguments of `put`.
#[derive(Debug, Args)]
#[command(after_help = "\
Without VALUE the value comes from standard input, byte for byte: conclave put KEY < FILE")]
pub(crate) struct Put {
    /// The key
    key: OsString,
    /// Its new value, which may begin with a dash
    #[arg(allow_hyphen_values = true)]
    value: Option<OsString>,
    /// Takes the value from standard input, even an empty one
    #[arg(long, conflicts_with = "value")]
    stdin: bool,
    /// Attaches the key to this lease, which removes it when it ends
    #[arg(long, value_parser = parse_id, value_name = "ID")]
    lease: Option<LeaseId>,
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    visibility: Visibility,
    #[command(flatten)]
    receipt: ReceiptTo,
}

/// A put that is final.
struct FinalPut {
    version: u64,
    height: u64,
    /// The text of its receipt, if one was asked for.
    proof: Option<Vec<u8>>,
}

impl Put {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        let value = match &self.value {
            Some(value) => self.typed.value(value, common)?,
            None => self.read_value().await?,
        };
        let client = self.visibility.apply(common.connect_for(&self.receipt)?);
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        common.writes();
        let written = async {
            match self.write(&client, &key, value).await {
                Err(failure) => Err(explain_refusal(&client, &key, failure).await),
                written => written,
            }
        };
        let FinalPut { version, height, proof } = receipt.closing(&client, written).await?;
        common.written(height);
        receipt.write_text(proof).await?;
        if !printed {
            return Ok(ExitCode::Ok);
        }
        match common.format(Format::Simple) {
            Format::Simple => print(b"OK\n")?,
            Format::Table => {
                let mut table = Table::new(&["key", "version", "height"]);
                table.row([
                    String::from_utf8_lossy(&key).into_owned(),
                    version.to_string(),
                    height.to_string(),
                ]);
                table.print()?;
            }
            Format::Json => {
                let mut object = Map::new();
                insert_bytes(&mut object, "key", &key);
                object.insert("version".into(), version.into());
                object.insert("height".into(), height.into());
                print_json(&Value::from(object))?;
            }
        }
        Ok(ExitCode::Ok)
    }

    /// Only a put with a lease is a call, so that any other works before the cluster has switched to version 2.
    async fn write(
        &self,
        client: &Client,
        key: &[u8],
        value: Vec<u8>,
    ) -> Result<FinalPut, Failure> {
        let Some(lease) = self.lease else {
            let (version, committed) = client.put(key, &value).await?;
            return Ok(FinalPut {
                version,
                height: committed.height.0,
                proof: committed.receipt(),
            });
        };
        let put = call::Put { lease: PutLease::Attach(lease), ..call::Put::new(key, value) };
        let called = client.call(&put.into()).await?;
        let Response::Op(OpResult::Put(result)) = &called.response else {
            return Err(ClientError::unreadable("a result that does not match the request").into());
        };
        Ok(FinalPut { version: result.version, height: called.height.0, proof: called.receipt() })
    }

    /// Reads the value from standard input if none was typed. A script that passes an empty variable without quotes
    /// gets here too. It then has nothing to read, and must not replace the key's value by an empty one.
    async fn read_value(&self) -> Result<Vec<u8>, Failure> {
        let missing = |why: &str| {
            let message = format!(
                "{why}; expected conclave put KEY VALUE, or conclave put KEY < FILE (an empty value is '')"
            );
            Failure::new(ExitCode::Usage, message)
        };
        if !self.stdin && std::io::stdin().is_terminal() {
            return Err(missing("the value is missing"));
        }
        let value = read_stdin("value").await?;
        if !self.stdin && value.is_empty() {
            return Err(missing("the value is missing, and standard input is empty"));
        }
        Ok(value)
    }
}
