//! The clients' reads that are not ordered. Each waits here until the ledger has reached the height that it needs.
//!
//! The engine says from which height on a linearizable read may run. The ledger's owner answers the reads: it knows
//! when that height is reached, and between two blocks it reads a consistent state.

use conclave_protocol::frames::read_wire::Question;
use conclave_protocol::message::REQUEST_WINDOW;
use conclave_protocol::types::{ClientId, ReadToken, Sequence};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;

/// The most reads of one client that wait, and their bytes. A client without waiting reads may ask one of any size.
const CLIENT_MAX: (usize, usize) = (REQUEST_WINDOW as usize, 4 << 20);

/// The most bytes of all reads that wait.
const BYTES_MAX: usize = 64 << 20;

/// A read that waits. `C` identifies connections.
#[derive(Debug)]
pub struct QueuedRead<C> {
    /// The connection on which the answer goes out.
    pub connection: C,
    /// The client that asks.
    pub client: ClientId,
    /// Its question.
    pub question: Question,
}

/// The reads that wait; shared by reference.
pub struct Reads<C>(Mutex<ReadQueues<C>>);

struct ReadQueues<C> {
    next: ReadToken,
    /// Reads for which the engine has not said yet from which height on they may run.
    asked: BTreeMap<ReadToken, QueuedRead<C>>,
    /// Reads that wait for the ledger to reach a height.
    due: BTreeMap<(Sequence, ReadToken), QueuedRead<C>>,
    held: BTreeMap<ClientId, (usize, usize)>,
    bytes: usize,
}

impl<C> Reads<C> {
    /// No reads yet. `first` is random, so that the engine's answer to a question from before a restart matches no read
    /// here.
    #[must_use]
    pub fn new(first: u64) -> Self {
        let (asked, due, held) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Self(Mutex::new(ReadQueues { next: ReadToken(first), asked, due, held, bytes: 0 }))
    }

    fn lock(&self) -> MutexGuard<'_, ReadQueues<C>> {
        self.0.lock()
    }

    /// Keeps a read until the engine says from which height on it may run. Returns the token for the question to the
    /// engine.
    ///
    /// # Errors
    /// Returns the read itself when too many wait.
    pub fn ask(&self, read: QueuedRead<C>) -> Result<ReadToken, QueuedRead<C>> {
        let waiting = &mut *self.lock();
        let bytes = read.question.operations.len();
        let held = waiting.held.entry(read.client).or_default();
        let full = held.0 >= CLIENT_MAX.0 || (held.0 > 0 && held.1 + bytes > CLIENT_MAX.1);
        if full || waiting.bytes + bytes > BYTES_MAX {
            if held.0 == 0 {
                waiting.held.remove(&read.client);
            }
            return Err(read);
        }
        *held = (held.0 + 1, held.1 + bytes);
        waiting.bytes += bytes;
        let token = waiting.next;
        waiting.next = ReadToken(token.0.wrapping_add(1));
        waiting.asked.insert(token, read);
        Ok(token)
    }

    /// Notes that a read may run from this height on.
    pub fn ready(&self, token: ReadToken, height: Sequence) {
        let waiting = &mut *self.lock();
        if let Some(read) = waiting.asked.remove(&token) {
            waiting.due.insert((height, token), read);
        }
    }

    /// Removes a read that this replica cannot answer, for example because it does not lead; the caller then tells the
    /// client to ask elsewhere.
    pub fn refused(&self, token: ReadToken) -> Option<QueuedRead<C>> {
        let waiting = &mut *self.lock();
        let read = waiting.asked.remove(&token)?;
        waiting.forget(&read);
        Some(read)
    }

    /// Whether a read may run at this height.
    #[must_use]
    pub fn is_due(&self, height: Sequence) -> bool {
        self.lock().due.first_key_value().is_some_and(|((from, _), _)| *from <= height)
    }

    /// Puts the reads of a group of clients that may run at this height behind those of all other clients.
    pub(crate) fn end_turn(&self, is_in_group: impl Fn(&ClientId) -> bool, height: Sequence) {
        let ReadQueues { due, next, .. } = &mut *self.lock();
        let runnable = due.iter().take_while(|((from, _), _)| *from <= height);
        let own = runnable.filter(|(_, read)| is_in_group(&read.client)).map(|(place, _)| *place);
        for place in Vec::from_iter(own) {
            let token = *next;
            *next = ReadToken(token.0.wrapping_add(1));
            if let Some(read) = due.remove(&place) {
                due.insert((height, token), read);
            }
        }
    }

    /// The next read that may run at this height.
    pub fn next_at(&self, height: Sequence) -> Option<QueuedRead<C>> {
        let waiting = &mut *self.lock();
        let due = waiting.due.first_entry().filter(|entry| entry.key().0 <= height)?;
        let read = due.remove();
        waiting.forget(&read);
        Some(read)
    }
}

