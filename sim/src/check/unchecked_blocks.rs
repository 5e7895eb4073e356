//! The blocks that a replica executed on a damaged ledger and never compared with a checkpoint.
//!
//! A replica notices silent damage at its next checkpoint, and sets aside the blocks that differ. If it falls behind
//! first and installs a later state, that state is right, but proves nothing about the replica's last blocks. They stay
//! below the gap, with the results that the damage caused, until filling reaches and replaces them. If the peers have
//! pruned, it never does. So these blocks, and no others, may differ in a replica that is sound again.

use super::Fact;
use conclave_crypto::digest::Digest;
use std::collections::{BTreeMap, BTreeSet};

/// The hashes of such blocks, by replica.
#[derive(Clone, Debug, Default)]
pub struct UncheckedBlocks {
    /// Those above the last installed state. A checkpoint may still show that they differ.
    recent: BTreeMap<u16, BTreeSet<Digest>>,
    below_a_state: BTreeMap<u16, BTreeSet<Digest>>,
    /// The blocks that were executed on sound ledgers.
    right: BTreeSet<Digest>,
}

impl UncheckedBlocks {
    /// Whether this replica installed a state above this block without having checked it.
    #[must_use]
    pub fn contains(&self, replica: u16, hash: Digest) -> bool {
        self.below_a_state.get(&replica).is_some_and(|hashes| hashes.contains(&hash))
    }

    /// Whether it did so with a block that no sound ledger has.
    #[must_use]
    pub(crate) fn has_wrong(&self, replica: u16) -> bool {
        self.below_a_state.get(&replica).is_some_and(|hashes| !hashes.is_subset(&self.right))
    }

    /// Notes a fact, while the ledgers of these replicas are damaged.
    pub(super) fn follow(&mut self, fact: &Fact<'_>, damaged: &BTreeSet<u16>) {
        match *fact {
            Fact::Executed { replica, executed } if damaged.contains(&replica) => {
                self.recent.entry(replica).or_default().insert(executed.hash);
            }
            Fact::Executed { executed, .. } => {
                self.right.insert(executed.hash);
            }
            Fact::Diverged { replica, .. } => drop(self.recent.remove(&replica)),
            Fact::Installed { replica, .. } => self.on_installed(replica),
            _ => {}
        }
    }

    pub(super) fn on_installed(&mut self, replica: u16) {
        if let Some(hashes) = self.recent.remove(&replica) {
            self.below_a_state.entry(replica).or_default().extend(hashes);
        }
    }
}
