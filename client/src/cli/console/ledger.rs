//! The routes of the screen "Ledger": the tree of keys, a key's history and a block.
//!
//! Keys and values are any bytes. A key travels as its `id`, which is percent-encoded, and both are shown by a `text`
//! that has no control characters and a bounded length.

use axum::extract::State;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse as _, Response};
use axum::routing::post;
use axum::{Json, Router};
use conclave_client_lib::browse::{
    Author, BlockRequest, Browser, Change, Child, HistoryOptions, Mark, Signer,
};
use conclave_client_lib::sealing::Protection;
use conclave_client_lib::text::{escaped, printable};
use conclave_config::Attribution;
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::receipt::application_words;
use conclave_protocol::types::{RequestPosition, Sequence};
use conclave_protocol::wire;
use data_encoding::HEXUPPER_PERMISSIVE;
use serde::Deserialize;
use serde_json::{Value, json};

use super::difference::{boundary, difference};
use super::site::{Problem, Reply, Site};
use super::values::{as_text, binary_json};
use crate::cli::common::call_text::application_result;
use crate::cli::common::sealed_values::HIDDEN;
use crate::cli::copies::provenance::{LastWrite, Provenance};
use crate::cli::proofs::block::{account, summary};
use crate::cli::proofs::browsing::{cut, gap_text, no_key, weaker_mark};
use crate::cli::proofs::history::history_json;
use crate::cli::proofs::summary::OperationSummary;

/// The children of a folder, and the transactions of a block, in one reply.
const PAGE: u8 = 25;

/// The most versions that the page may ask for.
const VERSIONS_MAX: u32 = 10_000;

/// The operations that are shown of a transaction.
const OPERATIONS_SHOWN_MAX: usize = 3;

/// The characters that are shown of a key or value.
const SHOWN_MAX: usize = 1000;

/// The bytes that are shown of each end of a part of a longer value.
const CONTEXT_BYTES: usize = 80;

pub(super) fn routes() -> Router<Site> {
    Router::new()
        .route("/ledger/keys", post(keys))
        .route("/ledger/history", post(history))
        .route("/ledger/history/whole", post(whole_history))
        .route("/ledger/value", post(whole_value))
        .route("/ledger/block", post(block))
        .route("/ledger/account", post(whole_request))
}

#[derive(Deserialize)]
struct Folder {
    prefix: String,
    from: String,
}

#[derive(Deserialize)]
struct Key {
    key: String,
    limit: u32,
}

#[derive(Deserialize)]
struct BlockPage {
    /// As the user typed it into the address.
    height: String,
    from: u32,
    /// The id of a key whose change is shown first in its transaction.
    key: String,
}

/// A version of a key, and the transaction that wrote it.
#[derive(Deserialize)]
pub(super) struct Version {
    key: String,
    version: u64,
    height: u64,
    index: u32,
}

async fn keys(State(site): State<Site>, Json(folder): Json<Folder>) -> Reply {
    let (prefix, from) = (from_id(&folder.prefix), from_id(&folder.from));
    let listed = Browser::open(&site.client).await?.children(&prefix, &from, PAGE).await?;
    let child = |Child { name, is_folder, version, .. }: &Child| json!({"id": id(name), "text": text(name), "folder": is_folder, "version": version});
    Ok(Json(json!({
        "children": Value::from_iter(listed.children.iter().map(child)),
        "next": listed.next.as_deref().map(id),
        "mark": listed.mark.to_string(),
        "has_deleted": listed.has_deleted,
    })))
}

