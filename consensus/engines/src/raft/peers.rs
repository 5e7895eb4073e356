//! The replicas with which this one keeps connections.
//!
//! A replica connects only to keys that it knows, and one whose log lags behind knows too few: it could refuse the very
//! voter that has the newest log. So replicas pass on the newest list of replicas that any ledger has executed, and
//! journal it. A leader makes a key a voter's only after a majority has stored it (`changing`).
//!
//! The same list tells a replica that it was removed, for ids never return. An entry that drops out of the list stays a
//! peer until its replica knows that: a removed replica has to hear the news, and one whose key or address changed has to
//! execute the change.

use super::message::Message;
use super::record::{self, ReplicaList};
use super::{Raft, Role};
use crate::engine::To;
use conclave_crypto::reached;
use conclave_protocol::membership::Member;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::wire;
use std::collections::BTreeSet;

/// A removed replica that does not reply stays a peer for this long, milliseconds.
const LEAVER_MS: u64 = 600_000;
/// The most former entries that are kept. The oldest is dropped first.
const FORMER_MAX: usize = 64;

/// The peers of one replica.
pub(super) struct Peers {
    /// The newest list, as it is journaled.
    pub(super) list: ReplicaList,
    /// The newest height at which the list is known to hold.
    known_at: Sequence,
    /// The list is durable once this many records are.
    written: u64,
    former: Vec<Former>,
    /// The ids of all peers but this replica.
    pub(super) others: BTreeSet<ReplicaId>,
    /// When this replica learned that it was removed.
    removed_ms: u64,
    /// When it next repeats what its peers may have missed.
    repeat_ms: u64,
}

/// An entry that dropped out of the list.
struct Former {
    member: Member,
    /// The height of a list that lacks it.
    height: Sequence,
    /// Until when it stays, unless the list has another entry with its id.
    until_ms: u64,
}

impl Peers {
    pub(super) fn new(list: ReplicaList) -> Self {
        let (known_at, former, others) = (list.height, Vec::new(), BTreeSet::new());
        Self { list, known_at, written: 0, former, others, removed_ms: 0, repeat_ms: 0 }
    }

    fn lists(&self, id: ReplicaId) -> bool {
        self.list.members.iter().any(|member| member.id == id)
    }
}

impl Raft {
    /// The entries of all peers, and that of this replica.
    pub(super) fn peer_entries(&self) -> Vec<Member> {
        let mut all = self.peers.list.members.clone();
        let appended = self.epochs.above(self.peers.known_at).flat_map(|it| &it.members);
        for member in appended.chain(self.peers.former.iter().map(|it| &it.member)) {
            if !all.contains(member) {
                all.push(member.clone());
            }
        }
        all
    }

    pub(super) fn update_peers(&mut self) {
        let ids = self.peer_entries().into_iter().map(|member| member.id);
        self.peers.others = ids.filter(|id| *id != self.id).collect();
        if let Role::Leader(leadership) = &mut self.role {
            leadership.set_followers(&self.peers.others, self.log.last().index, self.now_ms);
        }
    }

    /// Whether a ledger has executed this replica's removal.
    pub(super) fn is_removed(&self) -> bool {
        self.peers.list.was_listed && !self.peers.lists(self.id)
    }

    /// Whether this replica may stop. A removal that was executed is committed, so no election needs this replica any
    /// more. It follows the log for one more election timeout, to answer the requests that it has forwarded.
    pub(super) fn has_left(&self) -> bool {
        self.is_removed() && self.now_ms >= self.peers.removed_ms + self.election_timeout_ms()
    }

    /// Takes the list of this replica's own ledger.
    pub(super) fn list_roster(&mut self) {
        let height = self.roster.height;
        let is_first = self.peers.repeat_ms == 0;
        let is_news = self.take_list(height, self.roster.replicas());
        if is_first {
            // An earlier process may have stopped before the leavers knew.
            self.keep_former(self.roster.leavers.clone(), height);
            self.update_peers();
        }
        if is_news && self.is_leader() {
            self.send_list(To::Others);
        }
    }

