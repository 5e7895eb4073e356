//! When a run of a plan has to keep its primary; [`crate::check::keeping`] states the property.

use super::Plan;
use crate::check::keeping::{MODEST, Stability};
use conclave_protocol::protocols::EngineKind;

/// How long a request has to wait to show an overload, microseconds. Waiting for a slow checkpoint is no reason for a view
/// change, because the next primary would wait for it too.
#[must_use]
pub(crate) fn overload_after(plan: &Plan) -> u64 {
    let checkpoint = plan.speeds.iter().map(|speed| speed.checkpoint).max().unwrap_or(0);
    plan.limits.view_change_timeout_ms * 1000 / 2 + checkpoint
}

impl Stability {
    /// Returns the state in which a run of this plan begins.
    #[must_use]
    pub(crate) fn of(plan: &Plan) -> Self {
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
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{Attackers, Options};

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
