//! The connection to one replica, renewed for as long as the client lives.
//!
//! A [`Link`] connects, says hello, passes on the frames that it receives, sends the queued ones, and connects again
//! after a jittered wait whenever the connection ends. Frames are coalesced both ways: everything queued when the
//! writer runs leaves in one write, and everything received in one poll arrives in one [`Inbound::Frames`].
//!
//! A link's first connection sends frames right behind its hello, which saves a short-lived client a round trip. The replica reads
//! them only once it has accepted the hello, and the link reads no reply before it has accepted the replica's.
//!
//! Frames may be lost whenever a connection ends; the client's session sends its unanswered requests again.

mod stranger;

use bytes::Bytes;
use conclave_config::dial::{ATTEMPT_DELAY, Host, Resolver, connect_first, in_turn};
use conclave_crypto::digest::Digest;
use conclave_crypto::quic::TlsRefusal;
use conclave_crypto::quic::framing::{
    CloseCode, FRAME_HEADER, FrameAssembler, Hello, PROTOCOL_VERSION, Role, frame_header,
};
use conclave_crypto::quic::tls::SERVER_NAME;
use conclave_crypto::versions::{Version, WireProtocol};
use conclave_protocol::in_flight::{Transmission, Unacknowledged};
use conclave_protocol::message::EpochEnd;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire::FRAME_BYTES_MAX;
use parking_lot::{Mutex, MutexGuard};
use quinn::{Connection, ConnectionError, RecvStream, SendStream};
use rand::RngExt as _;
use std::net::SocketAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use crate::socket::Sockets;
use crate::text::printable_start;
pub(crate) use stranger::Stranger;

/// Bytes queued for one replica. A frame that does not fit is dropped; the session sends its request again later.
const QUEUE_BYTES_MAX: usize = 32 << 20;

/// A transfer that takes longer than this is long: what is sent meanwhile waits behind it.
const LONG_TRANSFER: Duration = Duration::from_millis(100);

/// Chunks of the stream read in one poll; each holds what one packet carried.
const PIECES: usize = 64;

/// The longest wait for a name server's answer, and then for the first reply from each address.
/// It is needed because a host that is down sends no answer at all.
const CONNECT_TIME: Duration = Duration::from_secs(2);

/// The longest wait for the rest of the handshake, and then for the hello, of a replica that has replied. It is busy
/// rather than down, and starting again would add to its work.
const BUSY_TIME: Duration = Duration::from_secs(5);

/// The first wait before connecting again; doubles up to [`BACKOFF_MAX`].
const BACKOFF_MIN: Duration = Duration::from_millis(50);
const BACKOFF_MAX: Duration = Duration::from_secs(2);

/// Characters shown of the reason that a replica gives when it closes a connection: a faulty replica may send any text.
const WORDS_MAX: usize = 300;

/// The wait before connecting again to a replica that rejected this client.
const BACKOFF_REJECTED: Duration = Duration::from_secs(5);

/// The time that a replica gets to take up a key or an address, after this client has seen the proof of the change.
const CHANGE_TIME: Duration = Duration::from_secs(5);

/// The reason why there is no connection to a replica.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Down {
    /// The connection ended or could not be made; the next attempt may succeed.
    Lost(String),
    /// The replica has as many connections as it allows, of all clients or of this key.
    Full(String),
    /// The replica does not accept this client, or is not the expected one; trying again is unlikely to help.
    Rejected { reason: String, cause: Mismatch },
}

/// The way in which a replica and this client do not fit together.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mismatch {
    /// The replica refused this client's key in the handshake. It does not tell a revoked key from an unknown one.
    UnknownKey,
    /// The replica closed the connection because this client is not authorized.
    NotAllowed,
    /// The replica does not have the key that this client knows for it.
    OtherKey,
    /// The address belongs to another cluster, replica or port, or to an incompatible release.
    OtherService,
}

impl Mismatch {
    /// Whether the cause is another cluster, key or version rather than a missing permission.
    pub(crate) fn is_foreign(self) -> bool {
        matches!(self, Self::OtherKey | Self::OtherService)
    }
}