impl<C> ReadQueues<C> {
    fn forget(&mut self, read: &QueuedRead<C>) {
        let bytes = read.question.operations.len();
        self.bytes -= bytes;
        if let Some(held) = self.held.get_mut(&read.client) {
            *held = (held.0 - 1, held.1 - bytes);
            if held.0 == 0 {
                self.held.remove(&read.client);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::keys::PublicKey;
    use conclave_protocol::frames::read_wire::Consistency;

    fn read(client: u8, token: u64, bytes: usize) -> QueuedRead<u64> {
        let question =
            Question { token, consistency: Consistency::Linearizable, operations: vec![0; bytes] };
        QueuedRead { connection: 1, client: PublicKey::from_bytes([client; 32]), question }
    }

    #[test]
    fn a_read_runs_once_and_not_before_its_height_is_reached() {
        let reads = Reads::new(u64::MAX);
        let first = reads.ask(read(1, 10, 1)).unwrap();
        let second = reads.ask(read(1, 11, 1)).unwrap();
        let third = reads.ask(read(1, 12, 1)).unwrap();
        reads.ready(second, Sequence(5));
        reads.ready(first, Sequence(7));
        assert!(reads.next_at(Sequence(4)).is_none());
        assert_eq!(reads.next_at(Sequence(6)).unwrap().question.token, 11);
        assert!(reads.next_at(Sequence(6)).is_none());
        assert_eq!(reads.next_at(Sequence(9)).unwrap().question.token, 10);
        assert_eq!(reads.refused(third).unwrap().question.token, 12);
        reads.ready(third, Sequence(1));
        assert!(reads.next_at(Sequence(9)).is_none() && reads.refused(first).is_none());
        let waiting = reads.lock();
        assert!(waiting.held.is_empty() && waiting.bytes == 0);
    }

    #[test]
    fn a_client_whose_turn_has_ended_waits_for_the_reads_of_others() {
        let reads = Reads::new(0);
        for (client, token, height) in [(1, 10, 3), (1, 11, 4), (2, 20, 5), (1, 12, 6)] {
            reads.ready(reads.ask(read(client, token, 1)).unwrap(), Sequence(height));
        }
        reads.end_turn(|it| *it == read(1, 0, 1).client, Sequence(5));
        let order = std::iter::from_fn(|| reads.next_at(Sequence(5))).map(|it| it.question.token);
        assert_eq!(Vec::from_iter(order), [20, 10, 11], "and the last one is not due yet");
    }

    #[test]
    fn waiting_reads_of_one_client_leave_room_for_those_of_others() {
        let reads = Reads::new(0);
        assert!(reads.ask(read(1, 0, CLIENT_MAX.1 + 1)).is_ok(), "a first read may have any size");
        assert!(reads.ask(read(1, 1, 1)).is_err());
        assert!((0..CLIENT_MAX.0 as u64).all(|token| reads.ask(read(2, token, 1)).is_ok()));
        assert!(reads.ask(read(2, 0, 1)).is_err());
        assert!(reads.ask(read(3, 0, 1)).is_ok());
        assert!(
            (4..90).any(|client| reads.ask(read(client, 0, CLIENT_MAX.1)).is_err()),
            "all clients together have a limit"
        );
    }
}
