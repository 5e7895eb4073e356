//! Shows an owner the rows under a reserved prefix, and who wrote them, before an application takes them over.
//!
//! Until the prefix was reserved, any writer could add a row there, such as a balance of its own. Among thousands of recovered or
//! imported rows nobody would notice that one, so the rows are grouped by their authors.

use clap::Args;
use conclave_client_lib::Client;
use conclave_client_lib::browse::Browser;
use conclave_client_lib::text::{cell, shown};
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::governance::Operation;
use conclave_protocol::key_changes::changes;
use conclave_protocol::kv::prefix_end;
use conclave_protocol::types::{ClientId, Sequence};
use std::collections::BTreeMap;
use std::path::PathBuf;

use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Table, note, warn};
use crate::cli::proofs::browsing::author_text;

/// The most rows of each author that an owner is shown.
const ROWS_SHOWN_MAX: usize = 100;

/// The characters that are shown of each value.
const VALUE_SHOWN_MAX: usize = 100;

/// The most blocks that are fetched. Those with the fewest rows come first, since a stray row is most likely there.
const BLOCKS_MAX: usize = 1000;

const REPEATED_SETUP: &str = "no vote was cast: this setup changes rows each time it runs, so on recovered rows it would repeat what it \
    did in the old cluster, such as issuing money; propose a setup that adds nothing";

/// Keys, with the start of their values.
type Rows = BTreeMap<Vec<u8>, String>;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum ValueAuthor {
    /// A client, with the words for its organization.
    Client(String, ClientId),
    /// The block was not fetched, or no replica has it.
    Unknown,
    Recovery,
}

/// The reserved prefix whose rows a deployment gives to an application.
pub(in crate::cli) struct TakenOver {
    pub(super) prefix: String,
    /// Whether the setup must not run on rows that it has run on before.
    pub(super) is_cumulative: bool,
}

/// The client with which an owner, who cannot run transactions, sees the rows that an application takes over.
#[derive(Debug, Default, Args)]
pub(super) struct RowReader {
    /// A client's home, with which to show the rows that an application takes over under a reserved prefix
    #[arg(long, value_name = "DIR")]
    reader: Option<PathBuf>,
}

impl RowReader {
    /// Shows the rows that are taken over, if any. Refuses a setup that would add to recovered rows what they already have.
    pub(super) async fn show(
        &self,
        rows: Option<&TakenOver>,
        common: &Common,
    ) -> Result<(), Failure> {
        let Some(TakenOver { prefix, is_cumulative }) = rows else { return Ok(()) };
        let quoted = shown(prefix, 80);
        let reader = self.reader.as_ref().ok_or_else(|| {
            Failure::invalid(format!(
                "the application takes over the rows that clients wrote under {quoted}; to see them before you vote, \
                 give a client's home with --reader"
            ))
        })?;
        let home = ClientHome::load(reader)?;
        if home.cluster != common.home()?.cluster {
            return Err(Failure::invalid("--reader names the home of a client of another cluster"));
        }
        let client = common.patient(Client::connect_without_receipts(home)?);
        let read = async {
            Ok::<_, Failure>(by_source(&client, by_block(&client, prefix.as_bytes()).await?).await)
        };
        let sources = closing(&client, read).await?;
        let count: usize = sources.values().map(Rows::len).sum();
        let groups: String = sources.iter().map(|(source, rows)| listing(source, rows)).collect();
        note(
            format!("the application takes over the rows under {quoted}, {count} in all\n{groups}")
                .trim_end(),
        );
        if let Some(recovered) = sources.get(&ValueAuthor::Recovery).filter(|_| sources.len() > 1) {
            let others = count - recovered.len();
            warn(&format!(
                "the recovery is not known to have written {others} of these rows; check them before you vote"
            ));
        } else if sources.len() > 1 || sources.contains_key(&ValueAuthor::Unknown) {
            warn("these rows are not known to have one author; check each group before you vote");
        }
        // The blocks of a recovery may have been pruned.
        if sources.contains_key(&ValueAuthor::Recovery)
            || sources.contains_key(&ValueAuthor::Unknown)
        {
            if *is_cumulative {
                return Err(Failure::new(ExitCode::Refused, REPEATED_SETUP).unless("--force"));
            }
            warn(
                "the setup must not add anything that recovered rows already have, such as opening balances",
            );
        }
        Ok(())
    }
}

/// All rows under a prefix, by the block that last wrote them.
async fn by_block(client: &Client, prefix: &[u8]) -> Result<BTreeMap<Sequence, Rows>, Failure> {
    let (mut blocks, mut next, end) =
        (BTreeMap::<_, Rows>::new(), Some(prefix.to_vec()), prefix_end(prefix));
    while let Some(from) = next {
        let (rows, more, _) = client.range(&from, end.as_deref(), 0).await?;
        next = rows.last().filter(|_| more).map(|last| [&last.key[..], &[0]].concat());
        for row in rows {
            let value = cell(&row.value, VALUE_SHOWN_MAX);
            blocks.entry(row.mod_revision).or_default().insert(row.key, value);
        }
    }
    Ok(blocks)
}

async fn by_source(
    client: &Client,
    blocks: BTreeMap<Sequence, Rows>,
) -> BTreeMap<ValueAuthor, Rows> {
    let (mut blocks, mut sources) = (Vec::from_iter(blocks), BTreeMap::<_, Rows>::new());
    blocks.sort_by_key(|(_, rows)| rows.len());
    let mut browser = Browser::open(client).await.ok();
    for (fetched, (height, mut rows)) in blocks.into_iter().enumerate() {
        let requests = match browser.as_mut().filter(|_| fetched < BLOCKS_MAX) {
            Some(browser) => {
                browser.block(height, 0, u32::MAX).await.map(|it| it.requests).unwrap_or_default()
            }
            None => Vec::new(),
        };
        // The last request that wrote a key gave it its value.
        for request in requests.iter().rev() {
            let operation = request.request.operations().and_then(Operation::decode);
            let source = match operation {
                Some(Operation::Recover(_)) => ValueAuthor::Recovery,
                _ => ValueAuthor::Client(author_text(&request.author), request.author.client),
            };
            let written = changes(&request.request, &request.result).into_iter();
            sources
                .entry(source)
                .or_default()
                .extend(written.filter_map(|(key, _)| rows.remove_entry(&key)));
        }
        sources.entry(ValueAuthor::Unknown).or_default().append(&mut rows);
    }
    sources.retain(|_, rows| !rows.is_empty());
    sources
}

fn listing(source: &ValueAuthor, rows: &Rows) -> String {
    let author = match source {
        ValueAuthor::Client(author, key) => format!("{} with the key {key}", shown(author, 80)),
        ValueAuthor::Unknown => "an author that is not known".to_owned(),
        ValueAuthor::Recovery => "the recovery".to_owned(),
    };
    let mut table = Table::new(&["key", "value"]);
    for (key, value) in rows.iter().take(ROWS_SHOWN_MAX) {
        table.row([cell(key, usize::MAX), value.clone()]);
    }
    let rest = match rows.len().saturating_sub(ROWS_SHOWN_MAX) {
        0 => String::new(),
        more => format!("… and {more} more, which `conclave get --prefix` lists\n"),
    };
    format!("\n{} written by {author}:\n{}{rest}", rows.len(), table.render())
}
