//! Answers clients' questions for the status and for ends of epochs, on a thread of its own and at a limited rate for
//! each connection.
//!
//! An answer costs more than its question, and a client that asks without end must not keep the transport's thread
//! busy, which carries everybody's packets. So that thread only notes a question. Each connection is given one answer
//! of each kind per [`PACE`]. Questions that come in between wait; if too many wait, the oldest is forgotten.

use super::NodeState;
use crate::storage::RocksStorage;
use crate::transport::{ClientEndpointHandle, ConnectionId};
use bytes::Bytes;
use conclave_ledger::blocks::LedgerHandle;
use conclave_protocol::frames::client_wire::NodeFrame;
use conclave_protocol::frames::epoch_wire::{EPOCH_ENDS_MAX, ends_frame};
use conclave_protocol::table::StorageError;
use conclave_protocol::wire;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The least time between two answers of one kind to one connection.
pub(crate) const PACE: Duration = Duration::from_millis(100);

/// The most status questions of one connection that wait.
const QUESTIONS_MAX: usize = 16;

/// The longest sleep.
const NAP: Duration = Duration::from_secs(3600);

/// The questions of one connection that wait.
#[derive(Default)]
struct PendingQuestions {
    tokens: VecDeque<u64>,
    /// The first epoch that the newest question for ends of epochs asks for.
    ends: Option<u64>,
    /// When the connection was last answered.
    answered: Option<Instant>,
    /// Whether the connection is in `StatusQueueState::due`.
    due: bool,
}

/// The questions of one connection that are to be answered now.
#[derive(Debug, PartialEq, Eq)]
struct DueQuestions {
    connection: ConnectionId,
    token: Option<u64>,
    ends: Option<u64>,
}

#[derive(Default)]
struct StatusQueueState {
    lines: BTreeMap<ConnectionId, PendingQuestions>,
    due: BTreeSet<(Instant, ConnectionId)>,
    closed: bool,
}

impl StatusQueueState {
    fn ask(
        &mut self,
        connection: ConnectionId,
        now: Instant,
        question: impl FnOnce(&mut PendingQuestions),
    ) {
        let line = self.lines.entry(connection).or_default();
        question(line);
        if !std::mem::replace(&mut line.due, true) {
            let at = line.answered.map_or(now, |answered| now.max(answered + PACE));
            self.due.insert((at, connection));
        }
    }

    fn take(&mut self, now: Instant) -> Vec<DueQuestions> {
        let mut turns = Vec::new();
        while let Some((_, connection)) = self.due.first().copied().filter(|(at, _)| *at <= now) {
            self.due.pop_first();
            let Some(line) = self.lines.get_mut(&connection) else { continue };
            line.answered = Some(now);
            turns.push(DueQuestions {
                connection,
                token: line.tokens.pop_front(),
                ends: line.ends.take(),
            });
            line.due = !line.tokens.is_empty();
            if line.due {
                self.due.insert((now + PACE, connection));
            }
        }
        turns
    }

    fn down(&mut self, connection: ConnectionId) {
        self.lines.remove(&connection);
        self.due.retain(|(_, other)| *other != connection);
    }
}

/// The questions that wait; shared by reference.
#[derive(Default)]
pub(crate) struct StatusQueue {
    state: Mutex<StatusQueueState>,
    asked: Condvar,
}

impl StatusQueue {
    fn lock(&self) -> MutexGuard<'_, StatusQueueState> {
        self.state.lock()
    }

    /// Notes that a connection asks for the node's status.
    pub(crate) fn status(&self, connection: ConnectionId, token: u64) {
        self.ask(connection, |line| {
            if line.tokens.len() >= QUESTIONS_MAX {
                line.tokens.pop_front();
            }
            line.tokens.push_back(token);
        });
    }

    /// Notes that a connection asks how epochs ended, from this one on.
    pub(crate) fn epoch_ends(&self, connection: ConnectionId, from: u64) {
        self.ask(connection, |line| line.ends = Some(from));
    }

    fn ask(&self, connection: ConnectionId, question: impl FnOnce(&mut PendingQuestions)) {
        let mut state = self.lock();
        let earliest = state.due.first().copied();
        state.ask(connection, Instant::now(), question);
        let sooner = state.due.first().copied() != earliest;
        drop(state);
        if sooner {
            self.asked.notify_one();
        }
    }

    /// Forgets the questions of a connection that is gone.
    pub(crate) fn down(&self, connection: ConnectionId) {
        self.lock().down(connection);
    }

    /// Ends the thread that answers.
    pub(crate) fn close(&self) {
        self.lock().closed = true;
        self.asked.notify_one();
    }

    /// Sleeps until questions are to be answered, and returns them. `None` when closed.
    fn wait(&self) -> Option<Vec<DueQuestions>> {
        let mut state = self.lock();
        while !state.closed {
            let now = Instant::now();
            let turns = state.take(now);
            if !turns.is_empty() {
                return Some(turns);
            }
            let next = state.due.first().map_or(now + NAP, |(at, _)| *at);
            let sleep = next.saturating_duration_since(now);
            self.asked.wait_for(&mut state, sleep);
        }
        None
    }
}