impl Down {
    pub(crate) fn reason(&self) -> &str {
        match self {
            Self::Lost(reason) | Self::Full(reason) | Self::Rejected { reason, .. } => reason,
        }
    }
}

/// An event that a [`Link`] reports to the driver.
#[derive(Debug)]
pub(crate) enum Inbound {
    /// Frames can be sent, on a connection with this version and round-trip time.
    Connected(ReplicaId, Version, Duration),
    /// The replica has accepted the hello.
    Accepted,
    /// The connection ended, or could not be made.
    Disconnected(ReplicaId, Down),
    /// Complete frames, in the order in which the replica sent them.
    Frames(ReplicaId, Vec<Bytes>),
    /// Ends of epochs that another key at the replica's address has sent.
    Ends(ReplicaId, Vec<EpochEnd>),
}

/// A link's channel to the driver. Each event carries the link's number, by which the driver tells the last events of a
/// link that it has dropped from those of the replica's next key or address.
pub(crate) struct Reporter {
    pub(crate) link: u64,
    pub(crate) sender: mpsc::Sender<(u64, Inbound)>,
}

impl Reporter {
    /// Returns `None` if the driver is gone.
    async fn report(&self, event: Inbound) -> Option<()> {
        self.sender.send((self.link, event)).await.ok()
    }
}

/// The replica to connect to, with everything that a connection to it needs.
#[derive(Clone)]
pub(crate) struct ConnectTarget {
    pub(crate) replica: ReplicaId,
    /// `host:port`.
    pub(crate) address: String,
    pub(crate) resolver: Resolver,
    pub(crate) cluster: Digest,
    pub(crate) config: quinn::ClientConfig,
    /// The configuration with which a replica connects to another. If an address refuses clients, it shows whether
    /// replicas listen there for each other.
    pub(crate) peer_config: quinn::ClientConfig,
    /// Whether the key or the address has only just been proven, so that the replica may not have changed to it yet.
    pub(crate) is_new: bool,
    /// How to ask another key at this address for the ends of epochs, if those prove themselves.
    pub(crate) stranger: Option<Stranger>,
}

/// A replica's connection and its queue of outgoing frames. Dropping it ends both.
#[derive(Debug)]
pub(crate) struct Link {
    queue: Arc<Queue>,
    task: JoinHandle<()>,
}

impl Link {
    /// Starts to connect. Must be called within a tokio runtime.
    pub(crate) fn start(target: ConnectTarget, sockets: Arc<Sockets>, inbound: Reporter) -> Self {
        let queue = Arc::new(Queue::default());
        let task = tokio::spawn(run(target, sockets, Arc::clone(&queue), inbound));
        Self { queue, task }
    }

    /// Queues one frame; nothing leaves before [`Self::flush`]. The transmission ends when the frame is acknowledged or dropped.
    pub(crate) fn queue(&self, payload: &[u8], transmission: Option<Transmission>) {
        let mut waiting = self.queue.lock();
        if waiting.open && waiting.bytes.len() + FRAME_HEADER + payload.len() <= QUEUE_BYTES_MAX {
            waiting.bytes.extend_from_slice(&frame_header(payload.len()));
            waiting.bytes.extend_from_slice(payload);
            waiting.transmissions.extend(transmission);
        }
    }

    /// Wakes the writer, which sends everything queued.
    pub(crate) fn flush(&self) {
        if !self.queue.lock().bytes.is_empty() {
            self.queue.wake.notify_one();
        }
    }

    /// When a transfer that takes long last made progress on this connection, in either direction.
    pub(crate) fn long_transfer_at(&self) -> Option<Instant> {
        self.queue.lock().long_transfer_at
    }

    /// Closes the connection because the replica broke the protocol. The link connects again after a wait.
    pub(crate) fn reset(&self) {
        self.queue.lock().broken = true;
        self.queue.wake.notify_one();
    }
}

impl Drop for Link {
    fn drop(&mut self) {
        self.task.abort();
    }
}

#[derive(Debug, Default)]
struct Queue {
    waiting: Mutex<SendQueueState>,
    wake: Notify,
}

