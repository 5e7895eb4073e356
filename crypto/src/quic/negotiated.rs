//! The version of a protocol that the handshake of a connection chose.

use crate::versions::{Version, WireProtocol};
use quinn::crypto::rustls::HandshakeData;

impl WireProtocol {
    /// The version that a connection speaks: the first, unless its handshake chose another.
    pub fn version(self, connection: &quinn::Connection) -> Version {
        let data = connection.handshake_data().and_then(|data| data.downcast().ok());
        let chosen = data.and_then(|data: Box<HandshakeData>| data.protocol);
        self.versions()
            .find(|version| Some(version.to_string().as_bytes()) == chosen.as_deref())
            .unwrap_or(self.first())
    }
}
