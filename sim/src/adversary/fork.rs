//! A scripted fork, for scenarios and negative controls: it shows what liars can do when there are too many of them.
//!
//! Tries: the primary proposes different batches for one slot to replicas of even and of odd number, and sends each
//! side a COMMIT for its batch; an accomplice, if there is one, gets both batches and votes for both.
//! Stopped by: with at most f liars, quorums intersect in a correct replica, which votes once. With f+1 nothing stops
//! it, and the checkers have to report it; so this is no attack of [`super::all`].

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::kind;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{ReplicaId, Timestamp};
use std::sync::Arc;

/// The replica that leads the fork.
const LEADER: ReplicaId = ReplicaId(0);
/// The replica that votes for both sides. In a cluster of four each of the other two is one side.
const ACCOMPLICE: ReplicaId = ReplicaId(1);

/// Delay of the accomplice's first COMMITs, milliseconds, so that the correct replicas exchange evidence before the
/// fork.
const COMMIT_AFTER_MS: u64 = 60;
/// Delay from those to the accomplice's COMMITs for the other side, and from these to the leader's, which decide.
/// Milliseconds.
const BETWEEN_MS: u64 = 10;

pub(super) fn controls() -> Vec<Attack> {
    vec![
        Attack {
            name: "fork",
            tries: "shows even and odd replicas different batches and commits to both",
            make: Make::Replica(|_| Box::new(Fork { told: Vec::new() })),
        },
        Attack {
            name: "fork-accomplice",
            tries: "votes for whatever the leader of the fork shows",
            make: Make::Replica(|_| Box::new(Accomplice)),
        },
    ]
}

/// COMMITs that are remembered as sent.
const TOLD_MAX: usize = 256;

struct Fork {
    told: Vec<(ReplicaId, Statement)>,
}

impl Fork {
    fn show(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        of: &PrePrepare,
        odd: bool,
    ) -> Message {
        let time = (of.batch.timestamp.0 | 1) - u64::from(!odd);
        let requests = of.batch.requests.clone();
        let batch = Arc::new(Batch::new(Timestamp(time), of.batch.checkpoint, None, requests));
        let Statement { epoch, view, sequence, .. } = of.vote.statement;
        let digest = batch.digest();
        let vote = context.vote(kind::PRE_PREPARE, epoch, view, sequence, digest);
        if !self.told.contains(&(to, vote.statement)) && self.told.len() < TOLD_MAX {
            self.told.push((to, vote.statement));
            let commit = context.vote(kind::COMMIT, epoch, view, sequence, digest);
            // With three replicas any two are a quorum, and there is no accomplice to wait for.
            let alone = context.others().len() == 2;
            let after = if alone { 0 } else { COMMIT_AFTER_MS + 2 * BETWEEN_MS };
            context.send_later(to, &Message::Commit(commit), after);
        }
        Message::PrePrepare(PrePrepare::new(vote, batch))
    }
}

impl Adversary for Fork {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::PrePrepare(proposal) if to == ACCOMPLICE && context.others().len() > 2 => {
                let both = [false, true].map(|odd| self.show(context, to, proposal, odd));
                SendVerdict::Instead(both.to_vec())
            }
            Message::PrePrepare(proposal) => {
                let odd = !to.0.is_multiple_of(2);
                SendVerdict::Instead(vec![self.show(context, to, proposal, odd)])
            }
            Message::Prepare(_) | Message::Commit(_) => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }

    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        !warns(message)
    }
}

/// Whether a correct replica says in this message that it was lied to, which would make a liar's honest half leave the
/// view.
fn warns(message: Option<&Message>) -> bool {
    matches!(message, Some(Message::Suspect { .. } | Message::Proposed(_)))
}

struct Accomplice;

impl Adversary for Accomplice {
    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        let Some(Message::PrePrepare(proposal)) = message else { return !warns(message) };
        if from != LEADER {
            return true;
        }
        let Statement { epoch, view, sequence, digest } = proposal.vote.statement;
        let odd = !proposal.batch.timestamp.0.is_multiple_of(2);
        let prepare = Message::Prepare(context.vote(kind::PREPARE, epoch, view, sequence, digest));
        let commit = Message::Commit(context.vote(kind::COMMIT, epoch, view, sequence, digest));
        for to in context.others() {
            let side = to.0.is_multiple_of(2) != odd;
            if to == LEADER {
                continue;
            }
            if side {
                context.send(to, &prepare);
            }
            let after = COMMIT_AFTER_MS + if side { 0 } else { BETWEEN_MS };
            context.send_later(to, &commit, after);
        }
        false
    }

    fn sending(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::Prepare(_) | Message::Commit(_) => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }
}
