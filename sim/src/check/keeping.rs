//! A healthy cluster keeps its primary: where nothing fails, nobody lies and no request has to wait, no correct replica
//! leaves a view (OSDI'99 §4.5.2 asks for a view change only where a request waits too long). Each view change stalls
//! all clients.
//!
//! In a run without faults this holds from the beginning. Otherwise it holds once all replicas have caught up, and no
//! frame or timer of the time before is left.

/// The property's name.
pub const NAME: &str = "a healthy cluster keeps its primary";

/// Attackers that must not bring about a view change either: a client that asks for no more than others do, and liars
/// that vote and propose as correct replicas do.
pub(crate) const MODEST: [&str; 3] = ["backup-replayer", "outsider", "consent-splitter"];

/// Whether a view may change at a time of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stability {
    /// Views may always change: somebody lies or floods to the end, disks are slower than the timeouts, or the run ends
    /// as soon as its faults are overcome.
    Never,
    /// Views may change as long as there are faults.
    Later,
    /// All replicas have recovered since this time, microseconds, but timers of the time before may still run.
    Settling(u64),
    /// Nothing is wrong since this time, microseconds, so no view may change.
    Since(u64),
}

impl Stability {
    /// Called when a correct replica leaves a view. With overload it may, since requests then wait as long as they do
    /// where a primary fails.
    ///
    /// # Errors
    /// If no view may change.
    pub(crate) fn broken(self, overload: bool) -> Result<(), String> {
        match self {
            Self::Since(since) if !overload => {
                Err(format!("a view changes though nothing is wrong since {} ms", since / 1000))
            }
            Self::Since(_) | Self::Later | Self::Settling(_) | Self::Never => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_view_may_change_only_where_something_is_wrong() {
        assert!(Stability::Since(5).broken(false).is_err());
        for allowed in [Stability::Never, Stability::Later, Stability::Settling(5)] {
            assert!(allowed.broken(false).is_ok());
        }
        assert!(Stability::Since(5).broken(true).is_ok());
    }
}
