//! A client's knowledge of the members and limits, which it keeps up to date from the replicas' announcements.
//!
//! Members are proven: the [`EpochChain`] takes only ends of epochs that a quorum of the members before them has
//! certified. So one replica is enough to tell a client of a change, and f liars cannot hide one. The version and the
//! limits only spare a client useless requests, and are accepted when f+1 members announce the same.

use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::epoch_chain::{ChainError, EpochChain, EpochLink};
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::frames::epoch_wire::{Announcement, Settings};
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::{Epoch, ReplicaId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The proven members and the announced settings of a cluster.
///
/// Memory: the chain, and one announcement for each member.
#[derive(Clone, Debug)]
pub struct EpochFollower {
    chain: EpochChain,
    announced: BTreeMap<ReplicaId, Announced>,
    settings: Option<Settings>,
}

/// The newest announcement of a member.
#[derive(Clone, Debug)]
struct Announced {
    settings: Settings,
    members: Digest,
    /// The epoch from which on the member was last asked for ends.
    asked_from: Option<Epoch>,
}

impl EpochFollower {
    /// Starts from these proven members.
    #[must_use]
    pub fn new(chain: EpochChain) -> Self {
        Self { chain, announced: BTreeMap::new(), settings: None }
    }

    /// The members of each epoch, as far as they are proven.
    #[must_use]
    pub fn chain(&self) -> &EpochChain {
        &self.chain
    }

    /// The newest version and limits that f+1 members have announced.
    #[must_use]
    pub fn settings(&self) -> Option<&Settings> {
        self.settings.as_ref()
    }

    /// Handles an announcement of this authenticated replica. Returns the frame to send to it, if its members are not
    /// proven here yet.
    #[must_use]
    pub(crate) fn on_announcement(
        &mut self,
        from: ReplicaId,
        announcement: Announcement,
    ) -> Option<ClientFrame> {
        if mistake!("client-ignores-announcements") {
            return None;
        }
        let Announcement { settings, members, end } = announcement;
        let is_newest =
            self.announced.get(&from).is_none_or(|it| it.settings.epoch <= settings.epoch);
        if is_newest && self.chain.members().key(from).is_some() {
            self.announced.insert(from, Announced { settings, members, asked_from: None });
        }
        // The end of a correct replica does not fit either if this client has missed an earlier one, and asks below.
        let _ = end.map(|end| self.extend(end));
        self.count_settings();
        self.ask(from)
    }

    /// Takes ends of epochs, in order. With Byzantine faults they prove themselves, whoever has sent them.
    ///
    /// # Errors
    /// At the first end that does not follow from what is known. The ends before it are kept.
    pub(crate) fn on_ends(&mut self, ends: &[EpochEnd]) -> Result<(), ChainError> {
        ends.iter().try_for_each(|end| self.extend(EpochLink::from(end)))
    }

    /// The frame that asks this member for the ends that lead to the members which it has announced. `None` if they are
    /// proven, or if it was asked for the same ends before.
    #[must_use]
    pub fn ask(&mut self, member: ReplicaId) -> Option<ClientFrame> {
        let from = self.chain.newest();
        let announced = self.announced.get_mut(&member).filter(|it| is_ahead(it, &self.chain))?;
        let is_new = announced.asked_from.replace(from) != Some(from);
        is_new.then_some(ClientFrame::EpochEnds { from: from.0 })
    }

    /// The members that have announced other members than are proven here. A liar may stay among them for ever.
    pub fn ahead(&self) -> impl Iterator<Item = ReplicaId> + '_ {
        self.announced.iter().filter(|(_, it)| is_ahead(it, &self.chain)).map(|(id, _)| *id)
    }

    /// Forgets the announcement of a member whose connection has ended.
    pub fn on_disconnected(&mut self, member: ReplicaId) {
        self.announced.remove(&member);
    }

    fn extend(&mut self, link: EpochLink) -> Result<(), ChainError> {
        let before = Arc::clone(self.chain.members());
        if self.chain.extend(link)? {
            let members = self.chain.members();
            self.announced.retain(|id, _| members.key(*id) == before.key(*id));
        }
        Ok(())
    }

    fn count_settings(&mut self) {
        let needed = self.chain.members().sizes().f_plus_one();
        let announced = || self.announced.values().map(|it| &it.settings);
        let is_newer =
            |it: &&Settings| self.settings.as_ref().is_none_or(|known| known.epoch < it.epoch);
        let is_shared = |it: &&Settings| announced().filter(|other| other == it).count() >= needed;
        if let Some(newest) =
            announced().filter(is_newer).filter(is_shared).max_by_key(|it| it.epoch)
        {
            self.settings = Some(newest.clone());
        }
    }
}

fn is_ahead(announced: &Announced, chain: &EpochChain) -> bool {
    announced.settings.epoch > chain.newest() && announced.members != chain.members().digest()
}