async fn history(State(site): State<Site>, Json(asked): Json<Key>) -> Reply {
    let (key, mut browser) = (from_id(&asked.key), Browser::open(&site.client).await?);
    let mut history = browser.history(&key, asked.options()).await?;
    let earlier = history.earlier.iter_mut().flatten().flat_map(|it| &mut it.changes);
    let provenance = Provenance::default();
    for change in Vec::from_iter(history.current.iter_mut().chain(earlier)) {
        let block = LastWrite::InBlock(change.position.height);
        let written = if change.call.is_some() { LastWrite::ByApplication } else { block };
        if let KeyChange::Put { value, .. } = &mut change.change {
            *value = provenance.shown(&site.client, (&key, written), std::mem::take(value)).await?;
        }
    }
    let changes = |changes: &[Change]| {
        let described = |(at, change)| change_json(change, changes.get(at + 1));
        Value::from_iter(changes.iter().enumerate().map(described))
    };
    let earlier = match &history.earlier {
        Some(Ok(earlier)) if history.version == 0 && earlier.changes.is_empty() => {
            return Err(no_key(&key, None).into());
        }
        Some(Ok(earlier)) => {
            let mark = earlier.mark.to_string();
            json!({"changes": changes(&earlier.changes), "mark": mark, "more": earlier.more, "pruned_below": earlier.pruned_below})
        }
        Some(Err(reason)) => json!({"changes": [], "reason": reason}),
        None => Value::Null,
    };
    let lacks_newest = history.version > 0 && history.current.is_empty();
    let value = if lacks_newest { present_value(&site, &key).await? } else { None };
    Ok(Json(json!({
        "id": id(&key),
        "text": text(&key),
        "version": history.version,
        "versions": changes(&history.current),
        "value": value,
        "mark": history.mark.to_string(),
        "gap": history.gap.as_ref().map(gap_text),
        "earlier": earlier,
        "seal": seal_json(&site, &key).await,
        "suspects": suspects(&browser),
    })))
}

/// The beginning of a key's value, which the state still has when its block was pruned.
async fn present_value(site: &Site, key: &[u8]) -> Result<Option<Value>, Problem> {
    let reader = (*site.client).clone().with_quorum_reads(true);
    let Some(entry) = reader.get(key).await?.0 else { return Ok(None) };
    let is_sealed = site.client.protection(key, &entry.value, None) == Protection::Unreadable;
    let written = LastWrite::InBlock(entry.mod_revision);
    let value = Provenance::default().shown(&site.client, (key, written), entry.value).await?;
    Ok(Some(value_json(if is_sealed { HIDDEN.as_bytes() } else { &value })))
}

/// The seal over a key, if there is one. It is optional, so a failure to read it is ignored.
async fn seal_json(site: &Site, key: &[u8]) -> Option<Value> {
    // A console only reads, so nothing else would tell it that the recipients have changed.
    site.client.announced_list().await.ok()?;
    let generation = site.client.generation(key).await.ok()??;
    let recipients = Value::from_iter(generation.recipients().map(|it| it.organization.as_str()));
    Some(
        json!({"prefix": text(generation.prefix.as_bytes()), "recipients": recipients, "has_changed": generation.number > 1}),
    )
}

/// The history as `conclave history` prints it, with whole values.
async fn whole_history(State(site): State<Site>, Json(asked): Json<Key>) -> Reply {
    let (key, mut browser) = (from_id(&asked.key), Browser::open(&site.client).await?);
    let history = browser.history(&key, asked.options()).await?;
    Ok(Json(history_json(&key, &history, &browser)))
}

/// Replies with a text of any length, or with a binary value as a file. It comes from its block, because reading the history
/// again would add one.
async fn whole_value(
    State(site): State<Site>,
    Json(asked): Json<Version>,
) -> Result<Response, Problem> {
    let (key, stored) = asked.stored(&mut Browser::open(&site.client).await?).await?;
    let value = site.client.open(&key, &stored).await?.map_or(stored, |opening| opening.value);
    let written = LastWrite::InBlock(Sequence(asked.height));
    let value = Provenance::default().shown(&site.client, (&key, written), value).await?;
    Ok(match as_text(&value) {
        Some(_) => Json(json!({"text": escaped(&value, usize::MAX)})).into_response(),
        None => ([(CONTENT_TYPE, "application/octet-stream")], value).into_response(),
    })
}

