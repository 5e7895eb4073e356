//! Copying a certified state into a snapshot, in small steps beside execution.

use super::{COPIES, COPIES_END, META_SNAPSHOT, OwnSnapshot, copy_key, delete_copies, row_key};
use crate::blocks::StateAt;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{Node, Position, leaf_digest, root_digest, value_digest};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::wire;
use std::ops::ControlFlow;

/// Every so many steps the copy is synced. One large sync at its end would stall the journal, which shares the disk.
const STEPS_PER_SYNC: u64 = 8;

/// The tables of a state, in the order of their numbers.
const TABLES: [Table; 5] =
    [Table::Store, Table::Sessions, Table::Registry, Table::Trie, Table::Coordination];

/// A snapshot that is being saved. If the process ends first, the next attempt deletes its rows.
pub struct Saving {
    target: TransferTarget,
    state: StateAt,
    /// The position in [`TABLES`] and the key at which the copy goes on.
    next: (usize, Vec<u8>),
    steps: u64,
    bytes: u64,
    balance: Balance,
}

/// The result of one step.
#[derive(Debug, PartialEq, Eq)]
pub enum SavingStep {
    /// Further steps have to follow.
    More,
    /// The snapshot is durable, and has replaced the one before.
    Saved(Box<OwnSnapshot>),
    /// The rows do not have the certified root. The caller must [abandon](Saving::abandon) the copy.
    Damaged,
}

impl Saving {
    /// Begins to copy a state that is higher than the ledger's snapshot.
    pub fn begin(
        ledger: &impl Storage,
        (target, state): (TransferTarget, StateAt),
    ) -> Result<Self, StorageError> {
        Self::abandon(ledger)?;
        Ok(Self {
            target,
            state,
            next: (0, Vec::new()),
            steps: 0,
            bytes: 0,
            balance: Balance::default(),
        })
    }

    /// Deletes the rows of copies that are not complete.
    pub fn abandon(ledger: &impl Storage) -> Result<(), StorageError> {
        let own = OwnSnapshot::of(ledger)?;
        let from = own.map_or_else(|| COPIES.to_vec(), |own| copy_key(own.height().next()));
        if ledger.scan(Table::Staging, &from, None, 1)?.is_empty() {
            return Ok(());
        }
        delete_copies(ledger, WriteBatch::default(), (&from, COPIES_END), Durability::Buffered)
    }

    /// Copies about `step_bytes`, or completes the snapshot.
    pub fn step(
        &mut self,
        ledger: &impl Storage,
        step_bytes: usize,
    ) -> Result<SavingStep, StorageError> {
        let Some(table) = TABLES.get(self.next.0).copied() else { return self.complete(ledger) };
        let source = if table == Table::Trie { &self.state.trie } else { &self.state.tables };
        let (mut write, mut bytes, mut rest) = (WriteBatch::default(), 0, None);
        source.visit(table, &self.next.1, None, &mut |key, value| {
            if bytes >= step_bytes {
                rest = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            bytes += key.len() + value.len();
            self.balance.enter(table, key, value);
            write.put(Table::Staging, row_key(self.target.height(), table as u8, key), value);
            ControlFlow::Continue(())
        })?;
        self.next = rest.map_or((self.next.0 + 1, Vec::new()), |key| (self.next.0, key));
        self.bytes += bytes as u64;
        self.steps += 1;
        let syncs = self.steps.is_multiple_of(STEPS_PER_SYNC);
        ledger.write(write, if syncs { Durability::Synced } else { Durability::Buffered })?;
        Ok(SavingStep::More)
    }

    /// Replaces the earlier snapshot by this one, in one write.
    fn complete(&self, ledger: &impl Storage) -> Result<SavingStep, StorageError> {
        if self.balance.root() != Some(self.target.state_root()) {
            return Ok(SavingStep::Damaged);
        }
        let own = OwnSnapshot { target: self.target.clone(), bytes: self.bytes };
        let mut write = WriteBatch::default();
        write.put(Table::Meta, META_SNAPSHOT, wire::encode(&own));
        delete_copies(ledger, write, (COPIES, &copy_key(own.height())), Durability::Synced)?;
        Ok(SavingStep::Saved(Box::new(own)))
    }
}

/// Finds a damaged row or node in one pass and in constant memory, before the blocks that could rebuild it are pruned.
///
/// Each hash below the top of a whole trie occurs twice: a row or node has it, and a node above names it. So the XOR of
/// all of them is zero. That is enough against a faulty disk; peers check each part against the root themselves.
#[derive(Default)]
struct Balance {
    sum: [u8; 32],
    root: Option<Digest>,
}

impl Balance {
    fn enter(&mut self, table: Table, key: &[u8], value: &[u8]) {
        if table != Table::Trie {
            return self.add(&leaf_digest(table as u8, key, &value_digest(value)));
        }
        // The hashes that an unreadable node should have named are left without their partners.
        let Ok(node) = Node::decode(value) else { return };
        match &node {
            Node::Inner(inner) => inner.children.iter().flatten().for_each(|it| self.add(&it.hash)),
            Node::Page(leaves) => leaves.iter().for_each(|leaf| self.add(&leaf.digest)),
        }
        if self.root.is_none() && key == Position::default().key() {
            self.root = Some(root_digest(Some(node.summary())));
        } else {
            self.add(&node.summary().hash);
        }
    }

    fn add(&mut self, hash: &Digest) {
        self.sum.iter_mut().zip(hash.as_bytes()).for_each(|(sum, byte)| *sum ^= byte);
    }

    /// The root of all that was entered, if that is a whole trie with its rows.
    fn root(&self) -> Option<Digest> {
        self.root.filter(|_| self.sum == [0; 32])
    }
}
