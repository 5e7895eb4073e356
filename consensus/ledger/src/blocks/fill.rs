//! Filling in the blocks below a transferred state.
//!
//! The header of the lowest known block contains its parent's hash, which proves the next lower block, so the peer that
//! supplies that block need not be trusted. Blocks are filled in from the certified one downwards. The certified block
//! itself is the first, because only its header came with the state. Filling ends at the ledger's floor.

use super::{
    FirstBlock, LedgerHandle, META_FIRST, epoch_end_key, header, height_key, results, results_key,
};
use crate::rows::{damaged, read};
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::mistake;
use conclave_protocol::decision::Committed;
use conclave_protocol::kv::limits::{ANSWER_BYTES_MAX, BLOCK_ANSWER_BYTES_MAX};
use conclave_protocol::membership::Membership;
use conclave_protocol::message::{Batch, BlockHeader, BlockResult, EpochEnd, results_tree};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{Epoch, Sequence};
use conclave_protocol::wire::{self, FRAME_BYTES_MAX, WireError};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// All of a block, as one ledger supplies it to another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoredBlock {
    /// Its header.
    pub header: BlockHeader,
    /// Its answers, in block order.
    pub results: Vec<BlockResult>,
    /// The decided batch.
    pub batch: Arc<Batch>,
    /// The engine's proof that the batch was decided.
    #[serde(with = "serde_bytes")]
    pub certificate: Vec<u8>,
}

/// The longest encoding of a block, bytes: its answers, the last of which may exceed their cap, its batch, and as much
/// again for digests and lengths as a batch of the smallest requests needs.
pub const BLOCK_BYTES_MAX: usize = BLOCK_ANSWER_BYTES_MAX + ANSWER_BYTES_MAX + 2 * FRAME_BYTES_MAX;

const _: () = assert!(BLOCK_BYTES_MAX <= wire::STORED_BYTES_MAX);

impl StoredBlock {
    /// The canonical encoding.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        wire::encode(self)
    }

    /// Decodes at most [`BLOCK_BYTES_MAX`] bytes.
    ///
    /// # Errors
    /// [`WireError`] when they are more, or no block.
    pub fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        if bytes.len() > BLOCK_BYTES_MAX {
            return Err(WireError::TooLong { length: bytes.len(), limit: BLOCK_BYTES_MAX });
        }
        wire::decode_stored(bytes)
    }

    /// Whether the batch and the results are those that the header names. The header does not cover the commit certificate.
    #[must_use]
    pub fn matches_header(&self) -> bool {
        let requests = self.batch.requests.iter().map(|request| request.digest());
        self.header.batch == self.batch.digest()
            && self.results.iter().map(|result| result.request).eq(requests)
            && results_tree(&self.results).root() == self.header.results_root
    }

    /// The decided batch with its proof, as an engine checks it.
    #[must_use]
    pub fn committed(&self) -> Committed {
        Committed {
            sequence: self.header.height,
            epoch: self.header.epoch,
            batch: self.batch.clone(),
            proof: self.certificate.clone(),
        }
    }
}

/// All of a block of a ledger.
///
/// # Errors
/// When the storage fails, or a part of the block is missing or no encoding.
pub fn stored_block<S: Storage>(
    storage: &S,
    height: Sequence,
) -> Result<StoredBlock, StorageError> {
    let key = height_key(height);
    let missing = |table, what: &str| damaged(table, &key, &format!("the {what} missing"));
    let body = storage.get(Table::Bodies, &key)?;
    let batch = Batch::decode(
        &body.ok_or_else(|| missing(Table::Bodies, "body is"))?,
        wire::FRAME_BYTES_MAX,
    )
    .map_err(|error| damaged(Table::Bodies, &key, &format!("the body is not a batch: {error}")))?;
    let certificate = storage.get(Table::Commits, &key)?;
    Ok(StoredBlock {
        header: header(storage, height)?.ok_or_else(|| missing(Table::Blocks, "header is"))?,
        results: results(storage, height)?.ok_or_else(|| missing(Table::Blocks, "results are"))?,
        batch: Arc::new(batch),
        certificate: certificate.ok_or_else(|| missing(Table::Commits, "commit certificate is"))?,
    })
}

/// After a block is filled in, older blocks that are linked to it are looked for. The search ends after this many
/// blocks, or this many bytes in them.
const REACHED_MAX: (usize, usize) = (1_000, 16 << 20);

