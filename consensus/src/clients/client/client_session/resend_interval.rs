//! How long a client waits for an answer before it asks again.

/// The wait before a question is sent again, which follows the time that answers take.
#[derive(Clone, Copy, Debug)]
pub struct ResendInterval {
    view_change_timeout_ms: u64,
    /// The time that an answer takes: the longest of late, which fades with each shorter one.
    latency_ms: u64,
}

impl ResendInterval {
    /// The interval of a cluster with this view-change timeout, before any answer was measured.
    #[must_use]
    pub fn new(view_change_timeout_ms: u64) -> Self {
        Self { view_change_timeout_ms, latency_ms: 0 }
    }

    /// Returns the wait before the next resend: half the view-change timeout, or twice the time that answers take if
    /// that is longer, doubled with each resend; four times the timeout at most. Without the second term, slow answers
    /// would cause resends, which add to the load that made them slow.
    #[must_use]
    pub fn after_ms(&self, resends: u32) -> u64 {
        let base = (self.view_change_timeout_ms / 2).max(self.latency_ms * 2).max(1);
        base.saturating_mul(1 << resends.min(3)).min(self.most_ms())
    }

    /// Returns how long a request may go without a resend while its connection carries a long transfer. A faulty
    /// primary can pretend to be on a slow line, so only answers that took long extend this time.
    #[must_use]
    pub fn during_transfers_ms(&self) -> u64 {
        self.most_ms().max(self.latency_ms * 2)
    }

    fn most_ms(&self) -> u64 {
        self.view_change_timeout_ms.saturating_mul(4).max(1)
    }

    /// Learns how long an answer took. Shorter times are smoothed as TCP smooths its round-trip time (RFC 6298 §2),
    /// with the weights 7/8 and 1/8. A longer one counts at once, because until then each request would be sent several
    /// times over a line that is slow already. After a resend it is not known what took long, perhaps a replica that
    /// failed, and the longer time is smoothed as well.
    pub fn measured(&mut self, took_ms: u64, resent: bool) {
        let took_ms = took_ms.min(self.view_change_timeout_ms.saturating_mul(8));
        let smoothed = (self.latency_ms * 7 + took_ms) / 8;
        self.latency_ms = if resent { smoothed } else { smoothed.max(took_ms) };
    }
}
