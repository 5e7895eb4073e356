//! The routes that replay messages: those of the page's own write, of the latest block, and of the last change of
//! primary.

use axum::extract::{Path, State};
use axum::routing::{get, post};
use axum::{Json, Router};
use conclave_client_lib::internal::ReplicaStatus;
use conclave_client_lib::{Client, ClientError};
use conclave_protocol::frames::client_wire::{SlotHistory, StatusDetails};
use conclave_protocol::membership::Role;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{Duration, Instant};

use super::liars::Proofs;
use super::picture::{leading, median, picture};
use super::site::{Problem, Reply, Site};
use super::timeline::{Arrow, Lane, Timeline, bounded};
use crate::cli::health::findings::Cluster;

/// The longest wait for the replicas' status. It is short because a replica that is down makes every question last
/// that long, and its lane is empty anyway.
const STATUS_TIMEOUT: Duration = Duration::from_millis(400);

/// The pause between a write and the question about it, in which the slower replicas execute its block.
const SETTLE: Duration = Duration::from_millis(30);

/// In a larger cluster only the primary's messages are shown: 31 replicas send 1,860 for each block.
const ALL_ARROWS_MAX: usize = 7;

/// A replica that ended a change of primary this much later than most took no part in it. Milliseconds.
const LATE_MS: u64 = 1000;

pub(super) fn routes() -> Router<Site> {
    Router::new()
        .route("/put", post(put))
        .route("/put/prefix", get(writable))
        .route("/replay/{kind}", get(newest))
}

/// What a replay is about.
#[derive(Clone, Copy, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum ReplayKind {
    /// A block that has requests.
    Block,
    /// A change of primary.
    Change,
}

/// The latest replay of a kind, if the replicas have notes for one.
pub(super) async fn latest(
    client: &Client,
    kind: ReplayKind,
) -> Result<Option<Value>, ClientError> {
    replay(
        client,
        match kind {
            ReplayKind::Block => latest_block,
            ReplayKind::Change => change,
        },
    )
    .await
}

/// Asks the replicas for their notes, of which `make` makes a replay. That gets the `cluster` as it is now, so that it can
/// still be drawn after the members have changed.
async fn replay(
    client: &Client,
    make: impl FnOnce(&Cluster<'_>) -> Option<Value>,
) -> Result<Option<Value>, ClientError> {
    let rows = client.status_from_afar(STATUS_TIMEOUT).await?;
    let cluster = Cluster::now(client.genesis(), &rows);
    let Some(mut replay) = make(&cluster) else { return Ok(None) };
    replay["cluster"] = picture(&client.genesis().name, &cluster, &Proofs::new(), cluster.height());
    Ok(Some(replay))
}

/// The fields of the page's form.
#[derive(Deserialize)]
struct Put {
    key: String,
    value: String,
}

/// The page's own write, as its client saw it.
struct Write {
    took: Duration,
    /// The replicas whose replies the client accepted; empty if the leader's is enough.
    attesters: Vec<u16>,
}

/// Replies with the prefix under which this client may write, or with `null` for a reader or an owner.
async fn writable(State(site): State<Site>) -> Reply {
    let (client, key) = (&site.client, site.client.key());
    let listed = client.genesis().clients.iter().find(|entry| entry.key == key).cloned();
    let entry = if listed.is_some() { listed } else { client.entry_of(key).await? };
    let prefix = entry.filter(|it| it.role != Role::Reader).map(|it| it.prefix);
    Ok(Json(json!({"prefix": prefix.as_deref().map(String::from_utf8_lossy)})))
}

/// Writes a key. Replies with the height of its block, the receipt and the messages.
async fn put(State(site): State<Site>, Json(Put { key, value }): Json<Put>) -> Reply {
    let began = Instant::now();
    let (version, committed) =
        site.client.put(key.as_bytes(), value.as_bytes()).await.map_err(Problem::of_write)?;
    let write = Write { took: began.elapsed(), attesters: committed.attesters() };
    tokio::time::sleep(SETTLE).await;
    // The write is final, so a missing replay must not look like its failure.
    let replay = replay(&site.client, |it| block(it, committed.height.0, Some(&write))).await;
    Ok(Json(json!({
        "version": version,
        "height": committed.height.0,
        "receipt": committed.receipt().and_then(|receipt| String::from_utf8(receipt).ok()),
        "replay": replay.ok().flatten(),
    })))
}

/// Replies with the latest replay of a kind, or with `null`.
async fn newest(State(site): State<Site>, Path(kind): Path<ReplayKind>) -> Reply {
    Ok(Json(json!(latest(&site.client, kind).await?)))
}

/// The messages of the latest block that has requests.
fn latest_block(cluster: &Cluster<'_>) -> Option<Value> {
    let slots = details(cluster.rows).flat_map(|(_, details)| &details.slots);
    // The slower replicas may not have finished the newest block.
    let done = slots.filter(|slot| slot.requests > 0 && slot.sequence <= cluster.height());
    let heights: BTreeSet<u64> = done.map(|slot| slot.sequence).collect();
    let is_finished =
        |height: &&u64| histories(cluster.rows, **height).all(|(.., it)| it.executed.is_some());
    let finished = heights.iter().rev().find(is_finished).or(heights.last());
    block(cluster, *finished?, None)
}

fn details(rows: &[ReplicaStatus]) -> impl Iterator<Item = (u16, &StatusDetails)> {
    rows.iter().filter_map(|row| Some((row.member.id.0, row.details.as_ref()?)))
}

fn histories(
    rows: &[ReplicaStatus],
    height: u64,
) -> impl Iterator<Item = (u16, &StatusDetails, &SlotHistory)> {
    details(rows).filter_map(move |(id, details)| {
        Some((id, details, details.slots.iter().find(|slot| slot.sequence == height)?))
    })
}

fn lane<'a>(
    replica: u16,
    details: &StatusDetails,
    steps: BTreeMap<&'a str, &'a BTreeMap<u16, u64>>,
) -> Lane<'a> {
    let round_trip_us = details.round_trip_us.iter().map(|(peer, us)| (peer.0, *us)).collect();
    Lane { replica, steps, round_trip_us }
}