async fn block(State(site): State<Site>, Json(asked): Json<BlockPage>) -> Reply {
    let not_a_height = |_| Problem::from("a block's height is a whole number, such as 1");
    let height = Sequence(asked.height.parse().map_err(not_a_height)?);
    let mut browser = Browser::open(&site.client).await?;
    let block = browser.block(height, asked.from, PAGE.into()).await?;
    let signer = |Signer { member, signature, .. }: &Signer| {
        let signer = Attribution::of(member, browser.genesis());
        let listed_as = (!signer.is_in_genesis()).then(|| signer.organization());
        json!({"organization": signer.name(), "listed_as": listed_as, "key": member.key.to_string(), "signature": signature.to_string()})
    };
    let key = from_id(&asked.key);
    let transactions =
        block.requests.iter().map(|request| transaction_json(request, block.mark, &key));
    Ok(Json(json!({
        "height": height.0,
        "mark": block.mark.to_string(),
        "time_ms": block.header.timestamp.0,
        "hash": block.header.hash().to_string(),
        "parent": block.header.parent.to_string(),
        "ends_epoch": block.header.next_epoch != block.header.epoch,
        "members": block.members,
        "signers": Value::from_iter(site.signers.of(&block).iter().map(signer)),
        "count": block.count,
        "transactions": Value::from_iter(transactions),
        "suspects": suspects(&browser),
    })))
}

/// Replies with a request and its result, with nothing left out.
async fn whole_request(State(site): State<Site>, Json(at): Json<RequestPosition>) -> Reply {
    let block = Browser::open(&site.client).await?.block(at.height, at.index, 1).await?;
    let request = block.requests.into_iter().next().ok_or("the block has no such request")?;
    let shown = move || account(&request).map(|it| it.outline(usize::MAX));
    let text =
        tokio::task::spawn_blocking(shown).await?.ok_or("this release does not know its result")?;
    Ok(Json(json!({"account": text})))
}

impl Version {
    pub(super) fn position(&self) -> RequestPosition {
        RequestPosition { height: Sequence(self.height), index: self.index }
    }

    /// The key, and its value as the block has it.
    pub(super) async fn stored(
        &self,
        browser: &mut Browser,
    ) -> Result<(Vec<u8>, Vec<u8>), Problem> {
        let (key, block) =
            (from_id(&self.key), browser.block(Sequence(self.height), self.index, 1).await?);
        let changed = block.requests.iter().flat_map(|it| changes(&it.request, &it.result));
        let found = Vec::from_iter(
            changed.filter(|it| it.0 == key && it.1.version() == Some(self.version)),
        );
        // A transaction that deletes a key and creates it again can write one version twice.
        let [(_, KeyChange::Put { value, .. })] = &found[..] else {
            return Err(
                "its transaction wrote this version twice; “Download history” has both values"
                    .into(),
            );
        };
        Ok((key, value.clone()))
    }
}

impl Key {
    fn options(&self) -> HistoryOptions {
        let limit = self.limit.clamp(1, VERSIONS_MAX);
        let mut options = HistoryOptions::default();
        (options.versions_max, options.earlier_max) = (limit.into(), limit as usize);
        options
    }
}

fn change_json(change: &Change, before: Option<&Change>) -> Value {
    let value = value_of(change);
    json!({
        "sealed": change.protection != Protection::Plain,
        "readable": change.protection != Protection::Unreadable,
        "version": change.change.version(),
        "value": value.map(|value| value_json(value)),
        "parts": before.and_then(value_of).zip(value).and_then(|(old, new)| parts_json(old, new)),
        "bytes": value.map(Vec::len),
        "author": author_json(&change.author, change.mark),
        "time_ms": change.timestamp.0,
        "height": change.position.height.0,
        "index": change.position.index,
        "mark": change.mark.to_string(),
    })
}

fn value_of(change: &Change) -> Option<&Vec<u8>> {
    match &change.change {
        KeyChange::Put { value, .. } => {
            (change.protection != Protection::Unreadable).then_some(value)
        }
        KeyChange::Delete => None,
    }
}

/// The difference of two texts. Long values lose the middle of each part, so that a change shows wherever it is.
fn parts_json(old: &[u8], new: &[u8]) -> Option<Value> {
    as_text(old).and(as_text(new))?;
    let shown = |part: &[u8]| {
        if old.len().max(new.len()) <= SHOWN_MAX || part.len() <= 3 * CONTEXT_BYTES {
            return text(part);
        }
        let [from, to] = [CONTEXT_BYTES, part.len() - CONTEXT_BYTES].map(|at| boundary(part, at));
        format!("{} … {}", text(&part[..from]), text(&part[to..]))
    };
    Some(difference(old, new)?.iter().map(|(part, bytes)| json!([part, shown(bytes)])).collect())
}

