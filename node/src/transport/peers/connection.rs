//! A connection that has got through the hello, until it ends.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Instant;

use conclave_crypto::PublicKey;
use conclave_crypto::quic::framing::CloseCode;
use conclave_crypto::quic::tls;
use conclave_crypto::versions::WireProtocol;
use conclave_protocol::in_flight::InFlight;
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::super::inbound::{FrameReader, StreamEnd};
use super::super::lane::{Lane, write_lane};
use super::handshake_failures::{closed_because, log_failed_handshake};
use super::transfers::Transfers;
use super::{Class, Live, Member, Mesh, PeerEvent, candidacy, clock};

/// The result of a task of a connection.
enum TaskOutcome {
    /// The connection is over.
    Ended(StreamEnd),
    /// The peer's stream for this class has begun.
    Begun(Class, RecvStream),
}

/// Serves the connection as the one that counts, until it is closed, lost or replaced.
pub(super) async fn run(
    mesh: &Arc<Mesh>,
    member: &Arc<Member>,
    connection: Connection,
    votes_out: SendStream,
    votes_in: RecvStream,
) {
    let Ok(Ok(mut streams)) = timeout(mesh.limits.hello_time, open_others(&connection)).await
    else {
        let mut reason = closed_because(&connection);
        if reason.is_empty() {
            reason = "it did not let the streams for bodies and bulk be opened in time".to_owned();
        }
        connection.close(CloseCode::TooSlow.code(), reason.as_bytes());
        mesh.refusals.handshakes_failed.add(1);
        return log_failed_handshake(mesh, connection.remote_address(), &reason);
    };
    streams.insert(0, votes_out);
    let up = match LiveConnection::new(mesh, member, &connection) {
        Ok(up) => up,
        Err((code, reason)) => return connection.close(code.code(), reason.as_bytes()),
    };
    connection.set_receive_window(mesh.limits.transport.connection_window());
    let (mut tasks, time) =
        (JoinSet::new(), clock::TimeSender::new(Arc::clone(mesh), connection.clone()));
    for (lane, stream) in up.lanes.clone().into_iter().zip(streams) {
        let time = Arc::clone(&time);
        tasks.spawn(async move {
            TaskOutcome::Ended(write_lane(lane, stream, || time.ride_along()).await.into())
        });
    }
    tasks.spawn(read(up.inbound(), Class::Vote, votes_in));
    let clocks = clock::compare(time, Arc::clone(member), Arc::clone(&up.candidacy));
    tasks.spawn(async move {
        clocks.await;
        TaskOutcome::Ended(StreamEnd::Closed)
    });
    let end = supervise(&up, &mut tasks).await;
    if let Some((code, reason)) = fault(end) {
        connection.close(code.code(), reason.as_bytes());
        member.traffic.misbehaved.add(1);
        tracing::warn!(peer = %member.id, ?code, reason, "a peer violated the connection protocol");
    }
    // The readers end before the peer is reported as down, because nothing may be delivered afterwards.
    drop(tasks);
    drop(up);
}

/// Takes the peer's other streams as they come, until something ends the connection.
async fn supervise(up: &LiveConnection<'_>, tasks: &mut JoinSet<TaskOutcome>) -> StreamEnd {
    let mut missing = vec![Class::Body, Class::Bulk];
    let mut accepted = 0;
    loop {
        tokio::select! {
            _ = up.connection.closed() => return StreamEnd::Closed,
            outcome = tasks.join_next() => match outcome {
                Some(Ok(TaskOutcome::Begun(class, stream))) => {
                    let Some(at) = missing.iter().position(|other| *other == class) else {
                        return malformed(format!("a second stream for {class:?}"));
                    };
                    missing.swap_remove(at);
                    tasks.spawn(read(up.inbound(), class, stream));
                }
                Some(Ok(TaskOutcome::Ended(end))) => return end,
                // A writer or reader that panicked takes its connection with it, and nothing else.
                Some(Err(_)) | None => return StreamEnd::Closed,
            },
            stream = up.connection.accept_uni() => {
                let Ok(stream) = stream else { return StreamEnd::Closed };
                accepted += 1;
                if accepted > 2 {
                    return malformed("more streams than there are classes".to_owned());
                }
                tasks.spawn(identify(Arc::clone(up.mesh), stream));
            }
        }
    }
}