/// The replica whose proposal for a block is shown: today's primary or, where replicas take turns, the proposer that
/// most of them report.
fn proposer(cluster: &Cluster<'_>, height: u64) -> Option<u16> {
    if !cluster.rotates() {
        return Some(leading(cluster)?.0.0);
    }
    let mut named: BTreeMap<u16, usize> = BTreeMap::new();
    for id in histories(cluster.rows, height).flat_map(|(.., slot)| slot.proposed.keys()) {
        *named.entry(*id).or_default() += 1;
    }
    named.into_iter().max_by_key(|(_, count)| *count).map(|(id, _)| id)
}

/// The messages of a block. A slot's history names no view or round, so there are none unless one replica alone
/// proposed it.
fn block(cluster: &Cluster<'_>, height: u64, write: Option<&Write>) -> Option<Value> {
    let primary = proposer(cluster, height)?;
    let reports: Vec<_> = histories(cluster.rows, height)
        .filter(|(.., slot)| slot.proposed.keys().eq([&primary]))
        .collect();
    let lanes = reports.iter().map(|(id, details, slot)| {
        let SlotHistory { proposed, prepared, committed, .. } = slot;
        let steps = [("proposed", proposed), ("prepared", prepared), ("committed", committed)];
        lane(*id, details, steps.into())
    });
    let timeline = Timeline::of(&lanes.collect::<Vec<_>>());
    let times = |time: &dyn Fn(u16, &SlotHistory) -> Option<u64>| -> BTreeMap<u16, i64> {
        let placed = |(id, _, slot): &(u16, _, &SlotHistory)| timeline.place(*id, time(*id, slot)?);
        reports.iter().filter_map(|report| Some((report.0, placed(report)?))).collect()
    };
    let voted = times(&|id, slot| slot.committed.get(&id).copied());
    let executed = times(&|_, slot| slot.executed);
    let mut arrows = shown(cluster, primary, timeline.arrows);
    let proposals = arrows.iter().filter(|arrow| arrow.message == "proposed");
    let flight_us = proposals.map(|arrow| arrow.arrived_us - arrow.sent_us).max()?;
    if let Some(write) = write {
        let to_all = cluster.rotates() && cluster.rows.len() <= ALL_ARROWS_MAX;
        let receivers =
            if to_all { reports.iter().map(|(id, ..)| *id).collect() } else { vec![primary] };
        arrows.extend(client_arrows(write, (primary, &receivers), &executed, flight_us));
    }
    Some(json!({
        "kind": "block",
        "height": height,
        "primary": primary,
        "arrows": arrows,
        "voted_us": voted,
    }))
}

