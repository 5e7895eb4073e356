//! The queue of the home thread, see [`super::home`].

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// The most events that wait. Further ones are dropped: the thread looks at the ledger after each pause anyway.
const EVENTS_MAX: usize = 16;

/// An event for the home thread.
pub(crate) enum HomeEvent {
    /// The ledger has another roster, or may have another end of an epoch.
    Changed,
    /// A peer sent its members file.
    Fetched(Vec<u8>),
}

/// Sends events to the home thread; cheap to clone, never waits.
#[derive(Clone)]
pub(crate) struct HomeHandle {
    events: SyncSender<HomeEvent>,
    stopped: Arc<AtomicBool>,
}

impl HomeHandle {
    pub(crate) fn new() -> (Self, Receiver<HomeEvent>) {
        let (events, receiver) = sync_channel(EVENTS_MAX);
        (Self { events, stopped: Arc::default() }, receiver)
    }

    pub(crate) fn send(&self, event: HomeEvent) {
        let _ = self.events.try_send(event);
    }

    pub(crate) fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    pub(crate) fn stop(&self) {
        self.stopped.store(true, Ordering::Relaxed);
        self.send(HomeEvent::Changed);
    }
}
