//! Serves the members file to a replica that is locked out, and fetches it for this one.
//!
//! A replica that was away may know none of its peers' present keys, or not know that its own has changed. So it can ask
//! any peer for its members file on a connection of its own, whichever of the two has the lower id. It opens a stream
//! with the byte [`TAG`]; the peer sends the file on a stream of its own and ends that. No hello is exchanged, and the
//! connection never counts as the peer's.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use conclave_config::dial::Host;
use conclave_consensus::host::Offence;
use conclave_crypto::quic::framing::CloseCode;
use conclave_crypto::quic::{TlsRefusal, tls};
use conclave_crypto::versions::WireProtocol;
use conclave_crypto::{PublicKey, SecretKey};
use quinn::Connection;
use tokio::time::timeout;

use super::dialling::reach;
use super::{Mesh, PeerMeshHandle};

/// The first byte of the stream that asks.
pub(super) const TAG: u8 = 4;

/// The longest file that is taken.
const BYTES_MAX: usize = 16 << 20;

/// The time in which a file has to be sent or fetched.
const TIME_MAX: Duration = Duration::from_secs(10);

impl PeerMeshHandle {
    /// Sets the members file that peers get when they ask for it.
    pub(crate) fn serve_members_file(&self, file: Bytes) {
        *self.0.members_file.write() = file;
    }

    /// Asks the replica at this address for its members file, with `own` as this replica's key. The replica must have the
    /// key `expected`; without one, any key is accepted. `done` runs on the transport's thread and gets the file
    /// unchecked, or `None`.
    pub(crate) fn fetch_members_file(
        &self,
        (address, expected): (String, Option<PublicKey>),
        own: Arc<SecretKey>,
        done: impl FnOnce(Option<Vec<u8>>) + Send + 'static,
    ) {
        let mesh = Arc::clone(&self.0);
        self.0.thread.runtime.spawn(async move {
            done(timeout(TIME_MAX, fetch(&mesh, &address, expected, &own)).await.ok().flatten());
        });
    }
}

/// Sends the file to a member that asked for it. The member is charged as if it had read as many bytes.
pub(super) async fn serve(mesh: &Mesh, connection: &Connection) {
    let Some(key) = tls::peer_key(connection) else { return };
    let send = async {
        mesh.abuse_budget.regained(&key).await;
        let file = mesh.members_file.read().clone();
        mesh.abuse_budget.spend(&key, Offence::Reread(file.len()));
        let mut stream = connection.open_uni().await.ok()?;
        stream.write_chunk(file).await.ok()?;
        stream.finish().ok()?;
        Some(connection.closed().await)
    };
    // The member asks again if the file did not get through.
    let _ = timeout(TIME_MAX, send).await;
}

async fn fetch(
    mesh: &Arc<Mesh>,
    address: &str,
    expected: Option<PublicKey>,
    own: &SecretKey,
) -> Option<Vec<u8>> {
    let config = match expected {
        Some(key) => tls::client_config(own, key, WireProtocol::Peer),
        None => tls::unpinned_client_config(own, WireProtocol::Peer),
    };
    let mut host = Host::new(address, Arc::clone(&mesh.resolver));
    let connection = reach(mesh, &mut host, config.ok()?).await.ok()?;
    let file = request(&connection).await;
    if own.public() == mesh.key.public() {
        let refusal = connection.close_reason().as_ref().and_then(TlsRefusal::of);
        for member in mesh.members.read().values() {
            if member.entries.read().iter().any(|entry| entry.address == address) {
                member.signs.lock().refuses_own_key = matches!(refusal, Some(TlsRefusal::OwnKey));
            }
        }
    }
    connection.close(CloseCode::Shutdown.code(), b"");
    file
}

async fn request(connection: &Connection) -> Option<Vec<u8>> {
    let mut request = connection.open_uni().await.ok()?;
    request.write_all(&[TAG]).await.ok()?;
    connection.accept_uni().await.ok()?.read_to_end(BYTES_MAX).await.ok()
}
