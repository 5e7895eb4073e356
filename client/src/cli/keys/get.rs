//! `conclave get`: a key, or a range of keys, with most options of `etcdctl get`.

mod past;

use clap::{Args, ValueEnum};
use conclave_client_lib::script::range_end;
use conclave_client_lib::sealing::Protection;
use conclave_client_lib::text::one_line;
use conclave_client_lib::{CallFailure, Client};
use conclave_config::ExitCode;
use conclave_config::program::streams::is_standard_output;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::{CallError, KeyRange, Range, Revision};
use conclave_protocol::kv::{KeyValue, prefix_end};
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::ReplicaId;
use serde_json::{Value, json};
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::path::PathBuf;
use std::time::Instant;

use super::key_source::{Key, KeyPage, KeySource, ReplyOrigin, has_revisions};
use super::pages::Pages;
use crate::cli::common::disclosing::Labels;
use crate::cli::common::observer::connect_to_observer;
use crate::cli::common::receipt_file::{ReceiptFile, ReceiptTo};
use crate::cli::common::typed::Typed;
use crate::cli::common::{
    Common, ENTRY_HEADER, closing, entry_row, found_json, print_aside, require_proofs, write_value,
};
use crate::cli::output::{Failure, Format, Table, json_line, warn};
use crate::cli::past::{PastOptions, When};

/// Arguments of `get`.
#[derive(Debug, Args)]
#[command(after_help = "\
In simple form a key and its value take a line each: line breaks in them are shown as \\n. A single
value is printed with a line feed by --print-value-only, and exactly by --out. On a terminal, control
characters are shown as escapes such as \\u001b.")]
pub(crate) struct Get {
    /// The key
    key: OsString,
    /// Reads all keys from KEY up to this one, which is not read. As in etcd, a zero byte ('\x00' with
    /// --escapes) means all keys from KEY on, and an empty END means KEY alone
    #[arg(conflicts_with_all = ["prefix", "from_key"])]
    end: Option<OsString>,
    /// All keys that start with KEY, in order and at one revision. A receipt proves at most 1 MiB
    #[arg(long)]
    prefix: bool,
    /// All keys from KEY on
    #[arg(long, conflicts_with = "prefix")]
    from_key: bool,
    /// Reads the keys as they were at this revision; 0 means the current one, which -w json shows
    #[arg(long, value_name = "N", conflicts_with = "receipt")]
    rev: Option<u64>,
    /// Reads the keys as they were at the end of this month (2026-12) or day (2026-12-31), at this time (2026-12-31T17:00), after block:N, or now
    #[arg(long, value_name = "WHEN", value_parser = When::parse)]
    #[arg(conflicts_with_all = ["rev", "order", "sort_by", "consistency", "proof", "receipt"])]
    at: Option<When>,
    #[command(flatten)]
    past: PastOptions,
    /// The maximum number of keys; 0 means no limit
    #[arg(long, value_name = "N")]
    limit: Option<u32>,
    /// Orders the keys
    #[arg(long, ignore_case = true, value_name = "ORDER")]
    order: Option<SortDirection>,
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
    /// Writes the exact bytes of the value to a file, and implies --require; - is standard output
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["end", "prefix", "from_key", "keys_only", "count_only", "print_value_only"])]
    out: Option<PathBuf>,
    /// Goes on if the keys cannot all be read from one state, although a transaction may then show in part
    #[arg(long, conflicts_with_all = ["rev", "at"])]
    accept_mixed: bool,
    /// Exits with 1 if there is no such key
    #[arg(long)]
    require: bool,
    /// How fresh the result must be
    #[arg(long, value_name = "LEVEL", default_value = "linearizable")]
    consistency: Level,
    /// Reads from this observer alone, and trusts its reply. Such a read is stale
    #[arg(long, value_name = "ID", conflicts_with_all = ["consistency", "archive"])]
    observer: Option<u16>,
    /// Writes a proof of the key's value, or of its absence, for anyone who has the genesis; - is standard output
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["end", "prefix", "from_key", "rev", "receipt"])]
    proof: Option<PathBuf>,
    /// Adds the plaintext of a sealed value or input to that proof; it reveals no other value
    #[arg(long, requires = "proof")]
    disclose: bool,
    #[command(flatten)]
    labels: Labels,
    #[command(flatten)]
    typed: Typed,
    #[command(flatten)]
    receipt: ReceiptTo,
}

