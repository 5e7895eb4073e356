//! Logs why a write was refused for lack of a permission or a key. etcd's error has a fixed text, which names nothing.

use conclave_client_lib::text::cell;
use conclave_client_lib::{CallFailure, Client, ErrorKind};
use conclave_etcd::ClusterError;
use conclave_protocol::kv::call::{Call, CallError, Op};
use conclave_protocol::outcome::Refusal;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

use crate::cli::keys::compact::COMPACTION_REFUSED;
use crate::cli::output::warn;

/// A program may retry without a pause, so refusals are logged no more often than this.
const PAUSE: Duration = Duration::from_secs(10);

/// The characters that are shown of a key.
const KEY_SHOWN_MAX: usize = 200;

/// The log of refusals.
#[derive(Default)]
pub(super) struct Refusals {
    logged: Mutex<Option<Instant>>,
}

impl Refusals {
    /// Logs this error of a call, if it is such a refusal.
    pub(super) async fn explain(&self, client: &Client, call: &Call, error: &ClusterError) {
        let ClusterError::Refused(CallError::Refused(refusal)) = error else { return };
        if !matches!(refusal, Refusal::Prefix | Refusal::Role { .. }) || !self.is_due() {
            return;
        }
        let prefix = prefix_of(client).await;
        let keys = if let Call::Op(op) = call { written(op) } else { Vec::new() };
        let outside = keys.iter().find(|key| !key.starts_with(&prefix));
        warn(&match (refusal, outside, keys.first()) {
            (Refusal::Prefix, Some(key), _) => format!(
                "a write of {} was refused, because the gateway's key may write only under the prefix {prefix}; start the \
                 gateway with a --namespace that begins so",
                shown(key),
                prefix = shown(&prefix)
            ),
            (_, _, Some(key)) => format!("a write of {} was refused: {refusal}", shown(key)),
            _ if matches!(call, Call::Compact(_)) => COMPACTION_REFUSED.to_owned(),
            (_, _, None) => format!("a request was refused: {refusal}"),
        });
    }

    /// Logs that a call was not sent because of a seal. Only the gateway's operator can give it a key.
    pub(super) fn note_sealed(&self, failure: &CallFailure) {
        if matches!(failure, CallFailure::Client(it) if it.kind() == ErrorKind::Sealed)
            && self.is_due()
        {
            warn(&format!("a request was not sent: {failure}"));
        }
    }

    fn is_due(&self) -> bool {
        let mut logged = self.logged.lock();
        let is_due = logged.is_none_or(|last| last.elapsed() >= PAUSE);
        if is_due {
            *logged = Some(Instant::now());
        }
        is_due
    }
}

/// Empty if the cluster does not tell.
pub(super) async fn prefix_of(client: &Client) -> Vec<u8> {
    let entry = client.entry_of(client.key()).await.ok().flatten();
    entry.map(|entry| entry.prefix).unwrap_or_default()
}

/// A key in quotes.
pub(super) fn shown(key: &[u8]) -> String {
    format!("\"{}\"", cell(key, KEY_SHOWN_MAX))
}

/// The keys that an operation may put, and the first of each range that it may delete.
fn written(op: &Op) -> Vec<&[u8]> {
    match op {
        Op::Range(_) => Vec::new(),
        Op::Put(put) => vec![&put.key],
        Op::Delete(delete) => vec![&delete.keys.from],
        Op::Txn(txn) => txn.then.iter().chain(&txn.otherwise).flat_map(written).collect(),
    }
}
