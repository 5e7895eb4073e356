//! A client's connection, from its first packet to its end.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use conclave_crypto::PublicKey;
use conclave_crypto::quic::framing::{CloseCode, Hello};
use conclave_crypto::quic::{TlsRefusal, tls};
use conclave_crypto::versions::WireProtocol;
use quinn::{Connection, ConnectionError, RecvStream, SendStream, TransportErrorCode};
use tokio::time::timeout;

use super::super::admission::HalfOpenSlot;
use super::super::counters::Refusals;
use super::super::inbound::{FrameReader, Pools, StreamEnd, read_first_frame, write_hello};
use super::super::lane::{Lane, write_lane};
use super::widening::widen;
use super::{ClientEndpointState, ClientEvent, Connected, ConnectionId, ConnectionSlot};

/// Accepts connections until the endpoint is closed. Tasks are bounded by the quotas.
pub(super) async fn accept(shared: Arc<ClientEndpointState>) {
    let Some(endpoint) = shared.endpoint.endpoint() else { return };
    while let Some(incoming) = endpoint.accept().await {
        if let Some((incoming, slot)) = shared.gate.admit(incoming, &shared.refusals) {
            tokio::spawn(serve(Arc::clone(&shared), incoming, slot));
        }
    }
}

async fn serve(shared: Arc<ClientEndpointState>, incoming: quinn::Incoming, slot: HalfOpenSlot) {
    let address = incoming.remote_address();
    let greeted = timeout(shared.limits.hello_time, async {
        let connection = incoming.await.inspect_err(|error| {
            // The registry has counted the keys that it refused.
            if !matches!(TlsRefusal::of(error), Some(TlsRefusal::OtherKey)) {
                shared.refusals.handshakes_failed.add(1);
            }
        })?;
        let admitted = admit(&shared, &connection).await;
        Ok::<_, ConnectionError>((connection, admitted))
    });
    let greeted = tokio::select! {
        greeted = greeted => greeted,
        () = slot.evicted() => {
            shared.refusals.quota_refused.add(1);
            return log_failed_handshake(&shared, address, "evicted before its hello: too many handshakes are in flight");
        }
    };
    match greeted {
        Ok(Ok((connection, Ok(admitted)))) => {
            slot.complete();
            run(&shared, connection, admitted).await;
        }
        Ok(Ok((connection, Err(end)))) => refuse(&shared, &connection, end),
        Ok(Err(error)) if has_left(&error) => {}
        Ok(Err(error)) => log_failed_handshake(&shared, address, &describe_failure(&error)),
        // The connection is dropped with its future, which closes it.
        Err(_) => {
            shared.refusals.handshakes_failed.add(1);
            log_failed_handshake(&shared, address, "no hello in time");
        }
    }
}

/// A client whose key and hello were accepted.
struct AdmittedClient {
    client: PublicKey,
    slot: ConnectionSlot,
    replies: SendStream,
    requests: RecvStream,
}

async fn admit(
    shared: &Arc<ClientEndpointState>,
    connection: &Connection,
) -> Result<AdmittedClient, StreamEnd> {
    if WireProtocol::Client.is_outdated(connection) {
        return Err(StreamEnd::Fault(
            CloseCode::Version,
            WireProtocol::Client.upgrade_advice().to_owned(),
        ));
    }
    let client = tls::peer_key(connection).ok_or_else(|| {
        StreamEnd::Fault(CloseCode::NotAllowed, "the handshake showed no key".to_owned())
    })?;
    // This comes first, so that a stranger takes no client's place.
    if !(shared.allowed)(&client) {
        let words = shared.introduction.read().clone();
        return Err(StreamEnd::Fault(
            CloseCode::NotAllowed,
            words.unwrap_or_else(|| "no longer registered".to_owned()),
        ));
    }
    let slot = shared
        .admit_key(client, connection)
        .map_err(|reason| StreamEnd::Fault(CloseCode::Quota, reason))?;
    // Asked again only now: a revocation either finds this connection and closes it, or shows here.
    if !(shared.allowed)(&client) {
        return Err(StreamEnd::Fault(CloseCode::NotAllowed, "no longer registered".to_owned()));
    }
    let (mut replies, mut requests) =
        connection.accept_bi().await.map_err(|_| StreamEnd::Closed)?;
    let hello = read_first_frame(&mut requests).await?;
    // A client that was away while this address changed hands names no replica, and asks for the ends of epochs.
    let answer = if (Hello { to: Hello::NO_REPLICA, ..shared.expected() }).require(&hello).is_ok() {
        Hello { from: Hello::NO_REPLICA, ..shared.answer() }
    } else {
        shared.expected().require(&hello)?;
        shared.answer()
    };
    write_hello(&mut replies, &[], &answer).await?;
    Ok(AdmittedClient { client, slot, replies, requests })
}

/// Whether the client has simply closed the connection, as a short command does once nearer replicas have replied.
fn has_left(error: &ConnectionError) -> bool {
    // During the handshake, QUIC sends `APPLICATION_ERROR` in place of the application's own code.
    matches!(error, ConnectionError::ApplicationClosed(_))
        || matches!(error, ConnectionError::ConnectionClosed(close)
            if close.error_code == TransportErrorCode::APPLICATION_ERROR)
}

