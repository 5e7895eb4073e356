//! Under bulk load the ledger flushes instead of logging, since such a load fills the memtables between two syncs anyway.
//! While RocksDB's log is off, a kill loses as much as a power loss: everything after the last flush.
//!
//! | rule | without it |
//! |---|---|
//! | Every flush is atomic and covers all tables. | The tip survives without its rows, and the next root is wrong. |
//! | After an unlogged write, nothing is logged until a flush has covered it. | RocksDB replays a block onto an older state. |
//! | While the log is off, a sync is a flush. | The journals are truncated, and a crash takes acknowledged writes. |

use crate::planted::mistake;
use conclave_protocol::table::StorageError;
use parking_lot::Mutex;

/// The log is turned off after so many bytes without a sync, and on after less than half of that between two syncs.
pub(super) const BULK_BYTES: usize = if cfg!(test) { 1 << 20 } else { 16 << 20 };

type Done = Result<(), StorageError>;

/// Whether a ledger's writes are logged. Its lock covers each write, so that none is made in a mode that has ended.
#[derive(Default)]
pub(super) struct Logging(Mutex<LoggingState>);

#[derive(Default)]
struct LoggingState {
    is_off: bool,
    unsynced_bytes: usize,
    /// Whether anything was written since [`Logging::resume_if_idle`] last looked.
    is_busy: bool,
}

impl Logging {
    pub(super) fn is_off(&self) -> bool {
        self.0.lock().is_off
    }

    /// Makes a write of so many bytes, and tells it whether to use the log.
    pub(super) fn write(&self, bytes: usize, write: impl FnOnce(bool) -> Done) -> Done {
        let mut state = self.0.lock();
        state.unsynced_bytes += bytes;
        state.is_off |= state.unsynced_bytes > BULK_BYTES;
        state.is_busy = true;
        write(!state.is_off)
    }

    /// Makes all earlier writes durable, in one of these ways. Writers wait only if the log is turned on.
    pub(super) fn sync(
        &self,
        sync_log: impl FnOnce() -> Done,
        flush: impl FnOnce() -> Done,
    ) -> Done {
        let mut state = self.0.lock();
        let (is_off, bytes) = (state.is_off, std::mem::take(&mut state.unsynced_bytes));
        if is_off && bytes < BULK_BYTES / 2 {
            return state.resume(flush);
        }
        drop(state);
        if is_off && !mistake("sync-without-flush") { flush() } else { sync_log() }
    }

    /// Turns the log on if nothing was written since the last call.
    pub(super) fn resume_if_idle(&self, flush: impl FnOnce() -> Done) -> Done {
        let mut state = self.0.lock();
        let was_busy = std::mem::take(&mut state.is_busy);
        if state.is_off && !was_busy { state.resume(flush) } else { Ok(()) }
    }
}

impl LoggingState {
    fn resume(&mut self, flush: impl FnOnce() -> Done) -> Done {
        if !mistake("log-resumes-without-flush") {
            flush()?;
        }
        *self = Self::default();
        Ok(())
    }
}
