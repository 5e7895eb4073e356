//! A leader notices a follower that has less than it acknowledged, and sends it the entries again.
//!
//! A REFUSED of an acknowledged entry proves nothing, because it may be older than the acknowledgement. So the leader
//! asks where the follower's log ends: it sends an APPEND without entries that follows an index which no earlier APPEND
//! named. A REFUSED of that index is newer than the question, and its hint is the end of the log.

use super::Raft;
use super::message::{Append, Message, Position};
use crate::engine::To;
use conclave_protocol::types::{ReplicaId, Sequence};

/// A leader's latest question about the end of a follower's log.
#[derive(Clone, Copy, Default)]
pub(super) struct LogQuery {
    /// No APPEND before the question followed this index or a higher one.
    index: Sequence,
    /// The follower had acknowledged the log up to here before the question.
    acknowledged: Sequence,
}

impl Raft {
    /// Lets a follower that has restarted compare its log with the leader's, although there is no entry to send.
    pub(super) fn compare_idle_follower(&mut self, id: ReplicaId) {
        let last = self.log.last();
        if self.follower_mut(id).is_some_and(|follower| follower.matched == last.index) {
            self.send_empty_append(id, last);
        }
    }

    /// Asks a follower that refused an entry which it had acknowledged where its log ends.
    pub(super) fn ask_for_log_end(&mut self, id: ReplicaId) {
        let last = self.log.last().index;
        let Some(follower) = self.follower_mut(id) else { return };
        if follower.query.acknowledged != follower.matched {
            let index = last.max(follower.query.index).next();
            follower.query = LogQuery { index, acknowledged: follower.matched };
        }
        let index = follower.query.index;
        if follower.matched > Sequence(0) {
            self.send_empty_append(id, Position { term: self.term, index });
        }
    }

    /// Returns whether a REFUSED proves that its sender lost entries which it had acknowledged. The leader then no
    /// longer counts on any of its entries.
    pub(super) fn notices_lost_entries(
        &mut self,
        id: ReplicaId,
        previous: Sequence,
        end: Sequence,
    ) -> bool {
        let decided = self.decided;
        let Some(follower) = self.follower_mut(id) else { return false };
        let LogQuery { index, acknowledged } = follower.query;
        if previous < index || end >= acknowledged {
            return false;
        }
        (follower.matched, follower.query.acknowledged) = (Sequence(0), Sequence(0));
        // If this leader is deposed, entries that a later one decided may have replaced its undecided ones.
        if end < decided {
            self.lost_entries.insert(id);
        }
        true
    }

    fn send_empty_append(&mut self, to: ReplicaId, previous: Position) {
        let (term, executed) = (self.term, self.executed);
        let append = Append { term, previous, entries: Vec::new(), executed };
        self.send(To::One(to), Message::Append(append));
    }
}
