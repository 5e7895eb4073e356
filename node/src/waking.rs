//! A queue whose owner, a thread, sleeps while it is empty. Any thread may do the owner's work meanwhile.
//!
//! Waking a thread and waiting for it costs two context switches, which is more than most pieces of work cost. So a
//! thread that adds something may leave the owner asleep and do the work itself. Which thread has to act depends on the
//! state:
//!
//! | the owner | the queue is | who has to act |
//! |---|---|---|
//! | awake | empty or not | the owner, which looks at the queue before it sleeps |
//! | asleep | empty | nobody |
//! | asleep | not empty | the thread that added silently: it takes what waits, and calls [`Waking::wake_for_more`] |
//!
//! `asleep` is cleared under the lock by the thread that is about to wake the owner, so that no other thread wakes it,
//! too. A test runs this file under many interleavings of threads (`node/tests/interleavings.rs`).

use super::sync::{Condvar, Mutex, MutexGuard, PoisonError};
use std::ops::{Deref, DerefMut};
use std::time::{Duration, Instant};

/// The content of a queue, for which its owner waits.
pub(crate) trait WorkQueue {
    /// Whether there is nothing to do.
    fn is_empty(&self) -> bool;
}

/// The queue and whether its owner sleeps.
pub(crate) struct Waking<Q> {
    state: Mutex<WakingState<Q>>,
    ready: Condvar,
    /// Wakes the threads that wait until something is taken from the queue.
    taken: Condvar,
}

struct WakingState<Q> {
    queue: Q,
    asleep: bool,
    closed: bool,
}

/// The queue, locked.
pub(crate) struct Locked<'a, Q>(MutexGuard<'a, WakingState<Q>>);

impl<Q> Deref for Locked<'_, Q> {
    type Target = Q;

    fn deref(&self) -> &Q {
        &self.0.queue
    }
}

impl<Q> DerefMut for Locked<'_, Q> {
    fn deref_mut(&mut self) -> &mut Q {
        &mut self.0.queue
    }
}

impl<Q: WorkQueue> Waking<Q> {
    pub(crate) fn new(queue: Q) -> Self {
        let state = WakingState { queue, asleep: false, closed: false };
        Self { state: Mutex::new(state), ready: Condvar::new(), taken: Condvar::new() }
    }

    fn state(&self) -> MutexGuard<'_, WakingState<Q>> {
        // A queue stays whole under a panic of another thread: every change is one push or pop.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The queue, to look at and to take from.
    pub(crate) fn lock(&self) -> Locked<'_, Q> {
        Locked(self.state())
    }

    /// Adds an item, and wakes the owner.
    ///
    /// # Errors
    /// The item, where `add` gives it back or the queue is closed.
    pub(crate) fn add<T>(
        &self,
        item: T,
        add: impl FnOnce(&mut Q, T) -> Result<(), T>,
    ) -> Result<(), T> {
        let mut state = self.put(item, add)?;
        let wake = std::mem::take(&mut state.asleep);
        drop(state);
        if wake {
            self.ready.notify_one();
        }
        Ok(())
    }

    /// Adds an item, and says whether the owner sleeps: then the caller does the work, or wakes the owner, or both.
    ///
    /// # Errors
    /// The item, where `add` gives it back or the queue is closed.
    pub(crate) fn add_silently<T>(
        &self,
        item: T,
        add: impl FnOnce(&mut Q, T) -> Result<(), T>,
    ) -> Result<bool, T> {
        self.put(item, add).map(|state| state.asleep)
    }

    fn put<T>(
        &self,
        item: T,
        add: impl FnOnce(&mut Q, T) -> Result<(), T>,
    ) -> Result<MutexGuard<'_, WakingState<Q>>, T> {
        let mut state = self.state();
        if state.closed {
            return Err(item);
        }
        add(&mut state.queue, item)?;
        Ok(state)
    }

    /// Whether the owner sleeps although something waits.
    pub(crate) fn is_left_alone(&self) -> bool {
        let state = self.state();
        state.asleep && !state.queue.is_empty()
    }

    /// Wakes an owner that sleeps although something waits.
    pub(crate) fn wake_for_more(&self) {
        let mut state = self.state();
        let wake = !state.queue.is_empty() && std::mem::take(&mut state.asleep);
        drop(state);
        if wake {
            self.ready.notify_one();
        }
    }

    /// For the owner: sleeps up to `patience` until something waits. `None` once the queue is closed and empty.
    pub(crate) fn wait(&self, patience: Duration) -> Option<Locked<'_, Q>> {
        let deadline = Instant::now() + patience;
        let mut state = self.state();
        while state.queue.is_empty() && !state.closed {
            let left = deadline.saturating_duration_since(Instant::now());
            if left.is_zero() {
                break;
            }
            state.asleep = true;
            state = self.ready.wait_timeout(state, left).unwrap_or_else(PoisonError::into_inner).0;
            state.asleep = false;
        }
        (!state.closed || !state.queue.is_empty()).then_some(Locked(state))
    }

    /// Sleeps while the queue is full, unless it is closed. A thread that takes something from the queue has to call
    /// [`Self::tell_taken`].
    pub(crate) fn wait_for_room(&self, has_room: impl Fn(&Q) -> bool) {
        let mut state = self.state();
        while !has_room(&state.queue) && !state.closed {
            if std::mem::take(&mut state.asleep) {
                self.ready.notify_one();
            }
            state = self.taken.wait(state).unwrap_or_else(PoisonError::into_inner);
        }
    }

    /// Wakes the threads that wait for room, after something was taken from the queue.
    pub(crate) fn tell_taken(&self) {
        self.taken.notify_all();
    }

    /// Refuses all further items; those that wait can still be taken.
    pub(crate) fn close(&self) {
        let mut state = self.state();
        (state.closed, state.asleep) = (true, false);
        drop(state);
        self.ready.notify_all();
        self.taken.notify_all();
    }

    /// Whether the owner sleeps.
    #[cfg(test)]
    pub(crate) fn is_asleep(&self) -> bool {
        self.state().asleep
    }
}
