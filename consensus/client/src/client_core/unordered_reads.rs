//! Passes reads that are not ordered to their readers, and shows each linearizable result to the check of continuity.

use super::{CallTime, Callers, ClientCore, Effect, Failure, UnorderedRead};
use crate::continuity::ContinuityAction;
use crate::direct_reader::{self, DirectEvent};
use crate::page_reader::{self, Freshness, PageEvent};
use crate::quorum_reader::{self, Agreed, ReadEvent};
use crate::watch::{self, Watches};
use conclave_protocol::frames::page_wire::{PageQuery, Tip};
use conclave_protocol::frames::read_wire::{self, Consistency, ReadAnswer};
use conclave_protocol::kv::Transaction;
use conclave_protocol::types::ReplicaId;

/// The timeout of a read that only asks how long the ledger is.
const HEIGHT_READ_MS: u64 = 5_000;

impl<C: Callers> ClientCore<C> {
    /// Takes a transaction that changes nothing. Without a caller, its result serves only the check of continuity.
    pub fn read(
        &mut self,
        caller: Option<C::Read>,
        operations: Vec<u8>,
        consistency: Consistency,
        time: CallTime,
        now_ms: u64,
    ) {
        let called_ms = time.called_ms;
        if self.config.faults.replicas_may_lie() && consistency != Consistency::Stale {
            let reading = UnorderedRead { caller, kind: (), called_ms };
            self.quorum_reader.read(reading, operations, time.halfway_ms(), now_ms);
        } else {
            let reading = UnorderedRead { caller, kind: consistency, called_ms };
            self.direct_reader.read(reading, operations, consistency, time.deadline_ms);
        }
    }

    /// Makes a linearizable read for the sake of its height. It is never ordered, and adds no block.
    pub fn read_height(&mut self, now_ms: u64) {
        let time = CallTime { called_ms: now_ms, deadline_ms: now_ms + HEIGHT_READ_MS };
        self.read(
            None,
            Transaction::get(&[0][..]).encode(),
            Consistency::Linearizable,
            time,
            now_ms,
        );
    }

    /// Takes the read of a page, where replicas may lie.
    pub fn read_page(
        &mut self,
        caller: C::Page,
        query: PageQuery,
        kind: Freshness,
        time: CallTime,
    ) {
        let latest_ms =
            if kind == Freshness::Linearizable { time.halfway_ms() } else { time.deadline_ms };
        let reading = UnorderedRead { caller, kind, called_ms: time.called_ms };
        self.page_reader.read(reading, query, kind, latest_ms);
    }

    /// The watches, which the driver adds and cancels itself.
    pub fn watches(&mut self) -> &mut Watches {
        &mut self.watches
    }

    /// Notes the state that a linearizable barrier has found, which began at this time.
    pub fn on_barrier(&mut self, called_ms: u64, tip: Tip) {
        self.continuity.on_barrier(called_ms, tip.height, tip.revision);
    }

    /// The leader, as far as replies have shown it.
    pub(super) fn leader(&self) -> Option<ReplicaId> {
        self.direct_reader.leader().or_else(|| self.session.as_ref()?.primary())
    }

    pub(super) fn on_answer(&mut self, from: ReplicaId, answer: ReadAnswer, now_ms: u64) {
        if direct_reader::TOKENS.contains(&answer.token) {
            self.direct_reader.on_answer(from, answer, now_ms);
        } else if page_reader::TOKENS.contains(&answer.token) {
            self.page_reader.on_answer(from, answer, now_ms);
        } else if quorum_reader::TOKENS.contains(&answer.token) {
            self.quorum_reader.on_answer(from, answer, now_ms);
        } else {
            self.effects.push_back(Effect::Answer(from, answer));
        }
    }

    pub(super) fn abort_reads(&mut self) {
        let aborted = || Failure::Aborted { was_sent: false };
        self.quorum_reader.give_up_all();
        for UnorderedRead { caller, .. } in self.direct_reader.take_callers() {
            self.end_read(caller, Err(aborted()));
        }
        for UnorderedRead { caller, .. } in self.page_reader.take_callers() {
            self.effects.push_back(Effect::Page(caller, Err(aborted())));
        }
    }

