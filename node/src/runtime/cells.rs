//! The replica and the executor, each in a cell with its queue: any thread may lock a free cell and run a step in it.
//!
//! Waking another thread and waiting for it costs two context switches, which is more than most steps of the replica
//! cost. So if the replica's thread sleeps, the thread that delivers an event may run the engine itself
//! ([`ReplicaCell::step_in`]). Under load the replica's thread is awake and takes many events at once. One lock covers
//! a step and its effects, so their order does not depend on the thread.
//!
//! If such a step decides a small block and the executor's thread sleeps, the same thread executes the block. If that
//! thread is the transport's, the step's journal write waits until the thread has sent all it has to send. Then the
//! thread makes the write itself, if the journal's thread sleeps, too ([`ReplicaCell::before_sleep`]). The protocol by
//! which threads wake each other is that of [`crate::waking`].

use super::executor_thread::{ExecutorThread, Task};
use super::inbox::{Inbox, InboxSource};
use super::replica_thread::ReplicaThread;
use crate::journal::{JournalHelp, JournalThread};
use conclave_consensus::host::ReplicaEvent;
use conclave_engines::engine::Engine;
use std::cell::Cell;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::time::{Duration, Instant};

thread_local! {
    /// Whether this thread calls [`ReplicaCell::before_sleep`].
    static HELPS_BEFORE_SLEEP: Cell<bool> = const { Cell::new(false) };
}

/// Decides which thread runs the replica's next step: its own, or the one that delivers an event.
pub(crate) struct ReplicaCell<E: Engine> {
    inbox: Arc<Inbox<ReplicaEvent<E::Message>>>,
    /// `None` before its thread starts and after it ends.
    replica: Mutex<Option<ReplicaThread<E>>>,
    executor: Arc<ExecutorCell<E::Message>>,
    /// Set once the journal's thread runs.
    journal: OnceLock<JournalHelp>,
    /// Events since the transport's thread last slept, counted while a journal write is left to it.
    since_sleep: AtomicUsize,
}

/// The longest the executor's thread sleeps; nothing depends on it.
const IDLE: Duration = Duration::from_secs(3600);

/// Steps that another thread runs for one event before it leaves the rest to the replica's own thread.
const STEPS_MAX: usize = 2;

/// Events that may come while a journal write is left to the transport's thread; then the journal's thread makes it.
/// Each event takes some 50 µs, and its records go into the same write.
const EVENTS_MAX: usize = 16;