/// A transaction by its changes, or by its other operations if it changed nothing.
fn transaction_json(request: &BlockRequest, mark: Mark, first: &[u8]) -> Value {
    let mut changed = changes(&request.request, &request.result);
    changed.sort_by_key(|(key, _)| key != first);
    let change = |(key, change): &(Vec<u8>, KeyChange)| {
        let verb = if *change == KeyChange::Delete { "delete" } else { "put" };
        json!({"verb": verb, "id": id(key), "text": text(key)})
    };
    let call = call_json(&request.request, &request.result);
    let (count, shown): (usize, Vec<Value>) = if changed.is_empty() && call.is_none() {
        let others = summary(request).results;
        let other = |step: &OperationSummary| json!({"text": words(&step.operation)});
        (others.len(), others.iter().take(OPERATIONS_SHOWN_MAX).map(other).collect())
    } else {
        (changed.len(), changed.iter().take(OPERATIONS_SHOWN_MAX).map(change).collect())
    };
    let (more, author) = (count - shown.len(), author_json(&request.author, mark));
    json!({"index": request.index, "author": author, "call": call, "operations": shown, "more": more})
}

/// The call or query of an application in a request, and the reason if it was refused.
pub(super) fn call_json(request: &SignedRequest, result: &[u8]) -> Option<Value> {
    let asked = application_words::asked_without_key(request.operations()?)?;
    let outcome = wire::decode(result, wire::FRAME_BYTES_MAX).ok()?;
    Some(json!({"text": words(&asked), "refused": application_result(&outcome).err()}))
}

/// An author, with its mark if that is weaker than the request's.
fn author_json(author: &Author, of_request: Mark) -> Value {
    let name = author.organization.as_ref().map(|(name, _)| name);
    let mark = weaker_mark(author, of_request).map(|mark| mark.to_string());
    json!({"client": author.client.to_string(), "client_name": author.name, "organization": name, "mark": mark, "proposal": author.proposal, "recovered": author.recovered})
}

fn suspects(browser: &Browser) -> Vec<String> {
    browser.suspects().iter().map(ToString::to_string).collect()
}

/// A value as `{text}` with its beginning, or as `{binary}`.
pub(super) fn value_json(value: &[u8]) -> Value {
    match as_text(value) {
        Some(_) => json!({"text": text(value)}),
        None => json!({"binary": binary_json(value)}),
    }
}

/// The beginning of a key or value as text.
pub(super) fn text(bytes: &[u8]) -> String {
    escaped(bytes, SHOWN_MAX)
}

/// The beginning of a sentence in which keys and values are escaped already.
pub(super) fn words(sentence: &str) -> String {
    printable(&cut(sentence, SHOWN_MAX))
}

/// A key as a part of an address.
pub(super) fn id(key: &[u8]) -> String {
    let encode = |byte: &u8| match byte {
        b'/' | b'-' | b'_' | b'.' => char::from(*byte).to_string(),
        _ if byte.is_ascii_alphanumeric() => char::from(*byte).to_string(),
        _ => format!("%{byte:02X}"),
    };
    key.iter().map(encode).collect()
}

/// The key of an id. A user may have typed it, so a `%` without two hexadecimal digits stands for itself.
pub(super) fn from_id(id: &str) -> Vec<u8> {
    let (mut key, mut rest) = (Vec::new(), id.as_bytes());
    while let Some((first, after)) = rest.split_first() {
        let digits = after.get(..2).filter(|_| *first == b'%');
        let decoded = digits.and_then(|digits| HEXUPPER_PERMISSIVE.decode(digits).ok());
        rest = &after[if decoded.is_some() { 2 } else { 0 }..];
        key.extend(decoded.unwrap_or_else(|| vec![*first]));
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_key_survives_its_id_and_is_shown_as_harmless_text() {
        let key: Vec<u8> = (0..=255).chain(*b"%41%").collect();
        assert_eq!(from_id(&id(&key)), key);
        assert_eq!(from_id("100%/%c3%a9é%4"), "100%/éé%4".as_bytes());
        assert_eq!(text(b"a\n\xff\xe2\x80\xae"), r"a\n\xff\u{202e}");
        assert_eq!(text(&[b'x'; 1001]), "x".repeat(1000) + "…");
    }
}