fn malformed(reason: String) -> StreamEnd {
    StreamEnd::Fault(CloseCode::Malformed, reason)
}

/// Returns the code and the reason with which to close the connection, if the peer broke a rule.
fn fault(end: StreamEnd) -> Option<(CloseCode, String)> {
    match end {
        StreamEnd::Closed => None,
        StreamEnd::Finished => Some((CloseCode::Malformed, "a stream ended".to_owned())),
        StreamEnd::Fault(code, reason) => Some((code, reason)),
    }
}

/// Opens this side's streams for bodies and bulk, in this order.
async fn open_others(connection: &Connection) -> Result<Vec<SendStream>, StreamEnd> {
    let mut streams = Vec::with_capacity(3);
    for class in [Class::Body, Class::Bulk] {
        let mut stream = connection.open_uni().await.map_err(|_| StreamEnd::Closed)?;
        let _ = stream.set_priority(class.priority());
        stream.write_all(&[class.tag()]).await?;
        streams.push(stream);
    }
    Ok(streams)
}

/// Reads the first byte of a stream.
async fn identify(mesh: Arc<Mesh>, mut stream: RecvStream) -> TaskOutcome {
    let mut tag = [0];
    match timeout(mesh.limits.hello_time, stream.read_exact(&mut tag)).await {
        Ok(Ok(())) => match Class::from_tag(tag[0]) {
            Some(class) => TaskOutcome::Begun(class, stream),
            None => TaskOutcome::Ended(malformed(format!("a stream of unknown class {}", tag[0]))),
        },
        Ok(Err(error)) => TaskOutcome::Ended(error.into()),
        Err(_) => {
            let reason = "a stream did not name its class in time".to_owned();
            TaskOutcome::Ended(StreamEnd::Fault(CloseCode::TooSlow, reason))
        }
    }
}

/// State that the readers of a connection share.
struct Inbound {
    mesh: Arc<Mesh>,
    member: Arc<Member>,
    key: PublicKey,
    current: Arc<AtomicBool>,
    connection: Connection,
    transfers: Transfers,
}

/// Delivers the frames of one stream to the sink.
async fn read(inbound: Inbound, class: Class, stream: RecvStream) -> TaskOutcome {
    let Inbound { mesh, member, key, current, connection, transfers } = inbound;
    let mut reader = FrameReader::new(
        stream,
        mesh.limits.class(class).frame_max,
        mesh.limits.frame_time,
        member.pools[class.index()].clone(),
        &member.traffic,
    );
    reader.arriving = (class == Class::Body).then(|| Arc::clone(&transfers.arriving));
    loop {
        transfers.set_round_trip(connection.rtt());
        mesh.abuse_budget.regained(&key).await;
        match reader.next().await {
            Ok(delivery) if current.load(Ordering::Acquire) => {
                (mesh.sink)(PeerEvent::Frames { from: member.id, class, delivery });
            }
            Ok(_) => return TaskOutcome::Ended(StreamEnd::Closed),
            Err(end) => return TaskOutcome::Ended(end),
        }
    }
}

/// The connection while it is the one that counts. The peer is up as long as this lives, unless a newer connection
/// takes its place.
struct LiveConnection<'a> {
    mesh: &'a Arc<Mesh>,
    member: &'a Arc<Member>,
    connection: Connection,
    key: PublicKey,
    generation: u64,
    lanes: [Arc<Lane>; 3],
    transfers: Transfers,
    candidacy: candidacy::Heard,
    current: Arc<AtomicBool>,
}