#[derive(Debug, Default)]
struct SendQueueState {
    /// Frames with their headers.
    bytes: Vec<u8>,
    transmissions: Vec<Transmission>,
    /// Whether there is a connection to write to.
    open: bool,
    broken: bool,
    /// When a transfer that takes long last made progress.
    long_transfer_at: Option<Instant>,
}

impl Queue {
    fn lock(&self) -> MutexGuard<'_, SendQueueState> {
        self.waiting.lock()
    }

    /// Notes the progress of a transfer that began at this time.
    fn progressed(&self, began: Instant) {
        if began.elapsed() >= LONG_TRANSFER {
            self.lock().long_transfer_at = Some(Instant::now());
        }
    }
}

async fn run(target: ConnectTarget, sockets: Arc<Sockets>, queue: Arc<Queue>, inbound: Reporter) {
    let mut backoff = BACKOFF_MIN;
    let mut host = Host::new(&target.address, Arc::clone(&target.resolver));
    let started = Instant::now();
    for attempt in 0_u64.. {
        let served = async {
            let streams = dial(&target, &sockets, &mut host).await?;
            serve(&target, streams, attempt == 0, &queue, &inbound).await
        };
        let served = served.await;
        *queue.lock() = SendQueueState::default();
        let down = match served {
            Err(Down::Rejected { reason, .. })
                if target.is_new && started.elapsed() < CHANGE_TIME =>
            {
                Down::Lost(reason)
            }
            Err(down) => {
                // The ends go first, so that the driver does not take a new key for a reason to give up.
                if matches!(down, Down::Rejected { cause: Mismatch::OtherKey, .. }) {
                    let _ = stranger::fetch_ends(&target, &sockets, &mut host, &inbound).await;
                }
                down
            }
            Ok(down) => {
                backoff = BACKOFF_MIN;
                down
            }
        };
        let wait = match &down {
            Down::Rejected { .. } => BACKOFF_REJECTED,
            Down::Lost(_) | Down::Full(_) => backoff,
        };
        if inbound.report(Inbound::Disconnected(target.replica, down)).await.is_none() {
            return;
        }
        // Wait between half and all of the time, so that many clients do not reconnect at the same moment.
        let part = rand::rng().random_range(0.5..1.0);
        sleep(wait.mul_f64(part)).await;
        backoff = (backoff * 2).min(BACKOFF_MAX);
    }
}

struct Streams {
    connection: Connection,
    send: SendStream,
    receive: RecvStream,
}

/// Connects, and exchanges hellos.
async fn open(target: &ConnectTarget, sockets: &Sockets, host: &mut Host) -> Result<Streams, Down> {
    let mut streams = dial(target, sockets, host).await?;
    let Streams { connection, receive, .. } = &mut streams;
    greeting(target, connection, read_hello(target, connection, receive)).await?;
    Ok(streams)
}

/// Connects, and sends the hello.
async fn dial(target: &ConnectTarget, sockets: &Sockets, host: &mut Host) -> Result<Streams, Down> {
    let who = &target.address;
    let found = timeout(CONNECT_TIME, host.addresses(sleep(ATTEMPT_DELAY)))
        .await
        .map_err(|_| Down::Lost(format!("no name server responds for {who}")))?
        .map_err(|error| Down::Lost(format!("{who} is not found: {error}")))?;
    let connect = |address| connect(target, sockets, address);
    let connection = connect_first(in_turn(&found, None), connect, || sleep(ATTEMPT_DELAY))
        .await
        .map_err(|downs| most_hopeful(who, downs))?;
    greeting(target, &connection, send_hello(target, &connection)).await
}

/// Runs one half of the exchange of hellos, whose error is `None` if the stream ended.
async fn greeting<T>(
    target: &ConnectTarget,
    connection: &Connection,
    half: impl Future<Output = Result<T, Option<Down>>>,
) -> Result<T, Down> {
    let (who, greeted) = (&target.address, timeout(BUSY_TIME, half).await);
    let greeted = greeted.map_err(|_| Down::Lost(format!("no reply from {who}")))?;
    greeted.map_err(|fault| match fault {
        // The reason for which the replica closed the connection explains more than the error of the stream.
        Some(down) => down,
        None => match connection.close_reason() {
            Some(error) => down(who, &error),
            None => Down::Lost(format!("{who} ended the stream")),
        },
    })
}