/// The thread that answers.
pub(crate) struct StatusThread {
    pub status_queue: Arc<StatusQueue>,
    pub reader: LedgerHandle<RocksStorage>,
    pub shared: Arc<NodeState>,
    pub clients: ClientEndpointHandle,
}

impl StatusThread {
    pub(crate) fn run(self) {
        while let Some(turns) = self.status_queue.wait() {
            if let Err(error) = self.answer(turns) {
                self.shared.failure.storage(&error);
                return;
            }
        }
    }

    fn answer(&self, turns: Vec<DueQuestions>) -> Result<(), StorageError> {
        // Connections that ask for the same epochs share what is read and encoded.
        let mut ends: BTreeMap<u64, Bytes> = BTreeMap::new();
        for turn in turns {
            if let Some(token) = turn.token {
                let details = self.shared.status_details().encode();
                self.reply(turn.connection, Bytes::from(details));
                let status = Box::new(self.shared.node_status());
                self.reply(turn.connection, encode(&NodeFrame::Status { token, status }));
            }
            let Some(from) = turn.ends else { continue };
            let frame = match ends.get(&from) {
                Some(frame) => frame.clone(),
                None => {
                    let found = self.reader.epoch_ends(from, EPOCH_ENDS_MAX)?;
                    let frame = encode(&ends_frame(found));
                    ends.insert(from, frame.clone());
                    frame
                }
            };
            self.reply(turn.connection, frame);
        }
        Ok(())
    }

    fn reply(&self, connection: ConnectionId, frame: Bytes) {
        self.clients.reply(connection, frame);
    }
}

fn encode(frame: &NodeFrame) -> Bytes {
    Bytes::from(wire::encode(frame))
}

#[cfg(test)]
mod tests {
    use super::*;

    const ALICE: ConnectionId = ConnectionId(1);
    const BOB: ConnectionId = ConnectionId(2);

    fn status(token: u64) -> impl FnOnce(&mut PendingQuestions) {
        move |line| line.tokens.push_back(token)
    }

    fn answer(connection: ConnectionId, token: Option<u64>, ends: Option<u64>) -> DueQuestions {
        DueQuestions { connection, token, ends }
    }

    #[test]
    fn each_connection_gets_one_answer_of_each_kind_at_a_time_and_all_in_the_end() {
        let mut state = StatusQueueState::default();
        let start = Instant::now();
        for token in 0..3 {
            state.ask(ALICE, start, status(token));
        }
        state.ask(ALICE, start, |line| line.ends = Some(4));
        state.ask(BOB, start, status(9));
        let first = state.take(start);
        assert_eq!(first, [answer(ALICE, Some(0), Some(4)), answer(BOB, Some(9), None)]);
        state.ask(BOB, start, |line| line.ends = Some(5));
        assert!(state.take(start + PACE - Duration::from_millis(1)).is_empty());
        let second = state.take(start + PACE);
        assert_eq!(second, [answer(ALICE, Some(1), None), answer(BOB, None, Some(5))]);
        assert_eq!(state.take(start + 2 * PACE), [answer(ALICE, Some(2), None)]);
        assert!(state.due.is_empty(), "no connection is due without a question");
        let later = start + 9 * PACE;
        state.ask(ALICE, later, status(7));
        assert_eq!(
            state.take(later),
            [answer(ALICE, Some(7), None)],
            "a question after a pause is answered at once"
        );
    }

    #[test]
    fn the_questions_of_a_connection_are_bounded_and_forgotten_when_it_closes() {
        let status_queue = StatusQueue::default();
        for token in 0..10_000 {
            status_queue.status(ALICE, token);
            status_queue.epoch_ends(ALICE, token);
        }
        assert_eq!(status_queue.lock().lines[&ALICE].tokens.len(), QUESTIONS_MAX);
        assert_eq!(status_queue.lock().due.len(), 1);
        status_queue.down(ALICE);
        assert!(status_queue.lock().lines.is_empty() && status_queue.lock().due.is_empty());
    }

    #[test]
    fn a_question_wakes_the_status_thread_and_closing_the_queue_ends_it() {
        let status_queue = Arc::new(StatusQueue::default());
        let asked = status_queue.clone();
        let status_thread = std::thread::spawn(move || (asked.wait(), asked.wait()));
        status_queue.status(BOB, 3);
        let waited = Instant::now();
        while !status_queue.lock().due.is_empty() {
            assert!(waited.elapsed() < Duration::from_secs(60), "the status thread was not woken");
            std::thread::yield_now();
        }
        status_queue.close();
        let (first, second) = status_thread.join().expect("the status thread ends");
        assert_eq!(first, Some(vec![answer(BOB, Some(3), None)]));
        assert_eq!(second, None);
    }
}
