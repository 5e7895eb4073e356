//! The fuzzing targets, one for each decoder of bytes that others wrote.

use super::corpus::{Maker, NOW, first_start, genesis, key};
use super::{FuzzTarget, FuzzVerdict, applications, encoded, segments, snapshots};
use conclave_config::genesis::text::render;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::node_config::NodeConfig;
use conclave_consensus::host::journals;
use conclave_crypto::quic::framing::{FrameAssembler, Hello, frame_header};
use conclave_crypto::signature::Signed;
use conclave_engines::engine::{DecodeContext, Effect, Engine, Input, JournalKey, Record};
use conclave_engines::pbft::message::Message;
use conclave_engines::pbft::{Pbft, Progress};
use conclave_engines::request_verifier::RequestVerifier;
use conclave_ledger::blocks::StoredBlock;
use conclave_ledger::state_sync::{TransferMessage, TransferRequest};
use conclave_protocol::evidence::EvidenceFile;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::frames::feed_wire::{self, FeedDemand, FeedId, FeedReport, Filter};
use conclave_protocol::frames::page_wire::{
    Page, PageBatch, PageEntry, PageQuery, PageReply, PageResult, Tip,
};
use conclave_protocol::frames::read_batch::{ReadBatch, ReadResult, Results};
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::kv::{Transaction, call};
use conclave_protocol::message::{Batch, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::receipt::Receipt;
use conclave_protocol::statements::certificate::verify_commit_certificate;
use conclave_protocol::statements::view_change::Sealed;
use conclave_protocol::types::{Epoch, ReplicaId, RequestPosition, Sequence};
use conclave_protocol::{kind, wire};
use std::path::Path;
use std::sync::Arc;

/// Returns all targets.
#[must_use]
pub fn targets() -> Vec<FuzzTarget> {
    let maker = Maker::new();
    let mut targets = vec![
        encoded("peer-frame", &maker.messages()),
        signed_messages(&maker),
        engine(&maker),
        super::tendermint::target(&maker),
        encoded::<ClientFrame>("client-frame", &maker.client_frames()),
        encoded::<NodeFrame>("node-frame", &maker.node_frames()),
        encoded("browse-query", &maker.queries()),
        encoded("browse-reply", &maker.browse_replies()),
        encoded("past-query", &super::past::queries()),
        encoded("past-reply", &super::past::replies(&maker)),
        requests(&maker),
        bundled_requests(&maker),
        outcomes(),
        calls(),
        call_results(),
        FuzzTarget::new(
            "application-request",
            applications::requests(),
            applications::request_verdict,
        ),
        FuzzTarget::new(
            "application-answer",
            applications::answers(),
            applications::answer_verdict,
        ),
        read_batches(),
        read_results(),
        feed_requests(),
        feed_reports(),
        lease_votes(),
        page_batches(),
        page_replies(),
        encoded("page", &[page()]),
        batches(&maker),
        encoded::<StoredBlock>("ledger-block", &maker.blocks()),
        commit_certificates(&maker),
        journal_records(&maker),
        receipts(&maker),
        super::proofs::receipts(),
        super::proofs::rows(),
        super::past::extracts(),
        super::tokens::target(&maker),
        evidence(&maker),
        transfer(),
        snapshot(),
        segments::objects(),
        segments::contents(),
        framing(),
        hello(&maker),
        etcd_protobuf(),
        etcd_json(),
        genesis_file(),
        node_file(),
        client_file(),
    ];
    targets.extend(super::seals::targets());
    targets
}

/// Each message of a few bytes becomes a struct of a hundred, so allocations are not checked.
fn etcd_txn(name: &'static str, seed: &[u8], is_valid: fn(&[u8]) -> bool) -> FuzzTarget {
    let verdict =
        move |input: &[u8]| if is_valid(input) { FuzzVerdict::Taken } else { FuzzVerdict::Refused };
    FuzzTarget { allocates_freely: true, ..FuzzTarget::new(name, vec![seed.to_vec()], verdict) }
}

fn etcd_protobuf() -> FuzzTarget {
    // A compare, then a put, or else a nested transaction with a range.
    let seed = b"\x0a\x07\x10\x02\x1a\x01k\x30\x05\x12\x08\x12\x06\x0a\x01k\x12\x01v\
                 \x1a\x0b\x22\x09\x12\x07\x0a\x05\x0a\x01k\x18\x01";
    etcd_txn("etcd-protobuf", seed, conclave_etcd::for_fuzzer::is_protobuf_txn)
}

fn etcd_json() -> FuzzTarget {
    let seed = br#"{"compare":[{"key":"aw==","target":"MOD","mod_revision":"5"}],
        "success":[{"requestPut":{"key":"aw==","value":"dg==","prev_kv":true}}],
        "failure":[{"request_txn":{"success":[{"request_range":{"key":"aw","limit":1}}]}}]}"#;
    etcd_txn("etcd-json", seed, conclave_etcd::for_fuzzer::is_json_txn).text()
}

