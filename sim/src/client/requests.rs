//! The requests that a correct client has ordered: it invents them, and shows their ends to the history and the checks.
//!
//! There are few keys, so that clients use the same ones, and each value is unique, so that every read shows which
//! write it saw.

use super::{Client, coordination, outcomes};
use crate::check::{Fact, Intent};
use crate::fabric::Fabric;
use crate::history::{ClientAction, ClientResult, History, Operation};
use crate::random::Random;
use conclave_client_core::client_core::{CallTime, Failure, Proven, RequestToOrder};
use conclave_client_core::client_session::ClientSession;
use conclave_protocol::kv::Transaction;
use conclave_protocol::outcome::Refusal;

/// Where requests can share a signature, so many of a thousand are followed by another at once.
const GATHERS_PERMILLE: u64 = 700;

/// A request that has no answer yet.
pub(super) struct PendingRequest {
    /// Its records in the history.
    records: Vec<usize>,
    /// The operations that its caller has asked for.
    intent: Intent,
    pub called: u64,
    pub is_large: bool,
    /// The order of the coordination that it carries out.
    pub order: Option<coordination::CoordinationRequest>,
}

impl Client {
    pub(super) fn may_ask(&self) -> bool {
        self.left > 0
            && self.lives_for > 0
            && self.asked.len() < self.habit.outstanding
            && self.opens_since.is_none()
    }

    /// Makes the next requests, if it is time.
    pub(super) fn ask(&mut self, fabric: &mut Fabric, history: &mut History) {
        if !self.may_ask() || fabric.now < self.next_at {
            return;
        }
        let bundles = self.core.session().is_some_and(ClientSession::makes_bundles);
        self.ask_once(fabric, history);
        while bundles && self.may_ask() && self.gathering.chance(GATHERS_PERMILLE) {
            self.ask_once(fabric, history);
        }
    }

    fn ask_once(&mut self, fabric: &mut Fabric, history: &mut History) {
        let now = fabric.now;
        let call = fabric.application.as_mut().and_then(|run| run.request(self.index));
        let (operations, records) = call.map(|call| (call, Vec::new())).unwrap_or_else(|| {
            let (transaction, records) = self.invent(now);
            (transaction.encode(), records)
        });
        self.left -= 1;
        self.lives_for -= 1;
        let (low, high) = self.habit.pause;
        self.next_at = self.next_at.max(now) + self.random.between(low, high);
        let order = RequestToOrder { operations, writes: true, is_renewal: false };
        self.order(fabric, history, order, records, None);
    }

    /// Has operations ordered whose keys are not in the history.
    pub(crate) fn write(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        operations: Vec<u8>,
    ) {
        let order = RequestToOrder { operations, writes: true, is_renewal: false };
        self.order(fabric, history, order, Vec::new(), None);
        self.go_on(fabric, history);
    }

    /// Has a read ordered that no replica has served.
    pub(super) fn order_read(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        read: Operation,
    ) {
        fabric.trace.line(fabric.now, format_args!("c{} orders a read", self.index));
        let operations = Transaction::get(read.key.clone()).encode();
        let order = RequestToOrder { operations, writes: false, is_renewal: false };
        self.order(fabric, history, order, vec![read], None);
    }

    pub(super) fn order(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        order: RequestToOrder,
        records: Vec<Operation>,
        coordinated: Option<coordination::CoordinationRequest>,
    ) {
        let (called, called_ms, first) = (fabric.now, fabric.now_ms(), history.operations.len());
        history.operations.extend(records);
        let records = (first..history.operations.len()).collect();
        let is_large = self.habit.load.value_bytes > 0;
        let intent = Intent::of(self.key_holder(), &order.operations);
        fabric.saw(&Fact::Called { intent, writes: order.writes });
        self.calls += 1;
        self.asked.insert(
            self.calls,
            PendingRequest { records, intent, called, is_large, order: coordinated },
        );
        let deadline_ms = self.habit.load.timeout.map_or(u64::MAX, |it| called_ms + it / 1000);
        self.core.order(self.calls, order, CallTime { called_ms, deadline_ms }, called_ms);
    }

