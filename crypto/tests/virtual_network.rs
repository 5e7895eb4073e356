//! Real QUIC connections over a network in virtual time.
//!
//! quinn-proto does no IO and is told what time it is, so that ten seconds of a slow or lossy path take a fraction of
//! one, and a busy machine changes nothing. Packets are lost by a seeded generator. Timers fire on whole milliseconds, as
//! they do in tokio.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BinaryHeap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use conclave_crypto::SecretKey;
use conclave_crypto::quic::tls::{SERVER_NAME, client_config, server_config};
use quinn_proto::{
    Connection, ConnectionHandle, DatagramEvent, Dir, EcnCodepoint, Endpoint, EndpointConfig,
    Event, StreamEvent, StreamId, TransportConfig,
};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};

const ALPN: &[u8] = b"virtual";

/// A line that packets of any number of connections share, one way.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Line {
    /// Bytes a second; `None` for a line that is never busy.
    pub(crate) rate: Option<f64>,
    /// The longest wait in front of the line; what would wait longer is dropped.
    pub(crate) queue: Duration,
    /// Whether the line is a policer: it drops the same packets as a queue would, and delays none.
    pub(crate) polices: bool,
    /// The delay from one end to the other.
    pub(crate) delay: Duration,
    /// The part of the packets that is lost at random.
    pub(crate) loss: f64,
}

struct Wire {
    line: Line,
    free_at: Instant,
    /// Bytes that were sent into the line.
    offered: u64,
    /// Bytes of those that exceeded its rate.
    dropped: u64,
}

impl Wire {
    /// When a packet of this size that is sent now arrives, if it does.
    fn carry(&mut self, now: Instant, size: usize, random: &mut StdRng) -> Option<Instant> {
        self.offered += size as u64;
        if random.random_bool(self.line.loss) {
            return None;
        }
        let Some(rate) = self.line.rate else { return Some(now + self.line.delay) };
        let begins = self.free_at.max(now);
        if begins - now > self.line.queue {
            self.dropped += size as u64;
            return None;
        }
        self.free_at = begins + Duration::from_secs_f64(size as f64 / rate);
        Some(if self.line.polices { now } else { self.free_at } + self.line.delay)
    }
}

/// One end of a connection.
pub(crate) struct End {
    endpoint: Endpoint,
    pub(crate) connection: Option<(ConnectionHandle, Connection)>,
    address: SocketAddr,
    wire: usize,
    connected: bool,
    /// Bytes that the streams have not taken yet.
    unsent: BTreeMap<StreamId, VecDeque<u8>>,
    /// Bytes that came, by stream.
    pub(crate) received: BTreeMap<StreamId, u64>,
}

impl End {
    pub(crate) fn connection(&mut self) -> &mut Connection {
        &mut self.connection.as_mut().expect("the handshake has begun").1
    }

    /// Opens a unidirectional stream.
    pub(crate) fn open(&mut self, priority: i32) -> StreamId {
        let connection = self.connection();
        let stream = connection.streams().open(Dir::Uni).expect("a stream is left");
        connection.send_stream(stream).set_priority(priority).expect("the stream is open");
        stream
    }

    /// Queues so many bytes, which go out as the stream takes them.
    pub(crate) fn send(&mut self, stream: StreamId, bytes: usize) {
        self.unsent.entry(stream).or_default().extend(std::iter::repeat_n(7, bytes));
    }

    pub(crate) fn received(&self, stream: StreamId) -> u64 {
        self.received.get(&stream).copied().unwrap_or(0)
    }

    fn write(&mut self) {
        let Some((_, connection)) = &mut self.connection else { return };
        for (stream, bytes) in &mut self.unsent {
            while !bytes.is_empty() {
                let Ok(written) = connection.send_stream(*stream).write(bytes.as_slices().0) else {
                    break;
                };
                bytes.drain(..written);
            }
        }
    }