/// The request and the replies, of which only the sum of the times is known. A reply is taken to need no longer than
/// the proposal did, so the request gets all waiting, such as that for the client's session.
fn client_arrows(
    write: &Write,
    (primary, receivers): (u16, &[u16]),
    executed: &BTreeMap<u16, i64>,
    proposal_us: i64,
) -> Vec<Arrow<'static>> {
    let repliers = if write.attesters.is_empty() { &[primary][..] } else { &write.attesters };
    let replies = repliers.iter().filter_map(|id| Some((*id, *executed.get(id)?)));
    let last_us = replies.clone().map(|(_, sent_us)| sent_us).max().unwrap_or(0);
    let took_us = bounded(u64::try_from(write.took.as_micros()).unwrap_or(u64::MAX));
    let both_us = (took_us - last_us).max(2);
    let flight_us = proposal_us.min(both_us / 2);
    let requests = receivers.iter().map(|id| Arrow {
        message: "request",
        from: None,
        to: Some(*id),
        sent_us: flight_us - both_us,
        arrived_us: 0,
    });
    let replies = replies.map(|(id, sent_us)| Arrow {
        message: "reply",
        from: Some(id),
        to: None,
        sent_us,
        arrived_us: sent_us + flight_us,
    });
    replies.chain(requests).collect()
}

/// The messages of the latest change of primary that f+1 replicas report. One of an earlier epoch is left out,
/// since it may have had other members.
fn change(cluster: &Cluster<'_>) -> Option<Value> {
    let mut reports: BTreeMap<_, Vec<_>> = BTreeMap::new();
    let epoch = median(
        cluster
            .rows
            .iter()
            .filter_map(|row| Some(row.status.as_ref().ok()?.engine.epoch.0))
            .collect(),
    );
    for (id, details) in details(cluster.rows) {
        if let Some(change) = details.view_change.as_ref().filter(|it| Some(it.epoch) >= epoch) {
            reports.entry((change.epoch, change.view)).or_default().push((id, details, change));
        }
    }
    let ((_, view), mut reports) =
        reports.into_iter().rfind(|(_, reports)| reports.len() >= cluster.sizes.f_plus_one())?;
    let age_ms = median(reports.iter().map(|(.., change)| change.age_ms).collect())?;
    reports.retain(|(.., change)| change.age_ms.abs_diff(age_ms) <= LATE_MS);
    let lanes = reports.iter().map(|(id, details, change)| {
        lane(
            *id,
            details,
            change.steps.iter().map(|(name, times)| (name.as_str(), times)).collect(),
        )
    });
    let arrows = Timeline::of(&lanes.collect::<Vec<_>>()).arrows;
    // Every protocol ends a change with a message from the new primary alone.
    let mut begun: BTreeMap<&str, (i64, Option<u16>)> = BTreeMap::new();
    for arrow in &arrows {
        let first = begun.entry(arrow.message).or_insert((arrow.sent_us, arrow.from));
        *first = (*first).min((arrow.sent_us, arrow.from));
    }
    let primary = begun.into_values().max()?.1?;
    Some(json!({
        "kind": "change",
        "view": view,
        "age_ms": age_ms,
        "primary": primary,
        "arrows": shown(cluster, primary, arrows),
    }))
}

fn shown<'a>(cluster: &Cluster<'_>, primary: u16, mut arrows: Vec<Arrow<'a>>) -> Vec<Arrow<'a>> {
    if cluster.rows.len() > ALL_ARROWS_MAX {
        arrows.retain(|arrow| [arrow.from, arrow.to].contains(&Some(primary)));
    }
    arrows
}
