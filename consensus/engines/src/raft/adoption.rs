//! Makes a journal for a replica that has lost its own, from those of stopped survivors. Raft's guarantees end here: an entry that
//! only the lost journals held is gone, even if it was committed.

use super::Raft;
use super::message::Position;
use super::record::{self, ReplicaList, TermAndVote};
use super::recovery::{Journal, RecoverError};
use crate::engine::{JournalKey, Record};
use conclave_crypto::mistake;
use conclave_protocol::membership::Genesis;
use conclave_protocol::types::{ReplicaId, Sequence, Term, Timestamp};
use conclave_protocol::wire;
use std::collections::BTreeSet;

/// More terms than the lost replicas can have used without the survivors. If both histories shared a term, an old disk that
/// returns would take the other history's entries for its own.
pub(super) const TERMS_SKIPPED: u64 = 1 << 32;

/// A copy of a survivor's journal, in a term that no replica has seen.
#[derive(Debug)]
pub struct Adopted {
    /// The index of the journal that was chosen.
    pub source: usize,
    /// The last entry of its log.
    pub last: Sequence,
    /// The voters after that entry.
    pub voters: Vec<ReplicaId>,
    /// The records of the new journal.
    pub records: Vec<Record>,
    /// The learners and observers that this journal knows. Their logs may be longer.
    pub learners: Vec<ReplicaId>,
    /// The entry before the first one of the log. Only a ledger has the blocks up to there.
    pub base: Sequence,
    /// The terms of the entries above it.
    terms: Vec<Term>,
}

impl Adopted {
    /// Whether this replica still belongs to the cluster. One that was removed exits, and so serves none of its blocks.
    #[must_use]
    pub fn has_member(&self, id: ReplicaId) -> bool {
        self.voters.contains(&id) || self.learners.contains(&id)
    }

    /// Whether the log leads to a ledger's block at this height. `proof` is the one that the ledger keeps of that block.
    #[must_use]
    pub fn includes(&self, height: Sequence, proof: &[u8]) -> bool {
        let Some(index) = height.0.checked_sub(self.base.0 + 1) else { return true };
        let term = usize::try_from(index).ok().and_then(|index| self.terms.get(index));
        term.is_some_and(|term| {
            conclave_protocol::commit_proof::verify_proof(proof).is_ok_and(|proven| proven == *term)
        }) || mistake!("raft-adoption-ignores-ledger")
    }
}

impl Raft {
    /// Copies the most up-to-date log (§5.4.1) of these journals.
    ///
    /// It skips one more term for each millisecond of the clock. A survivor may never have heard of an earlier adoption of its
    /// log. The replicas of that one have held fewer elections than milliseconds have passed since.
    ///
    /// # Errors
    /// If there is no journal, or one is damaged.
    pub fn adopt(
        genesis: &Genesis,
        journals: Vec<Vec<(JournalKey, Vec<u8>)>>,
        now: Timestamp,
    ) -> Result<Adopted, RecoverError> {
        let (mut term, mut logs) = (Term::default(), Vec::new());
        for journal in journals.into_iter().map(|records| Journal(records.into_iter().collect())) {
            term = term
                .max(journal.read::<TermAndVote>(record::TERM_AND_VOTE)?.unwrap_or_default().term);
            logs.push((journal.log()?, journal));
        }
        let latest = logs.into_iter().enumerate().max_by_key(|(_, (log, _))| rank(log.last()));
        let (source, (log, mut journal)) = latest.ok_or(RecoverError::Missing)?;
        let voters =
            Vec::from_iter(journal.epochs(genesis, &log)?.last().members.iter().map(|it| it.id));
        let listed =
            journal.read::<ReplicaList>(record::REPLICAS)?.into_iter().flat_map(|it| it.members);
        let learners =
            BTreeSet::from_iter(listed.map(|it| it.id).filter(|id| !voters.contains(id)));
        let (base, last) = (log.base().index, log.last().index);
        let terms = (base.0 + 1..=last.0)
            .filter_map(|index| Some(log.position(Sequence(index))?.term))
            .collect();
        let term = term
            .0
            .checked_add(terms_skipped(now))
            .ok_or(RecoverError::Damaged(record::TERM_AND_VOTE))?;
        journal.0.insert(
            record::TERM_AND_VOTE,
            wire::encode(&TermAndVote { term: Term(term), vote: None }),
        );
        let records =
            journal.0.into_iter().map(|(key, bytes)| Record { key, bytes, lazy: false }).collect();
        Ok(Adopted {
            source,
            last,
            voters,
            records,
            learners: Vec::from_iter(learners),
            base,
            terms,
        })
    }
}

/// §5.4.1: logs compare by the term of their last entry, and then by their length.
fn rank(last: Position) -> (Term, Sequence) {
    if mistake!("raft-shorter-log-adopted") {
        return (last.term, Sequence(0));
    }
    (last.term, last.index)
}

fn terms_skipped(now: Timestamp) -> u64 {
    if mistake!("raft-adoptions-share-a-term") {
        return TERMS_SKIPPED;
    }
    TERMS_SKIPPED.saturating_add(now.0)
}
