//! Watches: the changes of keys, complete, in order, and each confirmed by f+1 replicas.

use conclave_client_core::watch::{
    Barrier, StreamId, UNREAD_BYTES_MAX, Update, WatchId, WatchOptions,
};
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::{Event, Revision};
use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Instant;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinHandle;

use crate::call_failure::CallFailure;
use crate::client::Client;
use crate::driver::{Queued, WatchCommand};
use crate::error::ClientError;

/// One watch. Dropping it cancels the watch.
#[derive(Debug)]
pub struct Watcher {
    stream: WatchStream,
    created: Revision,
    /// Set once the watch is compacted.
    compacted: Option<Revision>,
}

/// The changes that one revision made to the keys of a [`Watcher`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Changes {
    /// The revision. A later watch that starts at the next one misses and repeats nothing.
    pub revision: Revision,
    /// The events, in order. The list is empty only in a progress notification, which is sent only if you ask for it.
    pub events: Vec<Arc<Event>>,
}

/// The reason why a [`Watcher`] has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum WatchError {
    /// Its next events are no longer kept. Read the keys again, and watch from the revision after that read.
    #[error("the next changes have been compacted; a watch can start at revision {0} or later")]
    Compacted(Revision),
    /// The client was closed, the replicas reject it, or [the ledger went back](Client::ledger_went_back).
    #[error("the client was closed, the replicas no longer admit it, or the ledger went back")]
    Stopped,
}

/// Adds watches to a [`WatchStream`] and cancels them.
#[derive(Clone, Debug)]
pub struct WatchControl {
    client: Client,
    stream: StreamId,
    /// The number of watches that were added so far.
    added: Arc<AtomicU64>,
}

/// The updates of any number of watches, in one queue. Dropping it cancels them all.
///
/// When about 4 MiB are unread, its watches pause, and later catch up from the replicas' history.
#[derive(Debug)]
pub struct WatchStream {
    control: WatchControl,
    updates: mpsc::UnboundedReceiver<Queued>,
    /// The bytes that were read since the driver was last told.
    read_bytes: u64,
    /// The task that reads what the next update needs to be decrypted. Later updates wait for it.
    decrypting: Option<Decrypting>,
}

/// A task that ends with its stream.
#[derive(Debug)]
struct Decrypting(JoinHandle<Option<Update>>);

/// # Watch
///
/// A watch continues across restarts of replicas, view changes and changes of members. While too few replicas can be reached
/// it waits. It ends if [the ledger goes back](Self::ledger_went_back).
impl Client {
    /// Begins a watch. All watches of a client share its connections, and a thousand cost the replicas as much as one.
    ///
    /// ```no_run
    /// # async fn example(client: conclave_client_lib::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let mut watcher = client.watch(conclave_client_lib::WatchOptions::prefix("ship/")).await?;
    /// loop {
    ///     for event in watcher.next().await?.events {
    ///         println!("{:?} {}", event.kind, event.entry.key.escape_ascii());
    ///     }
    /// }
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`Self::barrier`]. If the start revision is compacted, [`Watcher::next`] reports that.
    pub async fn watch(&self, options: WatchOptions) -> Result<Watcher, CallFailure> {
        Watcher::begin(self.watch_stream(), options).await
    }

    /// As [`Self::watch`], for a client that must add no block. Where replicas may lie, a linearizable barrier adds a block if
    /// the quorum is slow. So this watch uses stale barriers, and may begin in the past.
    #[doc(hidden)]
    pub async fn watch_without_blocks(
        &self,
        options: WatchOptions,
    ) -> Result<Watcher, CallFailure> {
        let may_order = self.genesis().faults().replicas_may_lie();
        let barriers = if may_order { Consistency::Stale } else { Consistency::Linearizable };
        Watcher::begin(self.clone().with_consistency(barriers).open_stream(), options).await
    }

    /// Opens a stream without watches.
    #[doc(hidden)]
    #[must_use]
    pub fn watch_stream(&self) -> (WatchControl, WatchStream) {
        self.clone().with_consistency(Consistency::Linearizable).open_stream()
    }

    /// Opens a stream whose barriers have this client's consistency.
    fn open_stream(&self) -> (WatchControl, WatchStream) {
        static STREAMS: AtomicU64 = AtomicU64::new(0);
        let stream = StreamId(STREAMS.fetch_add(1, Ordering::Relaxed));
        let control = WatchControl { client: self.clone(), stream, added: Arc::default() };
        let (sender, updates) = mpsc::unbounded_channel();
        let client = self.clone();
        let start_barrier = move || drop(tokio::spawn(client.clone().check_watches()));
        control.tell(WatchCommand::Open(stream, sender, Box::new(start_barrier)));
        (control.clone(), WatchStream { control, updates, read_bytes: 0, decrypting: None })
    }

    /// Takes a barrier for the driver, which needs one to tell a quiet store from a feed that is stuck.
    async fn check_watches(self) {
        let command = match self.watch_barrier().await {
            Ok(barrier) => WatchCommand::Barrier(Some(barrier)),
            Err(CallFailure::Client(ClientError::Rejected { .. })) => WatchCommand::Rejected,
            Err(error) => {
                tracing::debug!(%error, "cannot tell whether the watches are current");
                WatchCommand::Barrier(None)
            }
        };
        // The driver may have ended.
        let _ = self.watch_commands().send(command);
    }

    async fn watch_barrier(&self) -> Result<Barrier, CallFailure> {
        let called = Instant::now();
        let tip = self.first_page(&PageQuery::barrier()).await?.tip;
        if self.consistency() == Consistency::Linearizable {
            // The driver may have ended.
            let _ = self.watch_commands().send(WatchCommand::Reached(called, tip));
        }
        Ok(Barrier { revision: tip.revision, floor: tip.compacted })
    }
}

