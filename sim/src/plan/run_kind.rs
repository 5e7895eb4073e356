//! The three kinds of runs, and the seeds that a default hunt gives to each.

use super::Options;
use conclave_protocol::protocols::EngineKind;

/// A default hunt repeats its pattern after so many seeds. Short runs of a cluster come first, and a long one last.
pub(super) const PERIOD: u64 = 20;

/// The seeds of each period, just before the long one, that are not runs of a cluster.
pub(super) const OTHERS: u64 = 2;

/// The world in which a seed runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunKind {
    /// A cluster with at most f faulty replicas, which follows a [`Plan`](super::Plan).
    Cluster,
    /// So many of four replicas [collude](crate::world::collusion).
    Colluders(u16),
    /// One ledger executes [drawn requests](crate::requests).
    Requests,
}

impl RunKind {
    /// The kind that the options ask for. If they fix nothing but the protocol, the seed decides.
    #[must_use]
    pub fn of(seed: u64, options: &Options) -> Self {
        if !options.is_default_hunt() {
            let otherwise = if options.requests { Self::Requests } else { Self::Cluster };
            return options.colluders.map_or(otherwise, Self::Colluders);
        }
        // A run with colluders costs as much as a long one, so only every other period has one.
        match (PERIOD - 1 - seed % PERIOD, seed / PERIOD % 4) {
            (1, 0) if options.protocol != EngineKind::Raft => Self::Colluders(2),
            (1, 2) if options.protocol != EngineKind::Raft => Self::Colluders(3),
            (1..=OTHERS, _) => Self::Requests,
            _ => Self::Cluster,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::RunKind::{Cluster, Colluders, Requests};
    use super::*;
    use crate::plan::options::Length;

    #[test]
    fn a_default_hunt_has_every_kind_and_an_aimed_one_only_its_own() {
        let counts = |options: Options| {
            [Cluster, Colluders(2), Colluders(3), Requests]
                .map(|kind| (0..80).filter(|seed| RunKind::of(*seed, &options) == kind).count())
        };
        let default = || Options { length: Length::Mixed, ..Options::default() };
        assert_eq!(counts(default()), [72, 1, 1, 6]);
        assert_eq!(counts(Options { protocol: EngineKind::Raft, ..default() }), [72, 0, 0, 8]);
        assert_eq!(counts(Options { seals: true, ..default() }), [80, 0, 0, 0]);
        assert_eq!(counts(Options { requests: true, ..default() }), [0, 0, 0, 80]);
    }
}
