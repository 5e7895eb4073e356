//! A client that asks for more than its link carries.

#![allow(clippy::unwrap_used, reason = "a test that cannot set its stage fails")]

use crate::ledger_commands::Cluster;
use conclave_config::home::node_config::NodeHome;
use conclave_crypto::quic::framing::{FRAME_HEADER, Hello, PROTOCOL_VERSION, Role, frame_header};
use conclave_crypto::quic::tls;
use conclave_crypto::quic::transport_limits::TransportLimits;
use conclave_crypto::versions::WireProtocol;
use conclave_engines::byzantine::rejoin_marker;
use conclave_engines::pbft::Pbft;
use conclave_node::server::{self, EngineStart, LostJournal, Shutdown};
use conclave_protocol::frames::read_wire::{self, Consistency, Question, ReadAnswer};
use conclave_protocol::frames::seal_wire;
use conclave_protocol::kv::{Operation, Transaction};
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::wire::FRAME_BYTES_MAX;
use quinn::{Connection, Endpoint, RecvStream, SendStream};
use std::collections::BTreeSet;
use std::net::{SocketAddr, UdpSocket};
use std::time::Duration;

/// Far above what anything here takes on a busy machine.
const DEADLINE: Duration = Duration::from_secs(60);

/// Each answer has about 1 MiB, and a connection's queue holds 16.
const READS: u64 = 64;

/// An address of this test alone, so that no other process takes the port before the replica does.
const HOST: &str = "127.80.3.1:0";

struct Client {
    _connection: Connection,
    questions: SendStream,
    answers: RecvStream,
}

impl Client {
    async fn connect(cluster: &Cluster, home: &NodeHome) -> Self {
        let protocol = WireProtocol::Client;
        let mut config =
            tls::client_config(&cluster.client.key, home.member.key, protocol).unwrap();
        config.transport_config(TransportLimits::client().config());
        let endpoint = Endpoint::client(SocketAddr::from(([127, 0, 0, 1], 0))).unwrap();
        let connection = loop {
            // The replica may not listen yet.
            let address = home.client_listen_address;
            let connecting = endpoint.connect_with(config.clone(), address, tls::SERVER_NAME);
            if let Ok(connection) = connecting.unwrap().await {
                break connection;
            }
        };
        let (mut questions, mut answers) = connection.open_bi().await.unwrap();
        let hello = Hello {
            version: PROTOCOL_VERSION,
            role: Role::Client,
            cluster: home.cluster,
            from: Hello::NO_REPLICA,
            to: home.member.id.0,
        };
        questions.write_all(&framed(&hello.encode())).await.unwrap();
        next(&mut answers).await;
        Self { _connection: connection, questions, answers }
    }

    /// Asks for this value so many times in one read.
    async fn ask(&mut self, token: u64, times: usize) {
        let get = Operation::Get { key: b"k2".to_vec() };
        let transaction = Transaction { then: vec![get; times], ..Transaction::default() };
        let operations = transaction.encode();
        let question = Question { token, consistency: Consistency::Stale, operations };
        self.questions.write_all(&framed(&read_wire::encode(&question))).await.unwrap();
    }

    /// Returns the token of the next answer.
    async fn answered(&mut self) -> u64 {
        let mut frame = next(&mut self.answers).await;
        while seal_wire::is_in(&frame) {
            frame = next(&mut self.answers).await;
        }
        let ReadAnswer { token, found } = read_wire::decode(&frame, FRAME_BYTES_MAX).unwrap();
        assert!(matches!(found, ReadOutcome::State(_)), "{found:?}");
        token
    }
}

fn framed(payload: &[u8]) -> Vec<u8> {
    [&frame_header(payload.len())[..], payload].concat()
}

async fn next(answers: &mut RecvStream) -> Vec<u8> {
    let mut header = [0; FRAME_HEADER];
    answers.read_exact(&mut header).await.unwrap();
    let mut payload = vec![0; u32::from_le_bytes(header) as usize];
    answers.read_exact(&mut payload).await.unwrap();
    payload
}

#[test]
fn a_client_gets_all_answers_although_its_line_is_slower_than_the_replica() {
    let cluster = Cluster::new();
    cluster.stopped(0, 3, "k");
    let [peers, clients] = [(); 2].map(|()| UdpSocket::bind(HOST).unwrap());
    let addresses = [peers, clients].map(|socket| socket.local_addr().unwrap());
    let load = || {
        let mut home = NodeHome::load(cluster.path().join("net/node0")).unwrap();
        [home.listen_address, home.client_listen_address] = addresses;
        home.config.http_address = None;
        home
    };
    let home = load();
    let start = EngineStart::<Pbft> {
        lost_journal: LostJournal::Rejoin(rejoin_marker),
        hands_over: false,
        recover: |from| {
            Pbft::recover(from.config, from.records, from.tip, from.now)
                .map_err(|error| error.to_string().into())
        },
    };
    let shutdown = Shutdown::default();
    let replica = {
        let (home, shutdown) = (load(), shutdown.clone());
        let directory = home.config.data.parent().unwrap().to_owned();
        std::thread::spawn(move || server::run(directory, home, None, &shutdown, start))
    };
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let answered = async {
        let mut slow = Client::connect(&cluster, &home).await;
        for token in 0..READS {
            slow.ask(token, 600).await;
        }
        // Once another client has an answer, the replica has looked at all earlier questions.
        let mut other = Client::connect(&cluster, &home).await;
        other.ask(READS, 1).await;
        assert_eq!(other.answered().await, READS);
        let mut tokens = BTreeSet::new();
        while tokens.len() < READS as usize {
            assert!(tokens.insert(slow.answered().await), "no question is answered twice");
        }
        tokens
    };
    let tokens = runtime.block_on(async { tokio::time::timeout(DEADLINE, answered).await });
    shutdown.request();
    replica.join().unwrap().unwrap();
    assert_eq!(tokens.expect("all answers in time").last(), Some(&(READS - 1)));
}