fn snapshot() -> FuzzTarget {
    let genesis = snapshots::unsigned_genesis();
    let corpus = vec![snapshots::seed(&genesis)];
    let target =
        FuzzTarget::new("snapshot", corpus, move |input| snapshots::verdict(input, &genesis));
    FuzzTarget { sign: Some(Box::new(snapshots::with_checksums)), ..target }
}

fn replica() -> (Pbft, Vec<Effect<Message>>) {
    let records: Vec<(JournalKey, Vec<u8>)> = journals::initial_records(EngineKind::Pbft)
        .into_iter()
        .map(|Record { key, bytes, .. }| (key, bytes))
        .collect();
    recovered(records).expect("a new journal")
}

/// Recovers replica 1 of the cluster from these journal records.
fn recovered(records: Vec<(JournalKey, Vec<u8>)>) -> Option<(Pbft, Vec<Effect<Message>>)> {
    let (config, tip) = first_start();
    Pbft::recover(config, records, tip, NOW).ok()
}

/// Returns the replica that a message is said to come from: its signer where it names one, otherwise any but replica 1,
/// which receives it.
fn sender(message: &Message, input: &[u8]) -> ReplicaId {
    match message {
        Message::PrePrepare(_) => ReplicaId(0),
        Message::Checkpoint(vote) => vote.value.replica,
        Message::ViewChange(change) => change.value().replica,
        Message::Rejoin(rejoin) => rejoin.value.replica,
        Message::Commit(_) => ReplicaId(3),
        Message::Prepare(_)
        | Message::NewView(_)
        | Message::Suspect { .. }
        | Message::Status(_)
        | Message::Forward(_)
        | Message::FetchBatch { .. }
        | Message::Body { .. }
        | Message::FetchViewChange { .. }
        | Message::FetchDecided { .. }
        | Message::Decided(_)
        | Message::Stable(_)
        | Message::EpochEnd(_)
        | Message::OwnVotesQuery { .. }
        | Message::OwnVotes(_)
        | Message::Consents(_)
        | Message::Proposed(_) => ReplicaId(if input.len().is_multiple_of(2) { 2 } else { 3 }),
    }
}

fn decode(decode_context: &DecodeContext<Progress>, input: &[u8]) -> Option<(ReplicaId, Message)> {
    let message: Option<Message> = wire::decode(input, wire::FRAME_BYTES_MAX).ok();
    let from = message.as_ref().map_or(ReplicaId(2), |message| sender(message, input));
    let mut candidates = vec![from, ReplicaId(2), ReplicaId(0)];
    candidates.dedup();
    let decoded = |from| Some((from, Pbft::decode(decode_context, from, input).ok()?));
    // The message is tried as its likely sender's first, then as that of another replica.
    let count = if message.is_some() { candidates.len() } else { 1 };
    candidates.into_iter().take(count).find_map(decoded)
}

