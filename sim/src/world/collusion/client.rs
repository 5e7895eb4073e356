//! The clients of a collusion: real cores that write, read, list and watch one key.

use super::VICTIM;
use super::guarantee::{Guarantee, KEY};
use crate::fabric::Frame;
use crate::keys;
use crate::node::feeds::HEARTBEAT_MS;
use crate::random::Random;
use conclave_client_core::client_core::{
    CallTime, Callers, ClientCore, CoreConfig, Effect, Proven, RequestToOrder,
};
use conclave_client_core::client_session::ClientConfig;
use conclave_client_core::page_reader::Freshness;
use conclave_client_core::watch::{Barrier, StreamId, Update, WatchAction, WatchId, WatchOptions};
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::call::{KeyRange, Range, Revision};
use conclave_protocol::kv::{Answer, OperationResult, Transaction};
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::Receipt;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::ClusterVersion;
use std::sync::Arc;

/// Client 0 stays on the first branch, and client 1 roams. Both demand the victim's word. Client 2 goes to the second branch.
pub(super) const COUNT: u16 = 3;
pub(super) const ROAMING: usize = 1;

/// The timeout of a call, milliseconds.
const TIMEOUT_MS: u64 = 300;

/// Whose word a client needs.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Trust {
    /// That of the victim, beside the usual counts.
    Victim,
    /// That of any f+1 replicas.
    Anybody,
}

/// The caller of a read knows how many values of the key the result has to include.
struct Readers;

impl Callers for Readers {
    type Order = ();
    type Read = usize;
    type Page = usize;

    fn has_left((): &()) -> bool {
        false
    }
}

pub(super) struct Client {
    pub(super) trust: Trust,
    pub(super) writes: bool,
    /// The receipts of all its requests.
    pub(super) receipts: Vec<Receipt>,
    index: u16,
    core: ClientCore<Readers>,
    /// The values that its watch has delivered, once it has one.
    watched: Option<usize>,
    is_writing: bool,
    random: Random,
}

impl Client {
    pub(super) fn new(genesis: &Genesis, index: u16, mut random: Random) -> Self {
        let trust = if usize::from(index) <= ROAMING { Trust::Victim } else { Trust::Anybody };
        let own = (trust == Trust::Victim).then(|| keys::replica(VICTIM).public());
        let chain = EpochChain::new(genesis).expect("keys made from seeds are usable");
        let session = ClientConfig {
            receipts: trust == Trust::Anybody || random.chance(500),
            cluster: genesis.cluster(),
            membership: genesis.membership.clone(),
            faults: genesis.faults(),
            key: keys::client(index),
            view_change_timeout_ms: genesis.limits.view_change_timeout_ms,
        };
        let core = ClientCore::new(CoreConfig {
            session,
            limits: Arc::new(genesis.limits.clone()),
            chain: chain.with_own_replicas(own.into_iter().collect()),
            observer: None,
            heartbeat_ms: HEARTBEAT_MS,
            spread: random.index(4),
        });
        Self {
            trust,
            writes: true,
            receipts: Vec::new(),
            index,
            core,
            watched: None,
            is_writing: false,
            random,
        }
    }

    pub(super) fn on_connected(&mut self, replica: u16, now: u64) {
        self.core.on_connected(ReplicaId(replica), now / 1000);
    }

    pub(super) fn on_disconnected(&mut self, replica: u16, now: u64) {
        self.core.on_disconnected(ReplicaId(replica), now / 1000);
    }

    pub(super) fn on_frame(&mut self, replica: u16, frame: &[u8], now: u64) {
        self.core.on_frame(ReplicaId(replica), frame, now / 1000);
    }

