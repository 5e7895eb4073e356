//! `conclave put`.

use clap::Args;
use conclave_config::ExitCode;
use serde_json::{Map, Value};
use std::ffi::OsString;
use std::io::IsTerminal as _;

use super::common::{Common, closing, read_stdin};
use super::output::{Failure, Format, Table, print, print_json};
use super::receipt_file::ReceiptTo;
use super::typed::Typed;
use crate::text::insert_bytes;

/// Arguments of `put`.
#[derive(Debug, Args)]
#[command(after_help = "\
Without VALUE the value comes from standard input, byte for byte: conclave put KEY < FILE")]
pub(super) struct Put {
    /// The key
    key: OsString,
    /// Its new value, which may begin with a dash
    #[arg(allow_hyphen_values = true)]
    value: Option<OsString>,
    /// Takes the value from standard input, even an empty one
    #[arg(long, conflicts_with = "value")]
    stdin: bool,
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Put {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        let value = match &self.value {
            Some(value) => self.typed.value(value, common)?,
            None => self.read_value().await?,
        };
        let client = common.connect_for(&self.receipt)?;
        let receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        common.writes();
        let (version, committed) = closing(&client, client.put(&key, &value)).await?;
        let height = committed.height.0;
        common.written(height);
        receipt.write(&committed).await?;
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
