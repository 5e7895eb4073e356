//! Reads the journal of a stopped replica without starting an engine.

use super::Raft;
use super::adoption::TERMS_SKIPPED;
use super::message::change_of;
use super::record::{self, ReplicaList, TermAndVote};
use super::recovery::{Journal, RecoverError, position_of};
use crate::engine::JournalKey;
use crate::journaled::{BatchStanding, Journaled, JournaledBatch};
use conclave_protocol::decision::{Committed, LedgerTip};
use conclave_protocol::types::View;
use conclave_protocol::wire;

impl Raft {
    /// The entries of a journal that follow a ledger's last block. The ledger may be another replica's.
    ///
    /// The commit index is not journaled (Figure 2), so an entry is known to be decided only if its replica is the
    /// whole cluster.
    ///
    /// # Errors
    /// [`RecoverError`].
    pub fn journaled(
        journal: Vec<(JournalKey, Vec<u8>)>,
        tip: &LedgerTip,
    ) -> Result<Journaled, RecoverError> {
        let journal = Journal(journal.into_iter().collect());
        let log = journal.log()?;
        let term = journal.read::<TermAndVote>(record::TERM_AND_VOTE)?.unwrap_or_default().term;
        // Until a leader appends to it, an adopted log is a copy of a survivor's, and says nothing of this replica's own.
        let is_adopted = term.0.saturating_sub(log.last().term.0) >= TERMS_SKIPPED;
        let mut found = Journaled {
            has_all_votes: journal.0.contains_key(&record::INITIAL) && !is_adopted,
            decided_through: log.base().index,
            ..Journaled::default()
        };
        // §5.3: a log that lacks the ledger's last entry has no decided entry after it.
        let Some((_, entries)) = log
            .holds(position_of(tip)?)
            .then(|| log.entries(tip.height.next(), usize::MAX))
            .flatten()
        else {
            return Ok(found);
        };
        found.log_end = Some((log.last().term, log.last().index));
        // A learner's journal may hold entries that the only voter never wrote.
        let list = journal.read::<ReplicaList>(record::REPLICAS)?;
        let alone =
            tip.membership.members.len() == 1 && list.is_none_or(|it| it.members.len() == 1);
        let mut next_epoch = tip.membership.epoch;
        for (count, entry) in (1..).zip(entries) {
            let epoch = next_epoch;
            if change_of(&entry.batch).is_some() {
                next_epoch = epoch.next();
            }
            let standing = if alone {
                BatchStanding::Decided
            } else {
                BatchStanding::Accepted(View(entry.term.0))
            };
            let committed = Committed {
                sequence: tip.height.plus(count),
                epoch,
                batch: entry.batch,
                proof: wire::encode(&entry.term),
            };
            found.batches.push(JournaledBatch { committed, standing });
        }
        Ok(found)
    }
}
