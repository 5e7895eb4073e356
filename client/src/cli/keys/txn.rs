//! `conclave txn`.

use clap::Args;
use conclave_client_lib::script;
use conclave_client_lib::text::{insert_bytes, one_line, printable};
use conclave_client_lib::transaction::writes;
use conclave_config::ExitCode;
use conclave_protocol::kv::call::{self, Call, Op, OpResult, Response};
use conclave_protocol::kv::{Operation, OperationResult};
use serde_json::{Map, Value, json};

use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::visibility::Visibility;
use crate::cli::common::{Common, entry_json, found_json, print_aside, read_stdin, text_of};
use crate::cli::common::{call_text, sealed_values};
use crate::cli::output::{Failure, Format, Table, json_line, warn};

/// Arguments of `txn`.
#[derive(Debug, Args)]
#[command(after_help = "\
The script on stdin has three parts, each ended by one blank line: compares, what runs when all of
them hold, and what runs otherwise. A part may be empty. For example:

    value(\"ship/42\") = \"at sea\"
    version(\"ship/42\") > \"1\"

    put ship/42 \"in port\"
    get ship/ --prefix

    get ship/42

Compares: value, create, mod, version and revision, each with =, !=, < or >.

revision(KEY) is the revision that last changed the key, or 0; it needs cluster version 2. A script
with it runs by etcd's rules: it cannot compare create or mod, put a key twice, or put and delete
one, and every compare of an absent key's value fails.

Operations: put KEY VALUE, get KEY [END | --prefix | --from-key] [--limit=N], del KEY. The END
\"\\x00\" means all keys from KEY on.

Put a word with spaces in quotes. In 'single quotes' everything is literal; in \"double quotes\" a
backslash escapes as in C: \\\" \\\\ \\n \\t \\x00 \\101 \\u00e9. Without quotes a backslash is a backslash.

Different from etcd on purpose:
  - value(KEY) != \"text\" holds if the key is absent; in etcd every compare of its value then fails.
  - create and mod are heights of blocks. Transactions in one block share a height, so a key can
    change while its mod stays the same; compare revision, or version as well, to notice every put.
  - put and del take no options, and del removes one key. A key or value that looks like an option,
    such as --ignore-value, is refused unless it is in quotes.")]
pub(crate) struct Txn {
    #[command(flatten)]
    visibility: Visibility,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Txn {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let script = text_of("script", &read_stdin("script").await?)?;
        let invalid = |error: script::ScriptError| Failure::invalid(error.to_string());
        if let Some(txn) = script::parse_call(&script).map_err(invalid)? {
            return self.call(common, txn).await;
        }
        let transaction = script::parse(&script).map_err(invalid)?;
        if let Some(warning) = script::warning(&transaction) {
            warn(warning);
        }
        let client = self.visibility.apply(common.connect_for(&self.receipt)?);
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        if writes(&transaction.then) || writes(&transaction.otherwise) {
            common.writes();
        }
        let mut committed = receipt.closing(&client, client.transact(&transaction)).await?;
        let ran = if committed.succeeded { &transaction.then } else { &transaction.otherwise };
        if writes(ran) {
            common.written(committed.height.0);
        } else {
            common.wrote_nothing();
        }
        receipt.write(&committed).await?;
        let cut = ran.iter().zip(&committed.results).position(|(it, result)| is_cut(it, result));
        let outcome = if committed.succeeded { "SUCCESS" } else { "FAILURE" };
        let json = |(operation, result): (_, &mut OperationResult)| {
            let mut json = result_json(operation, result);
            sealed_values::mark(&client, &mut json, result);
            json
        };
        let text = match common.format(Format::Simple) {
            _ if !printed => Vec::new(),
            Format::Simple => {
                sealed_values::hide(&client, committed.results.as_mut_slice());
                let mut text = format!("{outcome}\n").into_bytes();
                committed.results.iter().for_each(|result| append_lines(&mut text, result));
                text
            }
            Format::Table => {
                let mut table = Table::new(&["operation", "result"]);
                for (operation, result) in ran.iter().zip(&mut committed.results) {
                    table.row([describe(operation), json((operation, result)).to_string()]);
                }
                let height = committed.height;
                format!("{outcome} at height {height}\n{}", table.render()).into_bytes()
            }
            Format::Json => {
                let results = Vec::from_iter(ran.iter().zip(&mut committed.results).map(json));
                json_line(&json!({
                    "succeeded": committed.succeeded,
                    "results": results,
                    "height": committed.height.0,
                }))
            }
        };
        print_aside(text).await?;
        if let Some(index) = cut {
            let message = format!(
                "{} has more keys than fit in one reply; give it a --limit that fits, or read them all with `conclave get`",
                printable(&describe(&ran[index]))
            );
            return Err(Failure::new(ExitCode::Error, message));
        }
        Ok(ExitCode::Ok)
    }

    /// Runs a script that compares revisions.
    async fn call(self, common: &Common, txn: call::Txn) -> Result<ExitCode, Failure> {
        let client = self.visibility.apply(common.connect_for(&self.receipt)?);
        let mut receipt = self.receipt.open(client.genesis()).await?;
        let printed = !receipt.takes_stdout();
        let op = Op::Txn(txn);
        if !op.is_read() {
            common.writes();
        }
        let called = receipt.closing(&client, client.call(&Call::Op(op.clone()))).await?;
        let (Op::Txn(txn), Response::Op(result @ OpResult::Txn(ran))) = (&op, &called.response)
        else {
            return Err(Failure::new(ExitCode::Error, "the reply is not that of a transaction"));
        };
        let (height, revision) = (called.height.0, called.revision);
        if txn.branch(ran.succeeded).iter().all(Op::is_read) {
            common.wrote_nothing();
        } else {
            common.written(height);
        }
        receipt.write_text(called.receipt()).await?;
        let outcome = if ran.succeeded { "SUCCESS" } else { "FAILURE" };
        let mut results = call_text::results(&op, result);
        // A script has no nested transactions, so each of its operations has one result.
        let mut shown = ran.results.clone();
        for ((_, json), result) in results.iter_mut().zip(&mut shown) {
            sealed_values::mark(&client, json, result);
        }
        let text = match common.format(Format::Simple) {
            _ if !printed => Vec::new(),
            Format::Simple => {
                let mut text = format!("{outcome}\n").into_bytes();
                sealed_values::hide(&client, shown.as_mut_slice());
                shown.iter().for_each(|result| append_call_lines(&mut text, result));
                text
            }
            Format::Table => {
                let mut table = Table::new(&["operation", "result"]);
                for (operation, result) in results {
                    table.row([operation, result.to_string()]);
                }
                format!("{outcome} at revision {revision}\n{}", table.render()).into_bytes()
            }
            Format::Json => json_line(&json!({
                "succeeded": ran.succeeded,
                "results": Value::from_iter(results.into_iter().map(|(_, result)| result)),
                "height": height,
                "revision": revision,
            })),
        };
        print_aside(text).await?;
        Ok(ExitCode::Ok)
    }
}

/// Appends a blank line, and then the lines that etcdctl prints for such a result.
fn append_lines(text: &mut Vec<u8>, result: &OperationResult) {
    text.push(b'\n');
    let entries = match result {
        OperationResult::Put { .. } => return text.extend_from_slice(b"OK\n"),
        OperationResult::Delete { deleted } => {
            return text.extend_from_slice(if *deleted { b"1\n" } else { b"0\n" });
        }
        OperationResult::Get(found) => found.as_slice(),
        OperationResult::Range { entries, .. } => entries,
    };
    entries.iter().for_each(|entry| append_entry(text, &entry.key, &entry.value));
}

/// As [`append_lines`], for an operation of a call.
fn append_call_lines(text: &mut Vec<u8>, result: &OpResult) {
    text.push(b'\n');
    match result {
        OpResult::Put(_) | OpResult::Txn(_) => text.extend_from_slice(b"OK\n"),
        OpResult::Delete(delete) => text.extend(format!("{}\n", delete.deleted).into_bytes()),
        OpResult::Range(range) => {
            range.entries.iter().for_each(|entry| append_entry(text, &entry.key, &entry.value));
        }
    }
}

fn append_entry(text: &mut Vec<u8>, key: &[u8], value: &[u8]) {
    for bytes in [key, value] {
        text.extend_from_slice(&one_line(bytes));
        text.push(b'\n');
    }
}

/// Whether the size of the answer, and not the operation's own limit, left keys out of a range.
fn is_cut(operation: &Operation, result: &OperationResult) -> bool {
    match (operation, result) {
        (Operation::Range { limit, .. }, OperationResult::Range { entries, more }) => {
            *more && (*limit == 0 || entries.len() < *limit as usize)
        }
        _ => false,
    }
}

pub(crate) fn describe(operation: &Operation) -> String {
    let (verb, key) = match operation {
        Operation::Put { key, .. } => ("put", key),
        Operation::Get { key } => ("get", key),
        Operation::Delete { key } => ("del", key),
        Operation::Range { from, .. } => ("range", from),
    };
    format!("{verb} {}", String::from_utf8_lossy(key))
}

pub(crate) fn result_json(operation: &Operation, result: &OperationResult) -> Value {
    let key = match operation {
        Operation::Put { key, .. } | Operation::Get { key } | Operation::Delete { key } => key,
        Operation::Range { from, .. } => from,
    };
    let mut object = Map::new();
    match result {
        OperationResult::Put { version } => {
            insert_bytes(&mut object, "key", key);
            object.insert("version".into(), (*version).into());
        }
        OperationResult::Get(found) => {
            return found_json(key, found.as_ref()).into();
        }
        OperationResult::Delete { deleted } => {
            insert_bytes(&mut object, "key", key);
            object.insert("deleted".into(), u64::from(*deleted).into());
        }
        OperationResult::Range { entries, more } => {
            let entries: Vec<Value> =
                entries.iter().map(|entry| entry_json(entry).into()).collect();
            object.insert("entries".into(), entries.into());
            object.insert("more".into(), (*more).into());
        }
    }
    object.into()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_an_answer_that_is_full_cuts_a_range() {
        let range = |limit| Operation::Range { from: b"a".to_vec(), to: None, limit };
        let found = |more| OperationResult::Range { entries: Vec::new(), more };
        assert!(is_cut(&range(0), &found(true)) && is_cut(&range(1), &found(true)));
        assert!(!is_cut(&range(0), &found(false)));
        assert!(!is_cut(&Operation::Get { key: b"a".to_vec() }, &OperationResult::Get(None)));
    }
}
