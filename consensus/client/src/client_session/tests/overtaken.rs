//! Tests an OpenSession that is never ordered, because a liar replays another one with the same count.

use super::*;
use crate::client_session::overtaken::UNREACHABLE_COUNT;

const OUTDATED: Outcome = Outcome::Refused(Refusal::OpenCount { opened: 9 });

/// The request to which replicas reply.
enum Of {
    Own,
    Replay,
}

fn count(request: &SignedRequest) -> u64 {
    request.acknowledged().0
}

/// A process that asks with the count 2, gets this outcome from these replicas, and waits for ten timeouts; and its further
/// requests. Each replica names another block, so that nothing is proven.
fn wait_after(outcome: &Outcome, of: &Of, replicas: &[u16]) -> (ClientSession, Vec<SignedRequest>) {
    let mut cluster = Cluster::new();
    let state = SessionState { opened: 2, session: None };
    let (mut session, mut events) = begin(cluster.config(), state, [1; 16], 0);
    let request = match of {
        Of::Own => submitted(&events)[0].digest(),
        Of::Replay => Digest::ZERO,
    };
    for replica in replicas {
        let block = cluster.block(&[(request, outcome.clone())]);
        events.extend(session.on_frame(ReplicaId(*replica), cluster.frame(&block, *replica), 1));
    }
    (1..10).for_each(|tick| events.extend(session.on_tick(tick * TIMEOUT_MS / 10)));
    let early = submitted(&events);
    assert!(early.len() > 1, "the request is resent within a timeout");
    assert!(early.iter().all(|it| count(it) == 2), "the request is replaced within a timeout");
    (10..=100).for_each(|tick| events.extend(session.on_tick(tick * TIMEOUT_MS / 10)));
    let mut requests = submitted(&events);
    requests.dedup_by_key(|request| request.digest());
    (session, requests.split_off(1))
}

#[test]
fn an_overtaken_process_learns_the_true_count_from_one_request_that_no_replay_can_displace() {
    for (outcome, of) in [(opened(3), Of::Replay), (OUTDATED, Of::Replay), (OUTDATED, Of::Own)] {
        let (mut session, further) = wait_after(&outcome, &of, &[1, 2]);
        let [question] = &further[..] else { panic!("{} requests", further.len()) };
        assert!(count(question) >= UNREACHABLE_COUNT);

        let (mut cluster, now_ms) = (Cluster::new(), 10 * TIMEOUT_MS);
        let block = cluster.block(&[(question.digest(), OUTDATED)]);
        let _ = session.on_frame(ReplicaId(0), cluster.frame(&block, 0), now_ms);
        let events = session.on_frame(ReplicaId(3), cluster.frame(&block, 3), now_ms);
        assert_eq!(count(&submitted(&events)[0]), 9);
    }
}

#[test]
fn a_process_keeps_its_request_unless_f_plus_one_members_show_that_another_has_the_session() {
    assert!(wait_after(&opened(3), &Of::Replay, &[1]).1.is_empty(), "a liar alone");
    assert!(wait_after(&opened(2), &Of::Replay, &[1, 2]).1.is_empty(), "an earlier session");
    assert!(wait_after(&opened(3), &Of::Own, &[1, 2, 3]).1.is_empty(), "its own session");
}
