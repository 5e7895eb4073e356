//! The spammer of questions.
//!
//! Tries: asks for batches, VIEW-CHANGEs, decided blocks from the very first on, everybody's votes and the newest state,
//! without a pause; suspects every view; and asks to vote again with a new nonce each time, so that epoch follows epoch.
//! Stopped by: bodies are served under a byte rate, one answer in progress per peer; SUSPECTs of f change nothing;
//! accepted Rejoins of one replica are an interval apart in ledger time.

use super::{Adversary, Attack, Make, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_engines::pbft::message::Message;
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::message::Rejoin;
use conclave_protocol::types::{Sequence, View};

pub(super) fn attack() -> Attack {
    Attack {
        name: "fetch-spammer",
        tries: "asks for everything without a pause, suspects every view, rejoins for ever",
        make: Make::Replica(|random| Box::new(FetchSpammer { rejoins: random.chance(300) })),
    }
}

struct FetchSpammer {
    rejoins: bool,
}

impl Adversary for FetchSpammer {
    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        let (epoch, view) = (context.knows.epoch, context.knows.view);
        let decided = context.knows.decided.0;
        for to in context.others() {
            let digest = Digest::from_bytes(context.random.bytes());
            let sequence = Sequence(context.random.below(decided + 8));
            let message = match context.random.below(if self.rejoins { 8 } else { 7 }) {
                0 => Message::FetchBatch { sequence, digest },
                1 => Message::FetchViewChange { name: digest },
                2 => Message::FetchDecided { after: Sequence(0) },
                3 => Message::FetchDecided { after: sequence },
                4 => Message::OwnVotesQuery { token: context.random.draw() },
                5 => Message::Suspect { epoch, view },
                6 => Message::Suspect { epoch, view: View(view.0 + context.random.below(4)) },
                _ => {
                    let replica = context.id;
                    Message::Rejoin(context.sign(Rejoin { epoch, replica, nonce: digest }))
                }
            };
            context.send(to, &message);
            if context.random.chance(200) {
                context.send_transfer(to, &TransferMessage::AskTarget);
            }
            // With an offset it gets a part of one block, and otherwise many whole ones.
            let offset = u64::from(decided.is_multiple_of(4));
            let blocks = TransferMessage::AskBlocks { id: 0, at: Sequence(decided), offset };
            context.send_transfer(to, &blocks);
        }
    }
}