/// Why a handshake failed, and what to do about it.
fn describe_failure(error: &ConnectionError) -> String {
    match TlsRefusal::of(error) {
        Some(TlsRefusal::OtherKey) => "its key is not registered".to_owned(),
        Some(TlsRefusal::OwnKey) => {
            "it expects another replica's key here: its genesis is another cluster's, or its \
             `client_address` of this replica leads to another one"
                .to_owned()
        }
        Some(TlsRefusal::Protocol) => {
            "it does not speak the protocol for clients: it took this port for the one \
             between replicas, or is of a much newer release"
                .to_owned()
        }
        Some(TlsRefusal::Other(_)) | None => error.to_string(),
    }
}

fn refuse(shared: &ClientEndpointState, connection: &Connection, end: StreamEnd) {
    let address = connection.remote_address();
    if let StreamEnd::Fault(code, reason) = end {
        connection.close(code.code(), reason.as_bytes());
        let Refusals { quota_refused, hellos_refused, .. } = &*shared.refusals;
        if code == CloseCode::Quota { quota_refused } else { hellos_refused }.add(1);
        if let Some(others) = shared.warnings.pass() {
            tracing::warn!(%address, ?code, reason, others, "refused a client");
        }
    } else if !matches!(connection.close_reason(), Some(ConnectionError::LocallyClosed)) {
        // A connection that gave way to another client's was counted and logged then.
        shared.refusals.handshakes_failed.add(1);
        // This comes before closing, which replaces the reason.
        if !connection.close_reason().as_ref().is_some_and(has_left) {
            connection.close(CloseCode::Malformed.code(), b"no hello");
            log_failed_handshake(shared, address, "closed before the hello");
        }
    }
}

fn log_failed_handshake(shared: &ClientEndpointState, address: SocketAddr, reason: &str) {
    if let Some(others) = shared.warnings.pass() {
        tracing::warn!(%address, reason, others, "a client's connection was not made");
    }
}

/// Serves a client until its connection ends.
async fn run(shared: &Arc<ClientEndpointState>, connection: Connection, admitted: AdmittedClient) {
    let AdmittedClient { client, slot, replies, requests } = admitted;
    let id = shared.next_id();
    let registered = Registered::new(shared, id, &slot, &connection);
    let lane = Arc::clone(&registered.connected.lane);
    let end = tokio::select! {
        _ = connection.closed() => StreamEnd::Closed,
        end = write_lane(Arc::clone(&lane), replies, || {}) => end.into(),
        end = report_free_capacity(shared, &lane) => end,
        end = widen(&connection, &shared.limits.transport, [&slot.wide_places, &shared.wide_places]) => end,
        end = read(shared, id, client, slot.pools(), requests) => end,
    };
    match end {
        StreamEnd::Closed => {}
        StreamEnd::Finished => {
            connection.close(CloseCode::Shutdown.code(), b"the client has finished")
        }
        StreamEnd::Fault(code, reason) => {
            connection.close(code.code(), reason.as_bytes());
            shared.traffic.misbehaved.add(1);
            if let Some(others) = shared.warnings.pass() {
                tracing::warn!(%id, %client, ?code, reason, others, "a client violated the protocol");
            }
        }
    }
    drop(registered);
    drop(slot);
}

/// Tells the sink each time that the connection has capacity for replies again. Never returns.
async fn report_free_capacity(shared: &ClientEndpointState, lane: &Lane) -> StreamEnd {
    loop {
        lane.room().await;
        (shared.sink)(ClientEvent::Room);
    }
}

/// Delivers the client's frames to the sink.
async fn read(
    shared: &Arc<ClientEndpointState>,
    connection: ConnectionId,
    client: PublicKey,
    pools: Pools,
    requests: RecvStream,
) -> StreamEnd {
    let mut reader = FrameReader::new(
        requests,
        shared.frame_max.load(Ordering::Relaxed),
        shared.limits.frame_time,
        pools,
        &shared.traffic,
    );
    loop {
        shared.abuse_budget.regained(&client).await;
        match reader.next().await {
            Ok(delivery) => {
                (shared.sink)(ClientEvent::Frames { connection, client, delivery });
            }
            Err(end) => return end,
        }
    }
}

/// The entry of a connection among those that can be replied to.
struct Registered<'a> {
    shared: &'a Arc<ClientEndpointState>,
    id: ConnectionId,
    connected: Arc<Connected>,
}

impl<'a> Registered<'a> {
    fn new(
        shared: &'a Arc<ClientEndpointState>,
        id: ConnectionId,
        slot: &ConnectionSlot,
        connection: &Connection,
    ) -> Self {
        let address = connection.remote_address();
        let version = WireProtocol::Client.version(connection);
        let (client, lane) = (slot.client, shared.lane(slot));
        let connected =
            Arc::new(Connected { client, version, connection: connection.clone(), lane });
        let mut connections = shared.connections.write();
        connections.insert(id, Arc::clone(&connected));
        drop(connections);
        shared.traffic.connections.add(1);
        tracing::debug!(%id, %client, %address, %version, "a client connected");
        (shared.sink)(ClientEvent::Connected { connection: id, client });
        Self { shared, id, connected }
    }
}

impl Drop for Registered<'_> {
    fn drop(&mut self) {
        let mut connections = self.shared.connections.write();
        connections.remove(&self.id);
        drop(connections);
        tracing::debug!(id = %self.id, "a client disconnected");
        (self.shared.sink)(ClientEvent::Disconnected { connection: self.id });
    }
}
