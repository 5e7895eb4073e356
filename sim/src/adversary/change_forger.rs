//! The forger of changes: a primary that orders changes which nobody decided, and none that somebody did.
//!
//! Tries: in place of a switch it proposes one with its own consent alone, or a change of members. In place of a pending change it proposes
//! one that removes a correct voter, or nothing at all, so that its own removal is never ordered.
//! Stopped by: backups check the consents before they vote, execution compares a change with the pending ones, and a
//! pending change has a timer as a request has.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::message::{Batch, BatchChange, Configure};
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
    ) -> SendVerdict<Message> {
        let Message::PrePrepare(proposal) = message else { return SendVerdict::Pass };
        let mut change = proposal.batch.change.clone();
        match &mut change {
            Some(BatchChange::Version(_)) if self.drops => {
                let members = context.knows.membership.members.clone();
                let limits = context.genesis.limits.clone();
                change = Some(BatchChange::Configure(Configure { pending: 1, members, limits }));
            }
            Some(BatchChange::Version(switch)) => {
                switch.consents.retain(|consent| consent.value.replica == context.id);
            }
            Some(BatchChange::Configure(_)) if self.drops => return SendVerdict::Drop,
            Some(BatchChange::Configure(configure)) => {
                let victim = context.others()[0];
                configure.members.clone_from(&context.knows.membership.members);
                configure.members.retain(|member| member.id != victim);
            }
            Some(BatchChange::Rejoin(_)) | None => return SendVerdict::Pass,
        }
        let (timestamp, checkpoint) = (proposal.batch.timestamp, proposal.batch.checkpoint);
        let batch = Arc::new(Batch::new(timestamp, checkpoint, change, Vec::new()));
        let it = proposal.vote.statement;
        let vote = context.vote(kind::PRE_PREPARE, it.epoch, it.view, it.sequence, batch.digest());
        SendVerdict::Instead(vec![Message::PrePrepare(PrePrepare::new(vote, batch))])
    }
}
