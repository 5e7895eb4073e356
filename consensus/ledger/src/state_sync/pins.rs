//! The certified states that a replica keeps for its peers.
//!
//! The state at the newest stable checkpoint is always kept, until the next one replaces it. A peer that fetches a state
//! needs it for longer. So the state that a peer reads, or was told of, is pinned for it, which makes the storage keep
//! old data: for at most ten minutes and a second for each 8 MB of the state, and only so many states at once that f
//! faulty peers cannot take all places. Each peer has one state: that which it read last.
//!
//! While all places are taken, peers are still told of the newest state: only that is certainly as new as they need,
//! and if it is replaced before they have read it, the parts that they staged count for the next.

use conclave_crypto::reached;
use conclave_protocol::quorum::Quorums;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;

/// A small state is pinned for at most this long, and a large one a second longer for each 8 MB. Milliseconds.
pub const PIN_MS_MAX: u64 = 600_000;

/// A pin lasts a millisecond longer for this many bytes of the state. The bytes that a peer has read do not count, or a
/// faulty one could keep a pin for ever.
const BYTES_PER_MS: u64 = 8_000;

/// A peer that has read nothing for this long makes room for another one. Milliseconds.
const PIN_IDLE_MS: u64 = 10_000;

struct Pin<S> {
    target: TransferTarget,
    snapshot: S,
    until_ms: u64,
    /// The peers for which it is kept, and the time at which each of them last read from it.
    readers: BTreeMap<ReplicaId, u64>,
}

/// The certified states that a replica keeps for its peers. `S` is the caller's type of a snapshot.
pub struct Pins<S> {
    newest: Option<(TransferTarget, S)>,
    pins: Vec<Pin<S>>,
    /// The most states that are pinned at once.
    places: usize,
    /// About how large the newest state is.
    state_bytes: u64,
}

impl<S: Clone> Pins<S> {
    /// Keeps states for the replicas of a cluster with these quorum sizes.
    #[must_use]
    pub fn new(members: Quorums) -> Self {
        Self { newest: None, pins: Vec::new(), places: members.f_plus_one().max(2), state_bytes: 0 }
    }

    /// Keeps states for a cluster with these quorum sizes from now on.
    pub(super) fn set_members(&mut self, members: Quorums) {
        self.places = members.f_plus_one().max(2);
    }

    /// Keeps the state at a checkpoint that became stable; `snapshot` shows the state and the trie at it.
    pub fn offer(&mut self, target: TransferTarget, snapshot: S) {
        if self.newest.as_ref().is_none_or(|(newest, _)| newest.height() < target.height()) {
            self.newest = Some((target, snapshot));
        }
    }

    /// Records about how large the newest state is. Pins that exist keep their time.
    pub fn set_state_bytes(&mut self, bytes: u64) {
        self.state_bytes = bytes;
    }

    /// Drops the pins whose time is over; see [`PIN_MS_MAX`].
    pub fn expire(&mut self, now_ms: u64) {
        self.pins.retain(|pin| {
            let kept = now_ms < pin.until_ms;
            if !kept {
                reached!("a state was kept for as long as it may be");
            }
            kept
        });
    }

    /// The state to name to a peer that asks for a target. It is pinned from now on, if there is room, unless the peer
    /// has lately read another one. Asking does not count as reading, or a peer that only asks could keep a pin alive.
    pub fn ask(&mut self, from: ReplicaId, now_ms: u64) -> Option<TransferTarget> {
        self.expire(now_ms);
        let target = self.newest.as_ref().map(|(target, _)| target.clone())?;
        let used_ms = self.pins.iter().find_map(|pin| pin.readers.get(&from).copied());
        if used_ms.is_none_or(|used_ms| now_ms.saturating_sub(used_ms) >= PIN_IDLE_MS) {
            self.pin(from, target.height(), now_ms);
        }
        Some(target)
    }

    /// The snapshot of the state at this height, if it is kept. It stays pinned for this peer.
    pub fn get(&mut self, from: ReplicaId, height: Sequence, now_ms: u64) -> Option<S> {
        self.expire(now_ms);
        let newest = self.newest.iter().map(|(target, snapshot)| (target, snapshot));
        let pinned = self.pins.iter().map(|pin| (&pin.target, &pin.snapshot));
        let (_, snapshot) = newest.chain(pinned).find(|(target, _)| target.height() == height)?;
        let snapshot = snapshot.clone();
        self.pin(from, height, now_ms);
        Some(snapshot)
    }

    /// Pins the state at this height for a peer, in place of the one that it had.
    fn pin(&mut self, from: ReplicaId, height: Sequence, now_ms: u64) {
        let mut found = false;
        for pin in &mut self.pins {
            if pin.target.height() == height {
                pin.readers.insert(from, now_ms);
                found = true;
            } else {
                pin.readers.remove(&from);
            }
        }
        self.pins.retain(|pin| !pin.readers.is_empty());
        if !found && self.pins.len() >= self.places {
            reached!("states that others asked for take all places");
            for pin in &mut self.pins {
                pin.readers.retain(|_, used_ms| now_ms.saturating_sub(*used_ms) < PIN_IDLE_MS);
            }
            self.pins.retain(|pin| !pin.readers.is_empty());
        }
        if !found
            && self.pins.len() < self.places
            && let Some((target, snapshot)) = &self.newest
        {
            reached!("a state is kept for who asked for it");
            self.pins.push(Pin {
                target: target.clone(),
                snapshot: snapshot.clone(),
                until_ms: now_ms.saturating_add(PIN_MS_MAX + self.state_bytes / BYTES_PER_MS),
                readers: BTreeMap::from([(from, now_ms)]),
            });
        }
    }

