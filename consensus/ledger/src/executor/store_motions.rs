//! The motions that change the store: a compaction, and the [recovery](RecoveryPart) of an earlier cluster's keys. Both
//! reach beyond any one organization's prefixes, so the owners decide on them.

use super::Executor;
use crate::kv::Writer;
use crate::revisions::Revisions;
use crate::rows::parse;
use crate::state_machine::{StateMachine, StateView};
use crate::storage::{Storage, TableReader};
use conclave_crypto::digest::Digest;
use conclave_protocol::governance::{Denial, Motion, Operation, RecoveryPart, Reply};
use conclave_protocol::kv::call::Revision;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use serde::{Deserialize, Serialize};

const RECOVERY_KEY: &[u8] = b"r";

/// The last recovery that the owners have decided.
#[derive(Serialize, Deserialize)]
struct Recovery {
    proposal: Digest,
    /// The digest of the first part.
    state: Digest,
    /// The digest of the part that is due; zero once all are written.
    next: Digest,
}

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Carries out a motion on the store if the vote with this reply has passed it.
    pub(super) fn change_store_if_passed(
        &self,
        view: &mut dyn StateView,
        reply: &Reply,
    ) -> Result<(), StorageError> {
        let Reply::Voted { proposal, votes, quorum } = *reply else { return Ok(()) };
        let mut closed = self.registry.governance().into_iter().flat_map(|state| &state.closed);
        let passed = closed.find(|it| votes >= quorum && it.proposal.id == proposal);
        match passed.map(|closed| &closed.proposal.motion) {
            Some(&Motion::Recover { state, .. }) => {
                Recovery { proposal, state, next: state }.store(view);
            }
            Some(&Motion::Compact { revision }) => {
                // Another compaction may have gone further during the vote.
                let before = Revisions::load(&*view)?.ok_or_else(Revisions::missing)?;
                let compacted = before.compacted.max(Revision(revision));
                Revisions { compacted, ..before }.store(view);
            }
            _ => {}
        }
        Ok(())
    }

    /// Writes the part that is due. A key that exists is newer than the recovered one, and stays.
    pub(super) fn recover(
        &self,
        view: &mut dyn StateView,
        height: Sequence,
        part: &RecoveryPart,
    ) -> Result<Reply, StorageError> {
        let Some(recovery) = Recovery::load(view)? else {
            return Ok(Reply::Denied(Denial::NoRecovery));
        };
        if let Err(denial) = self.check_part(&recovery, part) {
            return Ok(Reply::Denied(denial));
        }
        let (mut writer, mut left_out) = (Writer::new(view, height), Vec::new());
        for (index, (key, value)) in (0..).zip(&part.rows) {
            let mut exists = false;
            writer.view().inspect(Table::Store, key, &mut |_| exists = true)?;
            let is_guarded = self.registry.deployments().in_force_at(key).is_some()
                || self.registry.event_prefixes().owner_of(key).is_some()
                || self.is_plain_under_seal(key, value);
            if exists || is_guarded {
                left_out.push(index);
            } else {
                writer.put(key, value, None, None)?;
            }
        }
        writer.finish();
        Recovery { next: part.next, ..recovery }.store(view);
        Ok(Reply::Recovered { proposal: recovery.proposal, left_out })
    }

    fn check_part(&self, recovery: &Recovery, part: &RecoveryPart) -> Result<(), Denial> {
        if part.rows.len() > RecoveryPart::ROWS_MAX {
            return Err(Denial::Malformed);
        }
        if part.digest() != recovery.next {
            return Err(Denial::OtherPart { state: recovery.state, next: recovery.next });
        }
        let limits = &self.configuration().limits;
        let fits = part.rows.iter().all(|(key, value)| {
            (1..=limits.key_bytes_max as usize).contains(&key.len())
                && value.len() <= limits.value_bytes_max as usize
        });
        if fits { Ok(()) } else { Err(Denial::RowTooLarge) }
    }
}

/// Denies a proposal to compact at a revision that cannot be read, or below which nothing is left.
pub(super) fn denial_of_compaction(
    view: &dyn StateView,
    operation: &Operation,
) -> Result<Option<Denial>, StorageError> {
    let Operation::Propose { motion: Motion::Compact { revision }, .. } = *operation else {
        return Ok(None);
    };
    let Revisions { current, compacted } = Revisions::load(view)?.ok_or_else(Revisions::missing)?;
    let fits = compacted.0 < revision && revision <= current.0;
    Ok((!fits).then_some(Denial::Revision { compacted: compacted.0, current: current.0 }))
}

/// Whether a recovery has parts left. An application that was deployed now could never get their rows.
pub(super) fn is_recovering(view: &dyn StateView) -> Result<bool, StorageError> {
    Ok(Recovery::load(view)?.is_some_and(|recovery| recovery.next != Digest::ZERO))
}

/// Whether the owners have ever decided a recovery.
pub(super) fn has_had_recovery(ledger: &dyn TableReader) -> Result<bool, StorageError> {
    Ok(ledger.get(Table::Coordination, RECOVERY_KEY)?.is_some())
}

/// The proposal of the recovery that has parts left in this ledger, if there is one.
///
/// # Errors
/// When the storage fails.
pub fn unfinished_recovery(ledger: &dyn TableReader) -> Result<Option<Digest>, StorageError> {
    let Some(row) = ledger.get(Table::Coordination, RECOVERY_KEY)? else { return Ok(None) };
    let recovery: Recovery = parse(Table::Coordination, RECOVERY_KEY, &row)?;
    Ok((recovery.next != Digest::ZERO).then_some(recovery.proposal))
}

impl Recovery {
    fn load(view: &dyn StateView) -> Result<Option<Self>, StorageError> {
        let row = view.get(Table::Coordination, RECOVERY_KEY)?;
        row.map(|row| parse(Table::Coordination, RECOVERY_KEY, &row)).transpose()
    }

    fn store(&self, view: &mut dyn StateView) {
        view.set(Table::Coordination, RECOVERY_KEY.to_vec(), Some(wire::encode(self)));
    }
}