/// Connects to one address of the replica, without exchanging hellos. If the address refuses clients, a second
/// handshake finds out whether replicas listen there for each other.
async fn connect(
    target: &ConnectTarget,
    sockets: &Sockets,
    address: SocketAddr,
) -> Result<Connection, Down> {
    let shown = address.to_string();
    let who = if shown == target.address { shown } else { format!("{} ({shown})", target.address) };
    let endpoint = sockets
        .endpoint(address)
        .map_err(|error| Down::Lost(format!("cannot connect to {who}: {error}")))?;
    let error = match handshake(&endpoint, &target.config, address, &who).await? {
        Ok(connection) => return Ok(connection),
        Err(error) => error,
    };
    if TlsRefusal::of(&error) == Some(TlsRefusal::Protocol) {
        let answer = handshake(&endpoint, &target.peer_config, address, &who).await?;
        let neither =
            answer.is_err_and(|error| TlsRefusal::of(&error) == Some(TlsRefusal::Protocol));
        let reason = if neither {
            format!(
                "{who} speaks no protocol that this client speaks; if that replica is older than release 0.8, upgrade it to 0.8 or later"
            )
        } else {
            format!(
                "{who} is where replicas listen for each other, not for clients: its `address` and \
                 `client_address` are mixed up"
            )
        };
        return Err(Down::Rejected { reason, cause: Mismatch::OtherService });
    }
    Err(down(&who, &error))
}

/// Makes one handshake. The outer error says that it could not start or was not answered, the inner one how it failed.
async fn handshake(
    endpoint: &quinn::Endpoint,
    config: &quinn::ClientConfig,
    address: SocketAddr,
    who: &str,
) -> Result<Result<Connection, ConnectionError>, Down> {
    let mut connecting = endpoint
        .connect_with(config.clone(), address, SERVER_NAME)
        .map_err(|error| Down::Lost(format!("cannot connect to {who}: {error}")))?;
    let replied = timeout(CONNECT_TIME, connecting.handshake_data()).await.map(drop);
    let connected = match replied {
        Ok(()) => timeout(BUSY_TIME, connecting).await,
        Err(elapsed) => Err(elapsed),
    };
    connected.map_err(|_| Down::Lost(format!("no reply from {who}")))
}

/// Chooses the error to report after all addresses of a replica failed: [`Down::Lost`] if there is one, because that
/// address may work at the next attempt.
fn most_hopeful(who: &str, mut downs: Vec<Down>) -> Down {
    let lost = downs.iter().position(|down| matches!(down, Down::Lost(_)));
    if downs.is_empty() {
        return Down::Lost(format!("{who} has no address"));
    }
    downs.swap_remove(lost.unwrap_or(0))
}

fn hello_to(target: &ConnectTarget) -> Hello {
    Hello {
        version: PROTOCOL_VERSION,
        role: Role::Client,
        cluster: target.cluster,
        from: Hello::NO_REPLICA,
        to: target.replica.0,
    }
}

async fn send_hello(
    target: &ConnectTarget,
    connection: &Connection,
) -> Result<Streams, Option<Down>> {
    let (mut send, receive) = connection.open_bi().await.map_err(|_| None)?;
    let mut frame = frame_header(Hello::SIZE).to_vec();
    frame.extend_from_slice(&hello_to(target).encode());
    send.write_all(&frame).await.map_err(|_| None)?;
    Ok(Streams { connection: connection.clone(), send, receive })
}

async fn read_hello(
    target: &ConnectTarget,
    connection: &Connection,
    receive: &mut RecvStream,
) -> Result<(), Option<Down>> {
    let expected = Hello {
        role: Role::Node,
        from: target.replica.0,
        to: Hello::NO_REPLICA,
        ..hello_to(target)
    };
    let mut header = [0; FRAME_HEADER];
    receive.read_exact(&mut header).await.map_err(|_| None)?;
    let mut payload = [0; Hello::SIZE];
    let length = (u32::from_le_bytes(header) as usize).min(Hello::SIZE);
    receive.read_exact(&mut payload[..length]).await.map_err(|_| None)?;
    expected.require(&payload[..length]).map_err(|fault| {
        let code = fault.close_code();
        connection.close(code.code(), fault.to_string().as_bytes());
        Some(Down::Rejected {
            reason: format!("{}: {fault}", target.address),
            cause: Mismatch::OtherService,
        })
    })
}

