//! Choosing the peer whose proposed target is accepted.
//!
//! A target's certificate proves the state, but not that any peer serves it. A faulty peer may name a newer target than
//! all others and then not send the state. So a peer whose target nobody served is ignored until the others have had a
//! round of asking to name one, and its target does not raise the lowest height that is accepted. The others have twice
//! as many rounds each time that this happens again, because their answers may take long. One round is enough at first:
//! the peer may be the only one alive, and a link may have dropped its answer.
//!
//! Faulty peers may also serve a state so slowly that it never arrives whole. If more than f peers may serve a state, one
//! of them is correct and sends all that it is asked for. So a target is given up once all but f peers have said that
//! they do not serve it, and it has not arrived soon after.
//!
//! A replica that gets no blocks can use any state above its tip. A faulty peer could then answer first each time, and
//! lead it through all old states one by one. So such a replica hears a whole round, and takes the highest target.

use conclave_crypto::reached;
use conclave_protocol::quorum::Quorums;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::{BTreeMap, BTreeSet};

/// All peers are asked again for a target after this. Milliseconds.
const ASK_MS: u64 = 1_000;

/// A peer whose targets nobody served is ignored for at most two to this power rounds.
const DOUBLINGS_MAX: u32 = 2;

/// A target that at most f peers may serve is given up after this long, milliseconds, and after twice as long each time
/// that this happens again: a correct peer may be the only one that serves the state.
const FEW_MS: u64 = 5_000;

/// A target is given up after [`FEW_MS`] times two to this power at the latest, about as long as peers keep a state.
const FEW_DOUBLINGS_MAX: u32 = 7;

/// After this many rounds of asking in which no peer served a part of a state, it is likely that no peer serves any
/// state, whether or not peers named targets.
const HOPELESS: u32 = 8;

/// The same is likely after this many rounds in which so many peers denied serving a state that they form a quorum with
/// this replica.
const DENIED: u32 = 2;

/// The search for a certified state that peers serve, over any number of targets.
#[derive(Debug)]
pub struct TargetSearch {
    least: Sequence,
    members: Quorums,
    /// The number of peers that said in this round that they serve no state, or only one that is too old.
    denials: usize,
    /// Rounds in which so many peers denied serving a state that they form a quorum with this replica, since a peer
    /// last served a part of one.
    denied: u32,
    /// The peers that were asked in this round and have not answered.
    asked: BTreeSet<ReplicaId>,
    asked_ms: u64,
    /// Rounds of asking since a target was last in use.
    rounds: u32,
    /// Rounds of asking since a peer last served a part of a state.
    askings: u32,
    /// The peer that named the target in use.
    proposer: Option<ReplicaId>,
    /// How many targets of each peer nobody served.
    unserved: BTreeMap<ReplicaId, u32>,
    /// The last time at which more than f peers might have served the target in use.
    enough_ms: u64,
    /// How many targets were given up because too few peers served them.
    given_up: u32,
    /// The highest certified target that is not in use yet, with the peer that named it.
    highest: Option<(ReplicaId, TransferTarget)>,
    /// Whether a round has ended since a peer named such a target.
    has_waited: bool,
}

impl TargetSearch {
    /// A search for a state of height `least` or above it, in a cluster with these quorum sizes.
    #[must_use]
    pub fn new(least: Sequence, members: Quorums) -> Self {
        Self {
            least,
            members,
            denials: 0,
            denied: 0,
            asked: BTreeSet::new(),
            asked_ms: 0,
            rounds: 0,
            askings: 0,
            proposer: None,
            unserved: BTreeMap::new(),
            enough_ms: 0,
            given_up: 0,
            highest: None,
            has_waited: false,
        }
    }

    /// Counts peers by these quorum sizes from now on.
    pub(super) fn set_members(&mut self, members: Quorums) {
        self.members = members;
    }

