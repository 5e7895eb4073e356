//! Reads whose answers wait for room in their clients' connections.
//!
//! A client may ask for more than its line carries. If its connection dropped the answers that do not fit, the client
//! would have to ask again, and those of its callers that got an answer would take the room with their next reads.
//! Instead, a read waits here until its connection has room, and only then the ledger is read. The reads of a
//! connection take turns in the order in which they came.

use crate::transport::ConnectionId;
use conclave_consensus::server::reads::{QueuedRead, Reads};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::types::{ReadToken, Sequence};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// A read that has waited for longer is dropped, and its client asks again if it still needs the answer. By default a
/// client gives up after 10 seconds. Without this limit, a line that is too slow for all answers would carry only those
/// that come too late.
const WAIT_MAX: Duration = Duration::from_secs(5);

/// The reads that wait for room.
pub(crate) struct WaitingReads {
    /// Keeps the reads themselves, so that its limits hold for them as well.
    reads: Arc<Reads<ConnectionId>>,
    waiting: BTreeMap<ConnectionId, VecDeque<WaitingRead>>,
}

struct WaitingRead {
    token: ReadToken,
    /// The token that the client chose.
    question: u64,
    /// The height from which on the read may run.
    from: Sequence,
    since: Instant,
}

impl WaitingReads {
    pub(crate) fn new(reads: Arc<Reads<ConnectionId>>) -> Self {
        Self { reads, waiting: BTreeMap::new() }
    }

    /// Lets a read wait that could run at this height. If its client only repeats a question that waits already, the
    /// repetition is dropped.
    ///
    /// # Errors
    /// Returns the read itself when too many of its client wait.
    pub(crate) fn add(
        &mut self,
        read: QueuedRead<ConnectionId>,
        height: Sequence,
    ) -> Result<(), QueuedRead<ConnectionId>> {
        let question = read.question.token;
        let from = match read.question.consistency {
            Consistency::Linearizable => height,
            Consistency::Stale | Consistency::Lease => Sequence(0),
        };
        let waiting = self.waiting.entry(read.connection).or_default();
        if waiting.iter().all(|it| it.question != question) {
            let token = self.reads.ask(read)?;
            waiting.push_back(WaitingRead { token, question, from, since: Instant::now() });
        }
        Ok(())
    }

    /// Lets the next read of each connection run that has room, and forgets those of connections that are gone.
    /// `has_room` is [`ClientEndpointHandle::has_room`](crate::transport::ClientEndpointHandle::has_room). Returns
    /// whether any read may run now.
    pub(crate) fn resume(&mut self, has_room: impl Fn(ConnectionId) -> Option<bool>) -> bool {
        let (reads, mut resumed) = (&self.reads, false);
        self.waiting.retain(|connection, waiting| {
            let room = has_room(*connection);
            while room != Some(false)
                && let Some(WaitingRead { token, from, since, .. }) = waiting.pop_front()
            {
                if room.is_some() && since.elapsed() < WAIT_MAX {
                    reads.ready(token, from);
                    resumed = true;
                    break;
                }
                reads.refused(token);
            }
            !waiting.is_empty()
        });
        resumed
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::keys::PublicKey;
    use conclave_protocol::frames::read_wire::Question;

    const HEIGHT: Sequence = Sequence(7);

    fn read(connection: u64, token: u64) -> QueuedRead<ConnectionId> {
        let question =
            Question { token, consistency: Consistency::Linearizable, operations: vec![1] };
        let client = PublicKey::from_bytes([1; 32]);
        QueuedRead { connection: ConnectionId(connection), client, question }
    }

    fn next(reads: &Reads<ConnectionId>) -> Option<(u64, u64)> {
        reads.next_at(HEIGHT).map(|read| (read.connection.0, read.question.token))
    }

    #[test]
    fn reads_wait_for_room_in_their_own_connection_and_run_once_in_their_order() {
        let reads = Arc::new(Reads::new(0));
        let mut waiting = WaitingReads::new(reads.clone());
        for (connection, token) in [(1, 10), (1, 11), (1, 10), (2, 20), (3, 30)] {
            assert!(waiting.add(read(connection, token), HEIGHT).is_ok());
        }
        // The first connection is full, and the third one is gone.
        let room =
            |connection: ConnectionId| [None, Some(false), Some(true), None][connection.0 as usize];
        assert!(waiting.resume(room));
        assert_eq!((next(&reads), next(&reads)), (Some((2, 20)), None));
        assert!(!waiting.resume(room), "nothing can run now, so nothing has to be done");
        for expected in [Some((1, 10)), Some((1, 11)), None] {
            assert_eq!(waiting.resume(|_| Some(true)), expected.is_some());
            assert_eq!(next(&reads), expected);
        }
    }

    #[test]
    fn a_read_that_waited_too_long_is_dropped() {
        let reads = Arc::new(Reads::new(0));
        let mut waiting = WaitingReads::new(reads.clone());
        for token in [10, 11] {
            assert!(waiting.add(read(1, token), HEIGHT).is_ok());
        }
        let first = &mut waiting.waiting.get_mut(&ConnectionId(1)).unwrap()[0];
        first.since = first.since.checked_sub(WAIT_MAX).unwrap();
        assert!(waiting.resume(|_| Some(true)));
        assert_eq!((next(&reads), next(&reads)), (Some((1, 11)), None));
    }
}
