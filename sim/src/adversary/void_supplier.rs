//! The supplier of void batches: certificates that an ended epoch decided above its end.
//!
//! Tries: as primary it proposes its own Rejoin and one batch right behind it, which the others vote for before they know
//! that the Rejoin ends the epoch. With their COMMITs it holds a true certificate for a void batch, and sends it as
//! decided to everybody, for ever, in every epoch to come.
//! Stopped by: what an epoch decided above its end is void, whoever holds a certificate of it and whenever it arrives:
//! while the end is not yet executed here, in the step that begins the next epoch, and after it.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signature;
use conclave_engines::byzantine::message::Decided;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::message::{Batch, BatchChange, Rejoin};
use conclave_protocol::statements::certificate::{CommitCertificate, Statement, Vote};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Void certificates kept.
const KEPT_MAX: usize = 8;

pub(super) fn attack() -> Attack {
    Attack {
        name: "void-supplier",
        tries: "has batches decided above the end of an epoch and offers them in the next",
        make: Make::Replica(|_| {
            Box::new(VoidSupplier { proposed: None, commits: BTreeMap::new(), void: Vec::new() })
        }),
    }
}

/// Its Rejoin, and the batch that it proposed right after it.
struct Proposed {
    epoch: Epoch,
    view: View,
    sequence: Sequence,
    both: [(Vote, Arc<Batch>); 2],
}

struct VoidSupplier {
    proposed: Option<Proposed>,
    /// COMMITs for the second batch, by sender.
    commits: BTreeMap<ReplicaId, Signature>,
    void: Vec<Arc<Decided>>,
}

impl VoidSupplier {
    fn propose(&mut self, context: &mut TraitorContext<'_>, statement: &Statement) {
        let Statement { epoch, view, sequence, .. } = *statement;
        let nonce = Digest::from_bytes(context.random.bytes());
        let rejoin = context.sign(Rejoin { epoch, replica: context.id, nonce });
        let batches = [
            Batch::new(context.wall, true, Some(BatchChange::Rejoin(rejoin)), Vec::new()),
            Batch::new(context.wall, true, None, Vec::new()),
        ];
        let mut place = sequence;
        let both = batches.map(|batch| {
            let vote = context.vote(kind::PRE_PREPARE, epoch, view, place, batch.digest());
            place = place.next();
            (vote, Arc::new(batch))
        });
        self.commits.clear();
        for (vote, _) in &both {
            let it = vote.statement;
            let commit = context.vote(kind::COMMIT, epoch, view, it.sequence, it.digest);
            context.send_all(&Message::Commit(commit));
            if it.sequence != sequence {
                self.commits.insert(context.id, commit.signature);
            }
        }
        self.proposed = Some(Proposed { epoch, view, sequence, both });
    }

    fn committed(&mut self, context: &TraitorContext<'_>, from: ReplicaId, vote: &Vote) {
        let Some(proposed) = &self.proposed else { return };
        let (second, batch) = &proposed.both[1];
        if vote.statement != second.statement {
            return;
        }
        self.commits.insert(from, vote.signature);
        let quorum = context.knows.membership.sizes().quorum();
        if self.commits.len() == quorum && self.void.len() < KEPT_MAX {
            let commits = self.commits.iter().map(|(id, signature)| (*id, *signature)).collect();
            let certificate = CommitCertificate { statement: second.statement, commits };
            self.void.push(Arc::new(Decided { certificate, batch: Arc::clone(batch) }));
        }
    }
}

impl Adversary for VoidSupplier {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::PrePrepare(honest) => {
                let statement = honest.vote.statement;
                let here = |it: &Proposed| (it.epoch, it.view) == (statement.epoch, statement.view);
                if !self.proposed.as_ref().is_some_and(here) {
                    self.propose(context, &statement);
                }
                let Some(proposed) = &self.proposed else { return SendVerdict::Pass };
                if statement.sequence != proposed.sequence {
                    return SendVerdict::Drop;
                }
                let both = proposed.both.iter();
                let both = both.map(|(vote, batch)| PrePrepare::new(*vote, Arc::clone(batch)));
                SendVerdict::Instead(both.map(Message::PrePrepare).collect())
            }
            // The honest half votes for its own proposals, which were replaced.
            Message::Commit(vote) => {
                let it = vote.statement;
                let taken = self.proposed.as_ref().is_some_and(|proposed| {
                    (it.epoch, it.view) == (proposed.epoch, proposed.view)
                        && it.sequence >= proposed.sequence
                });
                if taken { SendVerdict::Drop } else { SendVerdict::Pass }
            }
            _ => SendVerdict::Pass,
        }
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        if let Some(Message::Commit(vote)) = message {
            self.committed(context, from, vote);
        }
        true
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        for decided in self.void.clone() {
            context.send_all(&Message::Decided(decided));
        }
    }
}
