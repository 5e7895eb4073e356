//! Consents to a higher cluster version, and what a replica does at a switch to which its operator has not consented.
//!
//! Until the operator has consented, a release without that version must be able to read the journal. So a replica without
//! that consent takes no switch into its log, and stops once it learns that one is decided.

use super::Raft;
use super::message::{Append, Entry, Message};
use super::rules::awaits_its_consent;
use crate::engine::{Reject, To};
use conclave_crypto::reached;
use conclave_crypto::signature::Signed;
use conclave_protocol::message::BatchChange;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::{ClusterVersion, Consent, Consents, Switch, is_authentic};

/// The consents that a replica knows.
#[derive(Default)]
pub(super) struct Consenting {
    own: Option<Signed<Consent>>,
    /// The consents of voters.
    pub(super) known: Consents,
    /// The switch for which they are enough.
    pub(super) switch: Option<Switch>,
}

impl Raft {
    /// Takes the consent of this replica's operator.
    pub(super) fn on_own_consent(&mut self, consent: Signed<Consent>) {
        self.consenting.own = Some(consent);
        self.update_switch();
        self.send_consents(To::Others);
        self.propose();
    }

    pub(super) fn on_consents(&mut self, from: ReplicaId, consents: Vec<Signed<Consent>>) {
        if consents.len() > self.epochs.last().members.len() {
            return self.reject(from, Reject::Cap("consents"));
        }
        let mut is_news = false;
        for consent in consents {
            if !self.consenting.known.iter().any(|known| *known == consent) {
                is_news |= is_authentic(&consent, &self.epochs.last().members, &self.cluster)
                    && self.consenting.known.insert(consent);
            }
        }
        if is_news {
            self.update_switch();
            self.propose();
        }
    }

    /// Sends the consents that still wait for their switch.
    pub(super) fn send_consents(&mut self, to: To) {
        let version = self.roster.configuration.version;
        let waiting = self.consenting.known.iter().filter(|it| it.value.version > version);
        let waiting: Vec<_> = waiting.cloned().collect();
        if !waiting.is_empty() {
            self.send_after(to, Message::Consents(waiting), 0);
        }
    }

    /// Keeps the consents that the present voters signed, and looks whether they are enough for a switch.
    pub(super) fn update_switch(&mut self) {
        let Consenting { own, known, switch } = &mut self.consenting;
        let configuration = self.epochs.last();
        let before = std::mem::take(known);
        for consent in before.iter().chain(own.as_ref()) {
            if is_authentic(consent, &configuration.members, &self.cluster) {
                known.insert(consent.clone());
            }
        }
        *switch = known.switch(configuration.version, &configuration.members, Faults::Crash);
    }

    /// The highest version whose records this replica may journal.
    pub(super) fn consented(&self) -> ClusterVersion {
        let own = self.consenting.own.as_ref().map(|consent| consent.value.version);
        let own = own.unwrap_or(ClusterVersion::FIRST).min(ClusterVersion::NEWEST);
        own.max(self.epochs.last().version)
    }

    /// The version to which this entry switches, if the operator has not consented to it.
    pub(super) fn unconsented_switch(&self, entry: &Entry) -> Option<ClusterVersion> {
        let Some(BatchChange::Version(switch)) = &entry.batch.change else { return None };
        (switch.version > self.consented() && awaits_its_consent()).then_some(switch.version)
    }

    /// Returns whether this replica may take the entries of an APPEND. If they hold a switch without its consent, it
    /// does not reply. The leader then sends the switch again, and by then says whether it has executed it.
    pub(super) fn consents_to(&mut self, append: &Append) -> bool {
        let mut entries = (1..).map(|count| append.previous.index.plus(count)).zip(&append.entries);
        let switch = entries.find_map(|(index, it)| Some((index, self.unconsented_switch(it)?)));
        let Some((index, version)) = switch else { return true };
        reached!("a follower takes no switch without its operator's consent");
        if index <= append.executed {
            self.halt(version.lacks_consent());
        }
        false
    }
}
