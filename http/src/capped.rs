//! Limits how many connections, streams or watches are open, and keeps a part of them for other callers.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

/// A caller may hold up to so many times as many permits as are free. So it takes at most seven eighths of what the others leave.
const HELD_PER_FREE_MAX: usize = 7;

type Held<C> = Arc<Mutex<HashMap<C, usize>>>;

/// Counts the permits that have not been dropped. A caller `C` gets at most seven eighths of what the others leave.
pub struct Capped<C> {
    permits: Arc<Semaphore>,
    max: usize,
    held: Held<C>,
}

/// One open connection, stream or watch.
pub struct Permit<C: Hash + Eq> {
    _counted: OwnedSemaphorePermit,
    caller: C,
    held: Held<C>,
}

impl<C: Clone + Hash + Eq> Capped<C> {
    /// A cap of so many permits.
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(max)), max, held: Held::default() }
    }

    /// Waits until no permit is held.
    pub async fn released(&self) {
        // The semaphore is never closed.
        let _ = self.permits.acquire_many(self.max as u32).await;
    }

    /// The number of permits that are held.
    pub fn count(&self) -> usize {
        self.max - self.permits.available_permits()
    }

    /// Whether no permit is left.
    pub(crate) fn is_reached(&self) -> bool {
        self.count() == self.max
    }

    /// Counts one more, unless the cap or the caller's share of it is reached.
    pub fn take(&self, caller: C) -> Option<Permit<C>> {
        let mut held = self.held.lock();
        let share = HELD_PER_FREE_MAX * self.permits.available_permits();
        let has_share = held.get(&caller).is_some_and(|own| *own >= share);
        let counted = Arc::clone(&self.permits).try_acquire_owned().ok().filter(|_| !has_share)?;
        *held.entry(caller.clone()).or_default() += 1;
        Some(Permit { _counted: counted, caller, held: Arc::clone(&self.held) })
    }
}

impl<C: Hash + Eq> Drop for Permit<C> {
    fn drop(&mut self) {
        let mut held = self.held.lock();
        let Some(own) = held.get_mut(&self.caller) else { return };
        *own -= 1;
        if *own == 0 {
            held.remove(&self.caller);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_greedy_caller_leaves_an_eighth_to_the_next() {
        let capped = Capped::new(512);
        let take_all = |uid| Vec::from_iter(std::iter::from_fn(|| capped.take(uid)));
        let taken = [1, 2, 3, 4].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [448, 56, 7, 1]);
        assert!(capped.is_reached());
        drop(taken);
        assert_eq!((capped.count(), capped.held.lock().len()), (0, 0));
    }
}
