//! Four replicas that agree because one lock orders all requests. Their connections, executors and
//! attestations are real, but there is no protocol between them. To a client they look like a
//! cluster, without the cost of one.

#![allow(clippy::unwrap_used, reason = "a test's fixture fails by panicking")]
#![allow(dead_code, reason = "each test file uses a part of it")]

mod echo;

pub(crate) use echo::FIRST_FREE;

use conclave_client::cli::for_demo::Network;
use conclave_config::ConfigError;
use conclave_config::home::client_config::ClientHome;
use conclave_config::testnet::{Testnet, TestnetOptions, testnet};
use conclave_consensus::host::seal_announcement;
use conclave_consensus::server::browse_server::BrowseServer;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::quic::framing::{
    CloseCode, FrameAssembler, Hello, PROTOCOL_VERSION, Role, frame_header,
};
use conclave_crypto::quic::tls::{Alpn, peer_key, server_config};
use conclave_crypto::quic::transport_limits::TransportLimits;
use conclave_crypto::versions::{Capability, WireProtocol};
use conclave_ledger::executor::{Executor, ReplyForm};
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_protocol::decision::Committed;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::frames::browse_wire::{self, Frame, Query, Reply};
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame, NodeStatus, StatusDetails};
use conclave_protocol::frames::epoch_wire::{self, Announcement, Settings};
use conclave_protocol::frames::read_wire::{self, Consistency, Question, ReadAnswer};
use conclave_protocol::message::{Batch, SignedRequest};
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::types::{ClientId, Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use echo::StoreWithEcho;
use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::sync::mpsc;

/// The first replica that speaks today's protocol with clients. Those below it speak that of
/// release 0.8.
const FIRST_OF_TODAY: ReplicaId = ReplicaId(2);

/// The behaviour of a replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Answers correctly.
    Correct,
    /// Answers correctly, but reports that it is changing its view.
    Changing,
    /// Answers correctly, but does not announce the seals.
    Rejoining,
    /// Accepts connections, but never answers a request.
    Silent,
    /// Does not listen at all.
    Absent,
}

impl Mode {
    fn answers(self) -> bool {
        matches!(self, Self::Correct | Self::Changing | Self::Rejoining)
    }
}

struct Replica {
    mode: Mode,
    executor: Executor<MemoryStorage, StoreWithEcho>,
    connections: Vec<(ClientId, mpsc::UnboundedSender<Vec<u8>>)>,
    /// The requests that arrived without being marked as resent.
    received: BTreeSet<Digest>,
}

/// Changes the reply of a replica to a query.
type Lie = Box<dyn FnMut(ReplicaId, &Query, &mut Reply) + Send>;

struct Shared {
    lie: Option<Lie>,
    replicas: Vec<Replica>,
    height: u64,
    /// Every request that was ordered, in order.
    ordered: Vec<Arc<SignedRequest>>,
    /// Requests that wait until the next block has `block_min` of them.
    held: Vec<Arc<SignedRequest>>,
    block_min: usize,
}

/// The replicas on a thread of their own; dropping it ends them.
pub(crate) struct Sequencer {
    pub(crate) testnet: Testnet,
    shared: Arc<Mutex<Shared>>,
    _directory: tempfile::TempDir,
    _network: Network,
    _stop: tokio::sync::oneshot::Sender<()>,
}

