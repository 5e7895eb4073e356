//! Changes of the voters and limits: ordering those that the ledger's roster has pending, and putting them in force.
//!
//! Only execution decides whether a change takes effect. A backup checks the shape of a proposed change, but does not
//! compare it with its own roster: its ledger may lag, and a batch before the change may void what a correct primary
//! proposed. A void change costs a checkpoint, and no timer stops for it.
//!
//! The configuration of an epoch follows from the ends of the epochs before it, never from the roster, because a
//! replica enters an epoch without its state.

use super::Pbft;
use super::certificate::{self, CertificateError};
use super::progress::PastEpoch;
use super::suspect::Suspecting;
use crate::agreement::checkpoint_lag::CheckpointLag;
use crate::agreement::requests::Pace;
use crate::common::configuration::Configuration;
use crate::common::membership::Membership;
use crate::common::message::{Change, Configure, EpochEnd};
use crate::common::roster::Roster;
use conclave_crypto::{mistake, reached};
use std::sync::Arc;

impl Pbft {
    /// Takes the ledger's roster.
    pub(super) fn on_roster(&mut self, roster: Arc<Roster>) {
        let before = std::mem::replace(&mut self.roster, roster);
        self.note_dropped_learners(&before);
        self.restrict_requests();
        self.time_pending_change();
        self.due.propose = true;
    }

    /// Moves to the members and the configuration of the epoch after this end. Batches of the epoch that ended may
    /// still be missing here.
    pub(super) fn follow(&mut self, end: &EpochEnd) -> Result<(), CertificateError> {
        let (membership, keys) = (Arc::clone(&self.membership), Arc::clone(&self.keys));
        let mut configuration = Configuration::clone(&self.configuration);
        if let Some(change) = &end.batch.change {
            configuration = configuration.after(change);
        }
        self.configure(end.next.clone(), configuration)?;
        self.note_leavers(&membership);
        let past = PastEpoch { membership, keys, end: end.header.height };
        Arc::make_mut(&mut self.epochs.past_epochs).push(past);
        self.await_own(Arc::new(end.certificate.clone()));
        Ok(())
    }

    /// Puts the members and the configuration of an epoch in force.
    pub(super) fn configure(
        &mut self,
        membership: Membership,
        configuration: Configuration,
    ) -> Result<(), CertificateError> {
        if membership.members != self.membership.members {
            reached!("an epoch begins with other members");
            self.keys = Arc::new(certificate::keys_of(&membership)?);
            self.absent = Arc::default();
        }
        if configuration.limits != self.limits && !mistake!("limits-of-genesis-kept") {
            reached!("an epoch begins with other limits");
            let limits = Arc::clone(&configuration.limits);
            self.pace = Pace::new(limits.batch_bytes_max, limits.in_flight_max);
            self.checkpoint_lag = CheckpointLag::new(&limits, limits.window);
            self.suspicion.timeout_ms = limits.view_change_timeout_ms;
            self.limits = limits;
        }
        if configuration.version != self.configuration.version {
            self.switching.switched();
        }
        self.membership = Arc::new(membership);
        self.configuration = Arc::new(configuration);
        self.take_seat();
        self.restrict_requests();
        Ok(())
    }

    /// Drops the requests of revoked keys and those above the limits. Before the switch neither can change.
    fn restrict_requests(&mut self) {
        if self.configuration.is_governed() {
            self.queue.restrict(Arc::clone(&self.roster.senders), Arc::clone(&self.configuration));
        }
    }

    /// The change that the primary proposes next. Rejoins and other changes take turns, so that a liar can neither
    /// put off its removal by rejoining nor the Rejoin of another by moving.
    pub(super) fn pending_change(&self) -> Option<Change> {
        let switch = || self.pending_switch().map(|(switch, _)| Change::Version(switch.clone()));
        let other =
            || switch().or_else(|| self.pending_configure().cloned().map(Change::Configure));
        let last = self.epoch_ends.iter().last().and_then(|end| end.batch.change.as_ref());
        if matches!(last, Some(Change::Rejoin(_))) {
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
    pub(super) fn time_pending_change(&mut self) {
        let oldest = self.pending_configure().map(|configure| configure.pending);
        if oldest != self.suspicion.pending_change.map(|(number, _)| number) {
            self.suspicion.pending_change = oldest.map(|number| (number, self.request_clock()));
        }
    }

    /// Whether the switch or the oldest pending change has waited for this long. Without a timer, a primary would never
    /// have to order its own removal.
    pub(super) fn reconfiguration_overdue(&self, timeout_ms: u64) -> bool {
        let Suspecting { clock_ms, from_ms, pending_change, .. } = self.suspicion;
        let switch = self.pending_switch().filter(|_| !mistake!("switch-has-no-timer"));
        let configure = pending_change.filter(|_| !mistake!("pending-change-has-no-timer"));
        let since = [switch.map(|(_, since)| *since), configure.map(|(_, since)| since)];
        let is_overdue = |since: u64| clock_ms.saturating_sub(since.max(from_ms)) >= timeout_ms;
        let overdue = since.into_iter().flatten().any(is_overdue);
        if overdue {
            reached!("a switch or a pending change is overdue");
        }
        overdue
    }
}
