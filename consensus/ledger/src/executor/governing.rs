//! The executor's part in versions and governance: consents, changes, and requests with the tag of governance.

use super::{Executor, anchoring, store_motions};
use crate::blocks::{META_CONSENT, META_FORMAT, format_of};
use crate::overlay::BlockView;
use crate::rows::read;
use crate::state_machine::StateMachine;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;
use conclave_protocol::authorize::Sender;
use conclave_protocol::configuration::{Configuration, GOVERNANCE_BYTES_MAX};
use conclave_protocol::governance::{Denial, Operation, Reply};
use conclave_protocol::kv::limits::ANSWER_BYTES_MAX;
use conclave_protocol::message::{Batch, BatchChange, EpochEnd, SignedRequest};
use conclave_protocol::roster::Roster;
use conclave_protocol::rules::Rules;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{Epoch, RequestPosition, Sequence, Timestamp};
use conclave_protocol::version::{ClusterVersion, Consent};
use conclave_protocol::{tagged, wire};
use std::sync::Arc;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Whether clients count this replica's attestation of a block of this epoch.
    pub(super) fn can_attest(&self, epoch: Epoch) -> Result<bool, StorageError> {
        let configuration = self.configuration();
        let never_changed = configuration.members_digest == self.first_configuration.members_digest;
        if never_changed || !self.reader.faults().replicas_may_lie() {
            return Ok(true);
        }
        if epoch == self.registry.membership().epoch {
            return Ok(self.reader.is_among(&configuration.members));
        }
        let Some(before) = epoch.0.checked_sub(1) else {
            return Ok(self.reader.is_among(&self.first_configuration.members));
        };
        let end = self.reader.epoch_ends(before, 1)?.pop();
        Ok(end.is_some_and(|end| self.reader.is_among(&end.next.members)))
    }

    /// The version, limits and voters in force.
    #[must_use]
    pub fn configuration(&self) -> &Arc<Configuration> {
        self.registry.configuration().unwrap_or(&self.first_configuration)
    }

    /// The roster as of the tip.
    #[must_use]
    pub fn roster(&self) -> Roster {
        self.registry.roster(self.tip.height, &self.first_configuration)
    }

    /// The roster, if a block has changed it since the last call.
    pub fn changed_roster(&mut self) -> Option<Roster> {
        self.registry.take_changed().then(|| self.roster())
    }

    /// The consent of this replica's operator.
    #[must_use]
    pub fn consent(&self) -> Option<&Signed<Consent>> {
        self.consent.as_ref()
    }

    /// Stores the operator's consent, durably, with a format that releases without its version refuse to open. Only then
    /// may a peer learn of it: such a release would take a switch in its journal for damage, and discard its votes.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn store_consent(&mut self, consent: Signed<Consent>) -> Result<(), StorageError> {
        let is_lower = |known: &Signed<Consent>| consent.value.version < known.value.version;
        if self.consent.as_ref().is_some_and(|known| *known == consent || is_lower(known)) {
            return Ok(());
        }
        let mut write = WriteBatch::default();
        let format = format_of(consent.value.version);
        let is_higher = Some(format) > read(&*self.storage, Table::Meta, META_FORMAT)?;
        if is_higher && !mistake!("consent-without-format") {
            write.put(Table::Meta, META_FORMAT, wire::encode(&format));
        }
        write.put(Table::Meta, META_CONSENT, wire::encode(&consent));
        self.storage.write(write, Durability::Synced)?;
        self.consent = Some(consent);
        Ok(())
    }

    /// The version to which this decided batch switches, if the operator has not consented to it.
    pub fn unconsented_switch(&self, batch: &Batch) -> Option<ClusterVersion> {
        let Some(BatchChange::Version(switch)) = &batch.change else { return None };
        let Configuration { version, members, .. } = &**self.configuration();
        let is_refused = self.lacks_consent_to(switch.version)
            && batch.requests.is_empty()
            && switch.is_valid(*version, members, self.reader.faults(), &self.cluster);
        is_refused.then_some(switch.version)
    }

    /// The version to which this proven end of an epoch switches, if the operator has not consented to it. Its
    /// consents are not checked again: they may be those of voters that this ledger does not know yet.
    pub fn unconsented_end(&self, end: &EpochEnd) -> Option<ClusterVersion> {
        let Some(BatchChange::Version(switch)) = &end.batch.change else { return None };
        self.lacks_consent_to(switch.version).then_some(switch.version)
    }

    fn lacks_consent_to(&self, version: ClusterVersion) -> bool {
        let consented = self.consent.as_ref().map_or(ClusterVersion::FIRST, |it| it.value.version);
        version > consented.min(ClusterVersion::NEWEST).max(self.configuration().version)
    }

    /// Applies the batch's change if it is permitted, and returns whether it took effect. A batch that carries requests
    /// beside a change breaks the protocol, and its change has no effect.
    pub(super) fn change(
        &mut self,
        view: &mut BlockView<'_, S>,
        batch: &Batch,
        height: Sequence,
        timestamp: Timestamp,
    ) -> Result<bool, StorageError> {
        let Some(change) = batch.change.as_ref().filter(|_| batch.requests.is_empty()) else {
            return Ok(false);
        };
        let configuration = Arc::clone(self.configuration());
        if let BatchChange::Version(switch) = change {
            let faults = self.reader.faults();
            let Configuration { version, members, .. } = &*configuration;
            let has_switched = switch.is_valid(*version, members, faults, &self.cluster)
                && self.registry.switch(view, change, (&configuration, faults), height);
            if has_switched {
                self.migrate(view, *version, height)?;
            }
            return Ok(has_switched);
        }
        let interval = configuration.limits.rejoin_interval_ms;
        let Some(next) = self.registry.decide(change, timestamp, interval, &self.cluster) else {
            return Ok(false);
        };
        self.registry.apply(view, change, next, height, timestamp);
        Ok(true)
    }

    /// The rules of the version that is in force.
    pub(super) fn rules(&self) -> Rules {
        self.configuration().rules()
    }

    /// Whether these operations are governance, in a cluster that knows it.
    pub(super) fn is_governance(&self, operations: &[u8]) -> bool {
        self.rules().governs(operations)
    }

    /// Executes a request of governance and returns its result, which has at most `bytes_max` bytes unless it is short.
    pub(super) fn govern(
        &mut self,
        view: &mut BlockView<'_, S>,
        sender: &Sender,
        request: &SignedRequest,
        (position, timestamp): (RequestPosition, Timestamp),
        bytes_max: usize,
    ) -> Result<Vec<u8>, StorageError> {
        if request.has_tag(tagged::EXTENDED_GOVERNANCE) {
            return self.govern_extended(view, sender, request, (position, timestamp), bytes_max);
        }
        let operations = request.operations().filter(|it| it.len() <= GOVERNANCE_BYTES_MAX);
        let is_known = |operation: &Operation| self.configuration().has(operation.since());
        let Some(operation) = operations.and_then(Operation::decode).filter(is_known) else {
            return Ok(Reply::Denied(Denial::Malformed).encode());
        };
        // A full block refuses operations with long replies before they cost anything.
        let is_long = operation.is_read()
            || self.may_run_application(&operation)
            || matches!(operation, Operation::Recover(_));
        if is_long && bytes_max < ANSWER_BYTES_MAX {
            return Ok(Reply::Denied(Denial::BlockFull).encode());
        }
        if let (Sender::Owner, Operation::Anchor(headers)) = (sender, &operation) {
            return Ok(anchoring::extend(view, headers)?.encode());
        }
        if let (Sender::Owner, Operation::Recover(part)) = (sender, &operation) {
            return Ok(self.recover(view, position.height, part)?.encode());
        }
        if self.may_run_application(&operation) && store_motions::is_recovering(view)? {
            return Ok(Reply::Denied(Denial::RecoveryUnfinished).encode());
        }
        if let Some(denial) = store_motions::denial_of_compaction(view, &operation)? {
            return Ok(Reply::Denied(denial).encode());
        }
        let sender = (request.key().client, sender);
        let reply = self.registry.govern(view, sender, (request.digest(), operation), timestamp)?;
        self.change_store_if_passed(view, &reply)?;
        let reply = self.run_if_approved(view, reply, (sender.0, position, timestamp))?;
        self.close_revoked_sessions(view)?;
        Ok(bounded(&reply))
    }

    /// Closes the sessions of revoked keys. Their counts of sessions stay, so that no old request runs again if a key
    /// is added again.
    pub(super) fn close_revoked_sessions(
        &mut self,
        view: &mut BlockView<'_, S>,
    ) -> Result<(), StorageError> {
        let revoked = self.registry.take_revoked();
        revoked.into_iter().try_for_each(|client| self.sessions.close_all(view, client))
    }
}

/// Encodes a reply, or a denial in its place if it would not fit a frame. Only reads have such long replies.
pub(super) fn bounded(reply: &Reply) -> Vec<u8> {
    let encoded = reply.encode();
    if encoded.len() <= ANSWER_BYTES_MAX {
        encoded
    } else {
        Reply::Denied(Denial::BlockFull).encode()
    }
}
