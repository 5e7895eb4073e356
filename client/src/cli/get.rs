//! `conclave get`: a key, or a range of keys, with most options of `etcdctl get`.

use clap::{Args, ValueEnum};
use conclave_config::ExitCode;
use conclave_consensus::clients::read_wire::Consistency;
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::execution::kv::{KeyValue, prefix_end};
use serde_json::{Value, json};
use std::ffi::OsString;
use std::ops::RangeInclusive;

use super::common::{
    Common, ENTRY_HEADER, closing, entry_json, entry_row, found_json, print_aside,
};
use super::observer::connect_to_observer;
use super::output::{Failure, Format, Table, json_line, warn};
use super::pages::Pages;
use super::receipt_file::{ReceiptFile, ReceiptTo};
use super::typed::Typed;
use crate::client::{Client, Committed};
use crate::script::range_end;
use crate::text::one_line;

/// Arguments of `get`.
#[derive(Debug, Args)]
#[command(after_help = "\
In simple form a key and its value take a line each: line breaks in them are shown as \\n. A single
value is printed as it is with --print-value-only, and exactly with -w json. On a terminal, control
characters are shown as escapes such as \\u001b.")]
pub(super) struct Get {
    /// The key
    key: OsString,
    /// Reads all keys from KEY up to this one, which is not read. As in etcd, a zero byte ('\x00' with
    /// --escapes) means all keys from KEY on, and an empty END means KEY alone
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    end: Option<OsString>,
    /// All keys that start with KEY, in order. A reply carries at most 1 MiB; what follows is read
    /// at another height, with a warning, and a receipt proves one reply
    #[arg(long)]
    prefix: bool,
    /// All keys from KEY on
    #[arg(long, conflicts_with = "prefix")]
    from_key: bool,
    /// The maximum number of keys; 0 means no limit
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Orders the keys
    #[arg(long, ignore_case = true, value_name = "ORDER")]
    order: Option<Order>,
    /// The field to sort the keys by
    #[arg(long, ignore_case = true, value_name = "FIELD")]
    sort_by: Option<SortBy>,
    /// Prints keys without their values
    #[arg(long, conflicts_with = "print_value_only")]
    keys_only: bool,
    /// Prints only the number of keys, ignoring --limit
    #[arg(long, conflicts_with_all = ["print_value_only", "keys_only"])]
    count_only: bool,
    /// Prints values without their keys, in simple form
    #[arg(long)]
    print_value_only: bool,
    /// Exits with 1 if there is no such key
    #[arg(long)]
    require: bool,
    /// How fresh the result must be
    #[arg(long, value_name = "LEVEL", default_value = "linearizable")]
    consistency: Level,
    /// Reads from this observer alone, and trusts its reply. Such a read is stale
    #[arg(long, value_name = "ID", conflicts_with = "consistency")]
    observer: Option<u16>,
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    receipt: ReceiptTo,
}

/// The directions of `--order`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Order {
    Ascend,
    Descend,
}

/// The fields of `--sort-by`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum SortBy {
    Key,
    Create,
    Modify,
    Version,
    Value,
}

/// The levels of `--consistency`. The aliases of one letter are those of etcdctl.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub(super) enum Level {
    /// Sees every write that was acknowledged before, whichever replicas fail
    #[value(alias = "l")]
    Linearizable,
    /// Sees the state of some height, which may be old: any replica replies, even one that is cut off from the
    /// others; where replicas may lie, f+1 replies have to match
    #[value(alias = "s")]
    Stale,
    /// As linearizable, without asking the other replicas, as long as clocks are accurate: a leader whose virtual machine was paused
    /// may miss the newest writes. Only where replicas do not lie
    Lease,
}

impl Level {
    pub(super) fn consistency(self, genesis: &Genesis) -> Result<Consistency, Failure> {
        match self {
            Self::Linearizable => Ok(Consistency::Linearizable),
            Self::Stale => Ok(Consistency::Stale),
            Self::Lease if genesis.faults().replicas_may_lie() => Err(Failure::invalid(format!(
                "a cluster of protocol {} has no leases: its primary may lie; use linearizable or stale",
                genesis.protocol
            ))),
            Self::Lease => Ok(Consistency::Lease),
        }
    }
}

/// A summary of the range that was read.
struct Read {
    count: usize,
    more: bool,
    /// The lowest and the highest height at which a page was read.
    heights: RangeInclusive<u64>,
    last: Committed,
}

