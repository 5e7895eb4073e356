//! Makes the bytes of a snapshot, a chunk at a time, so that its caller sets the pace.

use super::format;
use crate::blocks::{self, LedgerHandle, StateAt, StoredBlock, epoch_end_key};
use crate::executor::Replay;
use crate::rows::damaged;
use crate::state_machine::StateMachine;
use crate::storage::Storage;
use conclave_protocol::message::EpochEnd;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Epoch;
use std::io::{self, Read};
use std::ops::ControlFlow;

/// A chunk ends with the record with which it reaches this size. It is small in tests, so that a file has many. Bytes.
const CHUNK_BYTES: usize = if cfg!(test) { 300 } else { 1 << 20 };

/// The tables of a snapshot, in the order of the file.
const TABLES: [Table; 5] =
    [Table::Trie, Table::Store, Table::Sessions, Table::Registry, Table::Coordination];

/// The bytes of a snapshot, in chunks of about 1 MiB. It hashes no row: [`read`](super::read) tells whether the storage
/// held the certified state. After an error the chunks so far are no snapshot.
pub struct SnapshotWriter<S> {
    ledger: LedgerHandle<S>,
    target: TransferTarget,
    state: StateAt,
    /// The record of the block, if the file has one. It is read at once, since a ledger may drop old blocks.
    block: Vec<u8>,
    next: Cursor,
}

/// Where the next chunk begins.
enum Cursor {
    Beginning,
    EpochEnd(Epoch),
    /// An index into [`TABLES`], and a key.
    Table(usize, Vec<u8>),
    End,
}

impl<S: Storage> SnapshotWriter<S> {
    /// Begins a snapshot of a state that this ledger has pinned.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn new(
        ledger: LedgerHandle<S>,
        target: TransferTarget,
        state: StateAt,
    ) -> Result<Self, StorageError> {
        // Without signatures an engine needs the proof that the ledger keeps of the block, as after a transfer.
        let needs_block = !ledger.faults().replicas_may_lie();
        let block = needs_block
            .then(|| blocks::stored_block(ledger.storage(), target.height()))
            .transpose()?;
        Ok(Self::with_block(ledger, target, state, block.as_ref()))
    }

    /// As [`Self::new`], for a storage that keeps no blocks.
    fn with_block(
        ledger: LedgerHandle<S>,
        target: TransferTarget,
        state: StateAt,
        stored: Option<&StoredBlock>,
    ) -> Self {
        let mut block = Vec::new();
        if let Some(stored) = stored.filter(|_| !ledger.faults().replicas_may_lie()) {
            format::put_value(&mut block, stored);
        }
        Self { ledger, target, state, block, next: Cursor::Beginning }
    }

    /// The state that is written.
    #[must_use]
    pub fn target(&self) -> &TransferTarget {
        &self.target
    }

    /// Appends the records at a cursor, and returns the cursor after them.
    fn write(&mut self, at: Cursor, chunk: &mut Vec<u8>) -> Result<Cursor, StorageError> {
        Ok(match at {
            Cursor::Beginning => {
                chunk.extend(format::beginning());
                format::put_value(chunk, &self.target);
                Cursor::EpochEnd(Epoch(0))
            }
            Cursor::EpochEnd(epoch) if epoch < self.target.header.next_epoch => {
                format::put_value(chunk, &self.epoch_end(epoch)?);
                Cursor::EpochEnd(epoch.next())
            }
            Cursor::EpochEnd(_) => {
                chunk.append(&mut self.block);
                Cursor::Table(0, Vec::new())
            }
            Cursor::Table(index, from) => match self.write_table(TABLES[index], &from, chunk)? {
                Some(key) => Cursor::Table(index, key),
                None if index + 1 < TABLES.len() => Cursor::Table(index + 1, Vec::new()),
                None => Cursor::End,
            },
            Cursor::End => Cursor::End,
        })
    }

    /// The end of an epoch. If the state's own block is that end, it has the state's certificate.
    fn epoch_end(&self, epoch: Epoch) -> Result<EpochEnd, StorageError> {
        let key = epoch_end_key(epoch);
        let mut end: EpochEnd = crate::rows::read(self.ledger.storage(), Table::Checkpoints, &key)?
            .ok_or_else(|| damaged(Table::Checkpoints, &key, "the end is missing"))?;
        if end.header == self.target.header {
            end.certificate = self.target.certificate.clone();
        }
        Ok(end)
    }

    /// Appends a table's entries until the chunk is full. Returns the first key that is left.
    fn write_table(
        &self,
        table: Table,
        from: &[u8],
        chunk: &mut Vec<u8>,
    ) -> Result<Option<Vec<u8>>, StorageError> {
        let reader = if table == Table::Trie { &self.state.trie } else { &self.state.tables };
        let mut left = None;
        reader.visit(table, from, None, &mut |key, value| {
            if chunk.len() >= CHUNK_BYTES {
                left = Some(key.to_vec());
                return ControlFlow::Break(());
            }
            if table == Table::Trie {
                format::put(chunk, &[value]);
            } else {
                format::put_row(chunk, table, key, value);
            }
            ControlFlow::Continue(())
        })?;
        Ok(left)
    }
}

impl<S: Storage> Iterator for SnapshotWriter<S> {
    type Item = Result<Vec<u8>, StorageError>;

    fn next(&mut self) -> Option<Self::Item> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES + CHUNK_BYTES / 8);
        while chunk.len() < CHUNK_BYTES && !matches!(self.next, Cursor::End) {
            let at = std::mem::replace(&mut self.next, Cursor::End);
            match self.write(at, &mut chunk) {
                Ok(next) => self.next = next,
                Err(error) => return Some(Err(error)),
            }
        }
        (!chunk.is_empty()).then_some(Ok(chunk))
    }
}

/// The chunks of a snapshot of a replay's present state, whose certificate must have been checked by executing its block, or by beginning
/// there. Where replicas sign nothing, a snapshot also needs that block.
///
/// # Errors
/// When the storage fails.
pub fn of_replay<S: Storage, M: StateMachine>(
    replay: &Replay<S, M>,
    target: TransferTarget,
    block: Option<&StoredBlock>,
) -> Result<impl Iterator<Item = Result<Vec<u8>, StorageError>> + use<S, M>, StorageError> {
    let (ledger, state) = replay.present()?;
    Ok(SnapshotWriter::with_block(ledger, target, state, block))
}

/// Reads the bytes of chunks one after the other. An error of theirs becomes the source of an [`io::Error`].
pub struct Chunks<I> {
    chunk: io::Cursor<Vec<u8>>,
    rest: I,
}

impl<I> Chunks<I> {
    /// Begins before the first chunk.
    pub fn new(chunks: I) -> Self {
        Self { chunk: io::Cursor::default(), rest: chunks }
    }
}

impl<I, E> Read for Chunks<I>
where
    I: Iterator<Item = Result<Vec<u8>, E>>,
    E: std::error::Error + Send + Sync + 'static,
{
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.chunk.position() == self.chunk.get_ref().len() as u64 {
            let next = self.rest.next().transpose().map_err(io::Error::other)?;
            self.chunk = io::Cursor::new(next.unwrap_or_default());
        }
        self.chunk.read(buffer)
    }
}
