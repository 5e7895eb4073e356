//! Carries a replica's [`Candidacy`] to its peers, in a QUIC datagram: when it changes, and together with the time in case that one
//! was lost.

use bytes::Bytes;
use conclave_protocol::candidacy::Candidacy;
use parking_lot::Mutex;
use quinn::Connection;
use std::sync::Arc;

use super::{Mesh, PeerMeshHandle};

/// The beginning of such a datagram.
const TAG: &[u8] = b"candidacy";

/// The last candidacy that came on a connection.
pub(super) type Heard = Arc<Mutex<Option<Candidacy>>>;

impl PeerMeshHandle {
    /// Shows the peers this candidacy from now on.
    pub(crate) fn show_candidacy(&self, candidacy: Option<Candidacy>) {
        if std::mem::replace(&mut *self.0.candidacy.lock(), candidacy) != candidacy {
            let connections = self.of_each(|live| Some(live.connection.clone()));
            connections.values().for_each(|connection| send(&self.0, connection));
        }
    }
}

/// Sends this replica's candidacy, if it has one.
pub(super) fn send(mesh: &Mesh, connection: &Connection) {
    // The lock is held so that an older candidacy cannot leave after a newer one.
    if let Some(candidacy) = &*mesh.candidacy.lock() {
        // This fails if the peer's release accepts no datagrams.
        let _ = connection.send_datagram(Bytes::from([TAG, &candidacy.encode()].concat()));
    }
}

/// The candidacy in a peer's datagram, if it has one.
pub(super) fn read(datagram: &[u8]) -> Option<Candidacy> {
    Candidacy::decode(datagram.strip_prefix(TAG)?)
}
