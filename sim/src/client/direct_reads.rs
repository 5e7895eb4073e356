//! The part of a correct client that makes direct reads, with a real [`DirectReader`].
//!
//! It has one stale read in flight at a time and, where replicas do not lie, one linearizable read beside it. No read
//! has a deadline, so that the check of liveness sees every wait.

use super::{Habit, found};
use crate::check::Fact;
use crate::fabric::Fabric;
use crate::history::{Action, Found, History, Operation};
use crate::random::Random;
use conclave_consensus::clients::client::client_session::ClientSession;
use conclave_consensus::clients::client::direct_reader::{DirectEvent, DirectReader, TOKENS};
use conclave_consensus::clients::frames::read_wire::{self, Answer, Consistency};
use conclave_consensus::common::epoch_chain::MemberKeys;
use conclave_consensus::common::outcome::{Outcome, State};
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire;
use conclave_consensus::execution::kv::Transaction;
use conclave_crypto::versions::WireProtocol;
use std::collections::VecDeque;
use std::sync::Arc;

/// One client's direct reads.
pub(super) struct DirectReads {
    client: u16,
    reader: DirectReader<Read>,
    /// Distinct keys of all clients.
    keys: u64,
    series: Vec<Series>,
    /// The records in the history of the reads that the session has to order.
    pub(super) to_order: VecDeque<usize>,
    random: Random,
}

/// Reads that follow one another.
struct Series {
    /// Each read asks for one of these.
    consistencies: &'static [Consistency],
    left: u64,
    /// When the read in flight began, and when the next one begins. Microseconds.
    called: Option<u64>,
    next_at: u64,
}

/// A read in flight. It enters the history when it ends, unless its result is stale.
struct Read {
    series: usize,
    consistency: Consistency,
    operation: Operation,
}

impl DirectReads {
    pub(super) fn new(
        fabric: &Fabric,
        client: u16,
        habit: Habit,
        members: &Arc<MemberKeys>,
        mut random: Random,
    ) -> Self {
        let current = [Consistency::Linearizable, Consistency::Lease].as_slice();
        let kinds = [
            (!members.faults().replicas_may_lie()).then_some(current),
            habit.stale_reads.then_some([Consistency::Stale].as_slice()),
        ];
        let series = kinds
            .into_iter()
            .flatten()
            .map(|consistencies| Series {
                consistencies,
                left: habit.requests,
                called: None,
                next_at: random.below(50_000),
            })
            .collect();
        let timeout_ms = fabric.genesis.limits.view_change_timeout_ms;
        let reader = DirectReader::new(Arc::clone(members), timeout_ms);
        Self { client, reader, keys: habit.keys, series, to_order: VecDeque::new(), random }
    }

    /// Lets it make `more` further reads of each kind.
    pub(super) fn ask_for(&mut self, more: u64) {
        self.series.iter_mut().for_each(|series| series.left += more);
    }

    /// Since when it waits for the oldest result, microseconds.
    pub(super) fn waits_since(&self) -> Option<u64> {
        self.series.iter().filter_map(|series| series.called).min()
    }

    pub(super) fn is_content(&self) -> bool {
        let has_ended = |series: &Series| series.left == 0 && series.called.is_none();
        self.series.iter().all(has_ended) && self.to_order.is_empty()
    }

    /// When it next has something to do, microseconds.
    pub(super) fn due(&self, now: u64) -> Option<u64> {
        let next = self.series.iter().filter_map(Series::due);
        let tick = self.reader.next_tick_ms().map(|due_ms| due_ms.saturating_mul(1000));
        // The session may not be open yet.
        next.chain(tick).chain((!self.to_order.is_empty()).then_some(now + 5_000)).min()
    }

    /// Notes that a connection has ended, even if another one has taken its place since [`Self::run`] was last called.
    pub(super) fn on_disconnected(&mut self, replica: u16) {
        self.reader.set_connection(ReplicaId(replica), None);
    }

