//! Limits the open connections. At the limit, a quiet one gives way to a new one.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::Hash;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;
use tokio::sync::oneshot;

use crate::activity::Activity;
use crate::capped::{Capped, Permit};

/// The files that a process needs besides its callers' connections.
const OTHER_FILES: usize = 64;

/// The connections of a server, whose callers are told apart by `C`.
pub struct Connections<C: Hash + Eq> {
    capped: Capped<C>,
    open: Arc<Table<C>>,
    next_id: AtomicU64,
}

type Table<C> = Mutex<HashMap<C, HashMap<u64, ConnectionEntry<C>>>>;

struct ConnectionEntry<C: Hash + Eq> {
    activity: Arc<Activity>,
    _permit: Permit<C>,
    /// Dropping it displaces the connection.
    _keeps_open: oneshot::Sender<()>,
}

/// A connection that was admitted, and counts until this is dropped.
pub struct Connection {
    pub(crate) activity: Arc<Activity>,
    displaced: oneshot::Receiver<()>,
    leave: Box<dyn Fn() + Send + Sync>,
}

/// The number of connections, up to `most`, that a process can hold if it may open so many files.
#[must_use]
pub fn fitting_connections(most: usize, files_max: Option<u64>) -> usize {
    let files = files_max.and_then(|it| usize::try_from(it).ok()).unwrap_or(usize::MAX);
    most.min(files - OTHER_FILES.min(files / 2))
}

impl<C: Clone + Hash + Eq + Send + Sync + 'static> Connections<C> {
    /// A limit of so many connections, of which each caller gets [its share](Capped).
    #[must_use]
    pub fn new(max: usize) -> Self {
        Self { capped: Capped::new(max), open: Arc::default(), next_id: AtomicU64::new(0) }
    }

    /// Counts a new connection, if need be in place of a quiet one; `None` if there is none.
    pub fn admit(&self, caller: C) -> Option<Connection> {
        let _permit = self.capped.take(caller.clone()).or_else(|| {
            let (owner, id) = self.quietest(&caller)?;
            remove(&self.open, &owner, id);
            self.capped.take(caller.clone())
        })?;
        let (activity, (_keeps_open, displaced)) =
            (Activity::new(Instant::now()), oneshot::channel());
        let (id, open) = (self.next_id.fetch_add(1, Ordering::Relaxed), Arc::clone(&self.open));
        let entry = ConnectionEntry { activity: Arc::clone(&activity), _permit, _keeps_open };
        open.lock().entry(caller.clone()).or_default().insert(id, entry);
        Some(Connection {
            activity,
            displaced,
            leave: Box::new(move || remove(&open, &caller, id)),
        })
    }

    /// The number of open connections.
    pub fn count(&self) -> usize {
        self.capped.count()
    }

    /// Whether even a caller without a connection would be refused.
    pub fn is_full(&self) -> bool {
        self.capped.is_reached() && self.open.lock().values().all(|it| quietest_of(it).is_none())
    }

    /// Waits until no connection is open.
    pub async fn closed(&self) {
        self.capped.released().await;
    }

    /// A caller that has its share displaces only its own connections. A new one displaces those of the caller with the most.
    fn quietest(&self, caller: &C) -> Option<(C, u64)> {
        let open = self.open.lock();
        if let Some(id) = open.get(caller).and_then(quietest_of) {
            return Some((caller.clone(), id));
        }
        let mut others = Vec::from_iter(open.iter().filter(|_| self.capped.is_reached()));
        others.sort_by_key(|(_, held)| held.len());
        others.into_iter().rev().find_map(|(owner, held)| Some((owner.clone(), quietest_of(held)?)))
    }
}

impl Connection {
    /// Ends when the connection has to give way to a new one. It must not be awaited again after that.
    pub async fn displaced(&mut self) {
        let _ = (&mut self.displaced).await;
    }
}

impl Drop for Connection {
    fn drop(&mut self) {
        (self.leave)();
    }
}

fn quietest_of<C: Hash + Eq>(held: &HashMap<u64, ConnectionEntry<C>>) -> Option<u64> {
    let quiet = held.iter().filter_map(|(id, it)| Some((it.activity.quiet_since()?, *id)));
    quiet.min().map(|(_, id)| id)
}

fn remove<C: Hash + Eq>(open: &Table<C>, caller: &C, id: u64) {
    let mut open = open.lock();
    let Some(held) = open.get_mut(caller) else { return };
    held.remove(&id);
    if held.is_empty() {
        open.remove(caller);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;

    fn admit(connections: &Connections<u8>, callers: &[u8]) -> Vec<Connection> {
        callers.iter().map(|it| connections.admit(*it).unwrap()).collect()
    }

    /// Removes the connections that were displaced, and returns their places.
    fn displaced(held: &mut Vec<Connection>) -> Vec<usize> {
        let places = (0..held.len()).filter(|at| held[*at].displaced().now_or_never().is_some());
        let places = Vec::from_iter(places);
        places.iter().rev().for_each(|at| drop(held.remove(*at)));
        places
    }

    #[test]
    fn a_caller_with_its_share_displaces_its_own_quietest_connection_and_no_busy_one() {
        let connections = Connections::new(9);
        let mut held = admit(&connections, &[2, 1, 1, 1, 1, 1, 1, 1]);
        let _working = held[1].activity.begin_request();
        let _streaming = held[2].activity.begin_request().wait(true, Instant::now());
        held.extend(connections.admit(1));
        assert_eq!(displaced(&mut held), [3]);
        let uploads = Vec::from_iter(held[3..].iter().map(|it| it.activity.begin_request()));
        assert!(connections.admit(1).is_none());
        let _stalled = uploads[1].wait(false, Instant::now());
        held.extend(connections.admit(1));
        assert_eq!(displaced(&mut held), [4]);
        drop(held);
        assert_eq!((connections.count(), connections.open.lock().len()), (0, 0));
    }

    #[test]
    fn a_new_caller_displaces_the_one_with_the_most_until_all_are_busy() {
        let connections = Connections::new(4);
        let mut held = admit(&connections, &[1, 2, 2, 3]);
        assert!(!connections.is_full());
        held.extend(connections.admit(4));
        assert_eq!(displaced(&mut held), [1]);
        let _working = Vec::from_iter(held.iter().map(|it| it.activity.begin_request()));
        assert!(connections.is_full() && connections.admit(5).is_none());
    }

    #[test]
    fn connections_leave_files_to_the_rest_of_the_process() {
        let fitting =
            [None, Some(1024), Some(256), Some(64)].map(|it| fitting_connections(500, it));
        assert_eq!(fitting, [500, 500, 192, 32]);
    }
}
