//! A core against scripted replicas, of which replica 0 is the primary.

#![allow(clippy::wildcard_enum_match_arm, reason = "tests pick one kind of effect out of many")]

use super::*;
use crate::client_session::ClientConfig;
use crate::client_session::tests::{Cluster, client_key, executed, node_status, opened};
use conclave_crypto::digest::Digest;
use conclave_crypto::{ExternalSigner, SecretKey, Signature, SigningError};
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::kv::Transaction;
use conclave_protocol::membership::Limits;
use conclave_protocol::message::{RequestBody, SignedRequest};
use conclave_protocol::outcome::{Outcome, Refusal};
use conclave_protocol::rules::Rules;
use conclave_protocol::types::SessionId;
use conclave_protocol::wire::{self, FRAME_BYTES_MAX};
use std::sync::atomic::{AtomicBool, Ordering};

const SMALL: usize = 1_000;
const LARGE: usize = 64 << 10;

struct Numbers;

impl Callers for Numbers {
    type Order = u8;
    type Read = ();
    type Page = ();

    fn has_left(_: &u8) -> bool {
        false
    }
}

/// A core with an open session, and what it has done since it was last asked.
struct Scene {
    cluster: Cluster,
    core: ClientCore<Numbers>,
    now_ms: u64,
    sent: Vec<(u16, SignedRequest)>,
    /// The frames that no replica has acknowledged, while they do not.
    unacknowledged: Option<Vec<Outgoing>>,
    failed: Vec<(u8, Failure)>,
    status_token: u64,
}

impl Scene {
    fn new() -> Self {
        Self::with_key(client_key())
    }

    fn with_key(key: SecretKey) -> Self {
        let cluster = Cluster::new();
        let session = ClientConfig { key: Arc::new(key), ..cluster.config() };
        let chain =
            EpochChain::of_members(session.cluster, &session.membership, session.faults).unwrap();
        let limits = Arc::new(Limits::default());
        let config =
            CoreConfig { session, limits, chain, observer: None, heartbeat_ms: 500, spread: 0 };
        let (sent, failed, core) = (Vec::new(), Vec::new(), ClientCore::new(config));
        let mut scene =
            Self { cluster, core, now_ms: 0, sent, unacknowledged: None, failed, status_token: 0 };
        (0..4).for_each(|id| scene.core.on_connected(ReplicaId(id), 0));
        scene.core.open_session(None, None, [1; 16], 0);
        scene.go_on();
        let opening = scene.take_sent().remove(0);
        for id in [1, 2] {
            let status = Box::new(node_status(Epoch(0), 0, ReplicaId(0)));
            scene.receive(id, &NodeFrame::Status { token: scene.status_token, status });
        }
        scene.answer_with(&[opening], &opened(1));
        scene
    }

    fn go_on(&mut self) {
        self.core.flush(false, false, self.now_ms);
        while let Some(effect) = self.core.poll() {
            match effect {
                Effect::Send(to, frame) => {
                    match wire::decode(&frame.bytes, FRAME_BYTES_MAX) {
                        Ok(ClientFrame::Submit { request, .. }) => self.sent.push((to.0, request)),
                        Ok(ClientFrame::Status { token }) => {
                            self.status_token = token.max(self.status_token)
                        }
                        _ => {}
                    }
                    if let Some(frames) = &mut self.unacknowledged {
                        frames.push(frame);
                    }
                }
                Effect::Ordered(caller, Err(failure)) => self.failed.push((caller, failure)),
                _ => {}
            }
        }
    }

    /// Makes these calls, whose operations consist of their numbers.
    fn call(&mut self, callers: impl IntoIterator<Item = u8>, bytes: usize, timeout_ms: u64) {
        for caller in callers {
            let order = RequestToOrder {
                operations: vec![caller; bytes],
                writes: true,
                is_renewal: bytes == 1,
            };
            let time = CallTime { called_ms: self.now_ms, deadline_ms: self.now_ms + timeout_ms };
            self.core.order(caller, order, time, self.now_ms);
        }
        self.go_on();
    }

    fn wait(&mut self, ms: u64) {
        let until_ms = self.now_ms + ms;
        while let Some(due_ms) = self.core.next_tick_ms().filter(|due_ms| *due_ms <= until_ms) {
            self.now_ms = self.now_ms.max(due_ms);
            self.core.on_tick(self.now_ms);
            self.go_on();
        }
        self.now_ms = until_ms;
    }

