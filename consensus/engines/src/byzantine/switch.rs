//! The switch to a higher cluster version: consents are relayed until a primary can order a complete set.
//!
//! A replica whose operator has not consented follows the votes on a switch, but neither votes for it nor journals it:
//! the operator may still go back to a release without that version, which would take the record for damage. Such a replica
//! halts only when the switch is decided, so no liar's claim can stop it.

use super::message::SharedMessage;
use super::{Core, Hooks};
use crate::engine::{Effect, Reject, To};
use conclave_crypto::signature::Signed;
use conclave_crypto::{mistake, reached};
use conclave_protocol::message::{Batch, BatchChange, EpochEnd};
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::{ClusterVersion, Consent, Consents, Switch};

/// Consents are relayed at least this often until the cluster has switched, milliseconds.
const RELAY_MS: u64 = 1_000;

/// The consents that this replica knows, and the switch that they allow.
#[derive(Default)]
pub(super) struct Switching {
    /// The consent of this replica's operator.
    own: Option<Signed<Consent>>,
    /// The present voters' consents to versions above the one in force.
    heard: Consents,
    /// The first complete set, and the time on the request clock from which it has waited.
    complete: Option<(Switch, u64)>,
    relayed_ms: u64,
}

impl Switching {
    fn has_consented(&self, version: ClusterVersion) -> bool {
        self.own
            .as_ref()
            .is_some_and(|own| version <= own.value.version.min(ClusterVersion::NEWEST))
    }
}

impl<E: Hooks> Core<E> {
    /// Takes the consent of this replica's operator. A switch may have been proposed already, and wait for this replica's
    /// vote: the engine looks for that afterwards.
    pub(crate) fn on_consent(engine: &mut E, consent: Signed<Consent>) {
        let clock = engine.request_clock();
        let core = engine.core_mut();
        let own = &mut core.switching.own;
        if own.as_ref().is_none_or(|own| own.value.version <= consent.value.version) {
            *own = Some(consent.clone());
        }
        if core.counts(&consent) {
            core.switching.heard.insert(consent);
            core.complete_switch(&core.switching.heard.clone(), clock);
            core.relay_consents(To::Others);
        }
        core.due.propose = true;
    }

    /// Takes the consents that a peer relays.
    pub(super) fn on_consents(engine: &mut E, from: ReplicaId, consents: Vec<Signed<Consent>>) {
        let clock = engine.request_clock();
        let core = engine.core_mut();
        if !core.may_switch() {
            return core.reject(from, Reject::Known);
        }
        // A liar may have signed two consents of which neither replaces the other. So the peer's set is also tried by
        // itself: if it is complete there, the peer's timer runs.
        let mut theirs = Consents::default();
        for consent in consents {
            // The voters may have changed since the message was decoded.
            if !core.counts(&consent) {
                continue;
            }
            theirs.insert(consent.clone());
            core.switching.heard.insert(consent);
        }
        let heard = core.switching.heard.clone();
        if core.complete_switch(&heard, clock) || core.complete_switch(&theirs, clock) {
            core.relay_consents(To::Others);
        }
    }

    /// The voters' consents that this replica has heard of.
    pub(crate) fn consents(&self) -> Vec<Consent> {
        self.switching.heard.iter().map(|consent| consent.value.clone()).collect()
    }

    /// Drops the consents that count no more under another version or other voters, and offers this replica's own
    /// again, since it may have become a voter. The next relay of a peer completes the set again.
    pub(super) fn review_consents(&mut self) {
        let mut heard = std::mem::take(&mut self.switching.heard);
        let outlasts = |consent: &Signed<Consent>| {
            consent.value.version > self.configuration.version
                && mistake!("consents-outlast-their-voters")
        };
        heard.retain(|consent| self.counts(consent) || outlasts(consent));
        if let Some(own) = self.switching.own.as_ref().filter(|own| self.counts(own)) {
            heard.insert(own.clone());
        }
        (self.switching.heard, self.switching.complete) = (heard, None);
    }

    /// Whether a present voter has signed this consent, and it may lead to a switch.
    fn counts(&self, consent: &Signed<Consent>) -> bool {
        self.may_switch()
            && consent.value.version > self.configuration.version
            && self.checked_votes.is_authentic(consent, &self.membership.members, &self.cluster)
    }

    /// Whether this build knows a higher version than the one in force.
    fn may_switch(&self) -> bool {
        self.configuration.version < ClusterVersion::NEWEST
    }

    /// Keeps the switch that these consents allow, unless one is known. Returns whether it did.
    fn complete_switch(&mut self, consents: &Consents, clock_ms: u64) -> bool {
        if self.switching.complete.is_some() {
            return false;
        }
        let (version, members) = (self.configuration.version, &self.membership.members);
        let Some(switch) = consents.switch(version, members, Faults::Byzantine) else {
            return false;
        };
        reached!("a set of consents is complete");
        self.switching.complete = Some((switch, clock_ms));
        self.due.propose = true;
        true
    }

    /// Sends the complete set of consents, or else those that are known.
    pub(super) fn relay_consents(&mut self, to: To) {
        let mut consents: Vec<_> = match &self.switching.complete {
            Some((switch, _)) => switch.consents.clone(),
            None => self.switching.heard.iter().cloned().collect(),
        };
        if mistake!("consents-of-others-not-relayed") {
            consents.retain(|consent| consent.value.replica == self.id);
        }
        if to == To::Others {
            self.switching.relayed_ms = self.now_ms;
        }
        if !consents.is_empty() && self.is_voter() {
            self.send_after(to, SharedMessage::Consents(consents), 0);
        }
    }

    /// Relays the consents again. A complete set has a timer, so the primary is reminded of it before that expires.
    pub(super) fn tick_switch(&mut self) {
        let reminder_ms = self.switching.complete.as_ref().map(|_| self.base_timeout_ms() / 2);
        if self.now_ms >= self.switching.relayed_ms + reminder_ms.unwrap_or(RELAY_MS).min(RELAY_MS)
        {
            self.relay_consents(To::Others);
        }
    }

    /// The switch that waits to be ordered and since when it does, if this replica may vote for it.
    pub(super) fn pending_switch(&self) -> Option<&(Switch, u64)> {
        let complete = self.switching.complete.as_ref();
        complete.filter(|(switch, _)| self.switching.has_consented(switch.version))
    }

    /// Whether this batch switches to a version to which the operator has not consented.
    pub(crate) fn lacks_consent_for(&self, batch: &Batch) -> bool {
        let lacks = self.unconsented(batch).is_some();
        if lacks {
            reached!("a replica without consent does not vote for a switch");
        }
        lacks && !mistake!("switch-voted-without-consent")
    }

    /// Halts if this epoch ended with a switch to which the operator has not consented. Returns whether it did.
    pub(super) fn halts_at(&mut self, end: &EpochEnd) -> bool {
        let Some(version) = self.unconsented(&end.batch) else { return false };
        if mistake!("switch-journaled-without-consent") {
            return false;
        }
        reached!("a replica without consent halts at the end of the epoch");
        self.halted = true;
        self.out.push(Effect::Halt { reason: version.lacks_consent() });
        true
    }

    fn unconsented(&self, batch: &Batch) -> Option<ClusterVersion> {
        let Some(BatchChange::Version(switch)) = &batch.change else { return None };
        (!self.switching.has_consented(switch.version)).then_some(switch.version)
    }
}