impl Watcher {
    async fn begin(
        (control, stream): (WatchControl, WatchStream),
        options: WatchOptions,
    ) -> Result<Self, CallFailure> {
        let created = control.add(WatchId(0), options).await?;
        Ok(Self { stream, created, compacted: None })
    }

    /// The revision of the store when the watch began. Unless a start revision was given, the watch reports the revisions after
    /// this one.
    #[must_use]
    pub fn revision(&self) -> Revision {
        self.created
    }

    /// Waits for the next revision that changes its keys. Nothing is lost if the future is dropped.
    ///
    /// # Errors
    /// When the watch has ended; every later call fails too.
    pub async fn next(&mut self) -> Result<Changes, WatchError> {
        if let Some(revision) = self.compacted {
            return Err(WatchError::Compacted(revision));
        }
        match self.stream.next().await.ok_or(WatchError::Stopped)? {
            Update::Events { revision, events, .. } => Ok(Changes { revision, events }),
            Update::Progress { revision, .. } => Ok(Changes { revision, events: Vec::new() }),
            Update::Compacted { compact_revision, .. } => {
                self.compacted = Some(compact_revision);
                Err(WatchError::Compacted(compact_revision))
            }
        }
    }

    /// Makes [`Self::next`] return a progress notification after all events of the writes that were final before this call.
    ///
    /// # Errors
    /// As [`Client::barrier`].
    pub async fn request_progress(&self) -> Result<(), CallFailure> {
        self.stream.control.request_progress().await
    }
}

impl WatchControl {
    /// Begins a watch, and returns the revision of the store at that moment. If the future is dropped, the watch may
    /// have begun all the same.
    ///
    /// # Errors
    /// As [`Client::barrier`]. A compacted start revision yields [`Update::Compacted`] instead.
    pub async fn add(
        &self,
        watch: WatchId,
        options: WatchOptions,
    ) -> Result<Revision, CallFailure> {
        let barrier = self.client.watch_barrier().await?;
        let (reply, created) = oneshot::channel();
        self.added.fetch_add(1, Ordering::SeqCst);
        self.tell(WatchCommand::Add { stream: self.stream, watch, options, barrier, reply });
        Ok(created.await.map_err(|_| self.client.why_stopped())?)
    }

    /// Ends a watch. Updates that are already queued are still delivered.
    pub fn cancel(&self, watch: WatchId) {
        self.tell(WatchCommand::Cancel(self.stream, watch));
    }

    /// Asks for an [`Update::Progress`] of the whole stream, which covers the writes that were final before this call.
    /// It waits for watches that catch up or start in the future, and a stream without watches gets none.
    ///
    /// # Errors
    /// As [`Client::barrier`].
    pub async fn request_progress(&self) -> Result<(), CallFailure> {
        let barrier = self.client.watch_barrier().await?;
        self.tell(WatchCommand::RequestProgress(self.stream, barrier.revision));
        Ok(())
    }

    fn tell(&self, command: WatchCommand) {
        // If the client was closed, the stream ends and says so.
        let _ = self.client.watch_commands().send(command);
    }
}

impl WatchStream {
    /// Waits for the next update; `None` once the client is closed, the replicas reject it or the ledger went back.
    /// Nothing is lost if the future is dropped.
    pub async fn next(&mut self) -> Option<Update> {
        poll_fn(|context| self.poll_next(context)).await
    }

    /// As [`Self::next`], for an implementation of `Stream`.
    pub fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Update>> {
        loop {
            if let Some(Decrypting(task)) = &mut self.decrypting {
                let opened = ready!(Pin::new(task).poll(context)).ok().flatten();
                self.decrypting = None;
                if opened.is_none() {
                    // No later update may follow the one that is lost.
                    self.updates = mpsc::unbounded_channel().1;
                }
                return Poll::Ready(opened);
            }
            let Some(mut update) = ready!(self.poll_queue(context)) else {
                return Poll::Ready(None);
            };
            let client = &self.control.client;
            if client.open_update_now(&mut update) {
                return Poll::Ready(Some(update));
            }
            self.decrypting = Some(Decrypting(tokio::spawn(client.clone().open_update(update))));
        }
    }

    /// Takes the next update as the ledger has it.
    fn poll_queue(&mut self, context: &mut Context<'_>) -> Poll<Option<Update>> {
        while let Some(Queued { update, bytes, added }) = ready!(self.updates.poll_recv(context)) {
            let stream = self.control.stream;
            self.read_bytes += bytes;
            if self.read_bytes >= UNREAD_BYTES_MAX / 4 {
                self.control.tell(WatchCommand::Read(stream, std::mem::take(&mut self.read_bytes)));
            }
            // Progress that was queued before a watch was added does not speak for that watch.
            if let Update::Progress { watch: None, revision } = update
                && added != self.control.added.load(Ordering::SeqCst)
            {
                self.control.tell(WatchCommand::RequestProgress(stream, revision));
            } else {
                return Poll::Ready(Some(update));
            }
        }
        Poll::Ready(None)
    }
}

impl Drop for Decrypting {
    fn drop(&mut self) {
        self.0.abort();
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.control.tell(WatchCommand::Close(self.control.stream));
    }
}
