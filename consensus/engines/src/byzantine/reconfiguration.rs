//! Changes of the voters and limits: ordering those that the ledger's roster has pending, and putting them in force.
//!
//! Only execution decides whether a change takes effect. A backup checks the shape of a proposed change, but does not
//! compare it with its own roster: its ledger may lag, and a batch before the change may void what a correct primary
//! proposed. A void change costs a checkpoint, and no timer stops for it.
//!
//! The configuration of an epoch follows from the ends of the epochs before it, never from the roster, because a
//! replica enters an epoch without its state.

use super::epoch::EpochStart;
use super::progress::PastEpoch;
use super::{Core, Hooks};
use conclave_crypto::{mistake, reached};
use conclave_protocol::configuration::Configuration;
use conclave_protocol::membership::Membership;
use conclave_protocol::message::{BatchChange, Configure, EpochEnd};
use conclave_protocol::roster::Roster;
use conclave_protocol::statements::certificate::{self, CertificateError};
use std::sync::Arc;

impl<E: Hooks> Core<E> {
    /// Takes the ledger's roster.
    pub(crate) fn on_roster(engine: &mut E, roster: Arc<Roster>) {
        let core = engine.core_mut();
        let before = std::mem::replace(&mut core.roster, roster);
        core.note_dropped_learners(&before);
        core.restrict_requests();
        core.due.propose = true;
        Self::time_pending_change(engine);
    }

    /// Moves to the members and the configuration of the epoch after this end. Batches of the epoch that ended may
    /// still be missing here.
    pub(super) fn follow(&mut self, end: &EpochEnd) -> Result<EpochStart, CertificateError> {
        let (membership, keys) = (Arc::clone(&self.membership), Arc::clone(&self.keys));
        let mut configuration = Configuration::clone(&self.configuration);
        if let Some(change) = &end.batch.change {
            configuration = configuration.after(change);
        }
        let start = self.configure(end.next.clone(), configuration)?;
        self.note_leavers(&membership);
        let past = PastEpoch { membership, keys, end: end.header.height };
        Arc::make_mut(&mut self.epochs.past_epochs).push(past);
        self.checkpoints.await_own(Arc::new(end.certificate.clone()));
        Ok(start)
    }

    /// Puts the members and the configuration of an epoch in force.
    pub(super) fn configure(
        &mut self,
        membership: Membership,
        configuration: Configuration,
    ) -> Result<EpochStart, CertificateError> {
        let new_members = membership.members != self.membership.members;
        if new_members {
            reached!("an epoch begins with other members");
            self.keys = Arc::new(certificate::keys_of(&membership)?);
        }
        let new_limits = configuration.limits != self.limits && !mistake!("limits-of-genesis-kept");
        if new_limits {
            reached!("an epoch begins with other limits");
            self.limits = Arc::clone(&configuration.limits);
        }
        let new_version = configuration.version != self.configuration.version;
        self.membership = Arc::new(membership);
        self.configuration = Arc::new(configuration);
        if new_version || new_members {
            self.review_consents();
        }
        self.take_seat();
        self.restrict_requests();
        Ok(EpochStart { new_members, new_limits })
    }

    /// Drops the requests of revoked keys and those above the limits. Before the switch neither can change.
    fn restrict_requests(&mut self) {
        if self.configuration.is_governed() {
            self.queue.restrict(Arc::clone(&self.roster.senders), Arc::clone(&self.configuration));
        }
    }

    /// The change that is proposed next. Rejoins and other changes take turns, so that a liar can neither
    /// put off its removal by rejoining nor the Rejoin of another by moving.
    pub(crate) fn pending_change(&self) -> Option<BatchChange> {
        let switch =
            || self.pending_switch().map(|(switch, _)| BatchChange::Version(switch.clone()));
        let other =
            || switch().or_else(|| self.pending_configure().cloned().map(BatchChange::Configure));
        if self.rejoiner().is_some() {
            other().or_else(|| self.pending_rejoin())
        } else {
            self.pending_rejoin().or_else(other)
        }
    }

    /// The oldest change that the ledger would accept in this epoch. A ledger that executes nothing cannot tell.
    fn pending_configure(&self) -> Option<&Configure> {
        let is_current = self.roster.epoch == self.epoch() && !self.checkpoints.stands_still();
        self.roster.pending.first().filter(|_| is_current)
    }

    /// Starts the timer of the oldest pending change, unless it runs already.
    pub(super) fn time_pending_change(engine: &mut E) {
        let clock = engine.request_clock();
        let core = engine.core_mut();
        let oldest = core.pending_configure().map(|configure| configure.pending);
        if oldest != core.pending_since.map(|(number, _)| number) {
            core.pending_since = oldest.map(|number| (number, clock));
        }
    }

    /// The times on the request clock since which the switch and the oldest pending change wait. Without a timer, no
    /// replica would ever have to propose its own removal.
    pub(crate) fn reconfigurations_wait_since(&self) -> impl Iterator<Item = u64> {
        let switch = self.pending_switch().filter(|_| !mistake!("switch-has-no-timer"));
        let configure = self.pending_since.filter(|_| !mistake!("pending-change-has-no-timer"));
        [switch.map(|(_, since)| *since), configure.map(|(_, since)| since)].into_iter().flatten()
    }

    /// Whether a change of any kind waits that a correct replica would propose.
    pub(crate) fn change_waits(&self) -> bool {
        self.rejoins_wait_since().chain(self.reconfigurations_wait_since()).next().is_some()
    }
}