    fn receive(&mut self, from: u16, frame: &NodeFrame) {
        self.core.on_frame(ReplicaId(from), &wire::encode(frame), self.now_ms);
        self.go_on();
    }

    fn answer_with(&mut self, requests: &[SignedRequest], outcome: &Outcome) {
        let answers = Vec::from_iter(requests.iter().map(|it| (it.digest(), outcome.clone())));
        let block = self.cluster.block(&answers);
        [1, 2].into_iter().for_each(|id| self.receive(id, &self.cluster.frame(&block, id)));
    }

    fn answer(&mut self, requests: &[SignedRequest]) {
        self.answer_with(requests, &executed(1));
    }

    /// Lets these replicas report that another process of the key has opened this session.
    fn other_process_opens(&mut self, session: usize, replicas: &[u16]) {
        let block = self.cluster.block(&[(Digest::ZERO, opened(session as u64))]);
        replicas.iter().for_each(|id| self.receive(*id, &self.cluster.frame(&block, *id)));
    }

    /// The requests that went to the primary.
    fn take_sent(&mut self) -> Vec<SignedRequest> {
        self.sent.drain(..).filter(|(to, _)| *to == 0).map(|(_, request)| request).collect()
    }
}

fn callers(requests: &[SignedRequest]) -> Vec<u8> {
    requests.iter().map(|request| request.operations().unwrap()[0]).collect()
}

#[test]
fn a_window_admits_the_bytes_that_it_has_completed_in_the_last_timeout() {
    let mut scene = Scene::new();
    scene.call(0..100, LARGE, 60_000);
    let mut flights = Vec::new();
    for round_trip_ms in [10, 10, 10, 10, 1_100, 1_100] {
        let sent = scene.take_sent();
        flights.push(sent.len());
        scene.now_ms += round_trip_ms;
        scene.answer(&sent[..if round_trip_ms > 10 { 1 } else { sent.len() }.min(sent.len())]);
    }
    assert_eq!(
        flights,
        [1, 1, 2, 4, 8, 0],
        "seven are still in flight, and one was completed lately"
    );
}

#[test]
fn small_requests_pass_a_full_window_of_large_ones_and_renewals_pass_both() {
    let mut scene = Scene::new();
    scene.call(0..3, LARGE, 60_000);
    scene.call(10..30, SMALL, 60_000);
    scene.call([99], 1, 60_000);
    let expected: Vec<u8> = [0].into_iter().chain(10..24).chain([99]).collect();
    assert_eq!(callers(&scene.take_sent()), expected);
}

#[test]
fn an_outage_repeats_one_request_and_admits_one_renewal_and_its_end_resends_the_rest() {
    let mut scene = Scene::new();
    scene.call(0..3, SMALL, 600_000);
    let first = scene.take_sent();
    scene.wait(600);
    scene.call([3], SMALL, 600_000);
    scene.call([8, 9], 1, 600_000);
    scene.wait(19_400);
    assert_eq!(callers(&scene.take_sent()), [0, 8, 0, 0, 0, 0, 0, 0]);
    scene.answer(&first[..2]);
    assert_eq!(callers(&scene.take_sent()), [9, 3]);
    scene.wait(0);
    assert_eq!(callers(&scene.take_sent()), [2, 8]);
}

#[test]
fn a_call_that_would_be_answered_too_late_fails_early_and_is_never_sent() {
    let mut scene = Scene::new();
    scene.call([0], LARGE, 60_000);
    let first = scene.take_sent();
    scene.wait(600);
    scene.answer(&first);
    scene.call([1], LARGE, 60_000);
    scene.call([2], LARGE, 1_000);
    scene.wait(399);
    assert_eq!(scene.failed, []);
    scene.wait(1);
    assert_eq!(scene.failed, [(2, Failure::NotSent)], "twice the latency before its deadline");
    let sent = scene.take_sent();
    scene.answer(&sent);
    assert_eq!((callers(&sent), scene.take_sent()), (vec![1], vec![]));
}

#[test]
fn without_a_quorum_a_waiting_call_times_out_instead_of_blaming_an_overload() {
    let mut scene = Scene::new();
    scene.call(0..2, LARGE, 2_000);
    (2..4).for_each(|id| scene.core.on_disconnected(ReplicaId(id), 0));
    scene.wait(2_000);
    let timed_out = |was_sent| Failure::TimedOut { was_sent };
    assert_eq!(scene.failed, [(0, timed_out(true)), (1, timed_out(false))]);
}

