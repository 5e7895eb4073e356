//! `conclave delete`.

use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::text::{escaped, insert_bytes, thousands};
use conclave_config::ExitCode;
use conclave_protocol::kv::{Operation, OperationResult, Transaction, prefix_end};
use serde_json::{Map, Value};
use std::ffi::OsString;

use super::pages::Pages;
use crate::cli::common::Common;
use crate::cli::common::closed_prefixes::closed_prefixes;
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::typed::Typed;
use crate::cli::output::{Failure, Format, Table, print, print_json};

/// Keys that one transaction deletes.
const KEYS_MAX: usize = 1000;

/// The bytes that a transaction needs for each key besides the key itself.
const KEY_OVERHEAD: usize = 16;

/// Arguments of `delete`.
#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// The key
    key: OsString,
    /// All keys that start with KEY, up to 1,000 in one transaction; keys that others add meanwhile may remain
    #[arg(long, conflicts_with = "receipt")]
    prefix: bool,
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Delete {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        let client = common.connect_for(&self.receipt)?;
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        let (count, height) = if self.prefix {
            common.if_interrupted("some keys may have been deleted; run the command again");
            let deleted = receipt.closing(&client, delete_prefixed(&client, &key, common)).await?;
            common.written(deleted.1);
            deleted
        } else {
            common.writes();
            let (deleted, committed) = receipt.closing(&client, client.delete(&key)).await?;
            common.written(committed.height.0);
            receipt.write(&committed).await?;
            (u64::from(deleted), committed.height.0)
        };
        match common.format(Format::Simple) {
            _ if !printed => {}
            Format::Simple => print(format!("{count}\n").as_bytes())?,
            Format::Table => {
                let mut table = Table::new(&["key", "deleted", "height"]);
                let key = String::from_utf8_lossy(&key).into_owned();
                table.row([key, count.to_string(), height.to_string()]);
                table.print()?;
            }
            Format::Json => {
                let mut object = Map::new();
                insert_bytes(&mut object, "key", &key);
                object.insert("deleted".into(), count.into());
                object.insert("height".into(), height.into());
                print_json(&Value::from(object))?;
            }
        }
        Ok(ExitCode::Ok)
    }
}

/// Deletes all keys that start with `prefix`. Returns how many it deleted, and the height of the last answer.
async fn delete_prefixed(
    client: &Client,
    prefix: &[u8],
    common: &Common,
) -> Result<(u64, u64), Failure> {
    // The limit for the keys in one transaction. It is half of what a request may have, which leaves room for the
    // encoding of the operations.
    client.catch_up().await;
    let bytes_max = client.limits().request_bytes_max as usize / 2;
    let client = &client.clone().with_envelopes();
    let mut pages = Pages::new(client, prefix.to_vec(), prefix_end(prefix), None);
    let (mut deleted, mut height, mut is_checked) = (0, 0, false);
    while let Some(page) = pages.next().await? {
        height = page.committed.height.0;
        // One transaction is refused as a whole, so a small delete needs no check.
        let bytes: usize = page.entries.iter().map(|entry| entry.key.len() + KEY_OVERHEAD).sum();
        let is_large = pages.has_more() || page.entries.len() > KEYS_MAX || bytes >= bytes_max;
        if is_large && !std::mem::replace(&mut is_checked, true) {
            refuse_foreign_keys(client, prefix).await?;
            refuse_applications(client, prefix).await?;
        }
        let mut keys = page.entries.into_iter().map(|entry| entry.key).peekable();
        while keys.peek().is_some() {
            let (mut transaction, mut bytes) = (Transaction::default(), 0);
            while let Some(key) = keys.next_if(|key| {
                bytes == 0 || (bytes + key.len() < bytes_max && transaction.then.len() < KEYS_MAX)
            }) {
                bytes += key.len() + KEY_OVERHEAD;
                transaction.then.push(Operation::Delete { key });
            }
            let committed = client.transact(&transaction).await?;
            let gone = |result: &&OperationResult| {
                matches!(result, OperationResult::Delete { deleted: true })
            };
            deleted += committed.results.iter().filter(gone).count() as u64;
            height = committed.height.0;
            common.has_done(format!("keys deleted so far: {}", thousands(deleted)));
        }
    }
    Ok((deleted, height))
}

/// Refuses a prefix that has a key after the client's own ones, which would be gone by the time that the cluster refuses it.
async fn refuse_foreign_keys(client: &Client, prefix: &[u8]) -> Result<(), Failure> {
    client.learn_prefix().await?;
    let own = client.prefix();
    let Some(after) =
        prefix_end(own).filter(|_| own.len() > prefix.len() && own.starts_with(prefix))
    else {
        return Ok(());
    };
    let (foreign, ..) = client.range(&after, prefix_end(prefix).as_deref(), 1).await?;
    let Some(foreign) = foreign.first() else { return Ok(()) };
    let (own, key) = (escaped(own, 80), escaped(&foreign.key, 80));
    let why = format!(
        "nothing was deleted, because this client may write only under {own}, and the prefix also has the key {key}"
    );
    Err(Failure::new(ExitCode::Refused, why))
}

/// Likewise refuses a prefix that has a key of an application.
async fn refuse_applications(client: &Client, prefix: &[u8]) -> Result<(), Failure> {
    let closed = closed_prefixes(client).await?;
    for closed in closed.iter().map(String::as_bytes).filter(|it| it.starts_with(prefix)) {
        if !client.range(closed, prefix_end(closed).as_deref(), 1).await?.0.is_empty() {
            let why = format!(
                "nothing was deleted, because the prefix includes {}, which only its application changes",
                escaped(closed, 80)
            );
            return Err(Failure::new(ExitCode::Refused, why));
        }
    }
    Ok(())
}
