//! A large batch with a forged request, and accomplices who vote for it without a check.
//!
//! Tries: f+1 replicas check the signatures in a large batch, and the others rely on them. So as primary it puts a
//! request that no client signed among eight and more, proposes the batch, and votes for it at once with all its
//! accomplices, before anybody has checked it. In some runs the replicas whose turn it is to check never get the batch.
//! Stopped by: a replica that relies on others waits for votes of f of them beside the primary's, and with at most f
//! liars one of these f+1 is correct; a replica that waits in vain checks the batch itself. The proposal is evidence.

use super::forge::request_of;
use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{ReplicaId, Sequence, View};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Requests from which on a batch is large, so that only f+1 replicas check it.
const LARGE: usize = 8;

/// Batches whose forged double is remembered: more than are in flight.
const DOUBLES_MAX: usize = 64;

pub(super) fn attack() -> Attack {
    Attack {
        name: "forged-batch",
        tries: "proposes large batches with a forged request, and votes for them unseen",
        make: Make::Replica(|random| {
            let (hides, permille) = (random.chance(400), *random.pick(&[200, 600, 1000]));
            Box::new(ForgedBatch { hides, permille, doubles: BTreeMap::new() })
        }),
    }
}

struct ForgedBatch {
    /// The replicas whose turn it is to check do not get the batch.
    hides: bool,
    /// Batches of a thousand that are forged.
    permille: u64,
    doubles: BTreeMap<(View, Sequence), Option<Arc<Batch>>>,
}

/// Whether it is this replica's turn to check the batch, by the rule that all replicas apply.
fn checks(context: &TraitorContext<'_>, statement: Statement, replica: ReplicaId) -> bool {
    let members = &context.knows.membership;
    let backups: Vec<ReplicaId> = members.ids().filter(|id| *id != context.id).collect();
    let turn = statement.sequence.0 as usize % backups.len();
    backups.iter().cycle().skip(turn).take(members.sizes().f()).any(|id| *id == replica)
}

impl ForgedBatch {
    /// Returns the same batch, made large by requests that nobody signed, at random places. Some batches have no
    /// double.
    fn double(&self, context: &mut TraitorContext<'_>, batch: &Batch) -> Option<Arc<Batch>> {
        let room = context.genesis.limits.batch_requests_max as usize;
        let fits = room > LARGE.max(batch.requests.len());
        if !fits || batch.change.is_some() || !context.random.chance(self.permille) {
            return None;
        }
        let mut requests = batch.requests.clone();
        while requests.len() < LARGE || requests.len() == batch.requests.len() {
            let place = context.random.index(requests.len() + 1);
            let number = 1_000 + requests.len() as u64;
            requests.insert(place, Arc::new(request_of(context, number)));
        }
        Some(Arc::new(Batch::new(batch.timestamp, batch.checkpoint, None, requests)))
    }

    /// Sends PREPARE and COMMIT at once, without a check of the batch.
    fn vouch(context: &mut TraitorContext<'_>, statement: Statement) {
        let Statement { epoch, view, sequence, digest } = statement;
        let prepare = context.vote(kind::PREPARE, epoch, view, sequence, digest);
        let commit = context.vote(kind::COMMIT, epoch, view, sequence, digest);
        context.send_all(&Message::Prepare(prepare));
        context.send_all(&Message::Commit(commit));
    }
}

impl Adversary for ForgedBatch {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        let Message::PrePrepare(proposal) = message else { return SendVerdict::Pass };
        let statement = proposal.vote.statement;
        let slot = (statement.view, statement.sequence);
        let first = !self.doubles.contains_key(&slot);
        if first {
            let double = self.double(context, &proposal.batch);
            if self.doubles.len() >= DOUBLES_MAX {
                self.doubles.pop_first();
            }
            self.doubles.insert(slot, double);
        }
        let Some(Some(batch)) = self.doubles.get(&slot).cloned() else { return SendVerdict::Pass };
        let Statement { epoch, view, sequence, .. } = statement;
        let vote = context.vote(kind::PRE_PREPARE, epoch, view, sequence, batch.digest());
        if first {
            Self::vouch(context, vote.statement);
        }
        if self.hides && checks(context, statement, to) {
            return SendVerdict::Drop;
        }
        SendVerdict::Instead(vec![Message::PrePrepare(PrePrepare::new(vote, batch))])
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        if let Some(Message::PrePrepare(proposal)) = message
            && from == context.knows.primary
            && proposal.batch.requests.len() >= LARGE
        {
            Self::vouch(context, proposal.vote.statement);
        }
        true
    }
}
