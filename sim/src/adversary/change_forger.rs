//! The forger of changes: a primary that orders changes which nobody decided, and none that somebody did.
//!
//! Tries: in place of a switch it proposes one with its own consent alone, or a change of members. In place of a pending change it proposes
//! one that removes a correct voter, or nothing at all, so that its own removal is never ordered.
//! Stopped by: backups check the consents before they vote, execution compares a change with the pending ones, and a
//! pending change has a timer as a request has.

use super::{Adversary, Attack, Make, TraitorContext, Verdict};
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::message::{Batch, Change, Configure};
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

pub(super) fn attack() -> Attack {
    Attack {
        name: "change-forger",
        tries: "orders a switch without consents and changes that nobody decided, and drops the true ones",
        make: Make::Replica(|random| Box::new(ChangeForger { drops: random.chance(400) })),
    }
}

struct ChangeForger {
    /// Whether it proposes nothing in place of a pending change, and a change of members in place of a switch.
    drops: bool,
}

impl Adversary for ChangeForger {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> Verdict<Message> {
        let Message::PrePrepare(proposal) = message else { return Verdict::Pass };
        let mut change = proposal.batch.change.clone();
        match &mut change {
            Some(Change::Version(_)) if self.drops => {
                let members = context.knows.membership.members.clone();
                let limits = context.genesis.limits.clone();
                change = Some(Change::Configure(Configure { pending: 1, members, limits }));
            }
            Some(Change::Version(switch)) => {
                switch.consents.retain(|consent| consent.value.replica == context.id);
            }
            Some(Change::Configure(_)) if self.drops => return Verdict::Drop,
            Some(Change::Configure(configure)) => {
                let victim = context.others()[0];
                configure.members.clone_from(&context.knows.membership.members);
                configure.members.retain(|member| member.id != victim);
            }
            Some(Change::Rejoin(_)) | None => return Verdict::Pass,
        }
        let (timestamp, checkpoint) = (proposal.batch.timestamp, proposal.batch.checkpoint);
        let batch = Arc::new(Batch::new(timestamp, checkpoint, change, Vec::new()));
        let it = proposal.vote.statement;
        let vote = context.vote(kind::PRE_PREPARE, it.epoch, it.view, it.sequence, batch.digest());
        Verdict::Instead(vec![Message::PrePrepare(PrePrepare::new(vote, batch))])
    }
}
