//! Stops a replica whose history differs from another's.
//!
//! Raft never decides two entries at one index, unless a replica forgets what it acknowledged, as it does when an
//! operator restores its data from a copy. The replica that still has the lost entries must then neither follow the
//! other history nor serve its own.
//!
//! An entry that differs from a decided one is not yet proof of that. A replica may learn that an entry is decided
//! without learning, or before it has recorded, the term in which that happened. A delayed APPEND of a leader that was
//! deposed before that term may then carry another entry (Figure 8). So a replica stops only on what no order of
//! messages and crashes can produce:
//!
//! - one message names the other entry and says that its sender has executed it;
//! - two entries have the same index and term but different batches.
//!
//! Any other APPEND that differs is rejected. If its leader is current, it sends the entry again once it has executed
//! it.

use super::Raft;
use super::message::{Append, Entry, Position};
use crate::engine::{Effect, Reject};
use conclave_protocol::types::{ReplicaId, Sequence};

impl Raft {
    /// Returns whether an APPEND agrees with this replica's history. If it does not, this replica rejects it or stops.
    pub(super) fn accepts_history(&mut self, from: ReplicaId, append: &Append) -> bool {
        let Append { previous, entries, executed, .. } = append;
        let indexed = || (1..).map(|count| previous.index.plus(count)).zip(entries);
        let positions = indexed().map(|(index, entry)| Position { term: entry.term, index });
        let differs = std::iter::once(*previous).chain(positions).find(|it| self.rules_out(*it));
        let differs = differs.map(|position| position.index);
        let other_batch = || indexed().find(|(index, it)| self.holds_another_batch(*index, it));
        let proven = differs.filter(|index| index <= executed);
        if let Some(index) = proven.or_else(|| other_batch().map(|(index, _)| index)) {
            self.halt_on_contradiction(from, index);
            return false;
        }
        if differs.is_some() {
            self.reject(from, Reject::Protocol("it replaces decided entries"));
        }
        differs.is_none()
    }

    /// Returns whether an entry that another replica executed agrees with this replica's history. If it does not, this
    /// replica stops.
    pub(super) fn accepts_executed(
        &mut self,
        from: ReplicaId,
        index: Sequence,
        entry: &Entry,
    ) -> bool {
        let differs = self.rules_out(Position { term: entry.term, index })
            || self.holds_another_batch(index, entry);
        if differs {
            self.halt_on_contradiction(from, index);
        }
        !differs
    }

    /// Whether another entry is decided at this index.
    fn rules_out(&self, other: Position) -> bool {
        other.index <= self.decided
            && match self.log.position(other.index) {
                Some(own) => own.term != other.term,
                // The log has forgotten the term, but terms never fall in a log.
                None => other.term > self.log.base().term,
            }
    }

    /// §5.3: "If two entries in different logs have the same index and term, then they store the same command". A
    /// replica that forgot its vote can help to elect a second leader of a term, which breaks this.
    fn holds_another_batch(&self, index: Sequence, other: &Entry) -> bool {
        self.log.holds(Position { term: other.term, index })
            && self.log.batch(index).is_some_and(|own| own.bytes() != other.batch.bytes())
    }

    fn halt_on_contradiction(&mut self, other: ReplicaId, index: Sequence) {
        self.halt(format!(
            "replica {other} has another block {index} than this replica: the cluster has two histories, as happens \
             when a replica's data is restored from a copy. This replica may hold the only copy of acknowledged writes, \
             so keep its data directory. `conclave-node ledger diff` shows where the ledgers of two stopped replicas \
             differ; see \"Two histories\" in docs/operate/raft.md"
        ));
    }

    /// Stops a replica whose log has other changes before this entry than its ledger, and so counts the wrong voters.
    pub(super) fn halt_on_other_epoch(&mut self, index: Sequence) {
        self.halt(format!(
            "the journal and the ledger have different changes of members before block {index}, so one of them is \
             damaged or is another replica's; `conclave-node ledger verify` checks the ledger"
        ));
    }

    /// Stops this replica: it handles no further input.
    pub(super) fn halt(&mut self, reason: String) {
        self.halted = true;
        self.out.push(Effect::Halt { reason });
    }
}
