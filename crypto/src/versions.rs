//! How the two ends of a connection agree on what it may carry.
//!
//! Messages have fixed encodings, and a frame that one end does not know ends the connection. Each addition to a
//! protocol is therefore a [`Capability`], which comes with a new version of that protocol and is used only on connections
//! that speak this version. So replicas and clients of different releases work together.
//!
//! Each end offers its versions in the TLS handshake (ALPN, RFC 7301), the newest first, and the accepting end chooses the
//! newest that both have. The first release offers version 1 alone.
//!
//! To add one: name it in [`Capability`], append it to its protocol's line in `WireProtocol::added`, and ask
//! [`Version::supports`] before sending what it is about. [`Feature`] has the additions up to release 0.5, and cannot grow.

use std::fmt;

/// A protocol that connections speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireProtocol {
    /// Between replicas.
    Peer,
    /// Between clients and replicas.
    Client,
}

/// The earlier name of [`WireProtocol`].
pub use self::WireProtocol as Protocol;

/// An addition to a protocol after its first version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Feature {
    /// A replica sends details with its answer to a client's question for its status.
    StatusDetails,
    /// A replica answers reads that are not ordered.
    Reads,
    /// A client may say that it needs no signatures.
    UnsignedAnswers,
    /// A leader answers reads by its lease.
    Leases,
    /// A replica serves whole subtrees of a state's trie, and rows in the order of their keys.
    BulkTransfer,
    /// A replica relays consents, and understands the changes of cluster version 2.
    Governance,
    /// A replica executes cluster version 3, or halts at the switch to it.
    ClusterVersion3,
    /// A replica serves blocks, the changes of keys and evidence files to clients.
    Browsing,
    /// A replica announces epochs to a client that asks for it, and accepts a hello that names no replica.
    Epochs,
    /// A replica answers batches of reads and names its voters, so that a quorum's replies make a linearizable read.
    QuorumReads,
    /// A replica decodes requests that share a signature.
    Bundles,
    /// A replica serves pages at a revision, feeds of changes and the timers of leases.
    Coordination,
    /// A replica proves rows of its certified state, and serves runs of headers.
    StateProofs,
}

/// An addition to a protocol, of any release.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Capability {
    /// An addition up to release 0.5.
    Feature(Feature),
    /// A replica executes cluster version 4, or halts at the switch to it.
    ClusterVersion4,
    /// A replica announces the list of sealed prefixes to a client.
    Seals,
    /// A replica executes cluster version 5, or halts at the switch to it.
    ClusterVersion5,
    /// A replica serves the rows and the changes of a range of keys at any height.
    Past,
    /// A replica announces the applications' versions and the expelled organizations together with the seals.
    InForce,
}

impl From<Feature> for Capability {
    fn from(feature: Feature) -> Self {
        Self::Feature(feature)
    }
}

impl WireProtocol {
    /// The capabilities that versions added, one for each version from the second on.
    const fn added(self) -> &'static [Capability] {
        match self {
            Self::Peer => &[
                Capability::Feature(Feature::BulkTransfer),
                Capability::Feature(Feature::Governance),
                Capability::Feature(Feature::ClusterVersion3),
                Capability::ClusterVersion4,
                Capability::ClusterVersion5,
            ],
            Self::Client => &[
                Capability::Feature(Feature::StatusDetails),
                Capability::Feature(Feature::Reads),
                Capability::Feature(Feature::UnsignedAnswers),
                Capability::Feature(Feature::Leases),
                Capability::Feature(Feature::Browsing),
                Capability::Feature(Feature::Epochs),
                Capability::Feature(Feature::QuorumReads),
                Capability::Feature(Feature::Bundles),
                Capability::Feature(Feature::Coordination),
                Capability::Feature(Feature::StateProofs),
                Capability::Seals,
                Capability::Past,
                Capability::InForce,
            ],
        }
    }

    const fn name(self) -> &'static str {
        match self {
            Self::Peer => "conclave-peer",
            Self::Client => "conclave-client",
        }
    }

    /// All versions that this build speaks, the newest first.
    pub fn versions(self) -> impl Iterator<Item = Version> {
        (0..=self.added().len()).rev().map(move |added| Version { protocol: self, added })
    }

    /// The version of the first release.
    pub const fn first(self) -> Version {
        Version { protocol: self, added: 0 }
    }

    /// The newest version that this build speaks.
    pub const fn newest(self) -> Version {
        Version { protocol: self, added: self.added().len() }
    }
}

/// A version of a protocol. Its text is its name in ALPN.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Version {
    protocol: WireProtocol,
    /// How many capabilities it has.
    added: usize,
}

impl Version {
    /// Whether the feature may be used.
    pub fn has(self, feature: Feature) -> bool {
        self.supports(feature.into())
    }

    /// Whether the capability may be used.
    pub fn supports(self, capability: Capability) -> bool {
        self.protocol.added()[..self.added].contains(&capability)
    }

    /// Whether a connection of this version may carry a message that needs this feature, or none.
    pub fn carries(self, feature: Option<Feature>) -> bool {
        feature.is_none_or(|feature| self.has(feature))
    }

    /// Its number, from 1 on.
    pub fn number(self) -> usize {
        1 + self.added
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.protocol.name(), self.number())
    }
}

#[cfg(all(test, feature = "quic"))]
mod tests {
    use super::*;
    use crate::quic::framing::{ALPN_CLIENT, ALPN_PEER};

    #[test]
    fn the_first_version_is_always_offered_last_under_the_name_that_the_first_release_knows() {
        for (protocol, first) in
            [(WireProtocol::Peer, ALPN_PEER), (WireProtocol::Client, ALPN_CLIENT)]
        {
            let last = protocol.versions().last().expect("there is a first version");
            assert_eq!(last.to_string().as_bytes(), first);
            let numbers: Vec<usize> = protocol.versions().map(Version::number).collect();
            assert!(numbers.is_sorted_by(|newer, older| *newer == older + 1), "{numbers:?}");
        }
    }

    #[test]
    fn the_first_version_between_replicas_carries_only_messages_without_a_feature() {
        let (first, newest) = (WireProtocol::Peer.first(), WireProtocol::Peer.newest());
        assert!(first.carries(None) && newest.carries(None));
        assert!(!first.carries(Some(Feature::BulkTransfer)));
        assert!(newest.carries(Some(Feature::BulkTransfer)));
    }

    #[test]
    fn a_protocol_version_has_its_own_features_and_those_of_earlier_versions() {
        for (feature, since) in [
            (Feature::StatusDetails, 2),
            (Feature::Reads, 3),
            (Feature::UnsignedAnswers, 4),
            (Feature::Leases, 5),
            (Feature::Browsing, 6),
            (Feature::Epochs, 7),
            (Feature::QuorumReads, 8),
            (Feature::Bundles, 9),
            (Feature::Coordination, 10),
            (Feature::StateProofs, 11),
        ] {
            let has = |version: Version| version.has(feature);
            assert!(WireProtocol::Client.versions().all(|it| has(it) == (it.number() >= since)));
            assert!(!WireProtocol::Peer.versions().any(has), "it belongs to another protocol");
        }
    }
}
