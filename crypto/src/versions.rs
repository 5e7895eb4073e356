//! How the two ends of a connection agree on what it may carry.
//!
//! Messages have fixed encodings, and a frame that one end does not know ends the connection. Each addition to a
//! protocol is therefore a [`Capability`], which comes with a new version of that protocol and is used only on connections
//! that speak this version. So replicas and clients of different releases work together.
//!
//! Each end offers its versions in the TLS handshake (ALPN, RFC 7301), the newest first, and the accepting end chooses the
//! newest that both have. The [oldest](WireProtocol::oldest) are those of release 0.8.
//!
//! To add a capability: name it in [`Capability`], append it to its protocol's list in `WireProtocol::added`, and ask
//! [`Version::supports`] before sending what it is about.

use std::fmt;

/// A protocol that connections speak.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WireProtocol {
    /// Between replicas.
    Peer,
    /// Between clients and replicas.
    Client,
}

/// An addition to a protocol after its oldest version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Capability {
    /// A replica announces the applications' versions and the expelled organizations together with the seals.
    InForce,
    /// A client reads results that share a Merkle path.
    SharedPaths,
    /// A replica signs the pages of an extract.
    Extracts,
}

impl WireProtocol {
    /// All versions that this build speaks, the newest first.
    pub fn versions(self) -> impl Iterator<Item = Version> {
        (0..=self.added().len()).rev().map(move |added| Version { protocol: self, added })
    }

    /// The oldest version that this build speaks.
    pub const fn oldest(self) -> Version {
        Version { protocol: self, added: 0 }
    }

    /// The newest version that this build speaks.
    pub const fn newest(self) -> Version {
        Version { protocol: self, added: self.added().len() }
    }

    /// The sentence with which a replica closes the connection of a program that speaks only older versions. Both ends show it.
    pub const fn upgrade_advice(self) -> &'static str {
        match self {
            Self::Peer => {
                "a replica older than release 0.8 cannot connect to one that is newer than 0.8: upgrade all replicas to 0.8 \
                 first, or stop them all and start the new release on their homes"
            }
            Self::Client => {
                "the client is too old for this replica: upgrade it to release 0.8 or later"
            }
        }
    }

    /// The capabilities, one for each version after the oldest.
    const fn added(self) -> &'static [Capability] {
        match self {
            Self::Peer => &[],
            Self::Client => &[Capability::InForce, Capability::SharedPaths, Capability::Extracts],
        }
    }

    /// The number of the oldest version. Whoever drops a version from [`Self::added`] raises it, so that no number changes.
    const fn oldest_number(self) -> usize {
        match self {
            Self::Peer => 6,
            Self::Client => 13,
        }
    }

    /// The name in ALPN of the version with this number.
    pub(crate) fn name(self, number: usize) -> String {
        match self {
            Self::Peer => format!("conclave-peer/{number}"),
            Self::Client => format!("conclave-client/{number}"),
        }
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
    /// Whether the capability may be used.
    pub fn supports(self, capability: Capability) -> bool {
        self.protocol.added()[..self.added].contains(&capability)
    }
}

impl fmt::Display for Version {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.protocol.name(self.protocol.oldest_number() + self.added))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_version_keeps_its_name_and_its_capabilities() {
        let versions = WireProtocol::Peer.versions().chain(WireProtocol::Client.versions());
        let has = |it: Version| {
            [Capability::InForce, Capability::SharedPaths, Capability::Extracts]
                .map(|one| it.supports(one))
        };
        let described = versions.map(|it| (it.to_string(), has(it)));
        let expected = [
            ("conclave-peer/6", [false, false, false]),
            ("conclave-client/16", [true, true, true]),
            ("conclave-client/15", [true, true, false]),
            ("conclave-client/14", [true, false, false]),
            ("conclave-client/13", [false, false, false]),
        ];
        assert_eq!(Vec::from_iter(described), expected.map(|(name, has)| (name.to_owned(), has)));
    }
}