    fn read(&mut self) {
        let Some((_, connection)) = &mut self.connection else { return };
        while let Some(event) = connection.poll() {
            match event {
                Event::Connected => self.connected = true,
                Event::ConnectionLost { reason } => panic!("the connection is lost: {reason}"),
                Event::Stream(StreamEvent::Opened { dir }) => {
                    while let Some(stream) = connection.streams().accept(dir) {
                        self.received.insert(stream, 0);
                    }
                }
                Event::Stream(_)
                | Event::HandshakeDataReady
                | Event::DatagramReceived
                | Event::DatagramsUnblocked => {}
            }
        }
        for (stream, received) in &mut self.received {
            let mut stream = connection.recv_stream(*stream);
            let Ok(mut chunks) = stream.read(true) else { continue };
            while let Ok(Some(chunk)) = chunks.next(usize::MAX) {
                *received += chunk.bytes.len() as u64;
            }
            let _ = chunks.finalize();
        }
    }
}

/// A packet on its way: its time of arrival, its number in the order of sending, and the end that it goes to.
type Flying = Reverse<(Instant, u64, usize)>;

/// Connections between the ends `2 i` and `2 i + 1`, and the lines that carry them.
pub(crate) struct Network {
    pub(crate) now: Instant,
    wires: Vec<Wire>,
    pub(crate) ends: Vec<End>,
    order: BinaryHeap<Flying>,
    packets: BTreeMap<u64, (BytesMut, Option<EcnCodepoint>)>,
    sent: u64,
    random: StdRng,
    start: Instant,
}

impl Network {
    pub(crate) fn new(seed: u64, lines: &[Line]) -> Self {
        let now = Instant::now();
        Self {
            now,
            wires: lines
                .iter()
                .map(|line| Wire { line: *line, free_at: now, offered: 0, dropped: 0 })
                .collect(),
            ends: Vec::new(),
            order: BinaryHeap::new(),
            packets: BTreeMap::new(),
            sent: 0,
            random: StdRng::seed_from_u64(seed),
            start: now,
        }
    }

    /// The bytes that were sent into this line so far, and those of them that it dropped for exceeding its rate.
    pub(crate) fn offered_and_dropped(&self, line: usize) -> (u64, u64) {
        (self.wires[line].offered, self.wires[line].dropped)
    }

    /// Connects two ends, the first of which sends over the line `forth` and the second over `back`. Returns the
    /// number of the first.
    pub(crate) fn connect(
        &mut self,
        config: &Arc<TransportConfig>,
        forth: usize,
        back: usize,
    ) -> usize {
        let first = self.ends.len();
        let keys = [1, 2].map(|seed| SecretKey::from_seed([seed; 32]));
        let mut server = server_config(&keys[1], Arc::new(|_| true), ALPN).expect("our own key");
        server.transport_config(Arc::clone(config));
        let mut client = client_config(&keys[0], keys[1].public(), ALPN).expect("our own key");
        client.transport_config(Arc::clone(config));
        for (side, wire) in [(0, forth), (1, back)] {
            let number = first + side;
            let seed = [u8::try_from(number).expect("few ends"); 32];
            let server = (side == 1).then(|| Arc::new(server.clone()));
            let settings = Arc::new(EndpointConfig::default());
            self.ends.push(End {
                endpoint: Endpoint::new(settings, server, true, Some(seed)),
                connection: None,
                address: SocketAddr::from(([10, 0, 0, seed[0]], 1000)),
                wire,
                connected: false,
                unsent: BTreeMap::new(),
                received: BTreeMap::new(),
            });
        }
        let to = self.ends[first + 1].address;
        let dialled = self.ends[first].endpoint.connect(self.now, client, to, SERVER_NAME);
        self.ends[first].connection = Some(dialled.expect("an address and settings of our own"));
        self.transmit(first);
        let up = |network: &mut Self| network.ends[first..].iter().all(|end| end.connected);
        assert!(self.run_until(Duration::from_secs(30), up), "no connection was made");
        first
    }