/// Signs a message again, as its sender or as the primary. Returns `None` for a message that neither of them signs.
fn sign(maker: &Maker, input: &[u8]) -> Option<Vec<u8>> {
    let mut message: Message = wire::decode(input, wire::FRAME_BYTES_MAX).ok()?;
    let by = sender(&message, input).0;
    let vote = |by, kind, statement| maker.vote(by, kind, statement);
    match &mut message {
        Message::PrePrepare(proposal) => {
            proposal.vote.statement.digest = proposal.batch.digest();
            proposal.vote = vote(by, kind::PRE_PREPARE, proposal.vote.statement);
        }
        Message::Prepare(it) => *it = vote(by, kind::PREPARE, it.statement),
        Message::Commit(it) => *it = vote(by, kind::COMMIT, it.statement),
        Message::Proposed(it) => *it = vote(0, kind::PRE_PREPARE, it.statement),
        Message::Checkpoint(it) => *it = Signed::sign(it.value.clone(), &key(by), &maker.cluster),
        Message::Rejoin(it) => *it = Signed::sign(it.value.clone(), &key(by), &maker.cluster),
        Message::ViewChange(it) => {
            let signed = Signed::sign(it.value().clone(), &key(by), &maker.cluster);
            *it = Arc::new(Sealed::new(signed));
        }
        Message::NewView(it) => {
            let mut value = it.value().clone();
            let leader = u16::try_from(value.view.0 % 4).unwrap_or(0);
            for proposal in &mut value.proposals {
                *proposal = vote(leader, kind::PRE_PREPARE, proposal.statement);
            }
            let signed = Signed::sign(value, &key(leader), &maker.cluster);
            *it = Arc::new(Sealed::new(signed));
        }
        Message::Suspect { .. }
        | Message::Status(_)
        | Message::Forward(_)
        | Message::FetchBatch { .. }
        | Message::Body { .. }
        | Message::FetchViewChange { .. }
        | Message::FetchDecided { .. }
        | Message::Decided(_)
        | Message::Stable(_)
        | Message::EpochEnd(_)
        | Message::OwnVotesQuery { .. }
        | Message::Consents(_)
        | Message::OwnVotes(_) => return None,
    }
    Some(Pbft::encode(&message))
}

/// `Engine::decode`, by which every message of a peer enters: it checks the encoding, the window and the signatures.
fn signed_messages(maker: &Maker) -> FuzzTarget {
    let decode_context = replica().0.decode_context();
    let corpus = maker.messages().iter().map(Pbft::encode).collect();
    let signer = Maker { cluster: maker.cluster };
    let mut target = FuzzTarget::new("signed-message", corpus, move |input| {
        match decode(&decode_context, input) {
            Some((_, message)) => FuzzVerdict::Accepted(Pbft::encode(&message)),
            None => FuzzVerdict::Refused,
        }
    });
    // A replica that has just started refuses some of the seeds.
    target.seeds_are_valid = false;
    // The decoder remembers verified requests and keys, in bounded caches.
    target.allocates_freely = true;
    target.sign = Some(Box::new(move |input| sign(&signer, input)));
    target
}

/// Messages that an engine handles before a new one replaces it.
const LIFE: u32 = 512;

/// Handles each decoded message in an engine that keeps its state from one message to the next.
fn engine(maker: &Maker) -> FuzzTarget {
    let corpus = maker.messages().iter().map(Pbft::encode).collect();
    let signer = Maker { cluster: maker.cluster };
    let (mut replica, mut lived) = (self::replica().0, 0);
    let mut target = FuzzTarget::new("engine", corpus, move |input| {
        let Some((from, message)) = decode(&replica.decode_context(), input) else {
            return FuzzVerdict::Refused;
        };
        if lived >= LIFE {
            (replica, lived) = (self::replica().0, 0);
        }
        lived += 1;
        drop(replica.handle(Input::Message { from, message }));
        if lived % 16 == 0 {
            let monotonic_ms = u64::from(lived) * 10;
            drop(replica.handle(Input::Tick { monotonic_ms, wall: NOW }));
        }
        FuzzVerdict::Taken
    });
    target.seeds_are_valid = false;
    target.allocates_freely = true;
    target.sign = Some(Box::new(move |input| sign(&signer, input)));
    target
}

