//! The two rules of ZAB that only cost time when they are broken, so that no check of the simulator sees them.

use super::lone::{appended, at};
use super::relative::{ID, Replica};
use crate::common::fixture::request;
use conclave_engines::engine::Input;
use conclave_engines::raft::family::message::{Message, Succession};
use conclave_protocol::protocols::Relative;
use conclave_protocol::types::Term;

/// Lets time pass until this round begins. Returns how long that took.
fn until_round(zab: &mut Replica, next: u64) -> u64 {
    zab.until_it_sends(|it| matches!(it, Succession::Notification { round, .. } if *round == next))
}

#[test]
fn each_round_of_a_term_is_longer_than_the_one_before_up_to_a_bound() {
    let mut zab = Replica::of(Relative::Zab);
    until_round(&mut zab, 1);
    let rounds = Vec::from_iter((2..12).map(|round| until_round(&mut zab, round)));
    assert!(rounds[..8].is_sorted_by(|earlier, later| earlier < later), "{rounds:?}");
    assert_eq!(rounds[7..], [rounds[7]; 3]);
}

#[test]
fn requests_wait_until_new_leader_is_decided() {
    let mut zab = Replica::of(Relative::Zab);
    let timeout_ms = until_round(&mut zab, 1);
    let choice = Some((at(0, 0), ID));
    zab.hear(Message::Succession(Succession::Notification { term: Term(0), round: 1, choice }));
    let promise =
        Succession::Promise { of: Relative::Zab, term: Term(1), last: at(0, 0), timeout_ms };
    zab.hear(Message::Succession(promise));
    zab.input(Input::Requests(vec![request(&zab.genesis.cluster(), 0, 1)]));
    (0..5).for_each(|_| zab.tick());
    assert_eq!(zab.driver.engine().last(), at(1, 1));
    zab.hear(Message::Raft(appended(1, 1)));
    zab.tick();
    assert_eq!(zab.driver.engine().last(), at(1, 2));
}