#[test]
fn a_request_is_not_resent_over_a_connection_that_has_not_acknowledged_it() {
    let mut scene = Scene::new();
    scene.unacknowledged = Some(Vec::new());
    scene.call([0], LARGE, 600_000);
    scene.wait(60_000);
    assert_eq!(Vec::from_iter(scene.sent.drain(..).map(|(to, _)| to)), [0, 1, 2, 3]);
    scene.unacknowledged = None;
    scene.wait(60_000);
    assert_eq!(scene.sent.len(), 4, "the replicas may have discarded it");
}

/// Makes a call in a session that others are about to evict, and returns the touch that it waits for.
fn touch(scene: &mut Scene) -> Vec<SignedRequest> {
    scene.other_process_opens(1 + Rules::FIRST.sessions_max / 2, &[1, 2]);
    let is_quiet = scene.take_sent().is_empty() && !scene.core.wants_session();
    assert!(is_quiet, "an idle client spends no block");
    scene.call([7], SMALL, 60_000);
    let sent = scene.take_sent();
    let operations = Vec::from_iter(sent.iter().map(SignedRequest::operations));
    assert_eq!(operations, [Some(&Transaction::default().encode()[..])]);
    sent
}

#[test]
fn a_write_waits_for_the_touch_of_a_session_that_others_are_about_to_evict() {
    let mut scene = Scene::new();
    let touch = touch(&mut scene);
    scene.answer(&touch);
    let sent = scene.take_sent();
    assert_eq!((callers(&sent), sent[0].key().session), (vec![7], SessionId(1)));
}

#[test]
fn a_write_goes_into_a_new_session_if_the_touch_finds_the_old_one_closed() {
    let mut scene = Scene::new();
    let touch = touch(&mut scene);
    scene.answer_with(&touch, &Outcome::Refused(Refusal::NotOpen(SessionId(1))));
    assert!(scene.take_sent().is_empty() && scene.core.wants_session());
    scene.core.open_session(None, None, [2; 16], 0);
    scene.go_on();
    let opening = scene.take_sent();
    let body = RequestBody::OpenSession { opened: 1, close: None, nonce: [2; 16] };
    assert_eq!(opening[0].request().body, body);
    scene.answer_with(&opening, &opened(40));
    let sent = scene.take_sent();
    assert_eq!((callers(&sent), sent[0].key().session), (vec![7], SessionId(40)));
    assert_eq!(scene.failed, []);
}

/// The holder of an external key, who signs unless it is locked.
struct Agent {
    is_locked: Arc<AtomicBool>,
}

impl ExternalSigner for Agent {
    fn sign(&self, message: &[u8]) -> Result<Signature, SigningError> {
        if self.is_locked.load(Ordering::Relaxed) {
            return Err(SigningError("locked".to_owned()));
        }
        client_key().try_sign(message)
    }
}

#[test]
fn a_write_fails_at_once_if_the_touch_cannot_be_signed_and_the_next_one_touches_again() {
    let is_locked = Arc::new(AtomicBool::new(false));
    let agent = Agent { is_locked: Arc::clone(&is_locked) };
    let mut scene = Scene::with_key(SecretKey::external(client_key().public(), agent).unwrap());
    scene.other_process_opens(1 + Rules::FIRST.sessions_max / 2, &[1, 2]);
    is_locked.store(true, Ordering::Relaxed);
    scene.call([6], SMALL, 60_000);
    assert!(scene.take_sent().is_empty());
    assert_eq!(scene.failed, [(6, Failure::Signing(SigningError("locked".to_owned())))]);

    is_locked.store(false, Ordering::Relaxed);
    let touch = touch(&mut scene);
    scene.answer(&touch);
    assert_eq!(callers(&scene.take_sent()), [7]);
}

#[test]
fn a_session_stays_while_it_is_used_and_whatever_one_replica_reports() {
    let mut scene = Scene::new();
    for round in 1..5 {
        scene.other_process_opens(round * (Rules::FIRST.sessions_max / 2 - 1), &[1, 2]);
        scene.other_process_opens(1_000_000, &[3]);
        scene.call([7], SMALL, 60_000);
        let sent = scene.take_sent();
        assert_eq!(sent[0].key().session, SessionId(1));
        scene.answer(&sent);
    }
}