fn requests(maker: &Maker) -> FuzzTarget {
    let corpus = (1..4).map(|number| wire::encode(&maker.request(number))).collect();
    FuzzTarget::new("request", corpus, |input| {
        match SignedRequest::decode(input, wire::FRAME_BYTES_MAX) {
            Ok(request) => {
                // The ledger passes the operations on to the state machine, which decodes them.
                if let Some(operations) = request.operations() {
                    drop(wire::decode::<Transaction>(operations, wire::FRAME_BYTES_MAX));
                }
                FuzzVerdict::Accepted(wire::encode(&request))
            }
            Err(_) => FuzzVerdict::Refused,
        }
    })
}

fn read_batches() -> FuzzTarget {
    let get = Transaction::get(b"k".as_slice()).encode();
    let seed = ReadBatch { digests: true, transactions: vec![get.as_slice().into(); 2] };
    FuzzTarget::new("read-batch", vec![seed.question(0).operations], |input| {
        let batch = ReadBatch::decode(input);
        batch.map_or(FuzzVerdict::Refused, |batch| {
            FuzzVerdict::Accepted(batch.question(0).operations)
        })
    })
}

fn read_results() -> FuzzTarget {
    let whole = ReadResult::Whole(vec![7; 40]);
    let (epoch, members) = (Epoch(1), whole.digest());
    let results = vec![ReadResult::Digest(members), whole];
    encoded("read-results", &[Results { epoch, members, results }])
}

fn feed_requests() -> FuzzTarget {
    let filter = Filter::covering(&[call::KeyRange::key("a"), call::KeyRange::prefix("b")], true);
    let open = FeedDemand::Open { filter, from: call::Position::default() };
    let demands =
        [open, FeedDemand::Acknowledge(7), FeedDemand::Probe(call::Revision(7)), FeedDemand::Close];
    let feed = FeedId { channel: 1, serial: 7 };
    let seeds = demands.map(|demand| feed_wire::Request { feed, demand }.encode());
    FuzzTarget::new("feed-request", seeds.into(), |input| {
        let request = feed_wire::Request::decode(input).ok().filter(feed_wire::Request::is_valid);
        request.map_or(FuzzVerdict::Refused, |it| FuzzVerdict::Accepted(it.encode()))
    })
}

fn feed_reports() -> FuzzTarget {
    let (entry, previous) = (call::Entry::default(), Some(call::Entry::default()));
    let event = call::Event { index: 1, kind: call::EventKind::Put, entry, previous };
    let (feed, until) = (FeedId { channel: 1, serial: 7 }, event.position());
    let changes = vec![feed_wire::FeedChange { event, previous_omitted: false }; 2];
    let seed = FeedReport { feed, from: call::Position::default(), changes, until, lacks: false };
    FuzzTarget::new("feed-report", vec![seed.encode()], |input| {
        FeedReport::decode(input)
            .map_or(FuzzVerdict::Refused, |it| FuzzVerdict::Accepted(it.encode()))
    })
}

fn page_batches() -> FuzzTarget {
    let seed = PageBatch { digests: true, queries: vec![(7, PageQuery::barrier()); 2] };
    FuzzTarget::new("page-batch", vec![seed.encode()], |input| {
        PageBatch::decode(input)
            .map_or(FuzzVerdict::Refused, |it| FuzzVerdict::Accepted(it.encode()))
    })
}

fn page_replies() -> FuzzTarget {
    let (tip, content) = (Tip::default(), ReadResult::Whole(wire::encode(&page())));
    let members = content.digest();
    let found = PageResult::Page { since: tip.revision, revision: tip.revision.next(), content };
    let seed = PageReply { members, tip, results: vec![(7, found), (8, PageResult::Dropped)] };
    FuzzTarget::new("page-reply", vec![seed.encode()], |input| {
        PageReply::decode(input)
            .map_or(FuzzVerdict::Refused, |it| FuzzVerdict::Accepted(it.encode()))
    })
}

fn page() -> Page {
    let (create_height, mod_height) = (Sequence(1), Sequence(2));
    let entry = PageEntry { entry: Default::default(), create_height, mod_height };
    Page { entries: vec![entry; 2], count: 3, next: Some(b"k".to_vec()) }
}