/// The directions of `--order`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum SortDirection {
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
pub enum Level {
    /// Sees every write that was acknowledged before, whichever replicas fail
    #[value(alias = "l")]
    Linearizable,
    /// Sees the state of some height, which may be old: any replica replies, even one that is cut off from the
    /// others; where replicas may lie, f+1 replies have to match
    #[value(alias = "s", alias = "serializable")]
    Stale,
    /// As linearizable, without asking the other replicas, as long as clocks are accurate: a leader whose virtual machine was paused
    /// may miss the newest writes. Only where no replica may lie
    Lease,
}

impl Level {
    pub(crate) fn consistency(self, genesis: &Genesis) -> Result<Consistency, Failure> {
        match self {
            Self::Linearizable => Ok(Consistency::Linearizable),
            Self::Stale => Ok(Consistency::Stale),
            Self::Lease if genesis.faults().replicas_may_lie() => Err(Failure::invalid(format!(
                "a cluster of protocol {} has no lease reads, because its leader may lie; use linearizable or stale",
                genesis.protocol
            ))),
            Self::Lease => Ok(Consistency::Lease),
        }
    }
}

/// A summary of the range that was read.
struct RangeSummary {
    count: usize,
    /// The lowest and the highest height at which a page was read.
    heights: RangeInclusive<u64>,
    last: ReplyOrigin,
}

