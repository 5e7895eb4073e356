//! A healthy cluster keeps its primary: where nothing fails, nobody lies and no request has to wait, no correct replica
//! leaves a view (OSDI'99 §4.5.2 asks for a view change only where a request waits too long). Each view change stalls
//! all clients.
//!
//! In a run without faults this holds from the beginning. Otherwise it holds once all replicas have caught up, and no
//! frame or timer of the time before is left.

use crate::plan::Plan;
use conclave_protocol::protocols::EngineKind;

/// The property's name.
pub const NAME: &str = "a healthy cluster keeps its primary";

/// Attackers that must not bring about a view change either: a client that asks for no more than others do, and liars
/// that vote and propose as correct replicas do.
pub const MODEST: [&str; 3] = ["backup-replayer", "outsider", "consent-splitter"];

/// How long a request has to wait to show an overload, microseconds. Waiting for a slow checkpoint is no reason for a view
/// change, because the next primary would wait for it too.
#[must_use]
pub fn overload_after(plan: &Plan) -> u64 {
    let checkpoint = plan.speeds.iter().map(|speed| speed.checkpoint).max().unwrap_or(0);
    plan.limits.view_change_timeout_ms * 1000 / 2 + checkpoint
}

/// Whether a view may change at a time of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Stability {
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
    /// Returns the state in which a run of this plan begins.
    #[must_use]
    pub fn of(plan: &Plan) -> Self {
        let modest = plan.hostile.iter().all(|name| MODEST.contains(name));
        let sound = plan.is_quiet();
        let joiners_lie = plan.members.iter().flat_map(|it| &it.spares).any(|it| !it.is_empty());
        if !sound && (!plan.traitors.is_empty() || joiners_lie || !modest || plan.hasty) {
            return Self::Never;
        }
        match (sound, plan.rests) {
            // A cluster with Raft begins with an election.
            (true, _) if plan.protocol == EngineKind::Raft => Self::Later,
            (true, _) => Self::Since(0),
            (false, true) => Self::Later,
            (false, false) => Self::Never,
        }
    }

    /// Called when a correct replica leaves a view. With overload it may, since requests then wait as long as they do
    /// where a primary fails.
    ///
    /// # Errors
    /// If no view may change.
    pub fn broken(self, overload: bool) -> Result<(), String> {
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
    use crate::plan::{Attackers, Options};

    #[test]
    fn a_view_may_change_only_where_something_is_wrong() {
        assert!(Stability::Since(5).broken(false).is_err());
        for allowed in [Stability::Never, Stability::Later, Stability::Settling(5)] {
            assert!(allowed.broken(false).is_ok());
        }
        assert!(Stability::Since(5).broken(true).is_ok());
    }

    #[test]
    fn stable_views_are_required_only_without_faults_traitors_and_floods() {
        let attackers = |name: &str| Attackers::Named(name.to_owned());
        let calm = |attackers| Options { attackers, calm: true, plain: true, ..Options::default() };
        let of = |options: &Options| Stability::of(&Plan::new(1, options));
        assert_eq!(of(&calm(Attackers::None)), Stability::Since(0));
        assert_eq!(of(&calm(attackers("backup-replayer"))), Stability::Since(0));
        assert_eq!(of(&calm(attackers("flooding-client"))), Stability::Never);
        assert_eq!(of(&calm(attackers("silent-primary"))), Stability::Never);
        assert_eq!(of(&Options { hasty: true, ..calm(Attackers::None) }), Stability::Never);
    }
}