fn lease_votes() -> FuzzTarget {
    let lease = conclave_protocol::kv::call::LeaseId(7);
    let leases = vec![(lease, RequestPosition { height: Sequence(9), index: 2 }); 3];
    let vote = Vote { voters: genesis().membership.digest(), leases };
    FuzzTarget::new("lease-vote", vec![vote.encode()], |input| {
        Vote::decode(input)
            .map_or(FuzzVerdict::Refused, |vote| FuzzVerdict::Accepted(vote.encode()))
    })
}

/// Only the seeds are signed, although the verifier remembers their bundle.
fn bundled_requests(maker: &Maker) -> FuzzTarget {
    let (genuine, cluster, verifier) = (maker.bundled(), maker.cluster, RequestVerifier::default());
    let corpus = genuine.iter().map(wire::encode).collect();
    FuzzTarget::new("bundled-request", corpus, move |input| {
        let Ok(request) = SignedRequest::decode(input, wire::FRAME_BYTES_MAX) else {
            return FuzzVerdict::Refused;
        };
        let is_signed = verifier.verify_each(&[&genuine[0], &request], &cluster)[1];
        // The empty encoding differs from the input, which reports a wrong verdict as a fault.
        let is_right = is_signed == genuine.contains(&request);
        FuzzVerdict::Accepted(if is_right { wire::encode(&request) } else { Vec::new() })
    })
}

fn calls() -> FuzzTarget {
    FuzzTarget::new("call", super::calls::calls(), super::calls::call_verdict)
}

fn call_results() -> FuzzTarget {
    FuzzTarget::new("call-result", super::calls::results(), super::calls::result_verdict)
}

fn outcomes() -> FuzzTarget {
    FuzzTarget::new("outcome", Maker::outcomes(), |input| {
        match wire::decode::<Outcome>(input, wire::FRAME_BYTES_MAX) {
            Ok(outcome) => FuzzVerdict::Accepted(wire::encode(&outcome)),
            Err(_) => FuzzVerdict::Refused,
        }
    })
}

fn batches(maker: &Maker) -> FuzzTarget {
    let corpus = maker.batches().iter().map(|batch| batch.bytes().to_vec()).collect();
    FuzzTarget::new("batch", corpus, |input| match Batch::decode(input, wire::FRAME_BYTES_MAX) {
        Ok(batch) => {
            let Batch { timestamp, checkpoint, change, requests, .. } = batch;
            let again = Batch::new(timestamp, checkpoint, change, requests);
            FuzzVerdict::Accepted(again.bytes().to_vec())
        }
        Err(_) => FuzzVerdict::Refused,
    })
}

fn commit_certificates(maker: &Maker) -> FuzzTarget {
    let genesis = genesis();
    let (cluster, digest) = (maker.cluster, maker.batches()[1].digest());
    let seed = wire::encode(&maker.committed(1, digest));
    FuzzTarget::new("commit-certificate", vec![seed.clone()], move |input| {
        let members = &genesis.membership;
        match verify_commit_certificate(&cluster, members, input, Sequence(1), &digest) {
            // A changed certificate may prove the same only with the signatures of another quorum, which no change can
            // make. So any that is accepted is a fault: the empty encoding differs from the input.
            Ok(()) if input != seed => FuzzVerdict::Accepted(Vec::new()),
            Ok(()) => FuzzVerdict::Taken,
            Err(_) => FuzzVerdict::Refused,
        }
    })
}

