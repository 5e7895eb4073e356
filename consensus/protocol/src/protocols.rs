//! The protocols that a genesis may name, and the engines that run them.

use super::limits::REPLICAS_MAX;
use crate::membership::Genesis;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;

/// The protocol that a genesis names. Paxos, VSR and ZAB have the journal and the proofs of Raft, so their [`EngineKind`] is
/// Raft. That of `fast-pbft` is PBFT.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// PBFT, which [`EngineKind::Pbft`] runs.
    #[default]
    Pbft,
    /// Tendermint, which [`EngineKind::Tendermint`] runs.
    Tendermint,
    /// Raft, which [`EngineKind::Raft`] runs.
    Raft,
    /// Paxos (Lamport, 1998), for prefixes of a log.
    Paxos,
    /// Viewstamped Replication (Liskov and Cowling, 2012).
    Vsr,
    /// ZooKeeper's atomic broadcast (Junqueira, Reed and Serafini, 2011).
    Zab,
    /// PBFT without its PREPARE phase while there are four or five voters.
    FastPbft,
}

impl Protocol {
    /// All of them.
    pub const ALL: &[Self] = &[
        Self::Pbft,
        Self::Tendermint,
        Self::Raft,
        Self::Paxos,
        Self::Vsr,
        Self::Zab,
        Self::FastPbft,
    ];

    /// The protocol of a genesis. One that was read from a file names a known one; any other counts as the default.
    #[must_use]
    pub fn of(genesis: &Genesis) -> Self {
        Self::named(&genesis.protocol).unwrap_or_default()
    }

    /// The one that has this name in files and on command lines.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|it| it.name() == name)
    }

    /// The engine that runs it, and whose journal and proofs it has.
    #[must_use]
    pub const fn engine(self) -> EngineKind {
        match self {
            Self::Pbft | Self::FastPbft => EngineKind::Pbft,
            Self::Tendermint => EngineKind::Tendermint,
            Self::Raft | Self::Paxos | Self::Vsr | Self::Zab => EngineKind::Raft,
        }
    }

    /// The relative of Raft that it is, if it is one.
    #[must_use]
    pub const fn relative(self) -> Option<Relative> {
        match self {
            Self::Pbft | Self::FastPbft | Self::Tendermint | Self::Raft => None,
            Self::Paxos => Some(Relative::Paxos),
            Self::Vsr => Some(Relative::Vsr),
            Self::Zab => Some(Relative::Zab),
        }
    }

    /// Whether it is the variant of PBFT in which few voters need only one round of votes.
    #[must_use]
    pub const fn is_fast(self) -> bool {
        matches!(self, Self::FastPbft)
    }

    /// Its name in files and on command lines.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match (self, self.relative()) {
            (Self::FastPbft, _) => "fast-pbft",
            (_, Some(relative)) => relative.name(),
            (_, None) => self.engine().name(),
        }
    }

    /// Its name in a sentence.
    #[must_use]
    pub const fn title(self) -> &'static str {
        match self {
            Self::Pbft | Self::Tendermint | Self::Raft => self.engine().title(),
            Self::FastPbft => self.name(),
            Self::Paxos => "Paxos",
            Self::Vsr => "VSR",
            Self::Zab => "ZAB",
        }
    }

    /// Its word for the time in which one replica leads. ZAB's is "epoch", which means a list of members here.
    #[must_use]
    pub const fn view_or_term(self) -> &'static str {
        match self {
            Self::Paxos => "ballot",
            Self::Vsr => "view",
            Self::Pbft | Self::FastPbft | Self::Tendermint | Self::Raft | Self::Zab => {
                self.engine().view_or_term()
            }
        }
    }
}

impl From<EngineKind> for Protocol {
    fn from(protocol: EngineKind) -> Self {
        match protocol {
            EngineKind::Pbft => Self::Pbft,
            EngineKind::Tendermint => Self::Tendermint,
            EngineKind::Raft => Self::Raft,
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The engine that runs a [`Protocol`]. It fixes a cluster's journal and proofs, which Raft's relatives share with Raft.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum EngineKind {
    /// Practical Byzantine Fault Tolerance (OSDI'99): 3f+1 replicas, f of which may lie.
    #[default]
    Pbft,
    /// Raft (USENIX ATC'14): 2f+1 replicas, f of which may crash and none lies.
    Raft,
    /// Tendermint (Buchman, Kwon and Milosevic, 2018): 3f+1 replicas, f of which may lie, take turns to propose.
    Tendermint,
}

impl EngineKind {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Pbft, Self::Tendermint, Self::Raft];

    /// The engine that runs the protocol of a genesis; see [`Protocol::of`].
    #[must_use]
    pub fn of(genesis: &Genesis) -> Self {
        Protocol::of(genesis).engine()
    }

    /// The name of the protocol after which it is named, in files and on command lines.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pbft => "pbft",
            Self::Raft => "raft",
            Self::Tendermint => "tendermint",
        }
    }

    /// Its name in a sentence.
    #[must_use]
    pub const fn title(self) -> &'static str {
        match self {
            Self::Pbft => "PBFT",
            Self::Raft => "Raft",
            Self::Tendermint => "Tendermint",
        }
    }

    /// How many replicas a cluster with this engine may have.
    #[must_use]
    pub const fn replicas(self) -> RangeInclusive<usize> {
        match self {
            Self::Pbft | Self::Tendermint => 4..=REPLICAS_MAX,
            // One leader sends everything to all others.
            Self::Raft => 1..=9,
        }
    }

    /// Whether a replica that lost its journal can return, by a Rejoin that the others order.
    #[must_use]
    pub const fn rejoins(self) -> bool {
        match self {
            Self::Pbft | Self::Tendermint => true,
            Self::Raft => false,
        }
    }

    /// Whether the replicas propose in turn, so that none of them leads for longer than one block.
    #[must_use]
    pub const fn rotates(self) -> bool {
        match self {
            Self::Tendermint => true,
            Self::Pbft | Self::Raft => false,
        }
    }

    /// Its word for the time in which one replica leads.
    #[must_use]
    pub const fn view_or_term(self) -> &'static str {
        match self {
            Self::Pbft => "view",
            Self::Raft => "term",
            Self::Tendermint => "round",
        }
    }
}

impl fmt::Display for EngineKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A protocol that differs from Raft only in how it changes its leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Relative {
    /// Sequence Paxos.
    Paxos,
    /// Viewstamped Replication.
    Vsr,
    /// ZooKeeper's atomic broadcast.
    Zab,
}

impl Relative {
    /// All of them.
    pub const ALL: &[Self] = &[Self::Paxos, Self::Vsr, Self::Zab];

    /// The relative that has this name in a genesis.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.iter().copied().find(|relative| relative.name() == name)
    }

    /// Its name in a genesis.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Paxos => "paxos",
            Self::Vsr => "vsr",
            Self::Zab => "zab",
        }
    }
}
