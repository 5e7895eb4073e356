//! Connects the core's watches to the driver's callers.

use conclave_client_core::watch::{Barrier, StreamId, Update, WatchAction, WatchId, WatchOptions};
use conclave_protocol::frames::page_wire::Tip;
use conclave_protocol::kv::call::Revision;
use std::collections::BTreeMap;
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};
use tracing::warn;

use super::Driver;

/// Starts a barrier, whose end comes as a [`WatchCommand`].
pub(crate) type StartBarrier = Box<dyn Fn() + Send>;

/// A message about watches to the driver. Their channel has no bound, because a destructor cannot wait for one.
pub(crate) enum WatchCommand {
    Open(StreamId, mpsc::UnboundedSender<Queued>, StartBarrier),
    Add {
        stream: StreamId,
        watch: WatchId,
        options: WatchOptions,
        barrier: Barrier,
        reply: oneshot::Sender<Revision>,
    },
    Cancel(StreamId, WatchId),
    RequestProgress(StreamId, Revision),
    /// Updates of this size were read.
    Read(StreamId, u64),
    Close(StreamId),
    /// A linearizable barrier that began at this time has found this state.
    Reached(Instant, Tip),
    /// The barrier that the driver started has ended; `None` if it failed.
    Barrier(Option<Barrier>),
    /// It failed because the replicas reject this client, which ends all streams.
    Rejected,
}

/// An update in the queue of its stream. The core bounds that queue.
#[derive(Debug)]
pub(crate) struct Queued {
    pub(crate) update: Update,
    pub(crate) bytes: u64,
    /// The number of watches that were added to the stream before it.
    pub(crate) added: u64,
}

/// The driver's part in watching.
pub(super) struct Watching {
    pub(super) commands: mpsc::UnboundedReceiver<WatchCommand>,
    sender: mpsc::UnboundedSender<WatchCommand>,
    readers: BTreeMap<StreamId, Reader>,
}

struct Reader {
    updates: mpsc::UnboundedSender<Queued>,
    start_barrier: StartBarrier,
    added: u64,
}

impl Watching {
    pub(super) fn new() -> Self {
        let (sender, commands) = mpsc::unbounded_channel();
        Self { commands, sender, readers: BTreeMap::new() }
    }
}

impl Driver {
    pub(crate) fn watch_commands(&self) -> mpsc::UnboundedSender<WatchCommand> {
        self.watching.sender.clone()
    }

    pub(super) fn on_watch_command(&mut self, command: WatchCommand) {
        // An update is stamped when it is queued, so earlier ones have to be queued before a watch is added.
        if matches!(command, WatchCommand::Add { .. }) {
            self.carry_out();
        }
        let now_ms = self.now_ms();
        let (watches, readers) = (self.core.watches(), &mut self.watching.readers);
        match command {
            WatchCommand::Open(stream, updates, start_barrier) => {
                readers.insert(stream, Reader { updates, start_barrier, added: 0 });
            }
            WatchCommand::Add { stream, watch, options, barrier, reply } => {
                if let Some(reader) = readers.get_mut(&stream).filter(|_| self.halted.is_none()) {
                    reader.added += 1;
                    // A caller that gave up has dropped its end.
                    let _ = reply.send(watches.add(stream, watch, options, barrier, now_ms));
                }
            }
            WatchCommand::Cancel(stream, watch) => watches.cancel(stream, watch),
            WatchCommand::RequestProgress(stream, revision) => {
                watches.request_progress(stream, revision);
            }
            WatchCommand::Read(stream, bytes) => watches.on_read(stream, bytes, now_ms),
            WatchCommand::Close(stream) => {
                readers.remove(&stream);
                watches.close(stream);
            }
            WatchCommand::Reached(called, tip) => self.core.on_barrier(self.ms_at(called), tip),
            WatchCommand::Barrier(barrier) => watches.on_barrier(barrier, now_ms),
            WatchCommand::Rejected => self.end_streams(),
        }
    }

    /// Ends all streams with their watches.
    pub(super) fn end_streams(&mut self) {
        let now_ms = self.now_ms();
        let (watches, readers) = (self.core.watches(), &mut self.watching.readers);
        std::mem::take(readers).into_keys().for_each(|stream| watches.close(stream));
        watches.on_barrier(None, now_ms);
    }

    pub(super) fn on_watch_action(&mut self, action: WatchAction) {
        match action {
            WatchAction::Send(id, request) => self.queue(id, &request.encode(), None),
            WatchAction::Barrier => {
                let now_ms = self.now_ms();
                match self.watching.readers.values().next() {
                    Some(reader) => (reader.start_barrier)(),
                    None => self.core.watches().on_barrier(None, now_ms),
                }
            }
            WatchAction::Deliver { stream, update, bytes } => {
                if let Some(Reader { updates, added, .. }) = self.watching.readers.get(&stream) {
                    // A stream that was dropped is about to be closed.
                    let _ = updates.send(Queued { update, bytes, added: *added });
                }
            }
            WatchAction::Contradicted(id) => {
                warn!(replica = id.0, "omitted, invented or altered an event");
            }
        }
    }
}
