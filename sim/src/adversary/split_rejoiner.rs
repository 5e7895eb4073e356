//! The split rejoiner: once the liars have rejoined, each shows its next Rejoin to another part of the cluster.
//!
//! Tries: backups refuse a repeated Rejoin if they would have proposed another one. So each part refuses the proposals
//! of the others, and since a primary proposes nothing above a change, no view orders a request.
//! Stopped by: backups refuse a Rejoin only in the first views of an epoch.

use super::{Adversary, Attack, Make, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_engines::pbft::message::Message;
use conclave_protocol::message::Rejoin;

pub(super) fn attack() -> Attack {
    Attack {
        name: "split-rejoiner",
        tries: "shows each liar's Rejoin to another part of the cluster",
        make: Make::Replica(|_| Box::new(SplitRejoiner { next_ms: 0 })),
    }
}

struct SplitRejoiner {
    next_ms: u64,
}

impl Adversary for SplitRejoiner {
    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if context.now_ms < self.next_ms {
            return;
        }
        self.next_ms = context.now_ms + 50;
        let (epoch, replica) = (context.knows.epoch, context.id);
        let (liars, part) = (context.liars.len(), context.liars.range(..replica.0).count());
        // A first Rejoin is never refused, so each liar spends an epoch on one that everybody sees.
        let splits = epoch.0 >= liars as u64;
        let rejoin = Message::Rejoin(context.sign(Rejoin { epoch, replica, nonce: Digest::ZERO }));
        for to in context.others() {
            if !splits || usize::from(to.0) % liars == part {
                context.send(to, &rejoin);
            }
        }
    }
}
