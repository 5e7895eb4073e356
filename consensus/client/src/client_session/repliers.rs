//! The choice of the replicas that answer a session.
//!
//! f+1 equal attested results prove an answer, and of any 2f+1 replicas f+1 are correct. The answers of the others come
//! too late, and cost both sides signatures and packets. So while all goes well, a session has only 2f+1 replicas
//! answer, and sends [`ClientFrame::Detach`] to those whose answers it needed least. It has all replicas answer again
//! as soon as something goes wrong: a request has to be resent, or the connection to a replica that answers ends. A
//! wrong choice costs time, never safety. (The paper's clients name one replica that sends the whole result, OSDI'99
//! §5.1, and ask all replicas if that fails.) The client's own replicas always answer. Where replicas do not lie, one answer is enough, and only the leader
//! answers.

use super::{ClientSession, Destination};
use conclave_crypto::reached;
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::types::{ReplicaId, SessionId};
use std::collections::{BTreeMap, BTreeSet};

/// Requests that all replicas answer before some are told not to.
const CALM: u64 = 16;

/// Requests after which the choice is made again, because a slow replica may have become quick.
const CHOICE_LASTS: u64 = 4096;

#[derive(Default)]
pub(super) struct AnswerSelection {
    /// The replicas that were told not to answer.
    quiet: BTreeSet<ReplicaId>,
    /// Requests completed since the last change.
    completed: u64,
    /// How many answers of each replica were still needed when they came, counted while all replicas answered.
    helped: BTreeMap<ReplicaId, u64>,
}

impl AnswerSelection {
    /// Notes that an attestation of this member was needed.
    pub(super) fn helped(&mut self, member: ReplicaId) {
        if self.quiet.is_empty() {
            *self.helped.entry(member).or_default() += 1;
        }
    }

    /// Returns the members but the primary, sorted by how often their answers were needed, the least first; of equal
    /// ones the highest id comes first.
    fn least(
        &self,
        members: impl Iterator<Item = ReplicaId>,
        primary: Option<ReplicaId>,
    ) -> Vec<ReplicaId> {
        let mut others: Vec<_> = members.filter(|member| Some(*member) != primary).collect();
        others.sort_by_key(|member| {
            let helped = self.helped.get(member).copied().unwrap_or(0);
            (helped, std::cmp::Reverse(*member))
        });
        others
    }

    /// Lets all replicas answer from now on. Returns those that did not before.
    fn all(&mut self) -> BTreeSet<ReplicaId> {
        self.completed = 0;
        self.helped.clear();
        std::mem::take(&mut self.quiet)
    }
}

impl ClientSession {
    /// Counts a completed request, and changes which replicas answer when that is due.
    pub(super) fn listen_to_fewer(&mut self, now_ms: u64) {
        self.listening.completed += 1;
        let quiet = !self.listening.quiet.is_empty();
        if self.listening.completed < if quiet { CHOICE_LASTS } else { CALM } {
            return;
        }
        if quiet {
            return self.listen_to_all();
        }
        let Some(session) = self.session() else { return };
        let primary = match self.primary.destination(now_ms) {
            Destination::One(primary) => Some(primary),
            Destination::All if self.primary.rotates() => None,
            Destination::All | Destination::Copied(_) => return,
        };
        let members = self.chain().members();
        let enough = 2 * members.sizes().f_plus_one() - 1;
        let others =
            members.members().iter().map(|it| it.id).filter(|id| !members.own().contains(*id));
        let mut least = self.listening.least(others, primary);
        least.truncate(members.members().len().saturating_sub(enough));
        reached!("a client listens to 2f+1 replicas");
        for replica in &least {
            self.send(Destination::One(*replica), ClientFrame::Detach { session });
        }
        self.listening.completed = 0;
        self.listening.quiet = least.into_iter().collect();
    }

    /// Tells the replicas that do not reply to answer again.
    pub(super) fn listen_to_all(&mut self) {
        let session = self.session().unwrap_or(SessionId(0));
        for replica in self.listening.all() {
            reached!("a client listens to all replicas again");
            self.send(Destination::One(replica), ClientFrame::Attach { session });
        }
    }

    /// Makes sure that this replica answers, because it is sent a request.
    pub(super) fn listen_to(&mut self, replica: ReplicaId) {
        if self.listening.quiet.contains(&replica) {
            self.listen_to_all();
        }
    }

    /// Handles the end of the connection to this replica: if the session counted on its answers, all others have to
    /// answer.
    pub(super) fn lost(&mut self, replica: ReplicaId) {
        if !self.listening.quiet.contains(&replica) {
            self.listen_to_all();
        }
    }
}