impl<E: Engine + 'static> ReplicaCell<E> {
    /// A cell that has no replica yet; events wait in the queue.
    pub(crate) fn new(
        inbox: Arc<Inbox<ReplicaEvent<E::Message>>>,
        executor: Arc<ExecutorCell<E::Message>>,
    ) -> Self {
        let (journal, since_sleep) = (OnceLock::new(), AtomicUsize::new(0));
        Self { inbox, replica: Mutex::new(None), executor, journal, since_sleep }
    }

    /// Runs on the replica's own thread until the replica is told to stop.
    pub(crate) fn run(&self, mut replica: ReplicaThread<E>) -> JournalThread {
        replica.begin();
        *self.replica() = Some(replica);
        let mut next_tick = Instant::now();
        loop {
            let open = self.inbox.wait(next_tick.saturating_duration_since(Instant::now()));
            self.wait_for_journal();
            let mut place = self.replica();
            let Some(replica) = place.as_mut() else { unreachable!("only its thread takes it") };
            let now = Instant::now();
            let tick = now >= next_tick;
            let goes_on = replica.step(tick);
            if tick {
                // One tick after a pause, never a burst.
                next_tick = now + replica.tick_interval(now);
            }
            // A write may be left to the transport's thread, which may not have slept since.
            self.wake_journal();
            if !(goes_on && open)
                && let Some(replica) = place.take()
            {
                return replica.end();
            }
        }
    }

    /// Sets the handle by which this cell helps the journal's thread, once that thread runs.
    pub(crate) fn set_journal(&self, journal: JournalHelp) {
        let _ = self.journal.set(journal);
    }

    /// The queue.
    pub(crate) fn inbox(&self) -> &Inbox<ReplicaEvent<E::Message>> {
        &self.inbox
    }

    /// Locks the replica.
    ///
    /// # Panics
    /// If a thread panicked within a step: the state may be half changed, and no thread may go on with it.
    fn replica(&self) -> MutexGuard<'_, Option<ReplicaThread<E>>> {
        self.replica.lock().expect("no step panics")
    }

    /// Delivers an event, and runs the step on this thread if the replica's own thread sleeps. False when the source's
    /// share of the queue is full or the queue is closed.
    #[must_use]
    pub(crate) fn step_in(
        &self,
        source: InboxSource,
        bytes: usize,
        event: ReplicaEvent<E::Message>,
    ) -> bool {
        self.wake_journal_if_overdue();
        match self.inbox.push_silently(source, bytes, event) {
            Err(_) => return false,
            Ok(false) => return true,
            Ok(true) => {}
        }
        self.steps();
        if !HELPS_BEFORE_SLEEP.get() {
            self.wake_journal();
        }
        true
    }

    /// Called by the transport's thread before it sleeps, when it has sent all it has to send. Makes the small journal
    /// write that a step left to it, and runs the step for which this write is needed.
    pub(crate) fn before_sleep(&self) {
        HELPS_BEFORE_SLEEP.set(true);
        self.since_sleep.store(0, Ordering::Relaxed);
        let Some(journal) = self.journal.get() else { return };
        let mut sleeps = false;
        let written = journal.write(|number| {
            let written = ReplicaEvent::Written(number);
            sleeps = self.inbox.push_silently(InboxSource::Internal, 0, written).unwrap_or(false);
        });
        if written && sleeps {
            self.steps();
        }
        self.wake_journal();
    }

    /// Wakes the journal's thread if the transport's thread is so busy that it has not made the write left to it.
    fn wake_journal_if_overdue(&self) {
        let waits = self.journal.get().is_some_and(JournalHelp::is_wanted);
        if waits && self.since_sleep.fetch_add(1, Ordering::Relaxed) >= EVENTS_MAX {
            self.since_sleep.store(0, Ordering::Relaxed);
            self.wake_journal();
        }
    }

    /// Sleeps while the disk is far behind. No thread does a step meanwhile.
    pub(crate) fn wait_for_journal(&self) {
        if let Some(journal) = self.journal.get() {
            journal.wait_for_room();
        }
    }

    /// Wakes the journal's thread if a write still waits.
    pub(crate) fn wake_journal(&self) {
        if let Some(journal) = self.journal.get() {
            journal.wake_for_more();
        }
    }

    /// Runs steps while the replica's thread sleeps. That thread takes the events that come meanwhile, or that are more
    /// than one step takes.
    fn steps(&self) {
        for _ in 0..STEPS_MAX {
            if let Ok(mut replica) = self.replica.try_lock()
                && let Some(replica) = replica.as_mut()
            {
                replica.help();
            }
            // A block that was executed here is an event for the replica, which needs another step.
            if !self.executor.help() {
                break;
            }
        }
        self.inbox.wake_for_more();
    }
}

/// Decides which thread runs the executor's next task: its own, or the one whose step decided a small block.
pub(crate) struct ExecutorCell<M> {
    inbox: Arc<Inbox<Task>>,
    /// `None` before its thread starts and after it ends.
    executor: Mutex<Option<ExecutorThread<M>>>,
}

impl<M: Send + 'static> ExecutorCell<M> {
    /// A cell that has no executor yet; tasks wait in the queue.
    pub(crate) fn new(inbox: Arc<Inbox<Task>>) -> Self {
        Self { inbox, executor: Mutex::new(None) }
    }

    /// Runs on the executor's own thread until the executor is told to stop, or fails.
    pub(crate) fn run(&self, mut executor: ExecutorThread<M>) {
        if !executor.begin() {
            return;
        }
        *self.executor() = Some(executor);
        let mut taken = Vec::new();
        while self.inbox.wait(IDLE) {
            let mut place = self.executor();
            // `None`: another thread ran a task here, failed and reported it.
            let Some(executor) = place.as_mut() else { return };
            if !executor.step(&mut taken) {
                *place = None;
                return;
            }
        }
    }

    /// Locks the executor.
    ///
    /// # Panics
    /// If a thread panicked within a task: the ledger may be half written, and no thread may go on with it.
    fn executor(&self) -> MutexGuard<'_, Option<ExecutorThread<M>>> {
        self.executor.lock().expect("no task panics")
    }

    /// Executes small blocks if the executor's thread sleeps, and leaves the rest to that thread. Returns whether any
    /// block was executed.
    fn help(&self) -> bool {
        let mut executed = false;
        if self.inbox.is_left_alone()
            && let Ok(mut place) = self.executor.try_lock()
            && let Some(executor) = place.as_mut()
        {
            match executor.help() {
                Some(some) => executed = some,
                // The failure is reported. The executor's thread finds the cell empty and ends.
                None => *place = None,
            }
        }
        self.inbox.wake_for_more();
        executed
    }
}