impl<'a> LiveConnection<'a> {
    /// Puts the connection in the place of an older one. Otherwise returns the code and the reason with which to close it.
    fn new(
        mesh: &'a Arc<Mesh>,
        member: &'a Arc<Member>,
        connection: &Connection,
    ) -> Result<Self, (CloseCode, String)> {
        let dismissed = || (CloseCode::NotAllowed, "no longer a member".to_owned());
        let key = tls::peer_key(connection).ok_or_else(dismissed)?;
        // Otherwise the thief of a key that is being retired could keep cutting the replica off.
        let present = member.live.lock().as_ref().and_then(|live| member.rank(&live.key));
        if present.zip(member.rank(&key)).is_some_and(|(present, new)| present < new) {
            return Err((CloseCode::Superseded, "it is connected with another key".to_owned()));
        }
        let up = Self {
            mesh,
            member,
            connection: connection.clone(),
            key,
            generation: mesh.generations.fetch_add(1, Ordering::Relaxed),
            lanes: member.lanes(mesh),
            transfers: Transfers::default(),
            candidacy: Arc::default(),
            current: Arc::new(AtomicBool::new(true)),
        };
        let (address, version) =
            (connection.remote_address(), WireProtocol::Peer.version(connection));
        let live = Live {
            version,
            key,
            generation: up.generation,
            connection: up.connection.clone(),
            lanes: up.lanes.clone(),
            in_flight: InFlight::default(),
            transfers: up.transfers.clone(),
            candidacy: Arc::clone(&up.candidacy),
            current: Arc::clone(&up.current),
        };
        let older = member.live.lock().replace(live);
        if let Some(older) = older {
            older.current.store(false, Ordering::Release);
            older.connection.close(CloseCode::Superseded.code(), b"a newer connection took over");
            tracing::info!(peer = %member.id, "a newer connection took over");
            let other = older.connection.remote_address();
            if member.signs.lock().on_takeover([other, address], Instant::now()) {
                tracing::error!(peer = %member.id, %address, %other, "two processes run with this peer's key; its operator has to stop one");
            }
            (mesh.sink)(PeerEvent::Down(member.id));
        }
        member.has_stopped.store(false, Ordering::Relaxed);
        member.signs.lock().refuses_own_key = false;
        member.traffic.connections.add(1);
        tracing::info!(peer = %member.id, %address, %version, "a peer is up");
        (mesh.sink)(PeerEvent::Up(member.id));
        // Asked only now: a removal of the member either finds this connection and closes it, or shows in this answer.
        member.rank(&key).ok_or_else(dismissed)?;
        mesh.refusal(version).map_or(Ok(up), |reason| Err((CloseCode::Version, reason)))
    }

    fn inbound(&self) -> Inbound {
        Inbound {
            mesh: Arc::clone(self.mesh),
            member: Arc::clone(self.member),
            key: self.key,
            current: Arc::clone(&self.current),
            connection: self.connection.clone(),
            transfers: self.transfers.clone(),
        }
    }
}

impl Drop for LiveConnection<'_> {
    fn drop(&mut self) {
        self.current.store(false, Ordering::Release);
        let mut live = self.member.live.lock();
        if live.take_if(|live| live.generation == self.generation).is_none() {
            return;
        }
        drop(live);
        let reason = self.connection.close_reason();
        self.member.has_stopped.store(reason.as_ref().is_some_and(is_stop), Ordering::Relaxed);
        let reason = reason.map(|error| error.to_string());
        tracing::info!(peer = %self.member.id, reason, "a peer is down");
        (self.mesh.sink)(PeerEvent::Down(self.member.id));
    }
}

/// Whether the peer has closed the connection in order to stop. A connection that is merely dropped has the same code, but no reason.
fn is_stop(error: &ConnectionError) -> bool {
    matches!(error, ConnectionError::ApplicationClosed(close)
        if close.error_code == CloseCode::Shutdown.code() && !close.reason.is_empty())
}
