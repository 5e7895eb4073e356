//! A candidate of Paxos that is too far behind to lead lets the others stand.

use super::lone::at;
use super::relative::Replica;
use conclave_engines::raft::family::message::{Message, Succession};
use conclave_protocol::protocols::Relative;
use conclave_protocol::types::Term;

#[test]
fn a_candidate_that_has_missed_a_longer_timeout_sits_out_until_the_others_can_stand() {
    let is_poll = |it: &Succession| matches!(it, Succession::Poll { .. });
    let mut paxos = Replica::of(Relative::Paxos);
    let timeout_ms = 8 * paxos.until_it_sends(is_poll);
    let term = Term(2);
    for message in [
        Succession::Polled { ballot: term },
        Succession::Promise { of: Relative::Paxos, term, last: at(1, 9), timeout_ms },
        Succession::Dropped { term, after: at(0, 0) },
    ] {
        paxos.hear(Message::Succession(message));
    }
    // The replica that has promised polls after at most two of its timeouts.
    let pause_ms = paxos.until_it_sends(is_poll);
    assert!(pause_ms > 2 * timeout_ms, "{pause_ms} ms, against a timeout of {timeout_ms} ms");
}
