//! A primary that dies at a chosen point of a slot, for scenarios.
//!
//! Tries: dies in the first slot after the one that opens the session: after its PRE-PREPARE, once the batch is
//! prepared, or after its own COMMIT.
//! Stopped by: a batch that may have committed somewhere is prepared at a quorum, and so it is in every V
//! (OSDI'99 §4.4).

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::{ReplicaId, Sequence};

/// The slot in which it dies.
const SLOT: Sequence = Sequence(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum LastMessage {
    PrePrepare,
    Prepare,
    Commit,
}

pub(super) fn controls() -> Vec<Attack> {
    fn dying(after: LastMessage) -> Box<dyn Adversary> {
        Box::new(Dying { after, commits: 0, dead: false })
    }
    vec![
        Attack {
            name: "dies-after-pre-prepare",
            tries: "dies when it has proposed to one replica",
            make: Make::Replica(|_| dying(LastMessage::PrePrepare)),
        },
        Attack {
            name: "dies-after-prepare",
            tries: "dies when all others have prepared its proposal and nobody heard its COMMIT",
            make: Make::Replica(|_| dying(LastMessage::Prepare)),
        },
        Attack {
            name: "dies-after-commit",
            tries: "dies when it has committed to all",
            make: Make::Replica(|_| dying(LastMessage::Commit)),
        },
    ]
}

struct Dying {
    after: LastMessage,
    commits: usize,
    dead: bool,
}

impl Adversary for Dying {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        if self.dead {
            return SendVerdict::Drop;
        }
        match message {
            Message::PrePrepare(it) if it.vote.statement.sequence >= SLOT => {
                self.dead = self.after == LastMessage::PrePrepare;
                SendVerdict::Pass
            }
            Message::Commit(vote) if vote.statement.sequence >= SLOT => {
                self.commits += 1;
                self.dead =
                    self.after == LastMessage::Prepare || self.commits == context.others().len();
                if self.after == LastMessage::Prepare {
                    SendVerdict::Drop
                } else {
                    SendVerdict::Pass
                }
            }
            _ => SendVerdict::Pass,
        }
    }

    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        _: Option<&Message>,
    ) -> bool {
        !self.dead
    }

    fn asked(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: u16,
        _: Option<&conclave_protocol::frames::client_wire::ClientFrame>,
    ) -> bool {
        !self.dead
    }

    fn answering(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: u16,
        _: &conclave_protocol::frames::client_wire::NodeFrame,
    ) -> SendVerdict<conclave_protocol::frames::client_wire::NodeFrame> {
        if self.dead { SendVerdict::Drop } else { SendVerdict::Pass }
    }
}
