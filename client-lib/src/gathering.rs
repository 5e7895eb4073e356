//! Items that wait for a task to send them together.
//!
//! The task exists only while items come. One that stayed would keep its client from ending when the program drops it.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// The items that wait; `None` while there is no [`Collector`].
#[derive(Debug)]
pub(crate) struct Gathering<T>(Arc<Mutex<Option<Vec<T>>>>);

/// The duty to send the items. If it is dropped early, as with its runtime, so are the items that wait.
pub(crate) struct Collector<T>(Option<Gathering<T>>);

impl<T> Gathering<T> {
    pub(crate) fn new() -> Self {
        Self(Arc::new(Mutex::new(None)))
    }

    /// Adds an item. Returns the collector if there was none; the caller then starts the task.
    pub(crate) fn add(&self, item: T) -> Option<Collector<T>> {
        let mut items = self.lock();
        let is_idle = items.is_none();
        items.get_or_insert_default().push(item);
        is_idle.then(|| Collector(Some(Self(Arc::clone(&self.0)))))
    }

    fn lock(&self) -> MutexGuard<'_, Option<Vec<T>>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl<T> Collector<T> {
    /// Takes the items that wait. If there are none, the duty ends.
    pub(crate) fn take(&mut self) -> Option<Vec<T>> {
        let gathering = self.0.take()?;
        let mut items = gathering.lock();
        let taken = items.take().filter(|items| !items.is_empty())?;
        *items = Some(Vec::new());
        drop(items);
        self.0 = Some(gathering);
        Some(taken)
    }
}

impl<T> Drop for Collector<T> {
    fn drop(&mut self) {
        if let Some(gathering) = &self.0 {
            *gathering.lock() = None;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn waiting_items_always_have_exactly_one_collector() {
        let gathering = Gathering::new();
        let mut first = gathering.add(1).unwrap();
        assert!(gathering.add(2).is_none());
        assert_eq!(first.take(), Some(vec![1, 2]));
        assert!(gathering.add(3).is_none());
        assert_eq!([first.take(), first.take()], [Some(vec![3]), None]);
        let second = gathering.add(4).unwrap();
        drop(first);
        assert!(gathering.add(5).is_none(), "the first one's duty had ended");
        drop(second);
        assert_eq!(gathering.add(6).unwrap().take(), Some(vec![6]));
    }
}
