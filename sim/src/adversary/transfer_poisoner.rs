//! The poisoner of state transfers.
//!
//! Tries: serves chunks and older blocks with a changed byte, in another order, from another answer or without end,
//! names old and forged targets, says that it has nothing, or stops answering shortly before the end.
//! Stopped by: a target is a quorum's certificate, never one peer's claim; each node of the state trie is checked
//! against the hash in its parent before it is staged, and each older block against its commit certificate and the hash
//! in the block above it; a peer that does not answer is not asked any more.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::ReplicaId;

#[derive(Clone, Copy)]
enum Poison {
    Byte,
    Order,
    Mixed,
    Endless,
    Old,
    Forged,
    Nothing,
    Stalls,
}

pub(super) fn attack() -> Attack {
    Attack {
        name: "transfer-poisoner",
        tries: "serves false, old, mixed or endless state, or stops before the end",
        make: Make::Replica(|random| {
            let poisons = [
                Poison::Byte,
                Poison::Order,
                Poison::Mixed,
                Poison::Endless,
                Poison::Old,
                Poison::Forged,
                Poison::Nothing,
                Poison::Stalls,
            ];
            let poison = *random.pick(&poisons);
            let patience = random.between(1, 6);
            let far = patience.is_multiple_of(2);
            Box::new(TransferPoisoner { poison, far, patience, served: 0, last: None, old: None })
        }),
    }
}

struct TransferPoisoner {
    poison: Poison,
    /// Forges a target that is above all others.
    far: bool,
    /// Chunks that it serves correctly before it stops answering.
    patience: u64,
    served: u64,
    /// The last true chunk of its honest half.
    last: Option<TransferMessage>,
    /// The first target that it ever named.
    old: Option<Box<TransferTarget>>,
}

impl TransferPoisoner {
    fn target(
        &mut self,
        context: &TraitorContext<'_>,
        mut target: Box<TransferTarget>,
    ) -> TransferMessage {
        let old = self.old.get_or_insert_with(|| target.clone()).clone();
        match self.poison {
            Poison::Old => TransferMessage::Target(Some(old)),
            Poison::Forged => {
                // The target names a height that nobody has, or the true state after a block that never existed.
                if self.far {
                    target.header.height = target.header.height.plus(8);
                    target.certificate.checkpoint.height = target.header.height;
                } else {
                    target.header.timestamp = target.header.timestamp.plus(1);
                }
                target.certificate.checkpoint.header = target.header.hash();
                let checkpoint = target.certificate.checkpoint.clone();
                let vote =
                    conclave_protocol::message::CheckpointVote { checkpoint, replica: context.id };
                let own = context.sign(vote).signature;
                for (_, signature) in &mut target.certificate.signatures {
                    *signature = own;
                }
                TransferMessage::Target(Some(target))
            }
            _ => TransferMessage::Target(Some(target)),
        }
    }

    fn chunk(&mut self, message: &TransferMessage) -> SendVerdict<TransferMessage> {
        self.served += 1;
        let before = self.last.replace(message.clone());
        let TransferMessage::Chunk { id, items } = message else { return SendVerdict::Pass };
        let (id, mut items) = (*id, items.clone());
        match self.poison {
            Poison::Byte => {
                // In turn: bytes that are no node, another node than the one asked for, and good nodes with false
                // values.
                for item in &mut items {
                    if let Some(node) = &mut item.node {
                        let last = node.len().saturating_sub(1);
                        match (self.served % 3, node.first_mut()) {
                            (0, Some(first)) => *first ^= 1,
                            (1, Some(_)) => node[last] ^= 1,
                            _ => {}
                        }
                    }
                    for (_, value) in item.values.iter_mut().filter(|_| self.served % 3 == 2) {
                        value.push(0);
                    }
                }
            }
            Poison::Order => items.reverse(),
            Poison::Mixed => {
                if let Some(TransferMessage::Chunk { items: others, .. }) = before {
                    items = others;
                }
            }
            Poison::Endless => {
                for item in &mut items {
                    if let Some(node) = &mut item.node {
                        node.resize(20_000, 7);
                    }
                }
                let chunk = TransferMessage::Chunk { id, items };
                return SendVerdict::Instead(vec![chunk.clone(), chunk]);
            }
            Poison::Nothing => {
                return SendVerdict::Instead(vec![TransferMessage::Unavailable { id }]);
            }
            Poison::Stalls if self.served > self.patience => return SendVerdict::Drop,
            Poison::Stalls | Poison::Old | Poison::Forged => {}
        }
        SendVerdict::Instead(vec![TransferMessage::Chunk { id, items }])
    }
}

