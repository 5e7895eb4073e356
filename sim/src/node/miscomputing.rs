//! A replica that computes another state than its peers, and the rebuilding of its ledger.

use super::Node;
use crate::disk::LedgerDisk;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use conclave_ledger::blocks::StateAt;
use conclave_ledger::executor::{RebuildError, Replay};
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::state_trie::{DirtyLeaf, update};
use conclave_ledger::storage::{Durability, Storage as _};
use conclave_protocol::state_trie;
use conclave_protocol::table::Table;
use conclave_protocol::transfer_target::TransferTarget;
use std::sync::Arc;

/// A key that no client uses.
const STRAY_KEY: &[u8] = b"written by a wrong build";

impl<E: Simulated> Node<E> {
    /// Whether it runs, and its ledger is disputed.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        self.process.as_ref().is_some_and(|process| process.reader.is_disputed())
    }

    /// Gives all its later checkpoints a wrong state root. Results stay right, so that clients can still be checked. The
    /// process has to be down.
    pub(crate) fn miscompute(&mut self) {
        let leaf = (
            state_trie::path(Table::Store, STRAY_KEY),
            DirtyLeaf::new(Table::Store, STRAY_KEY, Some(b"")),
        );
        let trie = self.ledger.snapshot().and_then(|now| update(&*now, [leaf]));
        self.miscomputes =
            trie.and_then(|(_, nodes)| self.ledger.write(nodes, Durability::Synced)).is_ok();
        self.flipped |= self.miscomputes;
    }

    /// Replaces its ledger as `conclave-node ledger rebuild` does. The process has to be down.
    pub(crate) fn rebuild(&mut self, fabric: &Fabric) -> Result<(), RebuildError> {
        self.miscomputes = false;
        let new = match self.rebuilt(fabric, None) {
            // A ledger that began at a transferred state may lack its early blocks. The operator then adds `--snapshot`.
            Err(RebuildError::NoStart { .. }) => self.rebuilt(fabric, fabric.backups.newest()),
            result => result,
        }?;
        (self.ledger, self.flipped) = (Arc::new(new.copy()), false);
        Ok(())
    }

    fn rebuilt(
        &self,
        fabric: &Fabric,
        snapshot: Option<(&TransferTarget, &StateAt)>,
    ) -> Result<Arc<LedgerDisk>, RebuildError> {
        let new = Arc::new(LedgerDisk::new(Arc::clone(&self.durable)));
        let replay = Replay::keeping_blocks(Arc::clone(&new), KeyValueStore, &fabric.genesis);
        let mut replay =
            replay.expect("an empty disk opens").with_applications(fabric.program(self.id));
        if let Some((target, state)) = snapshot {
            assert!(replay.begin_at(target, &*state.tables)?, "a sound replica has saved it");
        }
        replay.rebuild(&*self.ledger, &mut |_, _| ())?;
        new.sync()?;
        Ok(new)
    }
}