    /// The newest state.
    pub(super) fn newest(&self) -> Option<&(TransferTarget, S)> {
        self.newest.as_ref()
    }

    /// The height of the oldest state that is kept.
    pub(super) fn oldest(&self) -> Option<Sequence> {
        let pinned = self.pins.iter().map(|pin| &pin.target);
        pinned.chain(self.newest.iter().map(|(target, _)| target)).map(TransferTarget::height).min()
    }

    /// The number of pinned states.
    #[must_use]
    pub fn pinned(&self) -> usize {
        self.pins.len()
    }
}

#[cfg(test)]
mod tests {
    use super::super::tests::target_of;
    use super::*;
    use crate::memory_storage::MemoryStorage;
    use conclave_protocol::quorum::Faults;

    const LIAR: ReplicaId = ReplicaId(3);
    const PEER: ReplicaId = ReplicaId(1);

    /// Pins of a cluster of four in which the checkpoint of this height is stable.
    fn offer(pins: &mut Pins<u64>, height: u64) {
        pins.offer(target_of(&MemoryStorage::new(), height), height);
    }

    fn pins() -> Pins<u64> {
        Pins::new(Faults::Byzantine.of(4))
    }

    #[test]
    fn a_peer_reads_the_state_it_was_told_of_while_newer_ones_follow() {
        let mut pins = pins();
        assert_eq!(pins.ask(PEER, 0), None);
        offer(&mut pins, 1);
        assert_eq!(pins.ask(PEER, 0).unwrap().height(), Sequence(1));
        for height in 2..10 {
            offer(&mut pins, height);
            assert_eq!(pins.get(PEER, Sequence(1), height), Some(1));
        }
        assert_eq!(pins.ask(PEER, 20).unwrap().height(), Sequence(9), "the newest is named");
        assert_eq!(pins.get(PEER, Sequence(1), 20), Some(1), "its peer still reads this one");
        assert_eq!(pins.get(PEER, Sequence(9), 20), Some(9));
        offer(&mut pins, 10);
        assert_eq!(pins.get(PEER, Sequence(9), 21), Some(9));
        assert_eq!(pins.get(PEER, Sequence(1), 21), None, "a peer has one state");
        assert_eq!(pins.pinned(), 1);
    }

    #[test]
    fn a_large_state_is_pinned_a_second_longer_for_each_8_mb() {
        let mut pins = pins();
        offer(&mut pins, 1);
        pins.set_state_bytes(8_000_000_000);
        pins.ask(PEER, 0);
        offer(&mut pins, 2);
        pins.set_state_bytes(16_000_000_000);
        assert_eq!(pins.get(PEER, Sequence(1), PIN_MS_MAX + 999_999), Some(1));
        assert_eq!(pins.get(PEER, Sequence(1), PIN_MS_MAX + 1_000_000), None);
    }

    #[test]
    fn a_faulty_peer_cannot_take_all_places() {
        let mut pins = pins();
        for height in 1..10 {
            offer(&mut pins, height);
            pins.ask(LIAR, height);
            assert!(pins.get(LIAR, Sequence(height), height).is_some());
        }
        pins.ask(PEER, 10);
        for height in 10..20 {
            offer(&mut pins, height);
            pins.ask(LIAR, height);
            assert!(pins.get(LIAR, Sequence(height), height).is_some());
            assert_eq!(pins.get(PEER, Sequence(9), height), Some(9));
        }
    }

    #[test]
    fn peers_that_read_nothing_make_room_and_no_state_is_pinned_for_more_than_ten_minutes() {
        let mut pins = pins();
        for peer in 0..3 {
            offer(&mut pins, u64::from(peer) + 1);
            pins.ask(ReplicaId(peer), 0);
        }
        assert_eq!(pins.pinned(), 2);
        offer(&mut pins, 4);
        assert_eq!(pins.get(ReplicaId(0), Sequence(1), 9_000), Some(1));
        assert_eq!(pins.ask(ReplicaId(2), PIN_IDLE_MS).unwrap().height(), Sequence(4));
        offer(&mut pins, 5);
        assert_eq!(pins.get(ReplicaId(2), Sequence(4), PIN_IDLE_MS), Some(4));
        assert_eq!(pins.get(ReplicaId(1), Sequence(2), PIN_IDLE_MS), None, "it read nothing");
        for now_ms in (0..PIN_MS_MAX).step_by(9_000) {
            assert_eq!(pins.get(ReplicaId(0), Sequence(1), now_ms), Some(1));
        }
        assert_eq!(pins.get(ReplicaId(0), Sequence(1), PIN_MS_MAX), None);
    }
}
