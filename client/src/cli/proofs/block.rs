//! `conclave block`: a block with its signers and transactions, from a running cluster.

use clap::Args;
use conclave_client_lib::browse::{Block, BlockRequest, BrowseError, Browser, Signer};
use conclave_config::{ExitCode, date};
use conclave_consensus::common::types::Sequence;
use conclave_consensus::common::wire;
use serde_json::{Map, Value, json};

use super::browsing::{author_text, insert_author, suspects_json, warn_of_suspects};
use super::contents::Contents;
use crate::cli::common::{Common, closing, print_aside};
use crate::cli::output::{Failure, Format, Table, json_line};

/// The characters of a result that a table shows.
const RESULT_SHOWN_MAX: usize = 100;

/// Arguments of `block`.
#[derive(Debug, Args)]
pub(crate) struct BlockCommand {
    /// The block's height, from 1
    height: u64,
}

impl BlockCommand {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect()?;
        let fetch = async {
            let mut browser = Browser::open(&client).await?;
            let block = browser.block(Sequence(self.height), 0, u32::MAX).await?;
            Ok::<_, BrowseError>((browser, block))
        };
        let (browser, block) = closing(&client, fetch).await?;
        warn_of_suspects(&browser);
        print_aside(match common.format(Format::Table) {
            Format::Json => json_line(&as_json(&block, &browser)),
            Format::Simple | Format::Table => as_text(&block).into_bytes(),
        })
        .await?;
        Ok(ExitCode::Ok)
    }
}

/// The compares, operations and results of a request.
pub(crate) fn contents(request: &BlockRequest) -> Contents {
    let outcome = wire::decode(&request.result, wire::FRAME_BYTES_MAX);
    let unknown = |_| Contents {
        results: vec![("a result that this release does not know".to_owned(), Value::Null)],
        ..Contents::default()
    };
    outcome.map_or_else(unknown, |outcome| Contents::new(&request.request.request().body, &outcome))
}

pub(crate) fn as_json(block: &Block, browser: &Browser) -> Value {
    let signer = |Signer { member, signature, .. }: &Signer| {
        let (replica, organization) = (member.id.0, &member.organization);
        json!({"replica": replica, "organization": organization, "signature": signature.to_string()})
    };
    let transaction = |request: &BlockRequest| {
        let Contents { compares, succeeded, results } = contents(request);
        let pair = |(operation, result)| json!({"operation": operation, "result": result});
        let mut object = Map::new();
        object.insert("index".into(), request.index.into());
        insert_author(&mut object, &request.author);
        object.insert("compares".into(), compares.into());
        object.insert("succeeded".into(), succeeded.into());
        object.insert("results".into(), results.into_iter().map(pair).collect());
        object
    };
    let header = &block.header;
    json!({
        "height": header.height.0,
        "mark": block.mark.to_string(),
        "hash": header.hash().to_string(),
        "parent": header.parent.to_string(),
        "epoch": header.epoch.0,
        "next_epoch": header.next_epoch.0,
        "timestamp_ms": header.timestamp.0,
        "time": date(header.timestamp),
        "batch": header.batch.to_string(),
        "results_root": header.results_root.to_string(),
        "members": block.members,
        "signers": Value::from_iter(block.signers.iter().map(signer)),
        "transactions": Value::from_iter(block.requests.iter().map(transaction)),
        "suspects": suspects_json(browser),
    })
}

fn as_text(block: &Block) -> String {
    let header = &block.header;
    let mut facts = Table::new(&[&format!("block {}", header.height), &block.mark.to_string()]);
    facts.row(["ledger time".to_owned(), date(header.timestamp)]);
    facts.row(["hash".to_owned(), header.hash().to_string()]);
    facts.row(["block before".to_owned(), header.parent.to_string()]);
    let ends = if header.next_epoch == header.epoch { "" } else { ", which this block ends" };
    facts.row(["epoch".to_owned(), format!("{}{ends}", header.epoch)]);
    for Signer { member, .. } in &block.signers {
        let signer = format!("replica {} of {}", member.id, member.organization);
        facts.row(["signed by".to_owned(), signer]);
    }
    facts.row(["transactions".to_owned(), block.count.to_string()]);
    if block.requests.is_empty() {
        return facts.render();
    }
    let mut transactions = Table::new(&["index", "sent by", "operation", "result"]);
    for request in &block.requests {
        let Contents { compares, succeeded, mut results } = contents(request);
        if !compares.is_empty() {
            let held = if succeeded == Some(true) { "all held" } else { "not all held" };
            results.insert(0, (format!("if {}", compares.join(", ")), held.into()));
        } else if results.is_empty() {
            results.push(("no operations".to_owned(), Value::Null));
        }
        for (operation, result) in results {
            let result = if result.is_null() { String::new() } else { result.to_string() };
            let [operation, result] = [operation, result].map(cut);
            let (index, author) = (request.index.to_string(), author_text(&request.author));
            transactions.row([index, author, operation, result]);
        }
    }
    format!("{}\n{}", facts.render(), transactions.render())
}

fn cut(text: String) -> String {
    match text.char_indices().nth(RESULT_SHOWN_MAX) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}
