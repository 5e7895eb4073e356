//! `conclave block`: a block with its signers and transactions, from a running cluster.

use clap::Args;
use conclave_client_lib::browse::{Block, BlockRequest, BrowseError, Browser, Signer};
use conclave_config::{Attribution, ExitCode, date};
use conclave_protocol::membership::Genesis;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::description::Account;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};

use super::browsing::{author_text, insert_author, suspects_json, warn_of_suspects};
use super::summary::Summary;
use crate::cli::common::{Common, closing, print_aside};
use crate::cli::output::{Failure, Format, Table, printable};

/// The characters of a key, a value or an input that people are shown.
const TEXT_SHOWN_MAX: usize = 200;

const UNKNOWN_RESULT: &str = "a result that this release does not know";

/// A block as JSON.
#[derive(Serialize)]
pub(crate) struct BlockJson<'a> {
    #[serde(flatten)]
    pub(crate) fields: Value,
    transactions: Vec<Transaction<'a>>,
}

/// The summary and the account of a large request take much memory, so each is made only while it is written.
#[derive(Serialize)]
struct Transaction<'a> {
    #[serde(flatten)]
    author: Map<String, Value>,
    #[serde(flatten, serialize_with = "write_summary")]
    summary: &'a BlockRequest,
    #[serde(serialize_with = "write_account")]
    account: &'a BlockRequest,
}

/// Arguments of `block`.
#[derive(Debug, Args)]
#[command(after_help = "A long text is cut and followed by …, except with -w json.")]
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
            Format::Json => (as_json(&block, &browser).text() + "\n").into_bytes(),
            Format::Simple | Format::Table => as_text(&block, browser.genesis()).into_bytes(),
        })
        .await?;
        Ok(ExitCode::Ok)
    }
}

impl BlockJson<'_> {
    pub(crate) fn text(&self) -> String {
        // A buffer that grows leaves a copy behind each time, whereas capacity that is never written takes no memory.
        let results = self.transactions.iter().map(|it| it.account.result.len());
        let mut text = Vec::with_capacity(5 * results.sum::<usize>());
        serde_json::to_writer(&mut text, self).expect("plain fields");
        String::from_utf8(text).expect("JSON is UTF-8")
    }
}

fn write_summary<S: Serializer>(request: &BlockRequest, to: S) -> Result<S::Ok, S::Error> {
    summary(request).serialize(to)
}

fn write_account<S: Serializer>(request: &BlockRequest, to: S) -> Result<S::Ok, S::Error> {
    account(request).serialize(to)
}

/// The account of a request; `None` if its result is of a kind that this release does not know.
pub(crate) fn account(request: &BlockRequest) -> Option<Account> {
    Some(Account::new(&request.request.request().body, &outcome(request)?))
}

/// The operations of a request that ran.
pub(crate) fn summary(request: &BlockRequest) -> Summary {
    let known = outcome(request).map(|it| Summary::new(&request.request.request().body, &it));
    known.unwrap_or_else(|| Summary::only(UNKNOWN_RESULT, Value::Null))
}

fn outcome(request: &BlockRequest) -> Option<Outcome> {
    wire::decode(&request.result, wire::FRAME_BYTES_MAX).ok()
}

pub(crate) fn as_json<'a>(block: &'a Block, browser: &Browser) -> BlockJson<'a> {
    let signer = |Signer { member, signature, .. }: &Signer| {
        let mut json = Attribution::of(member, browser.genesis()).to_json();
        json["signature"] = signature.to_string().into();
        json
    };
    let transaction = |request: &'a BlockRequest| {
        let mut object = Map::new();
        object.insert("index".into(), request.index.into());
        insert_author(&mut object, &request.author);
        Transaction { author: object, summary: request, account: request }
    };
    let header = &block.header;
    let fields = json!({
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
        "suspects": suspects_json(browser),
    });
    BlockJson { fields, transactions: block.requests.iter().map(transaction).collect() }
}

fn as_text(block: &Block, genesis: &Genesis) -> String {
    let header = &block.header;
    let mut facts = Table::new(&[&format!("block {}", header.height), &block.mark.to_string()]);
    facts.row(["ledger time".to_owned(), date(header.timestamp)]);
    facts.row(["hash".to_owned(), header.hash().to_string()]);
    facts.row(["block before".to_owned(), header.parent.to_string()]);
    let ends = if header.next_epoch == header.epoch { "" } else { ", which this block ends" };
    facts.row(["epoch".to_owned(), format!("{}{ends}", header.epoch)]);
    for Signer { member, .. } in &block.signers {
        facts.row(["signed by".to_owned(), Attribution::of(member, genesis).to_string()]);
    }
    facts.row(["transactions".to_owned(), block.count.to_string()]);
    let mut text = facts.render();
    for request in &block.requests {
        let (index, author) = (request.index, printable(&author_text(&request.author)));
        let mark = request.author.organization.as_ref().map(|(_, mark)| format!(" ({mark})"));
        text += &format!("\nrequest {index}, sent by {author}{}\n", mark.unwrap_or_default());
        let account = account(request).map(|it| it.outline(TEXT_SHOWN_MAX));
        text.extend(
            account
                .as_deref()
                .unwrap_or(UNKNOWN_RESULT)
                .lines()
                .flat_map(|line| ["  ", line, "\n"]),
        );
    }
    text
}