impl Sequencer {
    pub(crate) fn start(modes: [Mode; 4]) -> Self {
        let network = Network::take();
        let host = network.host(0);
        let directory = tempfile::tempdir().unwrap();
        let options = TestnetOptions {
            hosts: vec![host.to_string()],
            ..TestnetOptions::new(directory.path().join("testnet"))
        };
        let testnet = testnet::<ConfigError>(&options, |_| Ok(())).unwrap();
        let mut replicas = Vec::new();
        let mut endpoints = Vec::new();
        for (index, mode) in modes.into_iter().enumerate() {
            let key = SecretKey::read_pem(testnet.nodes[index].join("key")).unwrap();
            let id = ReplicaId(u16::try_from(index).unwrap());
            let storage = Arc::new(MemoryStorage::new());
            let key = Arc::new(key);
            let executor =
                Executor::open(storage, StoreWithEcho, &testnet.genesis, id, key.clone()).unwrap();
            replicas.push(Replica {
                mode,
                executor,
                connections: Vec::new(),
                received: BTreeSet::new(),
            });
            endpoints.push((id, key, mode));
        }
        let (ordered, held) = (Vec::new(), Vec::new());
        let shared = Shared { lie: None, replicas, height: 0, ordered, held, block_min: 1 };
        let shared = Arc::new(Mutex::new(shared));
        let (stop, stopped) = tokio::sync::oneshot::channel();
        let (genesis, state) = (testnet.genesis.clone(), Arc::clone(&shared));
        let (ready, is_ready) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let runtime =
                tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
            runtime.block_on(async {
                for (id, key, mode) in endpoints {
                    if mode == Mode::Absent {
                        continue;
                    }
                    let clients: BTreeSet<ClientId> =
                        genesis.clients.iter().map(|client| client.key).collect();
                    let allowed = Arc::new(move |key: &ClientId| clients.contains(key));
                    let today = id >= FIRST_OF_TODAY;
                    let alpn: Alpn = if today {
                        WireProtocol::Client.into()
                    } else {
                        b"conclave-client/13".into()
                    };
                    let mut config = server_config(&key, allowed, alpn).unwrap();
                    config.transport_config(TransportLimits::node().config());
                    let member = genesis.membership.member(id).unwrap();
                    let address = member.client_address.parse().unwrap();
                    let endpoint = quinn::Endpoint::server(config, address).unwrap();
                    let (state, cluster) = (Arc::clone(&state), genesis.cluster());
                    tokio::spawn(async move {
                        while let Some(incoming) = endpoint.accept().await {
                            let state = Arc::clone(&state);
                            tokio::spawn(async move {
                                let Ok(connection) = incoming.await else { return };
                                serve(connection, state, id, cluster).await;
                            });
                        }
                    });
                }
                ready.send(()).unwrap();
                let _ = stopped.await;
            });
        });
        is_ready.recv().unwrap();
        Self { testnet, shared, _directory: directory, _network: network, _stop: stop }
    }

    pub(crate) fn home(&self, client: usize) -> ClientHome {
        ClientHome::load(&self.testnet.clients[client]).unwrap()
    }

    pub(crate) fn set_mode(&self, replica: usize, mode: Mode) {
        self.shared.lock().unwrap().replicas[replica].mode = mode;
    }

    /// Passes every later reply to a query through `lie`.
    pub(crate) fn lie(&self, lie: impl FnMut(ReplicaId, &Query, &mut Reply) + Send + 'static) {
        self.shared.lock().unwrap().lie = Some(Box::new(lie));
    }

    /// Lets the next block wait until it has this many requests.
    pub(crate) fn gather(&self, requests: usize) {
        self.shared.lock().unwrap().block_min = requests;
    }

    /// Whether every replica received this request without its being marked as resent.
    pub(crate) fn received_by_all(&self, request: &Digest) -> bool {
        let shared = self.shared.lock().unwrap();
        shared.replicas.iter().all(|replica| replica.received.contains(request))
    }

    /// Every request that was ordered, in order.
    pub(crate) fn ordered(&self) -> Vec<Arc<SignedRequest>> {
        self.shared.lock().unwrap().ordered.clone()
    }

    /// The number of requests, without the copies that a client sends when an answer is slow.
    pub(crate) fn requests(&self) -> usize {
        self.ordered().iter().map(|request| request.digest()).collect::<BTreeSet<_>>().len()
    }
}

