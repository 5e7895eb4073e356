//! The part of a node that follows changes of versions and members.

use super::{Node, Task};
use crate::check::Fact;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use conclave_consensus::host::{LedgerTask, ReplicaEvent};
use conclave_crypto::PublicKey;
use conclave_crypto::signature::Signed;
use conclave_engines::engine::Engine as _;
use conclave_ledger::storage::TableReader;
use conclave_protocol::join::Join;
use conclave_protocol::membership::Member;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::roster::Roster;
use conclave_protocol::table::Table;
use conclave_protocol::types::{ClientId, ReplicaId};
use conclave_protocol::version::Consent;

impl<E: Simulated> Node<E> {
    /// The ledger's roster as the engine has it, while it runs.
    #[must_use]
    pub fn roster(&self) -> Option<&Roster> {
        self.process.as_ref()?.replica.roster().map(|roster| &**roster)
    }

    /// The replicas with which its engine keeps connections, while it runs.
    #[must_use]
    pub fn peers(&self) -> Option<Vec<Member>> {
        self.process.as_ref().map(|process| process.replica.engine().peers())
    }

    /// The voters that its engine counts, while it runs.
    #[must_use]
    pub fn voters(&self) -> Option<Vec<u16>> {
        let membership = self.process.as_ref()?.replica.engine().membership();
        Some(membership.ids().map(|id| id.0).collect())
    }

    /// Whether it accepts a connection of this client or owner.
    pub(crate) fn admits(&self, client: &ClientId) -> bool {
        self.roster().is_some_and(|roster| roster.clients.contains(client))
    }

    /// Its own key as the cluster has it, as far as it knows. With PBFT the old key still signs the end of its last
    /// epoch after the ledger has executed it; with Raft the engine's members may be those of an uncommitted change.
    pub(crate) fn key_in_force(&self) -> Option<PublicKey> {
        let (id, roster) = (ReplicaId(self.id), self.roster()?);
        let membership = self.process.as_ref()?.replica.engine().membership();
        let voters =
            if E::PROTOCOL.rejoins() { &membership.members } else { &roster.configuration.members };
        let learner = || roster.learner(id).map(|it| &it.member);
        voters.iter().find(|voter| voter.id == id).or_else(learner).map(|member| member.key)
    }

    /// The ends of all epochs that its ledger holds, while it runs.
    pub(crate) fn epoch_ends(&self) -> Vec<EpochEnd> {
        let ends = self.process.as_ref().map(|process| process.reader.epoch_ends(0, usize::MAX));
        ends.map_or_else(Vec::new, |ends| ends.expect("memory can be read"))
    }

    /// Writes the operator's consent into the home, where a running process finds it.
    pub(crate) fn consent(&mut self, fabric: &mut Fabric, consent: Signed<Consent>) {
        if self.home.consent.as_ref() != Some(&consent) {
            self.home.consent = Some(consent.clone());
            self.task(fabric, Task::Ledger(LedgerTask::Consent(Box::new(consent))));
        }
    }

    /// Reports to the checks that the ledger holds a consent, and in which format.
    pub(crate) fn consented(&self, fabric: &mut Fabric, consent: &Signed<Consent>) {
        let format = self.ledger.get(Table::Meta, b"format").expect("memory can be read");
        let format = format.and_then(|bytes| bytes.try_into().ok()).map_or(0, u32::from_le_bytes);
        let (version, signature) = (consent.value.version, consent.signature);
        fabric.saw(&Fact::Consented { replica: self.id, version, format, signature });
    }

    /// Writes an owner into the home, unless that has one with this number or a higher one.
    pub(crate) fn name_owner(&mut self, fabric: &mut Fabric, (number, owner): (u64, Signed<Join>)) {
        if self.home.owner.as_ref().is_none_or(|(known, _)| *known < number) {
            self.home.owner = Some((number, owner.clone()));
            self.queue(fabric, ReplicaEvent::Owner(number, Box::new(owner)));
        }
    }

    /// Adds a peer that the transport accepts, so that the replica may ask it for state.
    pub(crate) fn found_peer(&mut self, peer: u16) {
        if let Some(process) = &mut self.process {
            process.transfer.add_peer(ReplicaId(peer));
        }
    }
}