    /// Handles a frame of an authenticated replica, and returns whether it was for this reader. If so, [`Self::run`] has
    /// to follow.
    pub(super) fn frame(&mut self, fabric: &Fabric, from: u16, bytes: &[u8]) -> bool {
        match read_wire::decode::<Answer>(bytes, wire::FRAME_BYTES_MAX) {
            Ok(answer) if TOKENS.contains(&answer.token) => {
                self.reader.on_answer(ReplicaId(from), answer, fabric.now_ms());
                true
            }
            Ok(_) | Err(_) => false,
        }
    }

    /// Follows the client's voters, limits and connections, and does everything that is due.
    pub(super) fn run(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        session: &ClientSession,
        connected: &[bool],
    ) {
        self.reader.set_members(session.members());
        if let Some(settings) = session.epochs().settings() {
            self.reader.set_timeout(settings.limits.view_change_timeout_ms);
        }
        // The first release had no Raft, and served no reads.
        let may_lie = session.members().faults().replicas_may_lie();
        for (id, connected) in (0..).zip(connected) {
            let is_first = may_lie && fabric.version(id, id) == WireProtocol::Peer.first();
            let version =
                if is_first { WireProtocol::Client.first() } else { WireProtocol::Client.newest() };
            self.reader.set_connection(ReplicaId(id), connected.then_some(version));
        }
        self.reader.on_tick(fabric.now_ms());
        for series in 0..self.series.len() {
            if self.series[series].due().is_some_and(|due| due <= fabric.now) {
                self.begin(fabric, series);
            }
        }
        self.reader.flush(session.primary(), fabric.now_ms());
        self.carry_out(fabric, history);
    }

    fn begin(&mut self, fabric: &mut Fabric, index: usize) {
        let (client, called, series) = (self.client, fabric.now, &mut self.series[index]);
        series.left -= 1;
        series.called = Some(called);
        series.next_at = called + self.random.between(500, 40_000);
        let key = format!("k{}", self.random.below(self.keys)).into_bytes();
        let consistency = *self.random.pick(series.consistencies);
        if consistency != Consistency::Stale {
            fabric.saw(&Fact::AsksToRead { client });
        }
        let transaction = Transaction::get(key.clone()).encode();
        let operation = Operation { client, key, action: Action::Get, called, returned: None };
        let read = Read { series: index, consistency, operation };
        self.reader.read(read, transaction, consistency, u64::MAX);
    }

    fn carry_out(&mut self, fabric: &mut Fabric, history: &mut History) {
        let (client, now) = (self.client, fabric.now);
        while let Some(event) = self.reader.poll() {
            match event {
                DirectEvent::Ask(ReplicaId(replica), question) => {
                    fabric.send_ask(client, replica, &Arc::new(read_wire::encode(&question)));
                }
                DirectEvent::Done(read, state) => self.finish(fabric, history, read, state),
                DirectEvent::Order(read) => {
                    fabric.trace.line(now, format_args!("c{client} orders a read"));
                    self.series[read.series].called = None;
                    self.to_order.push_back(history.operations.len());
                    history.operations.push(read.operation);
                }
                DirectEvent::NotReadOnly(_) | DirectEvent::TimedOut(_) => {
                    fabric.checks.report("liveness", format!("c{client} gives up a read"), now);
                }
            }
        }
    }

    fn finish(&mut self, fabric: &mut Fabric, history: &mut History, read: Read, state: State) {
        let Read { series, consistency, operation } = read;
        let (client, now, State { height, timestamp, answer }) = (self.client, fabric.now, state);
        self.series[series].called = None;
        fabric.trace.line(now, format_args!("c{client} read at {height}, {consistency:?}"));
        let found = found(&Outcome::Executed(answer));
        let found = found.map_or(Found::Forgotten, |found| found.of(0, &operation));
        if consistency == Consistency::Stale {
            let (key, found) = (operation.key.as_slice(), &found);
            fabric.saw(&Fact::StaleRead { client, key, found, height, timestamp });
        } else {
            fabric.saw(&Fact::Read { client, consistency, height });
            history.operations.push(Operation { returned: Some((now, found)), ..operation });
        }
    }
}

impl Series {
    /// When its next read begins, microseconds.
    fn due(&self) -> Option<u64> {
        (self.left > 0 && self.called.is_none()).then_some(self.next_at)
    }
}