    /// Whether it is time to ask again.
    #[must_use]
    pub fn is_due(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.asked_ms) >= ASK_MS
    }

    /// The lowest height that is accepted.
    #[must_use]
    pub fn least(&self) -> Sequence {
        self.least
    }

    /// Begins a round in which all these peers are asked. If a peer that serves a state is only `slow` to send the next
    /// part, the round does not tell that nobody serves one.
    pub fn ask(&mut self, peers: &[ReplicaId], slow: bool, now_ms: u64) {
        self.asked = peers.iter().copied().collect();
        self.has_waited = self.highest.is_some();
        self.denials = 0;
        self.asked_ms = now_ms;
        self.rounds += 1;
        self.askings = self.askings.saturating_add(u32::from(!slow));
    }

    /// Records that a peer serves the target: a part of it is checked and staged.
    pub fn progressed(&mut self) {
        self.askings = 0;
        self.denied = 0;
    }

    /// Whether to give the target in use up, now that so many peers may serve it: at most f for long, all of which may be
    /// faulty.
    pub fn gives_up(&mut self, servers: usize, now_ms: u64) -> bool {
        if servers >= self.members.f_plus_one() {
            self.enough_ms = now_ms;
        }
        let timeout_ms = FEW_MS << self.given_up.min(FEW_DOUBLINGS_MAX);
        let gives_up = now_ms.saturating_sub(self.enough_ms) >= timeout_ms;
        if gives_up {
            reached!("a state that at most f peers serve is given up");
            self.given_up += 1;
        }
        gives_up
    }

    /// Records that a peer says that it serves no state.
    pub fn denies(&mut self, from: ReplicaId) {
        if self.asked.remove(&from) {
            self.count_denial();
        }
    }

    fn count_denial(&mut self) {
        self.denials += 1;
        self.denied += u32::from(self.denials == self.members.quorum() - 1);
    }

    /// Whether it is likely that no peer serves a state. A replica that can fetch blocks instead should then do so.
    #[must_use]
    pub fn is_hopeless(&self) -> bool {
        self.askings > HOPELESS || self.denied >= DENIED
    }

    /// Whether a target of this height is accepted from this peer, if its certificate is valid. Only a peer's first
    /// answer in each round counts. A peer whose newest state is too old denies serving one that is needed.
    pub fn takes(&mut self, from: ReplicaId, height: Sequence) -> bool {
        if !self.asked.remove(&from) {
            return false;
        }
        if height < self.least {
            self.count_denial();
            return false;
        }
        !self.ignores(from)
    }

    /// Records a target that [`Self::takes`] accepted and whose certificate is valid.
    pub(super) fn offer(&mut self, from: ReplicaId, target: TransferTarget) {
        if self.highest.as_ref().is_none_or(|(_, known)| known.height() < target.height()) {
            self.highest = Some((from, target));
        }
    }

    /// Takes out the target to be used now, if there is one. If the search `compares` targets, that is only after all
    /// peers have answered or a round has ended.
    pub(super) fn choose(&mut self, compares: bool) -> Option<(ReplicaId, TransferTarget)> {
        self.highest.take_if(|_| !compares || self.asked.is_empty() || self.has_waited)
    }

    /// Whether the other peers still have time to name a target instead of this one.
    fn ignores(&self, peer: ReplicaId) -> bool {
        let unserved = self.unserved.get(&peer).copied().unwrap_or_default();
        unserved > 0 && self.rounds <= 1 << (unserved - 1).min(DOUBLINGS_MAX)
    }

    /// Records that the target of this peer is in use.
    pub fn took(&mut self, from: ReplicaId, now_ms: u64) {
        self.proposer = Some(from);
        self.enough_ms = now_ms;
    }

    /// Records that no peer serves the target in use. A late answer may still lead to its use again.
    pub fn failed(&mut self) {
        reached!("a target that nobody serves is held against who named it");
        (self.rounds, self.highest) = (0, None);
        if let Some(proposer) = self.proposer {
            *self.unserved.entry(proposer).or_default() += 1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::quorum::Faults;

    const PEERS: [ReplicaId; 3] = [ReplicaId(0), ReplicaId(1), ReplicaId(3)];

    #[test]
    fn a_peer_that_named_a_target_nobody_served_gives_way_to_all_others() {
        let mut search = TargetSearch::new(Sequence(100), Faults::Byzantine.of(4));
        search.ask(&PEERS, false, 0);
        assert!(!search.takes(ReplicaId(0), Sequence(99)), "below what is needed");
        assert!(search.takes(ReplicaId(3), Sequence(300)));
        search.took(ReplicaId(3), 0);
        search.failed();
        search.ask(&PEERS, false, 1_000);
        assert!(!search.takes(ReplicaId(3), Sequence(300)), "nobody served this peer's target");
        assert!(search.takes(ReplicaId(1), Sequence(100)), "an older one is still enough");
        assert!(!search.takes(ReplicaId(1), Sequence(100)), "one answer counts in each round");
    }

    #[test]
    fn a_target_is_given_up_once_at_most_f_peers_may_serve_it_for_long() {
        let mut search = TargetSearch::new(Sequence(100), Faults::Byzantine.of(4));
        let mut now_ms = 0;
        for timeout_ms in [FEW_MS, 2 * FEW_MS, 4 * FEW_MS] {
            search.took(ReplicaId(3), now_ms);
            now_ms += 100 * FEW_MS;
            assert!(!search.gives_up(2, now_ms), "one of them is correct");
            assert!(!search.gives_up(1, now_ms + timeout_ms - 1));
            now_ms += timeout_ms;
            assert!(search.gives_up(1, now_ms));
            search.failed();
        }
        let mut search = TargetSearch::new(Sequence(100), Faults::Crash.of(4));
        search.took(ReplicaId(3), 0);
        assert!(!search.gives_up(1, 1_000_000), "no peer lies, and this one may be slow");
    }

    #[test]
    fn a_search_that_finds_nothing_for_long_is_hopeless_whatever_a_liar_names() {
        let mut search = TargetSearch::new(Sequence(100), Faults::Byzantine.of(4));
        for asking in 0..u64::from(HOPELESS) {
            assert!(!search.is_hopeless());
            search.ask(&PEERS, false, asking * ASK_MS);
            if search.takes(ReplicaId(3), Sequence(300)) {
                search.took(ReplicaId(3), 0);
                search.failed();
            }
        }
        assert!(!search.is_hopeless());
        search.ask(&PEERS, true, 59_000);
        assert!(!search.is_hopeless(), "a peer is only slow");
        search.ask(&PEERS, false, 60_000);
        assert!(search.is_hopeless());
        search.progressed();
        assert!(!search.is_hopeless(), "somebody serves after all");
    }

    #[test]
    fn a_search_that_a_quorum_denies_twice_is_hopeless() {
        let mut search = TargetSearch::new(Sequence(100), Faults::Byzantine.of(4));
        for asking in 0..2 {
            search.ask(&PEERS, false, asking * ASK_MS);
            for _ in 0..9 {
                search.denies(ReplicaId(1));
            }
            assert!(!search.is_hopeless(), "one peer counts once in each asking");
            search.denies(ReplicaId(3));
            assert_eq!(search.is_hopeless(), asking == 1);
        }
        search.denies(ReplicaId(0));
        search.progressed();
        assert!(!search.is_hopeless());
    }

    #[test]
    fn a_peer_whose_newest_state_is_too_old_denies_serving_one() {
        let mut search = TargetSearch::new(Sequence(100), Faults::Byzantine.of(4));
        for asking in 0..2 {
            search.ask(&PEERS, false, asking * ASK_MS);
            assert!(!search.takes(ReplicaId(1), Sequence(99)));
            assert!(!search.takes(ReplicaId(1), Sequence(98)));
            assert!(!search.is_hopeless(), "one peer counts once in each asking");
            search.denies(ReplicaId(3));
            assert_eq!(search.is_hopeless(), asking == 1);
        }
    }

    #[test]
    fn a_peer_that_gave_way_is_heard_again_when_no_other_names_a_target() {
        let mut search = TargetSearch::new(Sequence(100), Faults::Byzantine.of(4));
        let mut now_ms = 0;
        for ignored in [0, 1, 2, 4, 4] {
            for _ in 0..ignored {
                search.ask(&PEERS, false, now_ms);
                assert!(!search.takes(ReplicaId(3), Sequence(300)), "others have {ignored} rounds");
                now_ms += ASK_MS;
            }
            search.ask(&PEERS, false, now_ms);
            assert!(search.takes(ReplicaId(3), Sequence(300)), "after {ignored} rounds");
            search.took(ReplicaId(3), 0);
            search.failed();
        }
    }
}
