//! Asks the replicas for their status while a browser shows the page, and combines their answers into one picture: a
//! JSON document with all that the page shows.

use conclave_consensus::clients::client_wire::SlotHistory;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;

use super::demonstration::Board;
use crate::cli::findings::{Cluster, Finding, examine};
use crate::cli::status::{json_rows, shorten};
use crate::client::{Client, DetailedStatus};

/// The pause between two pictures.
const PAUSE: Duration = Duration::from_millis(400);
/// The longest wait for the replicas' status. A replica that works answers sooner, even under load.
const PATIENCE: Duration = Duration::from_millis(1000);
/// Blocks that the page shows.
const BLOCKS: u64 = 24;
/// Characters shown of a text that a replica sent.
const WORDS_MAX: usize = 200;

/// Makes pictures while a browser receives them. Those of a demonstration include its board.
pub(super) async fn run(
    client: &Client,
    board: Option<&watch::Receiver<Board>>,
    pictures: &watch::Sender<Arc<str>>,
) {
    loop {
        if pictures.receiver_count() > 0
            && let Ok(rows) = client.detailed_status(PATIENCE).await
        {
            let mut picture = picture(client, &rows);
            if let Some(board) = board {
                picture["board"] = json!(*board.borrow());
            }
            pictures.send_replace(picture.to_string().into());
        }
        tokio::time::sleep(PAUSE).await;
    }
}

fn picture(client: &Client, rows: &[DetailedStatus]) -> Value {
    let genesis = client.genesis();
    let cluster = Cluster::now(genesis, rows);
    let diagnosis = examine(&cluster);
    let findings: Vec<Value> = diagnosis.findings.iter().map(Finding::to_json).collect();
    let mut replicas = json_rows(rows, cluster.sizes);
    for (shown, row) in replicas.iter_mut().zip(rows) {
        if let Some(details) = &row.details {
            shown["requests"] = json!(details.requests);
        }
        shorten(shown, WORDS_MAX);
    }
    json!({
        "name": genesis.name,
        "protocol": cluster.protocol.name(),
        "reign": cluster.protocol.view_or_term(),
        "proves": genesis.faults().replicas_may_lie(),
        "quorum": genesis.sizes().quorum(),
        "height": cluster.height(),
        "blocks": blocks(&cluster),
        "time_ms": cluster.now_ms,
        "takes_writes": diagnosis.takes_writes,
        "findings": findings,
        "replicas": replicas,
    })
}

/// The latest blocks. For each, `reached` says how far each replica has got with it, from 0 to 4, and `steps` is the
/// fullest of the histories that the replicas report. All histories together would take a megabyte in a cluster of 31.
fn blocks(cluster: &Cluster<'_>) -> Vec<Value> {
    let mut accounts: BTreeMap<u64, Vec<&SlotHistory>> = BTreeMap::new();
    let mut latest = Vec::new();
    for details in cluster.rows.iter().filter_map(|row| row.details.as_ref()) {
        latest.extend(details.slots.iter().map(|slot| slot.sequence).max());
        for slot in &details.slots {
            accounts.entry(slot.sequence).or_default().push(slot);
        }
    }
    let height = cluster.height();
    let top = cluster.reached_by_enough(latest).max(height);
    let block = |sequence| {
        let told = accounts.get(&sequence).map(Vec::as_slice).unwrap_or_default();
        let reached: Vec<u8> =
            cluster.rows.iter().map(|row| progress(row, sequence, told)).collect();
        let steps = told.iter().max_by_key(|slot| slot.committed.len());
        json!({ "sequence": sequence, "reached": reached, "steps": steps })
    };
    (top.saturating_sub(BLOCKS - 1).max(1)..=top).map(block).collect()
}

/// A replica's progress with a block, from 0 to 4, according to its own status or to the messages that others received
/// from it.
fn progress(row: &DetailedStatus, sequence: u64, told: &[&SlotHistory]) -> u8 {
    let id = row.replica.member.id.0;
    let sent = |step: fn(&SlotHistory) -> &BTreeMap<u16, u64>| {
        told.iter().any(|slot| step(slot).contains_key(&id))
    };
    match &row.replica.status {
        Ok(status) if status.height.0 >= sequence => 4,
        _ if sent(|slot| &slot.committed) => 3,
        _ if sent(|slot| &slot.prepared) || sent(|slot| &slot.proposed) => 2,
        _ => u8::from(!told.is_empty()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::findings::tests::{details, healthy};
    use conclave_config::Protocol;
    use conclave_consensus::common::quorum::Faults;

    #[test]
    fn blocks_show_how_far_each_replica_is_whatever_one_of_them_claims() {
        let slots = r#"{"slots":[{"sequence":101,"proposed":{"0":0},"prepared":{"1":5},"committed":{"2":9}}]}"#;
        let mut rows = healthy(100);
        rows[0].details = details(slots);
        rows[1].details = details(slots);
        rows[3].details = details(r#"{"slots":[{"sequence":9000000}]}"#);
        let sizes = Faults::Byzantine.of(4);
        let protocol = Protocol::Pbft;
        let cluster = Cluster { rows: &rows, sizes, protocol, window: None, now_ms: 0 };
        let blocks = blocks(&cluster);
        assert_eq!(blocks.len(), 24);
        assert_eq!(blocks[22], json!({ "sequence": 100, "reached": [4, 4, 4, 4], "steps": null }));
        assert_eq!(blocks[23]["reached"], json!([2, 2, 3, 1]));
        assert_eq!(blocks[23]["steps"]["committed"], json!({ "2": 9 }));
    }

    #[test]
    fn long_texts_of_replicas_are_cut_at_every_depth_of_the_answer() {
        let mut value = json!([{ "version": "\u{1b}[2J", "more": ["x".repeat(1 << 20), 7] }]);
        shorten(&mut value, WORDS_MAX);
        assert_eq!(value[0]["version"], "\\u{1b}[2J");
        assert_eq!(value[0]["more"][0].as_str().map(str::len), Some(WORDS_MAX));
        assert_eq!(value[0]["more"][1], 7);
    }
}