impl Get {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        let end = self.end.as_ref().map(|end| self.typed.key(end)).transpose()?;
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
        if let Some(at) = self.past.needing(self.at)? {
            let count = self.read_past(common, at, &key, range).await?;
            return self.finish(&key, count);
        }
        let (client, level) = match self.observer {
            Some(id) => (connect_to_observer(common, ReplicaId(id)).await?, Level::Stale),
            None => (common.connect_for(&self.receipt)?, self.consistency),
        };
        let consistency = level.consistency(client.genesis())?;
        let client = client.with_consistency(consistency);
        let mut receipt = self.receipt.open(client.genesis()).await?;
        if consistency == Consistency::Stale && self.receipt.is_wanted() {
            return Err(Failure::invalid(
                "a stale read has no receipt; leave out one of the two options",
            ));
        }
        if (self.keys_only || self.count_only) && (self.receipt.is_wanted() || self.proof.is_some())
        {
            return Err(Failure::invalid(
                "a receipt or proof always has the values too; leave out --keys-only or --count-only if its readers may see them",
            ));
        }
        let format = common.format(Format::Simple);
        let started = Instant::now();
        let at_revision = self.reads_at_revision(&client, format, range.is_some()).await?;
        // Learning the cluster's version is part of the wait for the reply.
        let timeout = client.timeout().saturating_sub(started.elapsed());
        let client = client.with_timeout(timeout);
        let count = match (range, self.proof.clone()) {
            (_, Some(path)) => {
                require_proofs(client.genesis(), "proofs")?;
                let file = ReceiptFile::open(path).await?;
                let part = closing(
                    &client,
                    KeyPage::proven(&client, &key, self.disclose.then_some(&self.labels)),
                )
                .await?;
                self.print_key(format, file, &key, part.with_protection(&client)).await?
            }
            (Some(to), None) => {
                let source = self.source(&client, KeyRange { from: key.clone(), to }, at_revision);
                self.run_range(format, &client, receipt, source).await?
            }
            (None, None) => {
                let part =
                    receipt.closing(&client, self.read_key(&client, &key, at_revision)).await?;
                self.print_key(format, receipt, &key, part).await?
            }
        };
        self.finish(&key, count)
    }

    fn finish(&self, key: &[u8], count: usize) -> Result<ExitCode, Failure> {
        if (self.require || self.out.is_some()) && count == 0 {
            let key = String::from_utf8_lossy(key).into_owned();
            let message =
                format!("there is no key {}", conclave_client_lib::text::shown(&key, 100));
            return Err(Failure::new(ExitCode::Error, message));
        }
        Ok(ExitCode::Ok)
    }

    /// Whether to read pages at a revision. The plain read of one key gains nothing by that.
    async fn reads_at_revision(
        &self,
        client: &Client,
        format: Format,
        is_range: bool,
    ) -> Result<bool, CallFailure> {
        let gains = is_range || format == Format::Json || self.keys_only || self.count_only;
        Ok(self.revision().is_some()
            || (gains && !self.receipt.is_wanted() && has_revisions(client).await?))
    }

    fn revision(&self) -> Option<Revision> {
        self.rev.filter(|revision| *revision > 0).map(Revision)
    }

    fn limit(&self) -> Option<u32> {
        self.limit.filter(|limit| *limit > 0 && !self.count_only)
    }

    fn is_sorted(&self) -> bool {
        self.sort_by.is_some_and(|by| by != SortBy::Key)
            || self.order == Some(SortDirection::Descend)
    }

    fn source<'a>(&self, client: &'a Client, keys: KeyRange, at_revision: bool) -> KeySource<'a> {
        // If the keys are sorted, the limit is applied afterwards.
        let limit = self.limit().filter(|_| !self.is_sorted());
        if !at_revision {
            let mut pages = Pages::new(client, keys.from, keys.to, limit);
            pages.in_one_answer = self.receipt.is_wanted();
            return KeySource::Transactions(pages);
        }
        let range = Range {
            revision: self.revision(),
            keys_only: self.keys_only && self.sort_by != Some(SortBy::Value),
            count_only: self.count_only,
            ..Range::new(keys)
        };
        KeySource::at_revision(client, PageQuery::first(&range), limit, self.accept_mixed)
    }

    async fn read_key(
        &self,
        client: &Client,
        key: &[u8],
        at_revision: bool,
    ) -> Result<KeyPage, Failure> {
        let mut part = if at_revision {
            self.source(client, KeyRange::key(key), true).next().await?.ok_or_else(no_reply)?
        } else {
            let (found, committed) = client.get(key).await?;
            KeyPage::of_transaction(Vec::from_iter(found), false, &committed)
        }
        .with_protection(client);
        // A script must not take an envelope for the value.
        let is_needed = |it: &&mut Key| {
            it.protection == Protection::Unreadable && !self.keys_only && !self.count_only
        };
        if let Some(Key { entry, protection, .. }) = part.keys.first_mut().filter(is_needed)
            && let Some(opening) = client.open(key, &entry.value).await?
        {
            (entry.value, *protection) = (opening.value, Protection::Readable);
        }
        Ok(part)
    }

    async fn print_key(
        &self,
        format: Format,
        receipt: ReceiptFile,
        key: &[u8],
        KeyPage { keys, count, mut origin }: KeyPage,
    ) -> Result<usize, Failure> {
        let printed = !receipt.takes_stdout();
        let proof =
            self.proof.as_ref().or(self.receipt.path()).and_then(|it| it.canonicalize().ok());
        let is_shared = |out: &PathBuf| {
            if is_standard_output(out) {
                !printed
            } else {
                proof.is_some() && out.canonicalize().ok() == proof
            }
        };
        if self.out.as_ref().is_some_and(is_shared) {
            return Err(Failure::invalid(
                "the value and its proof cannot both go to one file, or to standard output",
            ));
        }
        receipt.write_text(origin.receipt.take()).await?;
        if let Some(path) = &self.out {
            for found in keys {
                write_value(path, found.entry.value, found.protection).await?;
            }
            return Ok(count);
        }
        let read = RangeSummary { count, heights: origin.height..=origin.height, last: origin };
        let text = match format {
            _ if !printed => Vec::new(),
            _ if self.count_only => count_text(format, &read),
            Format::Simple if self.print_value_only => match keys.first() {
                Some(found) => [found.entry.value.as_slice(), b"\n"].concat(),
                None => Vec::new(),
            },
            Format::Simple => self.lines(&keys),
            Format::Table => self.table(&keys),
            Format::Json => {
                let mut object = keys.first().map_or_else(|| found_json(key, None), Key::json);
                object.insert("found".into(), (count > 0).into());
                if self.keys_only {
                    without_value(&mut object);
                }
                object.insert("height".into(), read.last.height.into());
                object.extend(read.last.revision.map(|it| ("revision".to_owned(), it.0.into())));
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
        mut receipt: ReceiptFile,
        source: KeySource<'_>,
    ) -> Result<usize, Failure> {
        let printed = !receipt.takes_stdout();
        let RangeSummary { count, last, .. } = if self.count_only || !printed {
            let read = receipt.closing(client, self.read(client, source, |_| None)).await?;
            if printed {
                print_aside(count_text(format, &read)).await?;
            }
            read
        } else if self.is_sorted() || format == Format::Table {
            let mut keys = Vec::new();
            let reading = self.read(client, source, |page| {
                keys.extend(page);
                None
            });
            let mut read = receipt.closing(client, reading).await?;
            if self.is_sorted() {
                read.last.more |= self.sort(&mut keys);
            }
            read.count = keys.len();
            let text = match format {
                Format::Simple => self.lines(&keys),
                Format::Table => self.table(&keys),
                Format::Json => [START_JSON, &self.json(&keys, true), &end_json(&read)].concat(),
            };
            print_aside(text).await?;
            read
        } else {
            receipt.closing(client, self.stream(format, client, source)).await?
        };
        receipt.write_text(last.receipt).await?;
        Ok(count)
    }

    /// Prints each page as it arrives, so that only one page is in memory.
    async fn stream(
        &self,
        format: Format,
        client: &Client,
        source: KeySource<'_>,
    ) -> Result<RangeSummary, Failure> {
        let mut first = true;
        let reading = self.read(client, source, |page| {
            let start = std::mem::take(&mut first);
            if format == Format::Simple {
                return Some(self.lines(&page));
            }
            let opening = if start { START_JSON } else { b"" };
            Some([opening, &self.json(&page, start)].concat())
        });
        let read = reading.await?;
        if format == Format::Json {
            print_aside(end_json(&read)).await?;
        }
        Ok(read)
    }

    /// Reads all pages, and prints what `show` returns for each of them until nobody reads the output any more.
    async fn read(
        &self,
        client: &Client,
        mut source: KeySource<'_>,
        mut show: impl FnMut(Vec<Key>) -> Option<Vec<u8>>,
    ) -> Result<RangeSummary, Failure> {
        let mut count = 0;
        let mut last: Option<ReplyOrigin> = None;
        let (mut lowest, mut highest) = (u64::MAX, 0);
        loop {
            let part = match source.next().await {
                Err(CallFailure::Refused(CallError::Compacted { .. }))
                    if self.revision().is_none() && !self.accept_mixed =>
                {
                    return Err(mixed("its revision was compacted while it was read"));
                }
                part => part?,
            };
            let Some(part) = part else { break };
            let part = part.with_protection(client);
            count += part.count;
            // A stale transaction may return a later page from an earlier height.
            (lowest, highest) = (lowest.min(part.origin.height), highest.max(part.origin.height));
            if lowest != highest && !self.accept_mixed {
                return Err(mixed(&format!(
                    "its pages were read at heights {lowest} and {highest}"
                )));
            }
            last = Some(part.origin);
            if let Some(text) = show(part.keys)
                && !print_aside(text).await?
            {
                break;
            }
        }
        let mut last = last.ok_or_else(no_reply)?;
        // A watch that began after the last page's revision would miss changes of the earlier pages.
        last.revision = last.revision.filter(|_| lowest == highest);
        Ok(RangeSummary { count, heights: lowest..=highest, last })
    }

    /// Sorts all entries and cuts them at the limit; returns whether any were left out.
    fn sort(&self, entries: &mut Vec<Key>) -> bool {
        match self.sort_by.unwrap_or(SortBy::Key) {
            SortBy::Key => {}
            // Revisions tell the transactions of one block apart.
            SortBy::Create => {
                entries
                    .sort_by_key(|key| (key.entry.create_revision, key.revisions.map(|it| it.0)));
            }
            SortBy::Modify => {
                entries.sort_by_key(|key| (key.entry.mod_revision, key.revisions.map(|it| it.1)));
            }
            SortBy::Version => entries.sort_by_key(|key| key.entry.version),
            SortBy::Value => entries.sort_by(|a, b| a.entry.value.cmp(&b.entry.value)),
        }
        if self.order == Some(SortDirection::Descend) {
            entries.reverse();
        }
        let limit = self.limit().map_or(entries.len(), |limit| limit as usize);
        let more = entries.len() > limit;
        entries.truncate(limit);
        more
    }

    /// Key and value on lines of their own, as etcdctl prints them.
    fn lines(&self, keys: &[Key]) -> Vec<u8> {
        Vec::from_iter(keys.iter().map(|key| self.lines_of(&key.entry.key, key.visible()))).concat()
    }

    fn lines_of(&self, key: &[u8], value: &[u8]) -> Vec<u8> {
        let mut text = Vec::new();
        for (part, is_shown) in [(key, !self.print_value_only), (value, !self.keys_only)] {
            if is_shown {
                text.extend_from_slice(&one_line(part));
                text.push(b'\n');
            }
        }
        text
    }

    fn table(&self, keys: &[Key]) -> Vec<u8> {
        let is_shown = |column: &&str| !(self.keys_only && *column == "value");
        let mut table = Table::new(&Vec::from_iter(ENTRY_HEADER.into_iter().filter(is_shown)));
        for key in keys {
            let entry = KeyValue { value: key.visible().to_vec(), ..key.entry.clone() };
            let cells = ENTRY_HEADER.into_iter().zip(entry_row(&entry));
            table.row(cells.filter(|(column, _)| is_shown(column)).map(|(_, cell)| cell));
        }
        table.render().into_bytes()
    }

    /// The entries as part of a JSON list; `start` says whether the list begins with them.
    fn json(&self, keys: &[Key], start: bool) -> Vec<u8> {
        let mut text = String::new();
        for (index, key) in keys.iter().enumerate() {
            if index > 0 || !start {
                text.push(',');
            }
            let mut object = key.json();
            if self.keys_only {
                without_value(&mut object);
            }
            text.push_str(&Value::from(object).to_string());
        }
        text.into_bytes()
    }
}

fn mixed(reason: &str) -> Failure {
    let message = format!(
        "the listing is incomplete, because {reason}; try again, or give --accept-mixed if a transaction may show in part"
    );
    Failure::new(ExitCode::Refused, message)
}

fn no_reply() -> Failure {
    Failure::new(ExitCode::Error, "no reply arrived")
}

/// The start of the JSON document, before the entries of a range.
const START_JSON: &[u8] = b"{\"entries\":[";

/// The end of the JSON document, after the entries of a range.
fn end_json(RangeSummary { count, heights, last }: &RangeSummary) -> Vec<u8> {
    let ReplyOrigin { more, height, revision, .. } = last;
    let heights = heights_json(heights);
    let revision = revision.map(|it| format!(",\"revision\":{it}")).unwrap_or_default();
    let fields = format!("\"count\":{count},\"more\":{more},\"height\":{height}");
    format!("],{fields},\"heights\":{heights}{revision}}}\n").into_bytes()
}

/// The field `heights`. Only if both are equal does the output show the ledger as it was at one moment.
fn heights_json(heights: &RangeInclusive<u64>) -> Value {
    json!({ "lowest": heights.start(), "highest": heights.end() })
}

/// The output of `--count-only`.
fn count_text(format: Format, RangeSummary { count, heights, last }: &RangeSummary) -> Vec<u8> {
    if format != Format::Json {
        return format!("{count}\n").into_bytes();
    }
    let (height, heights) = (last.height, heights_json(heights));
    let mut object = json!({ "count": count, "more": false, "height": height, "heights": heights });
    if let Some(revision) = last.revision {
        object["revision"] = Value::from(revision.0);
    }
    json_line(&object)
}

fn without_value(object: &mut serde_json::Map<String, Value>) {
    for field in ["value", "value_base64", "sealed", "readable"] {
        object.remove(field);
    }
}
