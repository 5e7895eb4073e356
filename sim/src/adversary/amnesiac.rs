//! The amnesiac: a replica that is put back to an old copy of its disks, again and again.
//!
//! Tries: signs a second time in a slot, because the old copy of its journal, or of its journal and ledger, lacks its
//! first vote.
//! Stopped by: before its first vote a replica asks the others for its own newest votes, and if its journal does not
//! account for one of them, it rejoins. Two votes that it signs all the same are evidence, and those of f replicas are
//! harmless.

use super::{Adversary, Attack, Make, TraitorContext};

pub(super) fn attack() -> Attack {
    Attack {
        name: "amnesiac",
        tries: "is put back to old disks, again and again, and votes anew",
        make: Make::Replica(|random| {
            let (both, next_ms) = (random.chance(500), random.between(20, 300));
            Box::new(Amnesiac { both, next_ms, copied: false })
        }),
    }
}

struct Amnesiac {
    both: bool,
    next_ms: u64,
    copied: bool,
}

impl Adversary for Amnesiac {
    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if context.now_ms < self.next_ms {
            return;
        }
        if self.copied {
            context.restore_disks(self.both);
        } else {
            context.copy_disks();
        }
        self.copied = !self.copied;
        self.next_ms = context.now_ms + context.random.between(50, 900);
    }
}
