//! A registered client that sends single frames to a replica of the test's choice; the client library would choose the
//! replicas itself.

use crate::Cluster;
use crate::quic::{RawConnection, To, frame};
use conclave_crypto::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::quic::framing::FRAME_HEADER;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame, StatusDetails};
use conclave_protocol::frames::seal_wire;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::wire;
use quinn::{RecvStream, SendStream};
use std::time::Duration;

/// How long to wait for one frame: far above what any answer takes on the slowest machine.
const PATIENCE: Duration = Duration::from_secs(30);

/// A connection of one client to one replica.
pub struct RawClient {
    connection: RawConnection,
    send: SendStream,
    receive: RecvStream,
    key: SecretKey,
    cluster: Digest,
}

impl RawClient {
    /// Connects client number `client` of the testnet to replica number `replica`.
    ///
    /// # Panics
    /// If the replica does not admit it.
    pub async fn connect(cluster: &Cluster, client: usize, replica: usize) -> Self {
        let genesis = conclave_config::genesis::load(cluster.genesis()).expect("a genesis");
        let member = &genesis.membership.members[replica];
        let key = SecretKey::read_pem(cluster.client_home(client).join("key")).expect("a key");
        let hello = To::Clients.hello(genesis.cluster(), member.id);
        let address = member.client_address.parse().expect("an address");
        let connection = RawConnection::connect(To::Clients, address, &key, member.key)
            .await
            .expect("a known key is admitted");
        let (send, receive) = connection.hello(To::Clients, &hello).await.expect("a good hello");
        let mut receive = receive.expect("clients have one stream for both directions");
        // The replica's own hello comes first.
        let _ = next(&mut receive).await;
        Self { connection, send, receive, key, cluster: genesis.cluster() }
    }

    /// Signs a request with this client's key.
    #[must_use]
    pub fn sign(&self, body: RequestBody) -> SignedRequest {
        let request = Request { client: self.key.public(), body };
        SignedRequest::sign(&request, &self.key, &self.cluster)
    }

    /// Sends these frames in one write.
    ///
    /// # Panics
    /// If the replica has closed the connection.
    pub async fn ask(&mut self, frames: impl IntoIterator<Item = ClientFrame>) {
        let bytes: Vec<u8> = frames.into_iter().flat_map(|it| frame(&wire::encode(&it))).collect();
        self.send.write_all(&bytes).await.expect("the replica reads");
    }

    /// Receives the replica's next frame that is neither an announcement of the seals nor the details of a status.
    ///
    /// # Panics
    /// If none comes in time, or the bytes are no valid frame.
    pub async fn answer(&mut self) -> NodeFrame {
        let mut payload = next(&mut self.receive).await;
        while seal_wire::is_in(&payload) || StatusDetails::is_in(&payload) {
            payload = next(&mut self.receive).await;
        }
        wire::decode(&payload, wire::FRAME_BYTES_MAX).expect("a frame of a replica")
    }

    /// Waits until the replica closes the connection, and returns its reason.
    pub async fn closed(mut self) -> String {
        format!("{:?}", self.receive.read_to_end(wire::FRAME_BYTES_MAX).await)
    }

    /// Closes the connection.
    pub async fn leave(self) {
        self.connection.leave().await;
    }
}

async fn next(receive: &mut RecvStream) -> Vec<u8> {
    let read = async {
        let mut header = [0; FRAME_HEADER];
        receive.read_exact(&mut header).await.expect("a frame");
        let mut payload = vec![0; u32::from_le_bytes(header) as usize];
        receive.read_exact(&mut payload).await.expect("a payload");
        payload
    };
    tokio::time::timeout(PATIENCE, read).await.expect("an answer in time")
}
