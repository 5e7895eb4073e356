//! The interface between the ledger and the state machine that it replicates.
//!
//! A state machine is deterministic: the same state, context and operations yield the same writes
//! and the same bytes on every replica, refusals included. It reads and writes through a
//! [`StateView`], so that a block becomes visible as a whole.

use crate::budget::Budget;
use crate::recording::Recording;
use crate::storage::TableReader;
use conclave_protocol::membership::{ClientEntry, Limits};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{Sequence, Timestamp};

/// The facts about its block, its client and the cluster that a transaction may use.
#[derive(Debug, Clone)]
pub struct Context<'a> {
    /// The block's height; the revision of what the transaction writes.
    pub height: Sequence,
    /// The block's time.
    pub timestamp: Timestamp,
    /// The client that sent the transaction, with its role and prefix.
    pub client: &'a ClientEntry,
    /// The cluster's limits.
    pub limits: &'a Limits,
    /// Bytes that the block's answers may still take. A transaction that reads more is refused.
    pub answer_bytes_max: usize,
}

/// The state that a transaction reads and writes: the storage with the block's earlier writes applied.
pub trait StateView: TableReader {
    /// Sets (`Some`) or removes (`None`) a key.
    fn set(&mut self, table: Table, key: Vec<u8>, value: Option<Vec<u8>>);

    /// Takes the changes of one revision for the changelog. A [`Writer`](crate::kv::Writer) calls this.
    fn record(&mut self, _revision: Recording) {}

    /// The bytes of replaced rows that the block has kept for the changelog so far.
    fn replaced_bytes(&self) -> usize {
        0
    }
}

/// The state machine that the ledger replicates.
pub trait StateMachine: Send + Sync + 'static {
    /// Executes one transaction and returns the answer in the state machine's own encoding. A refusal is an answer too
    /// and must leave the view as it was. From cluster version 3 on there is a budget, to which the work is charged.
    ///
    /// # Errors
    /// Only when the storage fails.
    fn execute(
        &self,
        view: &mut dyn StateView,
        context: &Context<'_>,
        operations: &[u8],
        budget: Option<&mut Budget>,
    ) -> Result<Vec<u8>, StorageError>;

    /// Amends the results of a block's transactions, in order, once all of them have run; from cluster version 2 on. A
    /// result keeps its length.
    fn finish_block(&self, _height: Sequence, _transactions: &mut [FinishedTransaction<'_>]) {}
}

/// A transaction that has run.
#[derive(Debug)]
pub struct FinishedTransaction<'a> {
    /// Its operations.
    pub operations: &'a [u8],
    /// Its result.
    pub result: &'a mut Vec<u8>,
}