/// Sends and receives frames until the connection ends, and returns why it ended. That is an error if the hellos failed.
async fn serve(
    target: &ConnectTarget,
    Streams { connection, mut send, mut receive }: Streams,
    is_first: bool,
    queue: &Queue,
    inbound: &Reporter,
) -> Result<Down, Down> {
    let replica = target.replica;
    let connected = || {
        *queue.lock() = SendQueueState { open: true, ..SendQueueState::default() };
        let version = WireProtocol::Client.version(&connection);
        inbound.report(Inbound::Connected(replica, version, connection.rtt().min(CONNECT_TIME)))
    };
    // A replica that keeps refusing must not seem connected at each attempt.
    if is_first {
        connected().await;
    }
    let mut writing = pin!(write(&mut send, queue));
    let early_fault = {
        let mut hello =
            pin!(greeting(target, &connection, read_hello(target, &connection, &mut receive)));
        tokio::select! {
            accepted = &mut hello => accepted.map(|()| None)?,
            // The hello's error explains more.
            fault = &mut writing, if is_first => hello.await.map(|()| Some(fault))?,
        }
    };
    if !is_first {
        connected().await;
    }
    inbound.report(Inbound::Accepted).await;
    let fault = match early_fault {
        Some(fault) => fault,
        None => tokio::select! {
            fault = read(replica, &mut receive, queue, inbound) => fault,
            fault = writing => fault,
        },
    };
    if let Some(code) = fault {
        connection.close(code.code(), b"");
    }
    Ok(match connection.close_reason() {
        Some(error) if fault.is_none() => down(&format!("replica {replica}"), &error),
        _ => Down::Lost(format!("replica {replica} broke the protocol")),
    })
}

/// Reads frames until the stream ends. Returns the code with which to close the connection if the replica broke the
/// protocol.
async fn read(
    replica: ReplicaId,
    receive: &mut RecvStream,
    queue: &Queue,
    inbound: &Reporter,
) -> Option<CloseCode> {
    let mut assembler = FrameAssembler::new(FRAME_BYTES_MAX);
    let mut pieces: Vec<Bytes> = vec![Bytes::new(); PIECES];
    // When the frame began that is not complete yet.
    let mut began: Option<Instant> = None;
    loop {
        let count = receive.read_chunks(&mut pieces).await.ok()??;
        if let Some(began) = began {
            queue.progressed(began);
        }
        let mut frames = Vec::new();
        let pushed = assembler.push(&pieces[..count], &mut frames);
        for piece in &mut pieces[..count] {
            *piece = Bytes::new();
        }
        began = began
            .filter(|_| frames.is_empty())
            .or_else(|| assembler.is_partial().then(Instant::now));
        if !frames.is_empty() {
            inbound.report(Inbound::Frames(replica, frames)).await?;
        }
        if let Err(fault) = pushed {
            return Some(fault.into());
        }
    }
}

async fn write(send: &mut SendStream, queue: &Queue) -> Option<CloseCode> {
    loop {
        let (bytes, transmissions) = {
            let mut waiting = queue.lock();
            if waiting.broken {
                return Some(CloseCode::Malformed);
            }
            (std::mem::take(&mut waiting.bytes), std::mem::take(&mut waiting.transmissions))
        };
        if bytes.is_empty() {
            queue.wake.notified().await;
        } else {
            let began = Instant::now();
            let mut rest = [Bytes::from_owner(Unacknowledged::new(bytes, transmissions))];
            while !rest[0].is_empty() {
                send.write_chunks(&mut rest).await.ok()?;
                queue.progressed(began);
            }
        }
    }
}