/// Starts a replica from a journal of which one record is damaged.
fn journal_records(maker: &Maker) -> FuzzTarget {
    let message = |index: usize| Pbft::encode(&maker.messages()[index]);
    // The first byte of an input chooses the record's key in the journal, and the rest is the record.
    let mut corpus: Vec<Vec<u8>> = journals::initial_records(EngineKind::Pbft)
        .into_iter()
        .map(|record| [vec![0], record.bytes].concat())
        .collect();
    let digest = maker.batches()[1].digest();
    corpus.push([vec![1], wire::encode(&(0u64, 0u64, 16u64))].concat());
    corpus.push([vec![2], message(8)[4..].to_vec()].concat());
    corpus.push([vec![7], maker.batches()[1].bytes().to_vec()].concat());
    corpus.push([vec![9], wire::encode(&maker.committed(1, digest))].concat());
    let initial: Vec<(JournalKey, Vec<u8>)> = journals::initial_records(EngineKind::Pbft)
        .into_iter()
        .map(|Record { key, bytes, .. }| (key, bytes))
        .collect();
    let mut target = FuzzTarget::new("journal-record", corpus, move |input| {
        let Some((place, bytes)) = input.split_first() else { return FuzzVerdict::Refused };
        let slot = match place % 11 {
            named @ 0..=6 => JournalKey::Named(named),
            part => JournalKey::Sequenced(Sequence(1), part - 7),
        };
        let mut records = initial.clone();
        records.retain(|(known, _)| *known != slot);
        records.push((slot, bytes.to_vec()));
        records.sort_by_key(|(slot, _)| *slot);
        if recovered(records).is_some() { FuzzVerdict::Taken } else { FuzzVerdict::Refused }
    });
    target.seeds_are_valid = false;
    target.allocates_freely = true;
    target
}

fn receipts(maker: &Maker) -> FuzzTarget {
    let genesis = genesis();
    let bundled = Receipt { request: maker.bundled().remove(0), ..maker.receipt() };
    let corpus = [maker.receipt(), bundled].map(|receipt| receipt.to_json().into_bytes()).to_vec();
    let mut target = FuzzTarget::new("receipt", corpus, move |input| {
        let Ok(text) = std::str::from_utf8(input) else { return FuzzVerdict::Refused };
        match Receipt::from_json(text) {
            Ok(receipt) => {
                drop(receipt.verify(&genesis, &[]));
                // Another program may have formatted the JSON differently, so the values are compared and not the text.
                let json = receipt.to_json();
                let same = Receipt::from_json(&json).is_ok_and(|again| again == receipt);
                FuzzVerdict::Accepted(if same { input.to_vec() } else { json.into_bytes() })
            }
            Err(_) => FuzzVerdict::Refused,
        }
    })
    .text();
    // Each input hashes the genesis and decompresses its keys, which allocates.
    target.allocates_freely = true;
    target
}

/// Only the seeds may prove anything: a changed file is refused, or proves nothing.
fn evidence(maker: &Maker) -> FuzzTarget {
    let genesis = genesis();
    let corpus: Vec<Vec<u8>> = maker.evidence().iter().map(EvidenceFile::to_bytes).collect();
    let seeds = corpus.clone();
    FuzzTarget::new("evidence", corpus, move |input| match EvidenceFile::from_bytes(input) {
        Ok(file) => {
            let proves = file.verify(&genesis).is_ok();
            assert_eq!(
                proves,
                seeds.iter().any(|seed| seed == input),
                "who did not sign is accused"
            );
            FuzzVerdict::Accepted(file.to_bytes())
        }
        Err(_) => FuzzVerdict::Refused,
    })
}

fn transfer() -> FuzzTarget {
    let request = TransferRequest { id: 1, height: Sequence(4), wants: Vec::new() };
    let corpus = vec![
        TransferMessage::AskTarget.encode(),
        TransferMessage::Target(None).encode(),
        TransferMessage::Unavailable { id: 1 }.encode(),
        TransferMessage::Request(request).encode(),
        TransferMessage::Chunk { id: 1, items: Vec::new() }.encode(),
    ];
    let mut target =
        FuzzTarget::new("state-transfer", corpus, |input| match TransferMessage::decode(input) {
            Ok(message) => FuzzVerdict::Accepted(message.encode()),
            Err(_) => FuzzVerdict::Refused,
        });
    // Requests and chunks with an empty list are refused. They are seeds because inputs with longer lists derive from
    // them.
    target.seeds_are_valid = false;
    target
}

