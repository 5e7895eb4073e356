//! The requests that clients sent to this replica lately, and what became of them.
//!
//! Conclave's own client marks every request that it sends again. It also sends a copy of some requests to replicas
//! that are not the primary, and such a copy may come after the request was executed; then there is nothing to do for
//! it. A request that comes twice without the mark is from another program, which makes this replica check its
//! signature twice.
//!
//! A request that was ordered in vain, because it is refused or was executed before, is charged to its client only if
//! that client itself sent it here, and only once for each time that it did: a faulty primary can order a request that
//! it once recorded as often as it likes.

use conclave_crypto::digest::Digest;
use conclave_protocol::generations::Generations;
use parking_lot::{Mutex, MutexGuard};

/// The history of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum RequestHistory {
    /// Its client sent it here, and it was not executed since.
    Sent,
    /// It was executed, and its client did not send it here as a new one.
    Executed,
    /// It was executed, and its client sent it here: as a new one, or again while the ledger had no answer.
    Done,
}

/// How a request that its client sends as a new one relates to earlier ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Arrival {
    /// Nothing is known of it.
    New,
    /// It was executed, and this is the first time that it comes from its client.
    Late,
    /// It came as a new one before.
    Repeated,
}

/// The latest requests.
#[derive(Default)]
pub(super) struct RecentRequests(Mutex<Histories>);

type Histories = Generations<RequestHistory, 16_384>;

impl RecentRequests {
    /// Notes a request that its client sends as a new one.
    pub(super) fn sent(&self, request: Digest) -> Arrival {
        let mut generations = self.lock();
        let (history, arrival) = match generations.get(&request) {
            None => (RequestHistory::Sent, Arrival::New),
            Some(RequestHistory::Executed) => (RequestHistory::Done, Arrival::Late),
            Some(RequestHistory::Sent | RequestHistory::Done) => return Arrival::Repeated,
        };
        generations.insert(request, history);
        arrival
    }

    /// Notes a request that its client sent again and to which the ledger has no answer: it is ordered for that client.
    pub(super) fn unanswered(&self, request: Digest) {
        self.lock().insert(request, RequestHistory::Sent);
    }

    /// Notes the executed requests of one block. Returns the positions of those that their clients have sent here since
    /// they were last executed.
    pub(super) fn executed(&self, requests: impl Iterator<Item = Digest>) -> Vec<usize> {
        let mut generations = self.lock();
        let mut sent = Vec::new();
        for (position, request) in requests.enumerate() {
            let history = match generations.get(&request) {
                Some(RequestHistory::Sent) => {
                    sent.push(position);
                    RequestHistory::Done
                }
                Some(RequestHistory::Done) => continue,
                Some(RequestHistory::Executed) | None => RequestHistory::Executed,
            };
            generations.insert(request, history);
        }
        sent
    }

    fn lock(&self) -> MutexGuard<'_, Histories> {
        self.0.lock()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn digest(n: u64) -> Digest {
        conclave_crypto::digest::digest("test", &[&n.to_le_bytes()])
    }

    fn execute(recent: &RecentRequests, requests: &[u64]) -> Vec<usize> {
        recent.executed(requests.iter().copied().map(digest))
    }

    #[test]
    fn only_the_first_arrival_of_a_request_is_new() {
        let recent = RecentRequests::default();
        assert_eq!(recent.sent(digest(0)), Arrival::New);
        assert_eq!(recent.sent(digest(0)), Arrival::Repeated);
    }

    #[test]
    fn one_copy_of_an_executed_request_may_arrive_late_and_a_second_is_a_replay() {
        let recent = RecentRequests::default();
        assert!(execute(&recent, &[1, 2]).is_empty());
        assert_eq!(recent.sent(digest(1)), Arrival::Late);
        assert_eq!(recent.sent(digest(1)), Arrival::Repeated);
    }

    #[test]
    fn a_client_is_charged_once_for_a_request_however_often_others_have_it_ordered() {
        let recent = RecentRequests::default();
        recent.sent(digest(1));
        recent.unanswered(digest(2));
        assert_eq!(execute(&recent, &[0, 1, 2, 1]), [1, 2]);
        assert!(execute(&recent, &[0, 1, 2]).is_empty());
        recent.sent(digest(0));
        assert!(execute(&recent, &[0]).is_empty(), "a late copy was not ordered for its client");
        recent.unanswered(digest(1));
        assert_eq!(
            execute(&recent, &[0, 1]),
            [1],
            "a request that the client sent again counts once more"
        );
    }
}
