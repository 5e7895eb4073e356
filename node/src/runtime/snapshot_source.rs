//! The newest certified state of a running replica, from which its operator saves snapshots.
//!
//! The rows are read by whichever thread asks for the next chunk.

use crate::storage::RocksStorage;
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::snapshot_file::SnapshotWriter;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use parking_lot::Mutex;
use std::sync::{Arc, Weak};

/// The source of snapshots during one run; `None` after its end.
pub(crate) struct SnapshotSource(Mutex<Option<SnapshotSourceState>>);

struct SnapshotSourceState {
    ledger: LedgerHandle<RocksStorage>,
    /// The snapshots that are being read, at most one for each HTTP connection.
    streams: Vec<Weak<SnapshotStream>>,
}

/// One snapshot. It pins its state until it is dropped or the run ends.
#[derive(Default)]
pub(crate) struct SnapshotStream(Mutex<Option<SnapshotWriter<RocksStorage>>>);

impl SnapshotSource {
    pub(crate) fn new(ledger: LedgerHandle<RocksStorage>) -> Self {
        Self(Mutex::new(Some(SnapshotSourceState { ledger, streams: Vec::new() })))
    }

    /// The height of the newest state.
    pub(crate) fn height(&self) -> Option<Sequence> {
        self.0.lock().as_ref()?.ledger.certified_state().map(|(target, _)| target.height())
    }

    /// Begins a snapshot of the newest state, if there is one. Reads the disk.
    pub(crate) fn begin(&self) -> Result<Option<Arc<SnapshotStream>>, StorageError> {
        let stream = Arc::new(SnapshotStream::default());
        // Held from before the stream is listed, so that `close` cannot pass it while it is still empty.
        let mut writer = stream.0.lock();
        let found = self.0.lock().as_mut().and_then(|source| {
            source.streams.retain(|stream| stream.strong_count() > 0);
            source.streams.push(Arc::downgrade(&stream));
            Some((source.ledger.clone(), source.ledger.certified_state()?))
        });
        let Some((ledger, (target, state))) = found else { return Ok(None) };
        *writer = Some(SnapshotWriter::new(ledger, target, state)?);
        drop(writer);
        Ok(Some(stream))
    }

    /// Ends all snapshots and releases the ledger, which the next run of this process has to open again.
    pub(crate) fn close(&self) {
        let streams = self.0.lock().take().map(|source| source.streams).unwrap_or_default();
        for stream in streams.iter().filter_map(Weak::upgrade) {
            *stream.0.lock() = None;
        }
    }
}

impl SnapshotStream {
    /// The next chunk; `None` after the last one, and after the end of the run. Reads the disk.
    pub(crate) fn next_chunk(&self) -> Option<Result<Vec<u8>, StorageError>> {
        self.0.lock().as_mut()?.next()
    }
}