impl TransferPoisoner {
    /// Spoils a reply with subtrees or rows.
    fn bulk(
        &mut self,
        context: &mut TraitorContext<'_>,
        id: u64,
        message: &TransferMessage,
    ) -> SendVerdict<TransferMessage> {
        self.served += 1;
        let before = self.last.replace(message.clone());
        let mut reply = match (self.poison, before) {
            (Poison::Mixed, Some(TransferMessage::Subtrees { subtrees, .. })) => {
                TransferMessage::Subtrees { id, subtrees }
            }
            (Poison::Mixed, Some(TransferMessage::Rows { values, .. })) => {
                TransferMessage::Rows { id, values }
            }
            _ => message.clone(),
        };
        let parts = match &mut reply {
            TransferMessage::Subtrees { subtrees, .. } if !subtrees.is_empty() => {
                let at = context.random.index(subtrees.len());
                &mut subtrees[at]
            }
            TransferMessage::Rows { values, .. } => values,
            _ => return SendVerdict::Pass,
        };
        match self.poison {
            Poison::Byte if parts.is_empty() => parts.push(vec![0].into()),
            Poison::Byte => {
                let at = context.random.index(parts.len());
                match parts[at].last_mut() {
                    Some(last) => *last ^= 1,
                    None => parts[at].push(0),
                }
            }
            Poison::Order => parts.reverse(),
            Poison::Endless => parts.extend(parts.clone()),
            Poison::Nothing => reply = TransferMessage::Unavailable { id },
            Poison::Stalls if self.served > self.patience => return SendVerdict::Drop,
            Poison::Stalls | Poison::Mixed | Poison::Old | Poison::Forged => {}
        }
        SendVerdict::Instead(vec![reply])
    }

    fn blocks(
        &mut self,
        context: &mut TraitorContext<'_>,
        message: &TransferMessage,
    ) -> SendVerdict<TransferMessage> {
        self.served += 1;
        let TransferMessage::Blocks { id, blocks } = message else { return SendVerdict::Pass };
        let (id, mut blocks) = (*id, blocks.clone());
        // Another adversary of this traitor may have left nothing to spoil.
        if blocks.is_empty() || blocks.iter().any(|block| block.is_empty()) {
            return SendVerdict::Pass;
        }
        match self.poison {
            Poison::Byte => {
                // The byte may be in the header, the batch, the results or the certificate.
                let at = context.random.index(blocks.len());
                let block = &mut blocks[at];
                let byte = context.random.index(block.len());
                block[byte] ^= 1;
            }
            Poison::Order => blocks.reverse(),
            Poison::Mixed => blocks.rotate_left(1),
            Poison::Endless => blocks.extend(blocks.clone()),
            Poison::Nothing => {
                return SendVerdict::Instead(vec![TransferMessage::Unavailable { id }]);
            }
            Poison::Stalls if self.served > self.patience => return SendVerdict::Drop,
            Poison::Stalls | Poison::Old | Poison::Forged => {}
        }
        SendVerdict::Instead(vec![TransferMessage::Blocks { id, blocks }])
    }
}

impl Adversary for TransferPoisoner {
    fn transferring(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &TransferMessage,
    ) -> SendVerdict<TransferMessage> {
        match message {
            TransferMessage::Target(Some(target)) => {
                SendVerdict::Instead(vec![self.target(context, target.clone())])
            }
            TransferMessage::Chunk { .. } => self.chunk(message),
            TransferMessage::Subtrees { id, .. } | TransferMessage::Rows { id, .. } => {
                self.bulk(context, *id, message)
            }
            TransferMessage::Blocks { .. } => self.blocks(context, message),
            _ => SendVerdict::Pass,
        }
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        // Send a chunk that nobody asked for.
        if let Some(chunk) = self.last.clone()
            && context.random.chance(20)
        {
            let others = context.others();
            let to = *context.random.pick(&others);
            context.send_transfer(to, &chunk);
        }
    }
}