    fn invent(&mut self, called: u64) -> (Transaction, Vec<Operation>) {
        self.numbered += 1;
        let value = format!("c{}n{}", self.index, self.numbered).into_bytes();
        if self.habit.load.value_bytes > 0 {
            // Nobody reads this key, so the history need not keep its values.
            let mut value = value;
            value.resize(self.habit.load.value_bytes, 0);
            return (Transaction::put(b"large".to_vec(), value), Vec::new());
        }
        let key = |random: &mut Random| format!("k{}", random.below(self.habit.keys)).into_bytes();
        let first = key(&mut self.random);
        let record = |key: Vec<u8>, action| Operation {
            client: self.index,
            key,
            action,
            called,
            returned: None,
        };
        match self.random.below(10) {
            0..=3 => {
                let put = Transaction::put(first.clone(), value.clone());
                (put, vec![record(first, ClientAction::Put(value))])
            }
            4..=6 => (Transaction::get(first.clone()), vec![record(first, ClientAction::Get)]),
            7 => {
                let expected = self.random.chance(500).then(|| {
                    let client = self.random.below(4);
                    format!("c{client}n{}", 1 + self.random.below(self.numbered)).into_bytes()
                });
                let (old, new) = (expected.clone(), value.clone());
                let swap = Transaction::compare_and_swap(first.clone(), old, new);
                (swap, vec![record(first, ClientAction::Swap { expected, new: value })])
            }
            8 => (Transaction::delete(first.clone()), vec![record(first, ClientAction::Delete)]),
            _ => {
                let mut second = key(&mut self.random);
                if second == first {
                    second.push(b'x');
                }
                let pairs = [(first.clone(), value.clone()), (second.clone(), value.clone())];
                let puts = [first, second].map(|key| record(key, ClientAction::Put(value.clone())));
                (Transaction::put_all(pairs), puts.to_vec())
            }
        }
    }

    pub(super) fn on_proven(
        &mut self,
        (fabric, history): (&mut Fabric, &mut History),
        PendingRequest { records, intent, called, order, .. }: PendingRequest,
        Proven { completion, links }: &Proven,
    ) {
        let (client, now) = (self.index, fabric.now);
        self.answered += 1;
        if now - called >= fabric.genesis.limits.view_change_timeout_ms * 1000 / 2 {
            self.long_waits.push((now, now - called));
        }
        let (header, is_signed) =
            (&completion.proof.block.header, !self.habit.load.skips_signatures);
        fabric.saw(&Fact::Answered { client, completion, links, called, is_signed });
        fabric.saw(&Fact::Returned { intent, request: &completion.proof.request });
        self.wiretap.witnesses.judge_block(fabric, client, header, self.core.members());
        if let (Some(coordinator), Some(order)) = (&mut self.coordinator, order) {
            coordinator.on_completed(fabric, order, completion, links);
        }
        fabric
            .trace
            .line(now, format_args!("c{client} answered after {} ms", (now - called) / 1000));
        let found = outcomes::found(&completion.outcome);
        for (place, record) in records.into_iter().enumerate() {
            let operation = &mut history.operations[record];
            let found =
                found.as_ref().map_or(ClientResult::Forgotten, |found| found.of(place, operation));
            operation.returned = Some((now, found));
        }
    }

    /// Handles a request without a result. One that was not sent enters the history as refused, so that the check of
    /// linearizability notices if it takes effect all the same.
    pub(super) fn on_failure(
        &mut self,
        (fabric, history): (&mut Fabric, &mut History),
        asked: PendingRequest,
        failure: &Failure,
    ) {
        let (client, now) = (self.index, fabric.now);
        fabric.trace.line(now, format_args!("c{client} gives up a request: {failure:?}"));
        match failure {
            Failure::SessionClosed(Refusal::Stale(_)) => {
                let what = format!("c{client} cannot tell whether its request was executed");
                fabric.checks.report("homes can be copied", what, now);
            }
            Failure::SessionClosed(_) => {
                self.coordinator
                    .iter_mut()
                    .zip(asked.order)
                    .for_each(|(it, order)| it.repeat(order));
            }
            Failure::TimedOut { was_sent: true } | Failure::Aborted { .. } => {}
            _ => {
                fabric.saw(&Fact::NotSent { intent: asked.intent });
                for record in asked.records {
                    history.operations[record].returned = Some((now, ClientResult::Refused));
                }
            }
        }
    }
}