async fn serve(
    connection: quinn::Connection,
    shared: Arc<Mutex<Shared>>,
    id: ReplicaId,
    cluster: Digest,
) {
    let client = peer_key(&connection).unwrap();
    let version = WireProtocol::Client.version(&connection);
    let Ok((mut send, mut receive)) = connection.accept_bi().await else { return };
    let mut hello = [0; 4 + Hello::SIZE];
    receive.read_exact(&mut hello).await.unwrap();
    let ours = Hello {
        version: PROTOCOL_VERSION,
        role: Role::Node,
        cluster,
        from: id.0,
        to: Hello::NO_REPLICA,
    };
    let theirs = Hello { role: Role::Client, from: Hello::NO_REPLICA, to: id.0, ..ours };
    if let Err(fault) = theirs.require(&hello[4..]) {
        connection.close(fault.close_code().code(), fault.to_string().as_bytes());
        return;
    }
    let (out, mut outgoing) = mpsc::unbounded_channel::<Vec<u8>>();
    let _ = out.send(ours.encode().to_vec());
    {
        let replica = &shared.lock().unwrap().replicas[usize::from(id.0)];
        if replica.mode != Mode::Rejoining {
            let _ = out.send(
                seal_announcement(replica.executor.registry())
                    .encode(version.supports(Capability::InForce)),
            );
        }
    }
    shared.lock().unwrap().replicas[usize::from(id.0)].connections.push((client, out.clone()));
    tokio::spawn(async move {
        let mut frames = Vec::new();
        while outgoing.recv_many(&mut frames, 1024).await > 0 {
            let mut bytes = Vec::new();
            for frame in frames.drain(..) {
                bytes.extend_from_slice(&frame_header(frame.len()));
                bytes.extend_from_slice(&frame);
            }
            if send.write_all(&bytes).await.is_err() {
                return;
            }
        }
    });
    let mut assembler = FrameAssembler::new(4 << 20);
    let mut pieces = vec![bytes::Bytes::new(); 64];
    while let Ok(Some(count)) = receive.read_chunks(&mut pieces).await {
        let mut frames = Vec::new();
        if assembler.push(&pieces[..count], &mut frames).is_err() {
            connection.close(CloseCode::Malformed.code(), b"");
            return;
        }
        for query in frames.extract_if(.., |frame| browse_wire::is_in(frame)) {
            let _ = out.send(shared.lock().unwrap().on_query(id, &query));
        }
        for _ in frames.extract_if(.., |frame| epoch_wire::is_in(frame)) {
            let _ = out.send(shared.lock().unwrap().announcement(id).encode());
        }
        for question in frames.extract_if(.., |frame| read_wire::is_in(frame)) {
            let Question { token, consistency, operations } =
                read_wire::decode(&question, 4 << 20).unwrap();
            let replica = &shared.lock().unwrap().replicas[usize::from(id.0)];
            // The client has a linearizable read ordered if the replicas refuse it, but not a stale one.
            let found = if consistency == Consistency::Stale && replica.mode.answers() {
                replica.executor.read(&client, &operations).unwrap()
            } else {
                ReadOutcome::Elsewhere { leader: None }
            };
            let _ = out.send(read_wire::encode(&ReadAnswer { token, found }));
        }
        if frames.is_empty() {
            continue;
        }
        let frames = frames.iter().map(|frame| wire::decode(frame, 4 << 20).unwrap()).collect();
        shared.lock().unwrap().on_frames(id, &out, frames);
    }
}

impl Shared {
    /// No epoch ever ends here.
    fn announcement(&self, id: ReplicaId) -> Announcement {
        let configuration = self.replicas[usize::from(id.0)].executor.configuration();
        let limits = Arc::clone(&configuration.limits);
        let settings = Settings { epoch: Epoch(0), version: configuration.version, limits };
        Announcement { settings, members: configuration.members_digest, end: None }
    }

