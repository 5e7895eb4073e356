//! Limits how many connections, streams or watches are open, and keeps a part of them for other callers.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::sync::Arc;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tonic::Status;

use crate::caller::CallerId;
use crate::status::TOO_MANY_REQUESTS;

/// A caller may hold up to so many times as many permits as are free. So it takes at most seven eighths of what the others leave.
const HELD_PER_FREE_MAX: usize = 7;

type Held = Arc<Mutex<HashMap<CallerId, usize>>>;

/// Counts the permits that have not been dropped.
pub(crate) struct Capped {
    permits: Arc<Semaphore>,
    max: usize,
    held: Held,
}

/// One open connection, stream or watch.
pub(crate) struct Permit {
    _counted: OwnedSemaphorePermit,
    caller: CallerId,
    held: Held,
}

impl Capped {
    pub(crate) fn new(max: usize) -> Self {
        Self { permits: Arc::new(Semaphore::new(max)), max, held: Held::default() }
    }

    /// Waits until no permit is held.
    pub(crate) async fn released(&self) {
        // The semaphore is never closed.
        let _ = self.permits.acquire_many(self.max as u32).await;
    }

    pub(crate) fn count(&self) -> usize {
        self.max - self.permits.available_permits()
    }

    pub(crate) fn is_reached(&self) -> bool {
        self.count() == self.max
    }

    /// Counts one more, unless the cap or the caller's share of it is reached.
    pub(crate) fn take(&self, caller: CallerId) -> Result<Permit, Status> {
        let mut held = self.held.lock();
        let share = HELD_PER_FREE_MAX * self.permits.available_permits();
        let has_share = held.get(&caller).is_some_and(|own| *own >= share);
        let counted = Arc::clone(&self.permits).try_acquire_owned().ok().filter(|_| !has_share);
        let counted = counted.ok_or(TOO_MANY_REQUESTS)?;
        *held.entry(caller.clone()).or_default() += 1;
        Ok(Permit { _counted: counted, caller, held: Arc::clone(&self.held) })
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        if let Entry::Occupied(mut own) = self.held.lock().entry(self.caller.clone()) {
            *own.get_mut() -= 1;
            if *own.get() == 0 {
                own.remove();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_greedy_caller_leaves_an_eighth_to_the_next() {
        let capped = Capped::new(512);
        let take_all =
            |uid| Vec::from_iter(std::iter::from_fn(|| capped.take(CallerId::User(uid)).ok()));
        let taken = [1, 2, 3, 4].map(take_all);
        assert_eq!(taken.each_ref().map(Vec::len), [448, 56, 7, 1]);
        assert!(capped.is_reached());
        drop(taken);
        assert_eq!((capped.count(), capped.held.lock().len()), (0, 0));
    }
}