    /// Turns the events of all three readers into effects.
    pub(super) fn serve_readers(&mut self) {
        while let Some(event) = self.direct_reader.poll() {
            match event {
                DirectEvent::Ask(id, question) => self.send_bytes(id, read_wire::encode(&question)),
                DirectEvent::Done(UnorderedRead { caller, kind, called_ms }, state) => {
                    if kind != Consistency::Stale {
                        self.continuity.on_result(called_ms, state.height, state.height);
                    }
                    let result = self.checked(Agreed { ceiling: state.height, state });
                    self.end_read(caller, result);
                }
                DirectEvent::Order(it) => self.end_read(it.caller, Ok(None)),
                DirectEvent::NotReadOnly(it) => self.end_read(it.caller, Err(Failure::NotReadOnly)),
                DirectEvent::TimedOut(it) => {
                    self.end_read(it.caller, Err(Failure::TimedOut { was_sent: false }));
                }
            }
        }
        while let Some(event) = self.quorum_reader.poll() {
            match event {
                ReadEvent::Ask(id, question) => self.send_bytes(id, read_wire::encode(&question)),
                ReadEvent::Agreed(UnorderedRead { caller, called_ms, .. }, agreed) => {
                    self.continuity.on_result(called_ms, agreed.state.height, agreed.ceiling);
                    let result = self.checked(agreed);
                    self.end_read(caller, result);
                }
                ReadEvent::Order(it) => self.end_read(it.caller, Ok(None)),
            }
        }
        while let Some(event) = self.page_reader.poll() {
            self.on_page_event(event);
        }
    }

    fn on_page_event(&mut self, event: PageEvent<UnorderedRead<C::Page, Freshness>>) {
        let (caller, result) = match event {
            PageEvent::Ask(id, question) => {
                return self.send_bytes(id, read_wire::encode(&question));
            }
            PageEvent::Done(UnorderedRead { caller, kind, called_ms }, outcome) => {
                if let (Freshness::Linearizable, Ok(paged)) = (kind, &outcome) {
                    self.continuity.on_result(called_ms, paged.tip.height, paged.tip.height);
                }
                (caller, self.checked(outcome))
            }
            PageEvent::Unproven(it) if it.kind == Freshness::Linearizable => (it.caller, Ok(None)),
            PageEvent::Unproven(it) => (it.caller, Err(Failure::TimedOut { was_sent: false })),
        };
        self.effects.push_back(Effect::Page(caller, result));
    }

    /// The next action of the watches. The driver carries it out before they go on.
    pub(super) fn poll_watches(&mut self) -> Option<watch::WatchAction> {
        if let Some(leader) = self.leader() {
            self.watches.set_leader(leader);
        }
        self.watches.poll()
    }

    pub(super) fn serve_continuity(&mut self, now_ms: u64) {
        while let Some(action) = self.continuity.poll() {
            match action {
                ContinuityAction::Ask(id, frame) => self.send_bytes(id, frame.encode()),
                ContinuityAction::AskAll(frame) => {
                    for id in Vec::from_iter(self.connected()) {
                        self.send_bytes(id, frame.encode());
                    }
                }
                ContinuityAction::Read => self.read_height(now_ms),
            }
        }
        self.is_continuous();
    }

    fn checked<T>(&mut self, result: T) -> Result<Option<T>, Failure> {
        if self.is_continuous() {
            Ok(Some(result))
        } else {
            Err(Failure::Aborted { was_sent: false })
        }
    }

    fn end_read(&mut self, caller: Option<C::Read>, result: Result<Option<Agreed>, Failure>) {
        self.effects.extend(caller.map(|caller| Effect::Read(caller, result)));
    }
}

impl CallTime {
    /// The deadline of an unordered read: half of the call's timeout. The other half is left for falling back to an ordered read.
    fn halfway_ms(self) -> u64 {
        self.called_ms.midpoint(self.deadline_ms)
    }
}