    fn on_query(&mut self, id: ReplicaId, frame: &[u8]) -> Vec<u8> {
        let Frame { token, body: query } = Frame::decode(frame, 4 << 20).unwrap();
        let ledger = self.replicas[usize::from(id.0)].executor.reader();
        let mut reply =
            BrowseServer::open(ledger).unwrap().serve(None, &query, false).unwrap().reply;
        if let Some(lie) = &mut self.lie {
            lie(id, &query, &mut reply);
        }
        Frame { token, body: reply }.encode()
    }

    fn on_frames(
        &mut self,
        id: ReplicaId,
        out: &mpsc::UnboundedSender<Vec<u8>>,
        frames: Vec<ClientFrame>,
    ) {
        if !self.replicas[usize::from(id.0)].mode.answers() {
            return;
        }
        let mut batch = std::mem::take(&mut self.held);
        for frame in frames {
            match frame {
                ClientFrame::Submit { request, resent } => {
                    if !resent {
                        self.replicas[usize::from(id.0)].received.insert(request.digest());
                    }
                    let executor = &self.replicas[usize::from(id.0)].executor;
                    if let Some(replies) = executor.lookup(&request).unwrap().map(|it| it.replies) {
                        let _ = out.send(wire::encode(&NodeFrame::Replies(Box::new(replies))));
                    } else if batch.iter().all(|other| other.digest() != request.digest()) {
                        batch.push(Arc::new(request));
                    }
                }
                ClientFrame::Status { token } => {
                    let _ = out.send(StatusDetails::default().encode());
                    let status = Box::new(self.status(id));
                    let _ = out.send(wire::encode(&NodeFrame::Status { token, status }));
                }
                // None of these matters here, because a replica answers on every connection.
                ClientFrame::Attach { .. }
                | ClientFrame::Detach { .. }
                | ClientFrame::SkipSignatures
                | ClientFrame::EpochEnds { .. } => {}
            }
        }
        if batch.len() >= self.block_min {
            self.block_min = 1;
            self.order(batch);
        } else {
            self.held = batch;
        }
    }

    fn order(&mut self, requests: Vec<Arc<SignedRequest>>) {
        self.height += 1;
        self.ordered.extend(requests.iter().cloned());
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis();
        let timestamp = Timestamp(u64::try_from(now).unwrap());
        let batch = Arc::new(Batch::new(timestamp, false, None, requests));
        for replica in &mut self.replicas {
            let committed = Committed {
                sequence: Sequence(self.height),
                epoch: Epoch(0),
                batch: Arc::clone(&batch),
                proof: Vec::new(),
            };
            let executed = replica.executor.execute(committed).unwrap().unwrap();
            if !replica.mode.answers() {
                continue;
            }
            for (client, out) in &replica.connections {
                let positions: Vec<usize> = (0..executed.keys.len())
                    .filter(|position| executed.keys[*position].client == *client)
                    .collect();
                for replies in replica.executor.replies(&executed, &positions, ReplyForm::default())
                {
                    let _ = out.send(wire::encode(&NodeFrame::Replies(Box::new(replies))));
                }
            }
        }
    }

    fn status(&self, id: ReplicaId) -> NodeStatus {
        let height = Sequence(self.height);
        NodeStatus {
            replica: id,
            organization: String::new(),
            engine: EngineStatus {
                epoch: Epoch(0),
                view: 0,
                role: if id.0 == 0 { "primary" } else { "backup" }.into(),
                primary: Some(ReplicaId(0)),
                normal: self.replicas[usize::from(id.0)].mode == Mode::Correct,
                decided: height,
                stable: Sequence(0),
                proven: height,
                pending: 0,
                view_changes: 0,
                suspicion: None,
            },
            height,
            peers_up: 3,
            version: "test".into(),
            cpu_us: 0,
            rss_bytes: 0,
            fsyncs: 0,
            bytes_sent: 0,
            evidence: 0,
            accusations: Vec::new(),
        }
    }
}