impl Get {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        let end = self.end.as_ref().map(|end| self.typed.key(end)).transpose()?;
        let (client, level) = match self.observer {
            Some(id) => (connect_to_observer(common, ReplicaId(id)).await?, Level::Stale),
            None => (common.connect_for(&self.receipt)?, self.consistency),
        };
        let consistency = level.consistency(client.genesis())?;
        let client = client.with_consistency(consistency);
        let receipt = self.receipt.open(client.genesis()).await?;
        if consistency == Consistency::Stale && !matches!(receipt, ReceiptFile::None) {
            return Err(Failure::invalid(
                "a stale read has no receipt; leave out one of the two options",
            ));
        }
        let range = if self.prefix {
            Some(prefix_end(&key))
        } else if self.from_key {
            Some(None)
        } else {
            end.filter(|end| !end.is_empty()).map(range_end)
        };
        if range.as_ref().and_then(Option::as_ref).is_some_and(|end| *end <= key) {
            warn(
                "the range is empty, because END does not sort after KEY; --from-key reads all keys from KEY on",
            );
        }
        let format = common.format(Format::Simple);
        let count = match range {
            Some(to) => {
                let limit = self.limit.filter(|limit| *limit > 0 && !self.count_only);
                self.run_range(format, &client, receipt, (key.clone(), to), limit).await?
            }
            None => self.run_key(format, &client, receipt, &key).await?,
        };
        if self.require && count == 0 {
            let key = String::from_utf8_lossy(&key).into_owned();
            let message = format!("there is no key {}", crate::text::shown(&key, 100));
            return Err(Failure::new(ExitCode::Error, message));
        }
        Ok(ExitCode::Ok)
    }

    async fn run_key(
        &self,
        format: Format,
        client: &Client,
        receipt: ReceiptFile,
        key: &[u8],
    ) -> Result<usize, Failure> {
        let printed = !receipt.takes_stdout();
        let (found, committed) = closing(client, client.get(key)).await?;
        receipt.write(&committed).await?;
        let (count, height) = (usize::from(found.is_some()), committed.height.0);
        let text = match format {
            _ if !printed => Vec::new(),
            _ if self.count_only => count_text(format, count, &(height..=height), height),
            Format::Simple if self.print_value_only => match found {
                Some(entry) => [entry.value.as_slice(), b"\n"].concat(),
                None => Vec::new(),
            },
            Format::Simple => self.lines(found.as_slice()),
            Format::Table => self.table(found.as_slice()),
            Format::Json => {
                let mut object = found_json(key, found.as_ref());
                if self.keys_only {
                    without_value(&mut object);
                }
                object.insert("height".into(), height.into());
                json_line(&Value::from(object))
            }
        };
        print_aside(text).await?;
        Ok(count)
    }

    async fn run_range(
        &self,
        format: Format,
        client: &Client,
        receipt: ReceiptFile,
        (from, to): (Vec<u8>, Option<Vec<u8>>),
        limit: Option<u32>,
    ) -> Result<usize, Failure> {
        let printed = !receipt.takes_stdout();
        let sorted =
            self.sort_by.is_some_and(|by| by != SortBy::Key) || self.order == Some(Order::Descend);
        let whole = sorted || format == Format::Table;
        // If the keys are sorted, the limit is applied afterwards.
        let mut pages = Pages::new(client, from, to, limit.filter(|_| !sorted));
        pages.in_one_answer = !matches!(receipt, ReceiptFile::None);
        let Read { count, heights, last, .. } = if self.count_only || !printed {
            let read = closing(client, read(pages, |_| None)).await?;
            if printed {
                print_aside(count_text(format, read.count, &read.heights, read.last.height.0))
                    .await?;
            }
            read
        } else if whole {
            let mut entries = Vec::new();
            let reading = read(pages, |page| {
                entries.extend(page);
                None
            });
            let mut read = closing(client, reading).await?;
            if sorted {
                read.more |= self.sort(&mut entries, limit);
            }
            let text = match format {
                Format::Simple => self.lines(&entries),
                Format::Table => self.table(&entries),
                Format::Json => {
                    let listed = self.json(&entries, true);
                    [START_JSON, &listed, &end_json(entries.len(), &read)].concat()
                }
            };
            print_aside(text).await?;
            Read { count: entries.len(), ..read }
        } else {
            self.stream(format, client, pages).await?
        };
        if heights.start() != heights.end() {
            warn(&format!(
                "these keys took several replies, which were read at heights {} to {}: a transaction between those heights may show in part",
                heights.start(),
                heights.end()
            ));
        }
        receipt.write(&last).await?;
        Ok(count)
    }

    /// Prints each page as it arrives, so that only one page is in memory.
    async fn stream(
        &self,
        format: Format,
        client: &Client,
        pages: Pages<'_>,
    ) -> Result<Read, Failure> {
        let mut first = true;
        let reading = read(pages, |page| {
            let start = std::mem::take(&mut first);
            if format == Format::Simple {
                return Some(self.lines(&page));
            }
            let opening = if start { START_JSON } else { b"" };
            Some([opening, &self.json(&page, start)].concat())
        });
        let read = closing(client, reading).await?;
        if format == Format::Json {
            print_aside(end_json(read.count, &read)).await?;
        }
        Ok(read)
    }

    /// Sorts all entries and cuts them at the limit; returns whether any were left out.
    fn sort(&self, entries: &mut Vec<KeyValue>, limit: Option<u32>) -> bool {
        match self.sort_by.unwrap_or(SortBy::Key) {
            SortBy::Key => {}
            SortBy::Create => entries.sort_by_key(|entry| entry.create_revision),
            SortBy::Modify => entries.sort_by_key(|entry| entry.mod_revision),
            SortBy::Version => entries.sort_by_key(|entry| entry.version),
            SortBy::Value => entries.sort_by(|a, b| a.value.cmp(&b.value)),
        }
        if self.order == Some(Order::Descend) {
            entries.reverse();
        }
        let limit = limit.map_or(entries.len(), |limit| limit as usize);
        let more = entries.len() > limit;
        entries.truncate(limit);
        more
    }

    /// Key and value on lines of their own, as etcdctl prints them.
    fn lines(&self, entries: &[KeyValue]) -> Vec<u8> {
        let mut text = Vec::new();
        for entry in entries {
            if !self.print_value_only {
                text.extend_from_slice(&one_line(&entry.key));
                text.push(b'\n');
            }
            if !self.keys_only {
                text.extend_from_slice(&one_line(&entry.value));
                text.push(b'\n');
            }
        }
        text
    }

    fn table(&self, entries: &[KeyValue]) -> Vec<u8> {
        let is_shown = |column: &&str| !(self.keys_only && *column == "value");
        let mut table = Table::new(&Vec::from_iter(ENTRY_HEADER.into_iter().filter(is_shown)));
        for entry in entries {
            let cells = ENTRY_HEADER.into_iter().zip(entry_row(entry));
            table.row(cells.filter(|(column, _)| is_shown(column)).map(|(_, cell)| cell));
        }
        table.render().into_bytes()
    }

    /// The entries as part of a JSON list; `start` says whether the list begins with them.
    fn json(&self, entries: &[KeyValue], start: bool) -> Vec<u8> {
        let mut text = String::new();
        for (index, entry) in entries.iter().enumerate() {
            if index > 0 || !start {
                text.push(',');
            }
            let mut object = entry_json(entry);
            if self.keys_only {
                without_value(&mut object);
            }
            text.push_str(&Value::from(object).to_string());
        }
        text.into_bytes()
    }
}

