//! The protocols that a genesis may name.

use super::Protocol;
use crate::error::ConfigError;
use crate::parse::nearest::nearest;
use conclave_consensus::agreement::raft::family::Relative;
use conclave_consensus::common::membership::Genesis;
use std::fmt;
use std::str::FromStr;

/// The protocol that a genesis names. Paxos, VSR and ZAB have the journal and the proofs of Raft, so their [`Protocol`] is
/// Raft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Algorithm {
    /// [`Protocol::Pbft`].
    #[default]
    Pbft,
    /// [`Protocol::Tendermint`].
    Tendermint,
    /// [`Protocol::Raft`].
    Raft,
    /// Paxos (Lamport, 1998), for prefixes of a log.
    Paxos,
    /// Viewstamped Replication (Liskov and Cowling, 2012).
    Vsr,
    /// ZooKeeper's atomic broadcast (Junqueira, Reed and Serafini, 2011).
    Zab,
}

impl Algorithm {
    /// All of them.
    pub const ALL: &[Self] =
        &[Self::Pbft, Self::Tendermint, Self::Raft, Self::Paxos, Self::Vsr, Self::Zab];

    /// All names, for a message that says what is expected.
    pub(crate) const NAMES: &str = r#""pbft", "tendermint", "raft", "paxos", "vsr" or "zab""#;

    /// The algorithm of a genesis. One that was read from a file names a known one; any other counts as the default.
    #[must_use]
    pub fn of(genesis: &Genesis) -> Self {
        genesis.protocol.parse().unwrap_or_default()
    }

    /// The protocol whose engine it runs, and whose journal and proofs it has.
    #[must_use]
    pub const fn engine(self) -> Protocol {
        match self {
            Self::Pbft => Protocol::Pbft,
            Self::Tendermint => Protocol::Tendermint,
            Self::Raft | Self::Paxos | Self::Vsr | Self::Zab => Protocol::Raft,
        }
    }

    /// The relative of Raft that it is, if it is one.
    #[must_use]
    pub const fn relative(self) -> Option<Relative> {
        match self {
            Self::Pbft | Self::Tendermint | Self::Raft => None,
            Self::Paxos => Some(Relative::Paxos),
            Self::Vsr => Some(Relative::Vsr),
            Self::Zab => Some(Relative::Zab),
        }
    }

    /// Its name in files and on command lines.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self.relative() {
            Some(relative) => relative.name(),
            None => self.engine().name(),
        }
    }

    /// Its word for the time in which one replica leads. ZAB's is "epoch", which means a list of members here.
    #[must_use]
    pub const fn view_or_term(self) -> &'static str {
        match self {
            Self::Paxos => "ballot",
            Self::Vsr => "view",
            Self::Pbft | Self::Tendermint | Self::Raft | Self::Zab => self.engine().view_or_term(),
        }
    }

    /// Refuses a number of replicas that it does not take, and says which it takes.
    pub(crate) fn check_replicas(self, count: usize) -> Result<(), String> {
        let (min, max) = self.engine().replicas().into_inner();
        if (min..=max).contains(&count) {
            return Ok(());
        }
        Err(match self.engine() {
            Protocol::Pbft | Protocol::Tendermint => {
                format!("expected {min} to {max}: {self} with at least {min} tolerates one liar")
            }
            Protocol::Raft => {
                format!("expected {min} to {max}: {self} with three tolerates one that is down")
            }
        })
    }
}

impl From<Protocol> for Algorithm {
    fn from(protocol: Protocol) -> Self {
        match protocol {
            Protocol::Pbft => Self::Pbft,
            Protocol::Tendermint => Self::Tendermint,
            Protocol::Raft => Self::Raft,
        }
    }
}

impl fmt::Display for Algorithm {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Algorithm {
    type Err = ConfigError;

    fn from_str(name: &str) -> Result<Self, ConfigError> {
        Self::ALL.iter().copied().find(|it| it.name() == name).ok_or_else(|| {
            let meant = nearest(name, Self::ALL.iter().map(|it| it.name()))
                .map_or_else(String::new, |meant| format!("; did you mean \"{meant}\"?"));
            let names = Self::NAMES;
            ConfigError::Option(format!("unknown protocol {name:?}, expected {names}{meant}"))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_consensus::common::quorum::Faults;

    #[test]
    fn every_name_is_parsed_listed_and_known_to_the_quorums() {
        for &algorithm in Algorithm::ALL {
            let name = algorithm.name();
            assert_eq!(name.parse::<Algorithm>().ok(), Some(algorithm));
            assert!(Algorithm::NAMES.contains(&format!("{name:?}")));
            let crashes = algorithm.engine() == Protocol::Raft;
            assert_eq!(Faults::tolerated_by(name) == Faults::Crash, crashes);
        }
    }

    #[test]
    fn no_other_name_founds_a_cluster() {
        for name in ["Paxos", "paxo", "vr", "zab ", "multi-paxos", ""] {
            assert!(name.parse::<Algorithm>().is_err(), "{name}");
        }
        assert!("paxos".parse::<Protocol>().is_err(), "a released program would found Raft");
    }
}
