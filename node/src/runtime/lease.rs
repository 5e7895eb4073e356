//! The lease of a leader: while it holds, no other replica leads, and reads need not ask the others.
//!
//! The clock goes on while the machine is suspended, so that a lease can end meanwhile. The clock of a virtual machine
//! that is paused from outside stands still: its lease may then seem to hold when another replica leads.

use conclave_system::clock::since_boot;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// A clock that starts when it is made.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock(Duration);

impl Clock {
    pub(crate) fn start() -> Self {
        Self(since_boot())
    }

    /// Milliseconds, rounded down.
    pub(crate) fn now_ms(self) -> u64 {
        u64::try_from((since_boot() - self.0).as_millis()).unwrap_or(u64::MAX)
    }
}

/// The lease, as the engine last set it.
#[derive(Debug)]
pub(crate) struct Lease {
    /// The clock of the engine's Ticks.
    pub(crate) clock: Clock,
    until_ms: AtomicU64,
}

impl Lease {
    pub(crate) fn none() -> Self {
        Self { clock: Clock::start(), until_ms: AtomicU64::new(0) }
    }

    /// Sets the end of the lease. This is done after each step of the engine and before its effects are carried out, so
    /// that a lease is over before a message that ends it can leave.
    pub(crate) fn set(&self, until_ms: u64) {
        self.until_ms.store(until_ms, Ordering::SeqCst);
    }

    /// Whether the lease holds: then no other replica leads.
    pub(crate) fn holds(&self) -> bool {
        self.clock.now_ms() < self.until_ms.load(Ordering::SeqCst)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_holds_until_its_end_or_until_it_is_taken_back() {
        let lease = Lease::none();
        assert!(!lease.holds());
        lease.set(u64::MAX);
        assert!(lease.holds());
        lease.set(lease.clock.now_ms());
        assert!(!lease.holds());
    }
}
