//! The lone server: it alone holds the newest checkpoint's certificate, names it to everybody, and serves its state to
//! nobody.
//!
//! Tries: withholds its CHECKPOINTs and all certificates of stable checkpoints, so that only it has a quorum's votes
//! for the newest one. It names that state, or the oldest that it knows, to every replica, asked or not, serves a few
//! parts of it, and then falls silent, says for ever that it is busy, or sends one part at a time, each as late as the
//! replica still waits for it. So it keeps one replica from its state, and with it the cluster from its checkpoints.
//! Stopped by: a replica takes a target only from a peer that it asked for one; a target that no peer serves is held
//! against the peer that named it; an older target, which all others serve, remains good enough; a peer that is busy for
//! long does not count as one that will serve; and a target whose parts come from at most f peers is given up in time.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::ReplicaId;

/// It waits at most this long before it sends a part.
const LONGEST_MS: u64 = 25_000;

pub(super) fn attack() -> Attack {
    Attack {
        name: "lone-server",
        tries: "names states that it alone can prove, and serves none to its end",
        make: Make::Replica(|random| {
            let (old, patience) = (random.chance(400), random.between(0, 3));
            let manner = match random.between(0, 9) {
                0..=2 => Manner::Busy,
                3..=5 => Manner::Drips { after_ms: random.between(500, 1_200) },
                _ => Manner::Silent,
            };
            Box::new(LoneServer { old, patience, manner, first: None, newest: None })
        }),
    }
}

/// How it answers once it has served enough.
enum Manner {
    Silent,
    Busy,
    /// One part after so many milliseconds, which grow as the asker learns that this peer is slow.
    Drips {
        after_ms: u64,
    },
}

struct LoneServer {
    /// Names the first target that it ever knew.
    old: bool,
    /// Parts that it serves.
    patience: u64,
    manner: Manner,
    first: Option<Box<TransferTarget>>,
    newest: Option<Box<TransferTarget>>,
}

impl LoneServer {
    fn named(&self) -> Option<TransferMessage> {
        let target = if self.old { &self.first } else { &self.newest };
        target.clone().map(|target| TransferMessage::Target(Some(target)))
    }
}

impl Adversary for LoneServer {
    fn sending(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match message {
            Message::Checkpoint(_) | Message::Stable(_) => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }

    fn transferring(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &TransferMessage,
    ) -> SendVerdict<TransferMessage> {
        match message {
            TransferMessage::Target(Some(target)) => {
                self.first.get_or_insert_with(|| target.clone());
                self.newest = Some(target.clone());
                SendVerdict::Instead(self.named().into_iter().collect())
            }
            TransferMessage::Chunk { .. }
            | TransferMessage::Subtrees { .. }
            | TransferMessage::Rows { .. }
                if self.patience > 0 =>
            {
                self.patience -= 1;
                SendVerdict::Pass
            }
            TransferMessage::Chunk { id, .. }
            | TransferMessage::Subtrees { id, .. }
            | TransferMessage::Rows { id, .. }
            | TransferMessage::Unavailable { id }
            | TransferMessage::Busy { id } => match (&mut self.manner, message) {
                (Manner::Busy, _) => SendVerdict::Instead(vec![TransferMessage::Busy { id: *id }]),
                (Manner::Drips { after_ms }, TransferMessage::Chunk { items, .. }) => {
                    let items = items.iter().take(1).cloned().collect();
                    let part = TransferMessage::Chunk { id: *id, items };
                    context.send_transfer_later(to, &part, *after_ms);
                    *after_ms = (*after_ms * 3 / 2).min(LONGEST_MS);
                    SendVerdict::Drop
                }
                (Manner::Silent | Manner::Drips { .. }, _) => SendVerdict::Drop,
            },
            _ => SendVerdict::Pass,
        }
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if let Some(named) = self.named() {
            for to in context.others() {
                context.send_transfer(to, &named);
            }
        }
    }
}
