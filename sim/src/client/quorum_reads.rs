//! The part of a correct client that makes quorum reads, with a real [`QuorumReader`].
//!
//! It reads a few keys at once, and waits until all these reads have ended. A reader avoids replicas that are
//! behind, so each time it also sends an empty batch to every voter, whose reply only the checks look at.

use super::Habit;
use crate::check::Fact;
use crate::fabric::Fabric;
use crate::history::{Action, Found, History, Operation};
use crate::random::Random;
use conclave_consensus::clients::client::quorum_reader::{Agreed, QuorumReader, Reach, ReadEvent};
use conclave_consensus::clients::frames::read_batch::{ReadBatch, Results};
use conclave_consensus::clients::frames::read_wire::{self, Answer, Question};
use conclave_consensus::common::epoch_chain::MemberKeys;
use conclave_consensus::common::outcome::{self, Outcome};
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::wire;
use conclave_consensus::execution::kv::Transaction;
use conclave_crypto::versions::WireProtocol;
use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;

/// One client's quorum reads. Each is known by its record in the history.
pub(crate) struct QuorumReads {
    client: u16,
    reader: QuorumReader<usize>,
    habit: Habit,
    /// How often it still reads.
    left: u64,
    /// When the present reads began, and when the next ones begin. Microseconds.
    called: u64,
    next_at: u64,
    /// The replicas that have replied to the present reads, from a state with the voters that the client knew then.
    replied: BTreeSet<u16>,
    /// The token of the last empty batch. Those of the reader are far higher.
    probe: u64,
    /// The reads that the session has to order.
    pub(crate) to_order: VecDeque<usize>,
    random: Random,
}

impl QuorumReads {
    pub(crate) fn new(
        fabric: &Fabric,
        client: u16,
        habit: Habit,
        members: &Arc<MemberKeys>,
        mut random: Random,
    ) -> Self {
        let timeout_ms = fabric.genesis.limits.view_change_timeout_ms;
        Self {
            client,
            reader: QuorumReader::new(Arc::clone(members), timeout_ms, random.index(64)),
            habit,
            left: habit.requests,
            called: 0,
            next_at: random.below(50_000),
            replied: BTreeSet::new(),
            probe: 0,
            to_order: VecDeque::new(),
            random,
        }
    }

    /// Lets it read `more` further times.
    pub(crate) fn ask_for(&mut self, more: u64) {
        self.left += more;
    }

    /// Since when it waits for a quorum, microseconds.
    pub(crate) fn waits_since(&self) -> Option<u64> {
        (self.reader.held() > 0).then_some(self.called)
    }

    pub(crate) fn is_content(&self) -> bool {
        self.left == 0 && self.reader.held() == 0 && self.to_order.is_empty()
    }

    /// When it next has something to do, microseconds.
    pub(crate) fn due(&self, now: u64) -> Option<u64> {
        let next = (self.left > 0).then_some(self.next_at);
        let next = self.reader.next_tick_ms().map(|due_ms| due_ms * 1000).or(next);
        // The session may not be open yet.
        next.into_iter().chain((!self.to_order.is_empty()).then_some(now + 5_000)).min()
    }

    /// Handles a frame of an authenticated replica. [`Self::run`] has to follow.
    pub(crate) fn frame(&mut self, fabric: &Fabric, from: u16, bytes: &[u8]) {
        if let Ok(answer) = read_wire::decode::<Answer>(bytes, wire::FRAME_BYTES_MAX) {
            if let outcome::Found::State(state) = &answer.found
                && answer.token > self.probe
                && let Ok(results) = wire::decode::<Results>(&state.answer, wire::FRAME_BYTES_MAX)
                && results.members == self.reader.members().digest()
            {
                self.replied.insert(from);
            }
            self.reader.on_answer(ReplicaId(from), answer, fabric.now_ms());
        }
    }

    /// Follows the client's voters and connections, and does everything that is due.
    pub(crate) fn run(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        members: &Arc<MemberKeys>,
        connected: &[bool],
    ) {
        if members.digest() != self.reader.members().digest() {
            self.reader.set_members(Arc::clone(members));
        }
        for (id, connected) in (0..).zip(connected) {
            let reach = if fabric.version(id, id) != WireProtocol::Peer.newest() {
                Reach::Unavailable
            } else if *connected {
                Reach::Ready
            } else {
                Reach::Connecting
            };
            self.reader.set_reach(ReplicaId(id), reach);
        }
        self.reader.on_tick(fabric.now_ms());
        self.carry_out(fabric, history);
        if self.left > 0 && self.reader.held() == 0 && self.next_at <= fabric.now {
            self.begin(fabric, history);
        }
        self.reader.flush(fabric.now_ms());
        self.carry_out(fabric, history);
    }

    fn begin(&mut self, fabric: &mut Fabric, history: &mut History) {
        let (client, called, now_ms) = (self.client, fabric.now, fabric.now_ms());
        self.left -= 1;
        self.called = called;
        self.next_at = called + self.random.between(500, self.habit.pause.1.max(20_000));
        self.replied.clear();
        fabric.saw(&Fact::AsksToRead { client });
        self.probe += 1;
        let probe = ReadBatch { digests: true, transactions: Vec::new() }.question(self.probe);
        self.reader.members().members().iter().for_each(|voter| self.ask(fabric, voter.id, &probe));
        let latest_ms = now_ms + 2 * fabric.genesis.limits.view_change_timeout_ms;
        for _ in 0..self.random.between(1, 2) {
            let key = format!("k{}", self.random.below(self.habit.keys)).into_bytes();
            let transaction = Transaction::get(key.clone()).encode();
            self.reader.read(history.operations.len(), transaction, latest_ms, now_ms);
            let action = Action::Get;
            history.operations.push(Operation { client, key, action, called, returned: None });
        }
    }

    fn ask(&self, fabric: &mut Fabric, ReplicaId(replica): ReplicaId, question: &Question) {
        fabric.saw(&Fact::AsksVoter { client: self.client, replica, token: question.token });
        fabric.send_ask(self.client, replica, &Arc::new(read_wire::encode(question)));
    }

    fn carry_out(&mut self, fabric: &mut Fabric, history: &mut History) {
        let (client, now) = (self.client, fabric.now);
        while let Some(event) = self.reader.poll() {
            match event {
                ReadEvent::Ask(voter, question) => self.ask(fabric, voter, &question),
                ReadEvent::Agreed(record, Agreed { state, ceiling }) => {
                    let (height, replied) = (state.height, &self.replied);
                    fabric.saw(&Fact::QuorumRead { client, replied, height, ceiling });
                    fabric.trace.line(now, format_args!("c{client} read at {height} of a quorum"));
                    let operation = &mut history.operations[record];
                    let found = super::found(&Outcome::Executed(state.answer));
                    let found = found.map_or(Found::Forgotten, |found| found.of(0, operation));
                    operation.returned = Some((now, found));
                }
                ReadEvent::Order(record) => {
                    fabric.trace.line(now, format_args!("c{client} orders a read"));
                    self.to_order.push_back(record);
                }
            }
        }
    }
}
