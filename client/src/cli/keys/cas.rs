//! `conclave cas`.

use clap::Args;
use conclave_client_lib::Swapped;
use conclave_client_lib::text::insert_bytes;
use conclave_config::ExitCode;
use serde_json::{Map, Value};
use std::ffi::OsString;
use std::path::PathBuf;

use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::typed::Typed;
use crate::cli::common::visibility::Visibility;
use crate::cli::common::{
    Common, ENTRY_HEADER, entry_json, entry_row, print_aside, read_file, read_stdin, sealed_values,
};
use crate::cli::output::{Failure, Format, Table, json_line};

/// Arguments of `cas`.
#[derive(Debug, Args)]
pub(crate) struct Cas {
    /// The key
    key: OsString,
    /// The value that the key must hold; left out with --absent or --expected-file
    #[arg(allow_hyphen_values = true)]
    expected: Option<OsString>,
    /// The value to store; left out with --stdin
    #[arg(allow_hyphen_values = true)]
    new: Option<OsString>,
    /// The key must not exist
    #[arg(long)]
    absent: bool,
    /// The key must hold what this file holds, byte for byte
    #[arg(long, value_name = "FILE", conflicts_with = "absent")]
    expected_file: Option<PathBuf>,
    /// Takes the new value from standard input, byte for byte
    #[arg(long)]
    stdin: bool,
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    visibility: Visibility,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Cas {
    /// The expected value and the new one, read from the arguments, a file or standard input as the
    /// flags say.
    async fn values(&self, common: &Common) -> Result<(Option<Vec<u8>>, Vec<u8>), Failure> {
        let usage = || {
            let message = "expected: cas KEY EXPECTED NEW, or cas KEY NEW --absent; --expected-file and --stdin stand \
                           for EXPECTED and NEW";
            Failure::new(ExitCode::Usage, message)
        };
        let mut typed = [&self.expected, &self.new].into_iter().flatten();
        let from_arguments = !self.absent && self.expected_file.is_none();
        let expected = if from_arguments { Some(typed.next().ok_or_else(usage)?) } else { None };
        let new = if self.stdin { None } else { Some(typed.next().ok_or_else(usage)?) };
        if typed.next().is_some() {
            return Err(usage());
        }
        let expected = match (expected, &self.expected_file) {
            (Some(typed), _) => Some(self.typed.value(typed, common)?),
            (None, Some(file)) => Some(read_file("expected value", file.clone()).await?),
            (None, None) => None,
        };
        let new = match new {
            Some(typed) => self.typed.value(typed, common)?,
            None => read_stdin("new value").await?,
        };
        Ok((expected, new))
    }

    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        let (expected, new) = self.values(common).await?;
        let client = self.visibility.apply(common.connect_for(&self.receipt)?);
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        common.writes();
        let swap = client.compare_and_swap(&key, expected.as_deref(), &new);
        let (swapped, committed) = receipt.closing(&client, swap).await?;
        let done = swapped == Swapped::Yes;
        if done {
            common.written(committed.height.0);
        } else {
            common.wrote_nothing();
        }
        receipt.write(&committed).await?;
        let mut current = if let Swapped::No(current) = swapped { current } else { None };
        let format = common.format(Format::Simple);
        if format != Format::Json {
            sealed_values::hide(&client, current.as_mut_slice());
        }
        let text = match format {
            _ if !printed => Vec::new(),
            Format::Simple if done => b"OK\n".to_vec(),
            Format::Simple => match current {
                Some(entry) => [entry.value.as_slice(), b"\n"].concat(),
                None => Vec::new(),
            },
            Format::Table if done => b"swapped\n".to_vec(),
            Format::Table => {
                let mut table = Table::new(&ENTRY_HEADER);
                current.iter().for_each(|entry| table.row(entry_row(entry)));
                format!("not swapped; the key holds:\n{}", table.render()).into_bytes()
            }
            Format::Json => {
                let mut object = Map::new();
                insert_bytes(&mut object, "key", &key);
                object.insert("swapped".into(), done.into());
                if !done {
                    let mut json = current.as_ref().map(entry_json).into();
                    sealed_values::mark(&client, &mut json, current.as_mut_slice());
                    object.insert("current".into(), json);
                }
                object.insert("height".into(), committed.height.0.into());
                json_line(&Value::from(object))
            }
        };
        print_aside(text).await?;
        Ok(if done { ExitCode::Ok } else { ExitCode::Error })
    }
}
