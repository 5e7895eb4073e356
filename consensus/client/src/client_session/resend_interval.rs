//! How long a client waits for an answer before it asks again.

use conclave_protocol::response_time::ResponseTime;

/// The wait before a question is sent again, which follows the time that answers take.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ResendInterval {
    view_change_timeout_ms: u64,
    response_time: ResponseTime,
}

impl ResendInterval {
    /// The interval of a cluster with this view-change timeout, before any answer was measured.
    #[must_use]
    pub(crate) fn new(view_change_timeout_ms: u64) -> Self {
        Self { view_change_timeout_ms, response_time: ResponseTime::default() }
    }

    /// Returns the wait before the next resend: half the view-change timeout, or twice the time that answers take if
    /// that is longer, doubled with each resend; four times the timeout at most. Without the second term, slow answers
    /// would cause resends, which add to the load that made them slow.
    #[must_use]
    pub(crate) fn after_ms(&self, resends: u32) -> u64 {
        let least_ms = (self.view_change_timeout_ms / 2).max(1);
        self.response_time.timeout_ms(least_ms, resends.min(3), self.most_ms())
    }

    /// Returns how long a request may go without a resend while its connection carries a long transfer. A faulty
    /// primary can pretend to be on a slow line, so only answers that took long extend this time.
    #[must_use]
    pub(crate) fn during_transfers_ms(&self) -> u64 {
        self.response_time.timeout_ms(self.most_ms(), 0, u64::MAX)
    }

    fn most_ms(&self) -> u64 {
        self.view_change_timeout_ms.saturating_mul(4).max(1)
    }

    /// Learns how long an answer took. Shorter times are smoothed. A longer one counts at once, because until then each
    /// request would be sent several times over a link that is slow already. After a resend it is not known what took
    /// long, perhaps a replica that failed, and the longer time is smoothed as well.
    pub(crate) fn measured(&mut self, took_ms: u64, resent: bool) {
        let took_ms = took_ms.min(self.view_change_timeout_ms.saturating_mul(8));
        self.response_time.smooth(took_ms);
        if !resent {
            self.response_time.raise(took_ms);
        }
    }
}