/// Reads all pages, and prints what `show` returns for each of them until nobody reads the output any more.
async fn read(
    mut pages: Pages<'_>,
    mut show: impl FnMut(Vec<KeyValue>) -> Option<Vec<u8>>,
) -> Result<Read, Failure> {
    let mut count = 0;
    let mut last = None;
    let (mut lowest, mut highest) = (u64::MAX, 0);
    while let Some(page) = pages.next().await? {
        count += page.entries.len();
        // A stale read may return a later page from an earlier height.
        let height = page.committed.height.0;
        (lowest, highest) = (lowest.min(height), highest.max(height));
        last = Some((page.more, page.committed));
        if let Some(text) = show(page.entries)
            && !print_aside(text).await?
        {
            break;
        }
    }
    let (more, last) = last.ok_or_else(|| Failure::new(ExitCode::Error, "no reply arrived"))?;
    Ok(Read { count, more, heights: lowest..=highest, last })
}

/// The start of the JSON document, before the entries of a range.
const START_JSON: &[u8] = b"{\"entries\":[";

/// The end of the JSON document, after the entries of a range.
fn end_json(count: usize, read: &Read) -> Vec<u8> {
    let (more, height, heights) = (read.more, read.last.height, heights_json(&read.heights));
    format!("],\"count\":{count},\"more\":{more},\"height\":{height},\"heights\":{heights}}}\n")
        .into_bytes()
}

/// The field `heights`. Only if both are equal does the output show the ledger as it was at one moment.
fn heights_json(heights: &RangeInclusive<u64>) -> Value {
    json!({ "lowest": heights.start(), "highest": heights.end() })
}

/// The output of `--count-only`.
fn count_text(format: Format, count: usize, heights: &RangeInclusive<u64>, height: u64) -> Vec<u8> {
    if format != Format::Json {
        return format!("{count}\n").into_bytes();
    }
    json_line(
        &json!({ "count": count, "more": false, "height": height, "heights": heights_json(heights) }),
    )
}

fn without_value(object: &mut serde_json::Map<String, Value>) {
    object.remove("value");
    object.remove("value_base64");
}