/// Why a block is not filled in.
#[derive(Debug, thiserror::Error)]
pub enum FillError {
    /// It is not the one that is missing, or not what its child's header proves.
    #[error("the block is not the one below height {0}")]
    Unproven(Sequence),
    /// The disk failed.
    #[error(transparent)]
    Storage(#[from] StorageError),
}

impl<S: Storage> LedgerHandle<S> {
    /// The members of an epoch, from the proven end of the epoch before; `genesis` has those of the first epoch. `None`
    /// while that end is not stored here.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn members_of(
        &self,
        epoch: Epoch,
        genesis: &Membership,
    ) -> Result<Option<Membership>, StorageError> {
        let Some(before) = epoch.0.checked_sub(1).filter(|_| epoch != genesis.epoch) else {
            return Ok(Some(genesis.clone()));
        };
        let key = epoch_end_key(Epoch(before));
        let end: Option<EpochEnd> = read(self.storage(), Table::Checkpoints, &key)?;
        Ok(end.map(|end| end.next))
    }

    /// All of a block, where the ledger has all of it.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn block(&self, height: Sequence) -> Result<Option<StoredBlock>, StorageError> {
        let Some(results) = results(self.storage(), height)? else { return Ok(None) };
        let Some(committed) = self.decided(height.minus(1), 1, usize::MAX)?.pop() else {
            return Ok(None);
        };
        let Some(header) = self.header(height)?.filter(|_| committed.sequence == height) else {
            return Ok(None);
        };
        let (batch, certificate) = (committed.batch, committed.proof);
        Ok(Some(StoredBlock { header, results, batch, certificate }))
    }

    /// A block's header, if the replica can vouch for it. Blocks below a gap are not linked to the transferred state:
    /// if the state before was damaged, their results are wrong, and no checkpoint has shown that.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn linked_header(&self, height: Sequence) -> Result<Option<BlockHeader>, StorageError> {
        // The gap is read first, because filling replaces a wrong header and closes the gap above it at once.
        let first: Option<FirstBlock> = read(self.storage(), Table::Meta, META_FIRST)?;
        if first.is_some_and(|first| height < first.lowest) && !mistake!("attests-below-a-gap") {
            return Ok(None);
        }
        self.header(height)
    }

    /// The height of the block that [`Self::fill`] takes next; `None` when none is missing.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn missing(&self) -> Result<Option<Sequence>, StorageError> {
        let first: Option<FirstBlock> = read(self.storage(), Table::Meta, META_FIRST)?;
        let Some(first) = first else { return Ok(None) };
        let has_body = self.storage().get(Table::Bodies, &height_key(first.lowest))?.is_some();
        Ok(Some(if has_body { first.lowest.minus(1) } else { first.lowest }))
    }

    /// Stores the next missing block. Only one caller at a time. The caller must check the block's commit certificate,
    /// which the hash chain does not cover.
    ///
    /// # Errors
    /// [`FillError::Unproven`] when `block` is not the next missing one; then nothing is written.
    pub fn fill(&self, block: &StoredBlock) -> Result<(), FillError> {
        let first: Option<FirstBlock> = read(self.storage(), Table::Meta, META_FIRST)?;
        let (Some(mut first), Some(height)) = (first, self.missing()?) else {
            return Err(FillError::Unproven(Sequence(1)));
        };
        let Some(lowest) = self.header(first.lowest)? else {
            return Err(FillError::Unproven(first.lowest));
        };
        let expected = if height == first.lowest { lowest.hash() } else { lowest.parent };
        let StoredBlock { header: filled, results, batch, certificate } = block;
        if filled.height != height || filled.hash() != expected || !block.matches_header() {
            return Err(FillError::Unproven(height.next()));
        }
        let mut write = WriteBatch::default();
        write.put(Table::Blocks, height_key(height), wire::encode(filled));
        write.put(Table::Blocks, results_key(height), wire::encode(results));
        write.put(Table::Bodies, height_key(height), batch.bytes());
        write.put(Table::Commits, height_key(height), certificate.clone());
        first.lowest = self.reached_below(filled)?;
        let durability = if first.lowest == self.floor()? {
            write.delete(Table::Meta, META_FIRST);
            // The replica now reports a complete ledger, so operators may export it, or delete another copy.
            Durability::Synced
        } else {
            write.put(Table::Meta, META_FIRST, wire::encode(&first));
            Durability::Buffered
        };
        self.storage().write(write, durability)?;
        Ok(())
    }

    /// The lowest block that is linked to this one by hashes, through blocks that were here before the transfer. There
    /// may be millions of them, and nothing is executed meanwhile. So the search ends at `REACHED_MAX`, and the next
    /// block is asked for as if it were missing.
    fn reached_below(&self, filled: &BlockHeader) -> Result<Sequence, StorageError> {
        let mut lowest = filled.clone();
        let (mut blocks, mut bytes) = (0, 0);
        // Also ends at the floor and at the first gap.
        while blocks < REACHED_MAX.0
            && bytes < REACHED_MAX.1
            && let Some(below) = header(self.storage(), lowest.height.minus(1))?
            && below.hash() == lowest.parent
            && let Some(body) = self.storage().get(Table::Bodies, &height_key(below.height))?
        {
            lowest = below;
            blocks += 1;
            bytes += body.len();
        }
        Ok(lowest.height)
    }
}
