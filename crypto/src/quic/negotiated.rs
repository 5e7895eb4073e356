//! The version of a protocol that the handshake of a connection chose.

use crate::versions::{Version, WireProtocol};
use quinn::crypto::rustls::HandshakeData;

impl WireProtocol {
    /// The version that a connection speaks, unless it [is outdated](Self::is_outdated).
    pub fn version(self, connection: &quinn::Connection) -> Version {
        self.chosen(connection).unwrap_or(self.oldest())
    }

    /// Whether the other end speaks none of this build's versions, and was accepted only to get the
    /// [advice to upgrade](Self::upgrade_advice).
    pub fn is_outdated(self, connection: &quinn::Connection) -> bool {
        self.chosen(connection).is_none()
    }

    fn chosen(self, connection: &quinn::Connection) -> Option<Version> {
        let data: Box<HandshakeData> = connection.handshake_data()?.downcast().ok()?;
        let name = data.protocol?;
        self.versions().find(|version| version.to_string().as_bytes() == name)
    }
}
