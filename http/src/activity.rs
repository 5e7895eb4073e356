//! What a server waits for on one connection, and whether the caller has stalled.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Instant;

use crate::limits::{Limits, STEP_BYTES};

/// The state of one connection.
pub(crate) struct Activity(Mutex<ActivityState>);

struct ActivityState {
    requests: usize,
    waits: BTreeMap<u64, CallerWait>,
    next_wait: u64,
    /// When the connection last opened, completed a step, or ended a request.
    moved_at: Instant,
    /// The bytes since the last step.
    moved_bytes: usize,
}

#[derive(Clone, Copy)]
struct CallerWait {
    since: Instant,
    is_long_lived: bool,
}

/// A request, which is in flight until this is dropped.
pub(crate) struct InFlight(pub(crate) Arc<Activity>);

/// A wait for the caller to send or take one piece of a body. It ends when this is dropped.
pub(crate) struct Wait {
    request: Arc<InFlight>,
    id: u64,
    /// The bytes that have moved when it ends.
    pub(crate) bytes: usize,
}

impl Activity {
    pub(crate) fn new(now: Instant) -> Arc<Self> {
        let waits = BTreeMap::new();
        let state =
            ActivityState { requests: 0, waits, next_wait: 0, moved_at: now, moved_bytes: 0 };
        Arc::new(Self(Mutex::new(state)))
    }

    pub(crate) fn begin_request(self: &Arc<Self>) -> Arc<InFlight> {
        self.0.lock().requests += 1;
        Arc::new(InFlight(Arc::clone(self)))
    }

    /// Since when the connection has done nothing, if closing it would cut off neither a handler nor a stream.
    pub(crate) fn quiet_since(&self) -> Option<Instant> {
        let state = self.0.lock();
        match state.requests {
            0 => Some(state.moved_at),
            1 => state.waits.values().find_map(|it| state.stalled_since(it)),
            _ => None,
        }
    }

    /// Ends when the caller has stalled.
    pub(crate) async fn stalled(&self, limits: Limits) {
        loop {
            // A wait that begins during the sleep cannot end before it.
            let (now, deadline) = (Instant::now(), self.deadline(limits));
            let next = deadline.into_iter().fold(now + limits.stall, Instant::min);
            if next <= now {
                return;
            }
            tokio::time::sleep_until(next.into()).await;
        }
    }

    fn deadline(&self, limits: Limits) -> Option<Instant> {
        let state = self.0.lock();
        let waits = state.waits.values();
        let stalls = waits.clone().filter_map(|it| Some(state.stalled_since(it)? + limits.stall));
        waits.map(|it| it.since + limits.backlog).chain(stalls).min()
    }
}

impl ActivityState {
    /// The streams of HTTP/2 share a link, so one may wait while the others move.
    fn stalled_since(&self, waiting: &CallerWait) -> Option<Instant> {
        (!waiting.is_long_lived).then(|| waiting.since.max(self.moved_at))
    }
}

impl InFlight {
    pub(crate) fn wait(self: &Arc<Self>, is_long_lived: bool, since: Instant) -> Wait {
        let mut state = self.0.0.lock();
        let id = state.next_wait;
        state.next_wait += 1;
        state.waits.insert(id, CallerWait { since, is_long_lived });
        Wait { request: Arc::clone(self), id, bytes: 0 }
    }
}

impl Drop for InFlight {
    fn drop(&mut self) {
        let mut state = self.0.0.lock();
        state.requests -= 1;
        state.moved_at = Instant::now();
    }
}

impl Drop for Wait {
    fn drop(&mut self) {
        let mut state = self.request.0.0.lock();
        state.waits.remove(&self.id);
        state.moved_bytes += self.bytes;
        if state.moved_bytes >= STEP_BYTES {
            (state.moved_at, state.moved_bytes) = (Instant::now(), 0);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn only_a_whole_step_moves_a_deadline_and_nothing_moves_it_beyond_the_backlog() {
        let limits = Limits::default();
        let opened = Instant::now() - Duration::from_secs(1);
        let activity = Activity::new(opened);
        let request = activity.begin_request();
        assert_eq!(activity.deadline(limits), None, "a handler may take any time");
        let stream = request.wait(true, opened);
        assert_eq!(activity.deadline(limits), Some(opened + limits.backlog));
        drop(stream);
        let _stuck = request.wait(false, opened);
        let moves = |bytes| request.wait(false, opened).bytes = bytes;
        moves(STEP_BYTES - 1);
        assert_eq!(activity.deadline(limits), Some(opened + limits.stall));
        moves(1);
        assert!(activity.deadline(limits) > Some(opened + limits.stall));
        let short = Limits { backlog: limits.stall, ..limits };
        assert_eq!(activity.deadline(short), Some(opened + short.backlog));
    }
}