/// Checks that a stream gives the same frames however it is cut into pieces.
fn framing() -> FuzzTarget {
    let frame = |length: usize| [&frame_header(length)[..], &vec![7; length]].concat();
    let corpus = vec![frame(1), [frame(3), frame(40)].concat(), [frame(200), frame(1)].concat()];
    const PAYLOAD_MAX: usize = 4096;
    let mut target = FuzzTarget::new("framing", corpus, |input| {
        let mut whole = Vec::new();
        let one = FrameAssembler::new(PAYLOAD_MAX)
            .push(&[bytes::Bytes::copy_from_slice(input)], &mut whole);
        let (mut pieces, mut cut) = (FrameAssembler::new(PAYLOAD_MAX), Vec::new());
        let size = input.first().map_or(1, |byte| usize::from(*byte) + 1);
        let mut many = Ok(());
        for piece in input.chunks(size) {
            many =
                many.and_then(|()| pieces.push(&[bytes::Bytes::copy_from_slice(piece)], &mut cut));
        }
        assert_eq!(whole, cut, "frames depend on how the stream was cut");
        assert_eq!(one.is_ok(), many.is_ok());
        if one.is_ok() { FuzzVerdict::Taken } else { FuzzVerdict::Refused }
    });
    // The assembler makes room for a frame as its bytes come, so that what it allocates depends on the pieces.
    target.allocates_freely = true;
    target
}

fn hello(maker: &Maker) -> FuzzTarget {
    let hello = Hello {
        version: conclave_crypto::quic::framing::PROTOCOL_VERSION,
        role: conclave_crypto::quic::framing::Role::Peer,
        cluster: maker.cluster,
        from: 1,
        to: 2,
    };
    FuzzTarget::new("hello", vec![hello.encode().to_vec()], |input| match Hello::decode(input) {
        Some(hello) => FuzzVerdict::Accepted(hello.encode().to_vec()),
        None => FuzzVerdict::Refused,
    })
}

fn genesis_file() -> FuzzTarget {
    let corpus = vec![render(&genesis()).into_bytes()];
    let mut target = FuzzTarget::new("genesis", corpus, |input| {
        let Ok(text) = std::str::from_utf8(input) else { return FuzzVerdict::Refused };
        let Ok(read) = conclave_config::genesis::parse(Path::new("genesis.toml"), text) else {
            return FuzzVerdict::Refused;
        };
        // The file may have other comments and another order than the one that is written here, so the parsed values
        // are compared.
        let written = render(&read);
        let again = conclave_config::genesis::parse(Path::new("genesis.toml"), &written);
        assert_eq!(again.ok(), Some(read), "a genesis reads differently when it is written again");
        FuzzVerdict::Taken
    })
    .text();
    target.seeds_are_valid = false;
    // The TOML parser keeps positions for its error messages, which takes more memory than a binary decoder may use.
    target.allocates_freely = true;
    target
}

fn node_file() -> FuzzTarget {
    let text = "replica = 0\ngenesis = \"../genesis.toml\"\nkey = \"key\"\ndata = \"data\"\n\
                http_address = \"127.0.0.1:27102\"\n[log]\nformat = \"auto\"\nfilter = \"info\"\n\
                [memory]\nblock_cache_mb = 32\nwrite_buffer_mb = 96\n";
    let mut target = FuzzTarget::new("node-config", vec![text.into()], |input| {
        let Ok(text) = std::str::from_utf8(input) else { return FuzzVerdict::Refused };
        match NodeConfig::parse(Path::new("node.toml"), text) {
            Ok(_) => FuzzVerdict::Taken,
            Err(_) => FuzzVerdict::Refused,
        }
    })
    .text();
    target.allocates_freely = true;
    target
}

fn client_file() -> FuzzTarget {
    let text = "genesis = \"../genesis.toml\"\nkey = \"key\"\nsession = \"session.json\"\n\
                timeout_ms = 10000\n";
    let mut target = FuzzTarget::new("client-config", vec![text.into()], |input| {
        let Ok(text) = std::str::from_utf8(input) else { return FuzzVerdict::Refused };
        match ClientConfig::parse(Path::new("client.toml"), text) {
            Ok(_) => FuzzVerdict::Taken,
            Err(_) => FuzzVerdict::Refused,
        }
    })
    .text();
    target.allocates_freely = true;
    target
}