    /// Runs until the condition holds, or for `most`. Returns whether the condition holds.
    pub(crate) fn run_until(
        &mut self,
        most: Duration,
        mut condition: impl FnMut(&mut Self) -> bool,
    ) -> bool {
        let end = self.now + most;
        for number in 0..self.ends.len() {
            self.transmit(number);
        }
        while !condition(self) {
            for number in 0..self.ends.len() {
                self.transmit(number);
            }
            if !self.step(end) {
                return false;
            }
        }
        true
    }

    /// Goes on to the next event, but not beyond `end`.
    fn step(&mut self, end: Instant) -> bool {
        let arrives = self.order.peek().map(|Reverse((at, ..))| *at);
        let timers = self.ends.iter_mut().enumerate().filter_map(|(number, end)| {
            let (_, connection) = end.connection.as_mut()?;
            Some((connection.poll_timeout()?, number))
        });
        let timer = timers.min().map(|(at, number)| (self.tick(at), number));
        let next = arrives.into_iter().chain(timer.map(|(at, _)| at)).min();
        let Some(next) = next.filter(|next| *next <= end) else {
            self.now = end;
            return false;
        };
        self.now = next.max(self.now);
        if arrives == Some(next) {
            let Reverse((_, packet, to)) = self.order.pop().expect("the queue has a packet");
            self.receive(to, packet);
            self.transmit(to);
        } else if let Some((_, number)) = timer {
            let now = self.now;
            self.ends[number].connection().handle_timeout(now);
            self.transmit(number);
        }
        true
    }

    /// The first whole millisecond that is not before this.
    fn tick(&self, at: Instant) -> Instant {
        let nanos = at.saturating_duration_since(self.start).as_nanos();
        let millis = u64::try_from(nanos.div_ceil(1_000_000)).expect("a short run");
        self.start + Duration::from_millis(millis)
    }

    fn receive(&mut self, to: usize, packet: u64) {
        let (data, ecn) = self.packets.remove(&packet).expect("the packet is on its way");
        let from = self.ends[to ^ 1].address;
        let now = self.now;
        let end = &mut self.ends[to];
        let mut answer = Vec::new();
        match end.endpoint.handle(now, from, None, ecn, data, &mut answer) {
            Some(DatagramEvent::ConnectionEvent(_, event)) => end.connection().handle_event(event),
            Some(DatagramEvent::NewConnection(incoming)) => {
                let accepted = end.endpoint.accept(incoming, now, &mut answer, None);
                end.connection = Some(accepted.expect("the first packet is in order"));
            }
            Some(DatagramEvent::Response(_)) | None => {}
        }
        end.read();
    }

    /// Sends what an end may send now.
    fn transmit(&mut self, from: usize) {
        let now = self.now;
        let mut buffer = Vec::new();
        loop {
            let end = &mut self.ends[from];
            end.write();
            let Some((handle, connection)) = &mut end.connection else { return };
            while let Some(event) = connection.poll_endpoint_events() {
                if let Some(event) = end.endpoint.handle_event(*handle, event) {
                    connection.handle_event(event);
                }
            }
            buffer.clear();
            let Some(transmit) = connection.poll_transmit(now, 10, &mut buffer) else { break };
            let wire = end.wire;
            let size = transmit.segment_size.unwrap_or(transmit.size);
            for packet in buffer[..transmit.size].chunks(size) {
                let arrives = self.wires[wire].carry(now, packet.len() + 28, &mut self.random);
                if let Some(at) = arrives {
                    self.sent += 1;
                    self.packets.insert(self.sent, (BytesMut::from(packet), transmit.ecn));
                    self.order.push(Reverse((at, self.sent, from ^ 1)));
                }
            }
        }
        self.ends[from].read();
    }
}
