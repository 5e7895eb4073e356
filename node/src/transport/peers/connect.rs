//! Dials and accepts connections between replicas, and exchanges the hellos that make a connection count.

use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_config::dial::Host;
use conclave_crypto::PublicKey;
use conclave_crypto::quic::framing::CloseCode;
use conclave_crypto::quic::{TlsRefusal, tls};
use conclave_crypto::versions::WireProtocol;
use quinn::{Connection, RecvStream, SendStream, VarInt};
use rand::RngExt as _;
use tokio::time::{sleep, timeout};

use super::super::admission::HalfOpenSlot;
use super::super::inbound::{StreamEnd, read_hello, write_hello};
use super::dialling::reach;
use super::handshake_failures::{closed_because, describe_failure, log_failed_handshake};
use super::{Class, Member, Mesh, Peer, connection, members_file};

/// A connection that lasted this long was a good one: the next dial starts from the shortest pause.
const GOOD: Duration = Duration::from_secs(2);

/// Accepts connections until the endpoint is closed. Tasks are bounded by the half-open slots and one live connection
/// per member.
pub(super) async fn accept(mesh: Arc<Mesh>) {
    let Some(endpoint) = mesh.endpoint.endpoint() else { return };
    while let Some(incoming) = endpoint.accept().await {
        if let Some((incoming, slot)) = mesh.gate.admit(incoming, &mesh.refusals) {
            tokio::spawn(serve(Arc::clone(&mesh), incoming, slot));
        }
    }
}

/// One accepted connection, from its first packet to its end.
async fn serve(mesh: Arc<Mesh>, incoming: quinn::Incoming, slot: HalfOpenSlot) {
    let address = incoming.remote_address();
    let greeted = timeout(mesh.limits.hello_time, async {
        let connection = incoming.await.map_err(|error| {
            // Keys of no member were counted when TLS asked for them.
            if !matches!(TlsRefusal::of(&error), Some(TlsRefusal::OtherKey)) {
                mesh.refusals.handshakes_failed.add(1);
            }
            describe_failure(&error)
        })?;
        let admitted = admit(&mesh, &connection).await;
        Ok::<_, String>((connection, admitted))
    });
    let greeted = tokio::select! {
        greeted = greeted => greeted,
        () = slot.evicted() => {
            mesh.refusals.quota_refused.add(1);
            return log_failed_handshake(&mesh, address, "evicted before its hello: too many handshakes are in flight");
        }
    };
    match greeted {
        // The slot is held meanwhile, which bounds these tasks.
        Ok(Ok((connection, Ok(None)))) => members_file::serve(&mesh, &connection).await,
        Ok(Ok((connection, Ok(Some((member, send, receive)))))) => {
            slot.complete();
            connection::run(&mesh, &member, connection, send, receive).await;
        }
        Ok(Ok((connection, Err(end)))) => refuse(&mesh, &connection, end),
        Ok(Err(reason)) => log_failed_handshake(&mesh, address, &reason),
        // The connection is dropped with its future, which closes it.
        Err(_) => {
            mesh.refusals.handshakes_failed.add(1);
            log_failed_handshake(&mesh, address, "no hello in time");
        }
    }
}

/// The accepting side of the hello. `None` if the peer only asks for the members file.
async fn admit(
    mesh: &Mesh,
    connection: &Connection,
) -> Result<Option<(Arc<Member>, SendStream, RecvStream)>, StreamEnd> {
    let key = tls::peer_key(connection);
    let member = key.and_then(|key| mesh.member_with(&key)).ok_or_else(|| {
        // The membership has changed since TLS asked for it.
        StreamEnd::Fault(CloseCode::NotAllowed, "the key does not belong to a member".to_owned())
    })?;
    check_version(mesh, connection)?;
    let (tag, stream) = first_stream(connection).await?;
    if tag == members_file::TAG {
        return Ok(None);
    }
    if member.id >= mesh.id {
        let reason = format!("replica {} waits to be dialled by {}", member.id, mesh.id);
        return Err(StreamEnd::Fault(CloseCode::Identity, reason));
    }
    let receive = receive_hello(mesh, &member, tag, stream).await?;
    let send = send_hello(mesh, &member, connection).await?;
    Ok(Some((member, send, receive)))
}

/// Refuses a connection that is outdated or lacks a required capability. Before the hello every release logs the reason as a warning.
fn check_version(mesh: &Mesh, connection: &Connection) -> Result<(), StreamEnd> {
    if WireProtocol::Peer.is_outdated(connection) {
        return Err(StreamEnd::Fault(
            CloseCode::Version,
            WireProtocol::Peer.upgrade_advice().to_owned(),
        ));
    }
    let refusal = mesh.refusal(WireProtocol::Peer.version(connection));
    refusal.map_or(Ok(()), |reason| Err(StreamEnd::Fault(CloseCode::Version, reason)))
}

/// Takes the other side's first stream, and reads its first byte.
async fn first_stream(connection: &Connection) -> Result<(u8, RecvStream), StreamEnd> {
    let mut stream = connection.accept_uni().await.map_err(|_| StreamEnd::Closed)?;
    let mut tag = [0];
    stream.read_exact(&mut tag).await?;
    Ok((tag[0], stream))
}

/// Opens the stream for votes with this side's hello.
async fn send_hello(
    mesh: &Mesh,
    member: &Member,
    connection: &Connection,
) -> Result<SendStream, StreamEnd> {
    let mut stream = connection.open_uni().await.map_err(|_| StreamEnd::Closed)?;
    let _ = stream.set_priority(Class::Vote.priority());
    let hello = mesh.hello(mesh.id, member.id);
    write_hello(&mut stream, &[Class::Vote.tag()], &hello).await?;
    Ok(stream)
}

