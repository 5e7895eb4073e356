//! Unanswered requests to peers, and what each peer's answers tell about it.

use super::response_timeout::ResponseTimeout;
use super::task::MissingPart;
use conclave_protocol::types::ReplicaId;

/// The most unanswered requests to all peers together, without the late ones.
pub(super) const FLIGHTS_MAX: usize = 24;

/// The most late requests whose answers are still accepted.
pub(super) const LATE_MAX: usize = 2 * FLIGHTS_MAX;

/// A peer that has only said that it is busy for this long is not expected to send anything.
const BUSY_MS_MAX: u64 = 5_000;

pub(super) struct PendingRequest {
    pub(super) peer: ReplicaId,
    pub(super) sent_ms: u64,
    pub(super) due_ms: u64,
    /// The parts that were asked for; `None` for each one that another peer has sent meanwhile, or that belongs to an
    /// earlier target.
    pub(super) tasks: Vec<Option<MissingPart>>,
    /// Whether the parts are to be asked for, or were asked for, in another request too.
    pub(super) shared: bool,
}

impl PendingRequest {
    /// Whether the answer can still bring a part that is missing.
    pub(super) fn is_useful(&self) -> bool {
        self.tasks.iter().any(Option::is_some)
    }

    /// Copies of the missing parts, for a request to another peer.
    pub(super) fn share(&mut self) -> Vec<MissingPart> {
        self.shared = true;
        self.tasks.iter().flatten().cloned().collect()
    }
}

#[derive(Default)]
pub(super) struct Peer {
    pub(super) flights: usize,
    pub(super) timeout: ResponseTimeout,
    /// The peer is not asked before this time.
    pub(super) rest_until_ms: u64,
    pub(super) last_asked: u64,
    pub(super) faulty: bool,
    /// Whether it has sent a part of the target.
    pub(super) served: bool,
    /// Whether its last answer was that it does not serve the target.
    pub(super) unavailable: bool,
    /// The time since which it has only said that it is busy.
    pub(super) busy_since_ms: Option<u64>,
}

impl Peer {
    /// Whether its answers tell that it does not serve the target.
    pub(super) fn declines(&self, now_ms: u64) -> bool {
        let busy = self.busy_since_ms.is_some_and(|since| now_ms >= since + BUSY_MS_MAX);
        self.faulty || self.unavailable || busy
    }

    /// Whether this peer is not expected to send the target.
    pub(super) fn hopeless(&self, now_ms: u64) -> bool {
        self.declines(now_ms) || self.timeout.is_missing()
    }
}
