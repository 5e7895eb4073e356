//! The wires between replicas. Every message crosses `encode` and `decode`.

use super::{Cluster, Clustered, Event};
use conclave_engines::engine::{Input, Reject, To};
use conclave_protocol::types::ReplicaId;
use rand::RngExt;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Frames up to this size are votes, and do not wait behind batches. Bytes.
const VOTE_BYTES_MAX: usize = 4_096;

/// The properties of the network, the disks and the ledgers.
#[derive(Clone, Debug)]
pub struct Wires {
    pub delay_ms: (u64, u64),
    /// How long a sync takes.
    pub sync_ms: (u64, u64),
    /// How long the ledger takes for a block.
    pub execute_ms: u64,
    /// Bytes of batches that a replica can send in a millisecond, to all its peers together; 0 is without limit.
    pub bytes_per_ms: usize,
    /// Pairs (from, to) between which nothing arrives, in this direction.
    pub cut: BTreeSet<(u16, u16)>,
}

impl Default for Wires {
    fn default() -> Self {
        Self {
            delay_ms: (1, 3),
            sync_ms: (1, 2),
            execute_ms: 0,
            bytes_per_ms: 0,
            cut: BTreeSet::new(),
        }
    }
}

/// A slow link, in one direction. Small messages overtake the bulky ones, as on a connection with a stream for each.
#[derive(Default)]
pub struct Link {
    pub bytes_per_ms: u64,
    /// When the last bulky message will have arrived.
    free_ms: u64,
    /// Bytes of bulky messages so far.
    pub bytes: u64,
}

impl<E: Clustered> Cluster<E> {
    /// Limits the rate of the links between this replica and all others, in both directions.
    pub fn slow_down(&mut self, id: u16, bytes_per_ms: u64) {
        for other in (0..self.size()).filter(|other| *other != id) {
            for ends in [(id, other), (other, id)] {
                self.slow.insert(ends, Link { bytes_per_ms, ..Link::default() });
            }
        }
    }

    pub(super) fn transmit(&mut self, from: u16, to: To, message: &E::Message) {
        if let Some(watcher) = &mut self.watcher {
            watcher(self.now, from, &to, message);
        }
        let targets: Vec<u16> = match to {
            To::One(id) => vec![id.0],
            To::Others => {
                let joiners = self.up().into_iter().filter(|id| *id >= self.size());
                (0..self.size()).chain(joiners).filter(|id| *id != from).collect()
            }
        };
        let bytes = Arc::new(E::encode(message));
        for target in targets {
            if let Some(filter) = &mut self.filter
                && !filter(self.now, from, target, message)
            {
                continue;
            }
            self.carry(from, target, &bytes, E::bulky(message));
        }
    }

    /// Sends a message as a traitor that holds the key of replica `from`. Kill that replica first.
    pub fn send(&mut self, from: u16, to: u16, message: &E::Message) {
        self.frame(from, to, Arc::new(E::encode(message)));
    }

    pub fn send_all(&mut self, from: u16, message: &E::Message) {
        for to in self.up() {
            self.send(from, to, message);
        }
    }

    /// Puts an attacker's frame on a wire.
    pub fn frame(&mut self, from: u16, to: u16, bytes: Arc<Vec<u8>>) {
        self.carry(from, to, &bytes, false);
    }

    fn carry(&mut self, from: u16, to: u16, bytes: &Arc<Vec<u8>>, bulky: bool) {
        self.sent += 1;
        let mut queued = 0;
        if self.wires.bytes_per_ms > 0 && bytes.len() > VOTE_BYTES_MAX {
            let free = self.free_ms.entry(from).or_default();
            *free = (*free).max(self.now) + (bytes.len() / self.wires.bytes_per_ms) as u64;
            queued = *free - self.now;
        }
        let (low, high) = self.wires.delay_ms;
        let mut delay = self.rng.random_range(low..=high);
        if let Some(link) = self.slow.get_mut(&(from, to)).filter(|_| bulky) {
            link.bytes += bytes.len() as u64;
            let takes_ms = bytes.len() as u64 / link.bytes_per_ms;
            link.free_ms = link.free_ms.max(self.now) + takes_ms;
            delay += link.free_ms - self.now;
        }
        self.schedule(queued + delay, Event::Frame { from, to, bytes: Arc::clone(bytes) });
    }

    pub(super) fn deliver(&mut self, from: u16, to: u16, bytes: &[u8]) {
        if self.wires.cut.contains(&(from, to)) {
            return;
        }
        let Some(node) = self.nodes.get_mut(&to) else { return };
        let decode_context = node.replica.engine().decode_context();
        match E::decode(&decode_context, ReplicaId(from), bytes) {
            Ok(message) => {
                let from = ReplicaId(from);
                self.input(to, Input::Message { from, message });
            }
            Err(reason) => {
                assert!(E::REPLICAS_MAY_LIE, "r{to} refuses a frame of r{from}: {reason}");
                *node.rejects.entry(format!("decode: {reason}")).or_default() += 1;
                if let Reject::Proven(_, evidence) = reason {
                    let culprit = evidence.culprit;
                    node.evidence.push(*evidence);
                    self.input(to, Input::Proven(culprit));
                }
            }
        }
    }
}