    /// Lets time pass, and now and then makes a call.
    pub(super) fn on_tick(&mut self, guarantee: &Guarantee, now: u64) {
        let now_ms = now / 1000;
        self.core.on_tick(now_ms);
        // Watches see no write from before the switch.
        if self.core.settings().version == ClusterVersion::FIRST {
            return;
        }
        if self.trust == Trust::Victim && self.watched.is_none() {
            let empty = Barrier { revision: Revision(1), floor: Revision(1) };
            self.core.watches().add(StreamId(0), WatchId(0), WatchOptions::key(KEY), empty, now_ms);
            self.watched = Some(0);
        }
        let time = CallTime { called_ms: now_ms, deadline_ms: now_ms + TIMEOUT_MS };
        let (get, least) = (Transaction::get(KEY).encode(), guarantee.acknowledged());
        match self.random.below(12) {
            0..4 if self.writes && !self.is_writing => {
                let key = *self.random.pick(&[KEY, KEY, b"another"]);
                let operations =
                    Transaction::put(key, format!("c{} at {now}", self.index)).encode();
                self.core.order(
                    (),
                    RequestToOrder { operations, writes: true, is_renewal: false },
                    time,
                    now_ms,
                );
                self.is_writing = true;
            }
            _ if self.trust == Trust::Anybody => {}
            4 => self.core.read(Some(least), get, Consistency::Linearizable, time, now_ms),
            5 => self.core.read(Some(0), get, Consistency::Stale, time, now_ms),
            6 => {
                let query = PageQuery::first(&Range::new(KeyRange::key(KEY)));
                self.core.read_page(least, query, Freshness::Linearizable, time);
            }
            _ => {}
        }
    }

    /// Shows all that the core accepts to the checks, and returns the frames to send.
    pub(super) fn go_on(&mut self, guarantee: &mut Guarantee, now: u64) -> Vec<(ReplicaId, Frame)> {
        let now_ms = now / 1000;
        if self.core.wants_session() {
            self.core.open_session(None, None, [self.random.draw() as u8; 16], now_ms);
        }
        self.core.flush(false, false, now_ms);
        let mut frames = Vec::new();
        while let Some(effect) = self.core.poll() {
            match effect {
                Effect::Send(to, frame) => frames.push((to, frame.bytes)),
                Effect::Watch(WatchAction::Send(to, request)) => {
                    frames.push((to, Arc::new(request.encode())))
                }
                Effect::Watch(WatchAction::Barrier) => self.core.watches().on_barrier(None, now_ms),
                Effect::Ordered((), result) => {
                    self.is_writing = false;
                    result.into_iter().for_each(|proven| self.on_proven(&proven, guarantee, now));
                }
                Effect::Read(least, Ok(Some(agreed))) => {
                    guarantee.check_value(
                        "read",
                        value_in(&agreed.state.answer).as_deref(),
                        least,
                        now,
                    );
                }
                Effect::Page(least, Ok(Some(Ok(paged)))) => {
                    let value = paged.page.entries.first().map(|it| &it.entry.value[..]);
                    guarantee.check_value("page", value, least, now);
                }
                Effect::Watch(WatchAction::Deliver {
                    update: Update::Events { events, .. },
                    ..
                }) => {
                    for event in events {
                        let seen = self.watched.get_or_insert(0);
                        guarantee.check_change(&event.entry.value, *seen, now);
                        *seen += 1;
                    }
                }
                _ => {}
            }
        }
        frames
    }

    fn on_proven(
        &mut self,
        Proven { completion, links }: &Proven,
        guarantee: &mut Guarantee,
        now: u64,
    ) {
        match self.trust {
            Trust::Victim => guarantee.check_result(&completion.proof.block.header, now),
            Trust::Anybody => self.receipts.push(Receipt::new(&completion.proof, links)),
        }
    }
}

fn value_in(answer: &[u8]) -> Option<Vec<u8>> {
    let Ok(Answer::Done { mut results, .. }) = Answer::decode(answer) else { return None };
    let Some(OperationResult::Get(entry)) = results.pop() else { return None };
    entry.map(|entry| entry.value)
}
