//! Follows changes of members and limits, and tells all parts of the client which replicas count and can be asked.

use super::connections::Replica;
use super::{Callers, ClientCore, Effect, Fault};
use crate::client_session::{Destination, Misbehaviour};
use crate::watch::Replicas;
use conclave_protocol::epoch_chain::{EpochChain, MemberKeys};
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::frames::epoch_wire::{Announcement, Settings};
use conclave_protocol::membership::Member;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

/// The wait before a replica is asked again for the ends of epochs that lead to the members which it has announced.
const ASK_AGAIN_MS: u64 = 400;

impl<C: Callers> ClientCore<C> {
    /// The replicas to connect to: the newest proven voters, or else the observer.
    #[must_use]
    pub fn members(&self) -> &Arc<MemberKeys> {
        &self.members
    }

    /// The members of each epoch, as far as they are proven.
    #[must_use]
    pub fn chain(&self) -> &EpochChain {
        self.epochs.chain()
    }

    /// The newest announced version and limits, or else those of the genesis.
    #[must_use]
    pub fn settings(&self) -> &Settings {
        &self.settings
    }

    /// Whether a replica has announced members that are not proven yet.
    #[must_use]
    pub fn is_behind(&self) -> bool {
        self.epochs.ahead().next().is_some()
    }

    /// Whether the first announcement of a replica may still come.
    #[must_use]
    pub fn awaits_announcement(&self) -> bool {
        self.replicas.values().any(|replica| replica.will_announce)
    }

    /// Whether the replicas that can be reached know of nothing newer.
    #[must_use]
    pub fn is_current(&self) -> bool {
        !self.is_behind() && self.has_version()
    }

    /// Whether the cluster's version is announced, or no announcement can be expected.
    #[must_use]
    pub fn has_version(&self) -> bool {
        self.epochs.settings().is_some() || !self.awaits_announcement()
    }

    /// Handles ends of epochs from this replica, or from another key at its address.
    pub fn on_epoch_ends(&mut self, from: ReplicaId, ends: &[EpochEnd], now_ms: u64) {
        if let Err(error) = self.epochs.on_ends(ends) {
            let fault = Fault::Misbehaved(Misbehaviour::EpochEnd(error));
            self.effects.push_back(Effect::Reset(from, fault));
        } else if let Some(question) = self.epochs.ask(from) {
            self.send(Destination::One(from), &question, now_ms);
        }
        self.follow(now_ms);
    }

    pub(super) fn on_announcement(
        &mut self,
        from: ReplicaId,
        announced: Announcement,
        now_ms: u64,
    ) {
        if let Some(replica) = self.replicas.get_mut(&from) {
            replica.will_announce = false;
        }
        if let Some(question) = self.epochs.on_announcement(from, announced) {
            self.send(Destination::One(from), &question, now_ms);
        }
        self.follow(now_ms);
    }

    /// Asks again for ends of epochs, since a reply may be lost.
    pub(super) fn ask_for_ends_again(&mut self, now_ms: u64) {
        if now_ms < self.ask_ends_ms {
            return;
        }
        self.ask_ends_ms = now_ms + ASK_AGAIN_MS;
        let from = self.chain().newest().0;
        for id in Vec::from_iter(self.epochs.ahead()) {
            self.send(Destination::One(id), &ClientFrame::EpochEnds { from }, now_ms);
        }
    }

    /// Acts on whatever was learned since the last call.
    pub(super) fn follow(&mut self, now_ms: u64) {
        // A client of an observer trusts that one replica, whoever votes.
        if !self.observes {
            if self.chain().members().digest() != self.members.digest() {
                self.change_members();
            }
            if let Some(settings) = self.epochs.settings() {
                self.settings = settings.clone();
            }
            let events = self.session.as_mut().map(|session| session.adopt(&self.epochs, now_ms));
            self.on_events(events.unwrap_or_default(), now_ms);
            self.effects.push_back(Effect::Learned);
        }
        self.update_readers(now_ms);
        self.watches.set_own_voters(self.members.own().clone());
        self.watches.set_replicas(Replicas {
            members: Some(self.epochs.chain().members().digest()),
            count: self.replicas.len(),
            needed: self.members.sizes().f_plus_one(),
            connected: self.connected().collect(),
        });
    }

    fn change_members(&mut self) {
        let members = Arc::clone(self.chain().members());
        let before = std::mem::replace(&mut self.members, Arc::clone(&members));
        let mut replicas = std::mem::take(&mut self.replicas);
        for member in members.members() {
            let is_same = |it: &Member| {
                (it.id, it.key, &it.client_address)
                    == (member.id, member.key, &member.client_address)
            };
            let kept = replicas.remove(&member.id).filter(|_| before.members().iter().any(is_same));
            self.replicas.insert(member.id, kept.unwrap_or_else(|| Replica::new(true)));
        }
        self.continuity
            .on_other_voters(members.sizes().f_plus_one(), |id| members.key(id).is_some());
        self.quorum_reader.set_members(members);
        self.effects.push_back(Effect::Members);
    }

    fn update_readers(&mut self, now_ms: u64) {
        let timeout_ms = self.settings.limits.view_change_timeout_ms;
        self.direct_reader.set_members(&self.members);
        self.direct_reader.set_timeout(timeout_ms);
        self.quorum_reader.set_timeout(timeout_ms);
        self.page_reader.set_members(self.epochs.chain().members());
        self.page_reader.set_timeout(timeout_ms);
        for (id, replica) in &self.replicas {
            self.direct_reader.set_connection(*id, replica.is_connected());
            self.quorum_reader.set_reach(*id, replica.reach());
            self.page_reader.set_reach(*id, replica.reach(), now_ms);
        }
    }
}