/// Checks that the other side's first stream is the one for votes, and reads its hello.
async fn receive_hello(
    mesh: &Mesh,
    member: &Member,
    tag: u8,
    mut stream: RecvStream,
) -> Result<RecvStream, StreamEnd> {
    if Class::from_tag(tag) != Some(Class::Vote) {
        let reason = "the first stream is not the one for votes".to_owned();
        return Err(StreamEnd::Fault(CloseCode::Malformed, reason));
    }
    read_hello(&mut stream, &mesh.hello(member.id, mesh.id)).await?;
    Ok(stream)
}

/// Closes a connection whose hello was wrong or did not come, and says why on both sides.
fn refuse(mesh: &Mesh, connection: &Connection, end: StreamEnd) {
    let address = connection.remote_address();
    match end {
        StreamEnd::Fault(code, reason) => {
            connection.close(code.code(), reason.as_bytes());
            mesh.refusals.hellos_refused.add(1);
            if let Some(others) = mesh.warnings.pass() {
                tracing::warn!(%address, ?code, reason, others, "refused a peer's hello");
            }
        }
        StreamEnd::Closed | StreamEnd::Finished => {
            connection.close(CloseCode::Malformed.code(), b"no hello");
            mesh.refusals.handshakes_failed.add(1);
            log_failed_handshake(mesh, address, &closed_because(connection));
        }
    }
}

/// Makes the addresses of a member that dials this replica known to the gate, before it dials.
pub(super) async fn preadmit_member(mesh: Arc<Mesh>, entry: Arc<Peer>) {
    let mut stopping = mesh.stop.subscribe();
    let mut host = Host::new(&entry.address, Arc::clone(&mesh.resolver));
    let found = tokio::select! {
        found = host.addresses(std::future::pending()) => found,
        _ = stopping.wait_for(|stop| *stop) => return,
    };
    // If the name is not found, the member's first connection shows its address.
    for address in found.unwrap_or_default() {
        mesh.gate.know(address.ip());
    }
}

/// Dials one entry of a peer, for as long as the peer has it and the mesh runs.
pub(super) async fn dial(mesh: Arc<Mesh>, member: Arc<Member>, entry: Arc<Peer>) {
    let mut stopping = mesh.stop.subscribe();
    let mut pause = mesh.limits.backoff_min;
    let mut reported = None;
    let mut host = Host::new(&entry.address, Arc::clone(&mesh.resolver));
    while member.has_entry(&entry) {
        // Another entry of the peer may be connected.
        let is_up = member.is_up();
        let dialled = tokio::select! {
            dialled = call(&mesh, &member, entry.key, &mut host), if !is_up => dialled,
            () = sleep(mesh.limits.backoff_min), if is_up => {
                pause = mesh.limits.backoff_min;
                continue;
            }
            _ = stopping.wait_for(|stop| *stop) => return,
        };
        let reason = match dialled {
            Ok((connection, ..)) if member.is_up() => {
                connection.close(CloseCode::Superseded.code(), b"another connection came first");
                None
            }
            Ok((connection, send, receive)) => {
                reported = None;
                let since = Instant::now();
                // It ends with the endpoint, so there is no need to watch for the stop.
                connection::run(&mesh, &member, connection, send, receive).await;
                if since.elapsed() >= GOOD {
                    pause = mesh.limits.backoff_min;
                }
                None
            }
            Err(reason) => Some(reason),
        };
        if let Some(reason) = reason
            && !member.is_up()
            && reported.as_ref() != Some(&reason)
        {
            // A peer that is down stays silent in the log until something about it changes.
            tracing::warn!(peer = %member.id, address = %entry.address, reason, "cannot reach a peer");
            reported = Some(reason);
        }
        let jittered = pause.mul_f64(rand::rng().random_range(0.5..1.0));
        pause = (pause * 2).min(mesh.limits.backoff_max);
        tokio::select! {
            () = tokio::time::sleep(jittered) => {}
            _ = stopping.wait_for(|stop| *stop) => return,
        }
    }
}

/// One attempt: look the name up, connect to one of its addresses, hello and answer.
async fn call(
    mesh: &Arc<Mesh>,
    member: &Arc<Member>,
    key: PublicKey,
    host: &mut Host,
) -> Result<(Connection, SendStream, RecvStream), String> {
    let config = tls::client_config(&mesh.key, key, WireProtocol::Peer);
    let connection = reach(mesh, host, config.map_err(|error| error.to_string())?).await?;
    let greeted = async {
        check_version(mesh, &connection)?;
        let send = send_hello(mesh, member, &connection).await?;
        let (tag, stream) = first_stream(&connection).await?;
        Ok((send, receive_hello(mesh, member, tag, stream).await?))
    };
    match timeout(mesh.limits.hello_time, greeted).await {
        Ok(Ok((send, receive))) => Ok((connection, send, receive)),
        Ok(Err(StreamEnd::Fault(code, reason))) => {
            connection.close(code.code(), reason.as_bytes());
            mesh.refusals.hellos_refused.add(1);
            Err(reason)
        }
        Ok(Err(StreamEnd::Closed | StreamEnd::Finished)) => {
            let reason = closed_because(&connection);
            connection.close(VarInt::from_u32(0), b"");
            Err(reason)
        }
        Err(_) => Err("no hello in time".to_owned()),
    }
}
