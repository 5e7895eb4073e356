//! Builds the proofs of single rows of a certified state.

use super::checkpoint::StateAt;
use crate::state_trie;
use conclave_protocol::registry_keys::EVENT_PREFIXES;
use conclave_protocol::state_proof::{RowName, RowProof};
use conclave_protocol::table::{StorageError, Table};
use serde_bytes::ByteBuf;

impl StateAt {
    /// Reads a row and its proof.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn prove_row(&self, name: &RowName) -> Result<RowProof, StorageError> {
        self.prove_at(name.locate())
    }

    /// Reads the row with the prefixes of all applications' events, which has no [`RowName`], and its proof.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn prove_event_prefixes(&self) -> Result<RowProof, StorageError> {
        self.prove_at((Table::Registry, EVENT_PREFIXES.to_vec()))
    }

    fn prove_at(&self, (table, key): (Table, Vec<u8>)) -> Result<RowProof, StorageError> {
        let value = self.tables.get(table, &key)?.map(ByteBuf::from);
        Ok(RowProof { value, nodes: state_trie::prove(&*self.trie, table, &key)? })
    }
}
