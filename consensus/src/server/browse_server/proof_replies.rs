//! Replies to the queries for rows of the certified state, and for runs of headers.

use super::{BrowseServer, STEP_BYTES};
use conclave_crypto::mistake;
use conclave_ledger::storage::Storage;
use conclave_protocol::frames::browse_wire::{HEADERS_PER_PAGE, ROWS_MAX, Reply, Unavailable};
use conclave_protocol::registry_keys::client_key;
use conclave_protocol::state_proof::{RowName, StateProof};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, Sequence};

/// The reads that the proof of one row takes in a large state.
const STEPS_PER_ROW: usize = 8;

impl<S: Storage> BrowseServer<S> {
    pub(super) fn prove(
        &mut self,
        asker: Option<&ClientId>,
        names: &[RowName],
        least: Sequence,
    ) -> Result<Reply, StorageError> {
        // Two values might not fit a frame.
        let values = names.iter().filter(|name| matches!(name, RowName::Store(_))).count();
        if names.len() > ROWS_MAX || values > 1 || (values == 1 && !self.reads_store(asker)?) {
            return Ok(Reply::Unavailable(Unavailable::Refused));
        }
        let certified = self.ledger.certified_state().filter(|(it, _)| it.height() >= least);
        let Some((checkpoint, state)) = certified else {
            return Ok(Reply::Unavailable(Unavailable::Uncertified));
        };
        let mut rows = Vec::new();
        for name in names {
            let row = state.prove_row(name)?;
            self.work_bytes +=
                STEPS_PER_ROW * STEP_BYTES + row.value.as_ref().map_or(0, |it| it.len());
            rows.push(row);
        }
        Ok(Reply::Prove(Box::new(StateProof { checkpoint, rows })))
    }

    /// Whether this is the key of a client, and not that of an owner.
    fn reads_store(&self, asker: Option<&ClientId>) -> Result<bool, StorageError> {
        let Some(key) = asker.map(client_key) else { return Ok(false) };
        let is_client = self.ledger.storage().get(Table::Registry, &key)?.is_some();
        Ok(is_client || mistake!("value-proven-to-an-owner"))
    }

    pub(super) fn headers(&mut self, highest: Sequence, limit: u32) -> Result<Reply, StorageError> {
        let mut headers = Vec::new();
        for height in (1..=highest.0).rev().take(limit.min(HEADERS_PER_PAGE) as usize) {
            self.work_bytes += STEP_BYTES;
            let Some(header) = self.ledger.header(Sequence(height))? else { break };
            headers.push(header);
        }
        if headers.is_empty() {
            return self.lacks(highest).map(Reply::Unavailable);
        }
        Ok(Reply::Headers(headers))
    }
}