/// Translates the error that ended a connection: [`Down::Rejected`] if another attempt is unlikely to help.
fn down(who: &str, error: &ConnectionError) -> Down {
    let rejected = |reason: String, cause| Down::Rejected { reason, cause };
    match TlsRefusal::of(error) {
        // In TLS 1.3 the server refuses a client's key only after the client has considered the connection established.
        Some(TlsRefusal::OwnKey) => {
            let reason = format!(
                "{who} does not know this client's key: it was revoked, or has not been added to the cluster"
            );
            return rejected(reason, Mismatch::UnknownKey);
        }
        Some(TlsRefusal::OtherKey) => {
            let advice = "another replica or another cluster is at this address; compare the genesis files, or load \
                          newer members with `conclave members --load FILE`";
            let reason =
                format!("{who} does not have the key that this client knows for it: {advice}");
            return rejected(reason, Mismatch::OtherKey);
        }
        Some(refusal @ (TlsRefusal::Protocol | TlsRefusal::Other(_))) => {
            return Down::Lost(format!("{who}: {refusal}"));
        }
        None => {}
    }
    match error {
        ConnectionError::ApplicationClosed(close) => {
            let said = printable_start(&String::from_utf8_lossy(&close.reason), WORDS_MAX);
            let reason = format!("{who}: {}", if said.is_empty() { "closed" } else { &said });
            match CloseCode::of(error) {
                Some(CloseCode::NotAllowed) if said == "no longer registered" => rejected(
                    format!(
                        "{who} has closed the connection because this client's key was revoked"
                    ),
                    Mismatch::NotAllowed,
                ),
                Some(CloseCode::NotAllowed) => rejected(reason, Mismatch::NotAllowed),
                Some(CloseCode::Version | CloseCode::Cluster | CloseCode::Identity) => {
                    rejected(reason, Mismatch::OtherService)
                }
                Some(CloseCode::Quota) => Down::Full(reason),
                _ => Down::Lost(reason),
            }
        }
        other @ (ConnectionError::VersionMismatch
        | ConnectionError::TransportError(_)
        | ConnectionError::ConnectionClosed(_)
        | ConnectionError::Reset
        | ConnectionError::TimedOut
        | ConnectionError::LocallyClosed
        | ConnectionError::CidsExhausted) => {
            Down::Lost(format!("{who}: {}", printable_start(&other.to_string(), WORDS_MAX)))
        }
    }
}

#[cfg(test)]
mod tests {
    mod endpoints;

    use super::*;
    use quinn::ApplicationClose;

    fn closed(code: CloseCode, reason: &'static str) -> Down {
        let close = ApplicationClose {
            error_code: code.code(),
            reason: Bytes::from_static(reason.as_bytes()),
        };
        down("host:1", &ConnectionError::ApplicationClosed(close))
    }

    #[test]
    fn a_close_code_tells_a_passing_fault_from_a_standing_refusal() {
        let rejected = |reason: &str, cause| Down::Rejected { reason: reason.into(), cause };
        assert_eq!(closed(CloseCode::Shutdown, ""), Down::Lost("host:1: closed".into()));
        assert_eq!(closed(CloseCode::Quota, "many"), Down::Full("host:1: many".into()));
        assert_eq!(
            closed(CloseCode::NotAllowed, "no"),
            rejected("host:1: no", Mismatch::NotAllowed)
        );
        assert_eq!(
            closed(CloseCode::Cluster, "other"),
            rejected("host:1: other", Mismatch::OtherService)
        );
        assert_eq!(
            closed(CloseCode::Version, "old"),
            rejected("host:1: old", Mismatch::OtherService)
        );
    }

    #[test]
    fn control_characters_in_the_reason_for_a_close_are_escaped() {
        assert_eq!(closed(CloseCode::Quota, "a\x1b[2Jb").reason(), "host:1: a\\u{1b}[2Jb");
        let close = quinn::ConnectionClose {
            error_code: quinn::TransportErrorCode::INTERNAL_ERROR,
            frame_type: None,
            reason: Bytes::from_static(b"\x1b[2J"),
        };
        let down = down("host:1", &ConnectionError::ConnectionClosed(close));
        assert!(!down.reason().contains('\x1b') && down.reason().contains("[2J"), "{down:?}");
    }

    #[test]
    fn an_idle_timeout_is_a_passing_fault() {
        assert!(matches!(down("host:1", &ConnectionError::TimedOut), Down::Lost(_)));
    }
}
