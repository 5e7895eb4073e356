//! The part of a correct client that reads without ordering, where the answer of one replica is enough.
//!
//! It asks as the real client does: the leader, as far as it knows it, and another replica where no answer comes.

use crate::check::Fact;
use crate::fabric::Fabric;
use crate::history::{Action, Found as Saw, History, Operation};
use crate::random::Random;
use conclave_consensus::clients::frames::read_wire::{self, Answer, Consistency, Question};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::outcome::{Found, Outcome};
use conclave_consensus::common::wire;
use conclave_consensus::execution::kv::Transaction;
use std::sync::Arc;

/// Time until a read that no replica could answer is asked again, microseconds.
const RETRY: u64 = 20_000;

/// A read without an answer.
struct PendingRead {
    token: u64,
    consistency: Consistency,
    key: Vec<u8>,
    /// Its record in the history.
    record: usize,
    called: u64,
    /// When it is asked again, microseconds.
    due: u64,
}

/// One client's reads, one at a time.
pub(crate) struct Reader {
    client: u16,
    /// Distinct keys of all clients.
    keys: u64,
    left: u64,
    asked: Option<PendingRead>,
    /// The leader that a replica last named, or that last answered.
    leader: Option<u16>,
    token: u64,
    next_at: u64,
    random: Random,
}

impl Reader {
    pub(crate) fn new(client: u16, keys: u64, reads: u64, mut random: Random) -> Self {
        let next_at = random.below(50_000);
        Self { client, keys, left: reads, asked: None, leader: None, token: 0, next_at, random }
    }

    /// Lets it make `more` further reads.
    pub(crate) fn ask_for(&mut self, more: u64) {
        self.left += more;
    }

    /// Since when it waits for an answer, microseconds.
    pub(crate) fn waits_since(&self) -> Option<u64> {
        self.asked.as_ref().map(|asked| asked.called)
    }

    pub(crate) fn is_content(&self) -> bool {
        self.left == 0 && self.asked.is_none()
    }

    /// When it next has something to do, microseconds.
    pub(crate) fn due(&self) -> Option<u64> {
        let next = (self.left > 0).then_some(self.next_at);
        self.asked.as_ref().map(|asked| asked.due).or(next)
    }

    /// Does everything that is due.
    pub(crate) fn wake(&mut self, fabric: &mut Fabric, history: &mut History, voters: &[Member]) {
        if self.due().is_none_or(|due| due > fabric.now) {
            return;
        }
        if self.asked.is_none() {
            self.left -= 1;
            self.next_at = fabric.now + self.random.between(500, 40_000);
            let key = format!("k{}", self.random.below(self.keys)).into_bytes();
            let consistency = *self.random.pick(&[Consistency::Linearizable, Consistency::Lease]);
            let (client, called, action) = (self.client, fabric.now, Action::Get);
            history.operations.push(Operation {
                client,
                key: key.clone(),
                action,
                called,
                returned: None,
            });
            fabric.saw(&Fact::AsksToRead { client });
            let record = history.operations.len() - 1;
            let (token, due) = (0, called);
            self.asked = Some(PendingRead { token, consistency, key, record, called, due });
        } else if self.asked.as_ref().is_some_and(|asked| asked.token > 0) {
            // The replica that was asked did not answer.
            self.leader = None;
        }
        self.ask(fabric, voters);
    }

    fn ask(&mut self, fabric: &mut Fabric, voters: &[Member]) {
        let Some(asked) = &mut self.asked else { return };
        self.token += 1;
        asked.token = self.token;
        asked.due = fabric.now + fabric.genesis.limits.view_change_timeout_ms * 500;
        let to = self.leader.unwrap_or_else(|| self.random.pick(voters).id.0);
        let operations = Transaction::get(asked.key.clone()).encode();
        let question = Question { token: asked.token, consistency: asked.consistency, operations };
        fabric.send_ask(self.client, to, &Arc::new(read_wire::encode(&question)));
    }

    /// Handles a frame of an authenticated replica.
    pub(crate) fn frame(
        &mut self,
        fabric: &mut Fabric,
        history: &mut History,
        from: u16,
        bytes: &[u8],
    ) {
        let answer = read_wire::decode::<Answer>(bytes, wire::FRAME_BYTES_MAX);
        let Some((answer, asked)) = answer.ok().zip(self.asked.as_mut()) else { return };
        if answer.token != asked.token {
            return;
        }
        match answer.found {
            Found::State(state) => {
                let Some(PendingRead { consistency, record, .. }) = self.asked.take() else {
                    return;
                };
                self.leader = Some(from);
                let (client, replica, height) = (self.client, from, state.height);
                fabric.saw(&Fact::Read { client, replica, consistency, height });
                let now = fabric.now;
                let what =
                    format_args!("c{client} read at {height} of r{replica}, {consistency:?}");
                fabric.trace.line(now, what);
                let operation = &mut history.operations[record];
                let saw = super::found(&Outcome::Executed(state.answer));
                let saw = saw.map_or(Saw::Forgotten, |saw| saw.of(0, operation));
                operation.returned = Some((now, saw));
            }
            Found::Elsewhere { leader } => {
                self.leader = leader.map(|leader| leader.0);
                let wait = if leader.is_some() { 1 } else { RETRY };
                asked.due = asked.due.min(fabric.now + wait);
                // The replica answered, though not with a state, and is not taken for silent.
                asked.token = 0;
            }
            Found::NotReadOnly => {}
        }
    }
}