    pub(super) fn on_replicas(&mut self, from: ReplicaId, height: Sequence, members: Vec<Member>) {
        if self.consented() < ClusterVersion::GOVERNED {
            return;
        }
        self.take_list(height, members);
        let checkpointed = self.checkpoints.newest().map_or(Sequence(0), |(height, _)| height);
        let message = Message::ReplicasStored { height: self.peers.known_at, checkpointed };
        self.send_after(To::One(from), message, self.peers.written);
    }

    pub(super) fn on_replicas_stored(
        &mut self,
        from: ReplicaId,
        height: Sequence,
        checkpointed: Sequence,
    ) {
        if let Some(follower) = self.follower_mut(from) {
            follower.list_stored = follower.list_stored.max(height);
        }
        let (stays, count) = (self.peers.lists(from), self.peers.former.len());
        let soon_ms = self.now_ms + 2 * self.election_timeout_ms();
        self.peers.former.retain_mut(|former| {
            let is_its = former.member.id == from;
            if is_its && height >= former.height {
                former.until_ms = former.until_ms.min(soon_ms);
            }
            !(is_its && stays && checkpointed >= former.height)
        });
        if self.peers.former.len() < count {
            self.update_peers();
        }
        self.propose();
    }

    /// Keeps a list if it is newer than the known one, and returns whether it differs from that.
    fn take_list(&mut self, height: Sequence, members: Vec<Member>) -> bool {
        if height <= self.peers.known_at {
            return false;
        }
        self.peers.known_at = height;
        let is_news = members != self.peers.list.members;
        if is_news {
            let (was_removed, knew_peers) = (self.is_removed(), self.peers.list.was_listed);
            let was_listed = knew_peers || members.iter().any(|member| member.id == self.id);
            let list = ReplicaList { height, members, was_listed };
            let before = std::mem::replace(&mut self.peers.list, list);
            self.persist(record::REPLICAS, wire::encode(&self.peers.list));
            self.peers.written = self.persists;
            if knew_peers {
                self.keep_former(before.members, height);
            }
            if self.is_removed() && !was_removed {
                reached!("a replica learns from the list of replicas that it was removed");
                self.peers.removed_ms = self.now_ms;
                self.become_follower();
            }
        }
        self.update_peers();
        is_news
    }

    /// Keeps those of these entries that the list lacks.
    fn keep_former(&mut self, entries: Vec<Member>, height: Sequence) {
        let until_ms = self.now_ms + LEAVER_MS;
        let Peers { list, former, .. } = &mut self.peers;
        for member in entries {
            let is_known =
                list.members.contains(&member) || former.iter().any(|it| it.member == member);
            if !is_known && member.id != self.id {
                former.push(Former { member, height, until_ms });
            }
        }
        former.drain(..former.len().saturating_sub(FORMER_MAX));
    }

    /// Sends the list, unless it is still that of the genesis.
    pub(super) fn send_list(&mut self, to: To) {
        if self.peers.list.height > Sequence(0) {
            let (height, members) = (self.peers.known_at, self.peers.list.members.clone());
            self.send_after(to, Message::Replicas { height, members }, 0);
        }
    }

    /// Repeats consents and the list once in an election timeout. While a leader is heard, it sends the list to its
    /// followers itself.
    pub(super) fn tick_peers(&mut self) {
        if self.now_ms < self.peers.repeat_ms {
            return;
        }
        self.peers.repeat_ms = self.now_ms + self.election_timeout_ms();
        self.send_consents(To::Others);
        let mut former = std::mem::take(&mut self.peers.former);
        let count = former.len();
        former.retain(|it| self.now_ms < it.until_ms || self.peers.lists(it.member.id));
        let ids: BTreeSet<ReplicaId> = former.iter().map(|it| it.member.id).collect();
        self.peers.former = former;
        if self.peers.former.len() < count {
            self.update_peers();
        }
        if self.is_leader() || self.now_ms < self.no_votes_before_ms {
            ids.into_iter().for_each(|id| self.send_list(To::One(id)));
        } else {
            self.send_list(To::Others);
        }
    }
}
