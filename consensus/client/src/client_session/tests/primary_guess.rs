//! Tests which of many claims about the primary wins, in any order.

use super::super::primary_guess::{Destination, PrimaryGuess};
use super::super::{ClientSession, Event, SessionState};
use super::{Cluster, TIMEOUT_MS, begin, node_status, status};
use conclave_protocol::frames::client_wire::ClientFrame;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Epoch, ReplicaId};
use proptest::prelude::*;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;

/// An epoch, a view and its primary.
type Claim = (Epoch, u64, ReplicaId);

#[test]
fn late_claims_of_f_plus_one_replicas_do_not_bring_an_older_primary_back() {
    let mut cluster = Cluster::new();
    let mut session = cluster.open();
    for replica in [1, 2] {
        let _ = session.on_frame(ReplicaId(replica), status(&session, 5, 1), 2);
    }
    assert_eq!(session.primary(), Some(ReplicaId(1)));
    for replica in [0, 3] {
        let _ = session.on_frame(ReplicaId(replica), status(&session, 4, 0), 3);
    }
    assert_eq!(session.primary(), Some(ReplicaId(1)), "view 4 is over");
    for replica in [0, 3] {
        let _ = session.on_frame(ReplicaId(replica), status(&session, 6, 2), 4);
    }
    assert_eq!(session.primary(), Some(ReplicaId(2)));
}

/// On a slow link every answer may come after the next question.
#[test]
fn late_answers_end_the_doubt_in_a_primary_that_works_again() {
    let primary = ReplicaId(0);
    let mut guess = PrimaryGuess::new(TIMEOUT_MS);
    let answer = |guess: &mut PrimaryGuess, token| {
        for replica in [0, 1] {
            guess.claimed(ReplicaId(replica), token, &node_status(Epoch(0), 0, primary), 2);
        }
    };
    let token = guess.ask(0).unwrap();
    answer(&mut guess, token);
    assert_eq!(guess.destination(0), Destination::One(primary));
    guess.on_timeout(primary, 1_000);
    guess.progressed(1_100);
    answer(&mut guess, token);
    assert_eq!(guess.destination(9_000), Destination::All, "this was asked before the progress");
    let late = guess.ask(1_100).unwrap();
    assert!(guess.ask(1_100 + TIMEOUT_MS).is_some());
    answer(&mut guess, late);
    assert_eq!(guess.destination(9_000), Destination::One(primary));
}

#[test]
fn an_answer_from_just_before_a_view_change_does_not_bring_a_stopped_primary_back() {
    let mut guess = PrimaryGuess::new(TIMEOUT_MS);
    let ask = |guess: &mut PrimaryGuess, now_ms, view: u16| {
        let (token, status) =
            (guess.ask(now_ms).unwrap(), node_status(Epoch(0), view.into(), ReplicaId(view)));
        [2, 3].into_iter().for_each(|it| guess.claimed(ReplicaId(it), token, &status, 2));
    };
    ask(&mut guess, 0, 0);
    // The primary stops, and a reply in flight completes a request.
    guess.on_timeout(ReplicaId(0), 1_000);
    guess.progressed(1_005);
    ask(&mut guess, 1_005, 0);
    let later_ms = 1_000 + TIMEOUT_MS;
    assert_eq!(guess.ask(later_ms - 1), None);
    assert_eq!(guess.destination(later_ms), Destination::All);
    ask(&mut guess, later_ms, 1);
    assert_eq!(guess.destination(later_ms), Destination::One(ReplicaId(1)));
}

/// All processes of a home share one abuse budget, and each question takes from it.
#[test]
fn a_session_asks_for_the_primary_rarely_while_no_request_completes() {
    let times_of_questions = |mut session: ClientSession| -> Vec<u64> {
        let asks = |it: &Event| matches!(it, Event::Send { frame: ClientFrame::Status { .. }, .. });
        (0..60_000).step_by(100).filter(|now| session.on_tick(*now).iter().any(asks)).collect()
    };
    let mut cluster = Cluster::new();
    let mut open = cluster.open();
    let _ = open.submit(b"put".to_vec(), 0).unwrap();
    assert_eq!(times_of_questions(open), [0; 0]);

    let (opening, _) = begin(cluster.config(), SessionState::default(), [1; 16], 0);
    assert_eq!(times_of_questions(opening), [500, 1_500, 3_500, 7_500, 15_500, 31_500, 47_500]);
}

#[test]
fn a_completed_request_ends_the_backoff_of_status_questions() {
    let mut guess = PrimaryGuess::new(TIMEOUT_MS);
    assert_eq!((0..20_000).filter_map(|now| guess.ask(now)).count(), 6);
    guess.progressed(20_000);
    let times: Vec<u64> = (20_000..21_000).filter(|now| guess.ask(*now).is_some()).collect();
    assert_eq!(times, [20_000, 20_500]);
}

#[test]
fn a_client_asks_for_the_primary_every_ten_seconds_but_only_while_requests_complete() {
    let mut guess = PrimaryGuess::new(TIMEOUT_MS);
    let mut asked = Vec::new();
    for now in (0..60_000).step_by(100) {
        if let Some(token) = guess.ask(now) {
            let status = node_status(Epoch(0), now, ReplicaId(asked.len() as u16));
            (0..2).for_each(|replica| guess.claimed(ReplicaId(replica), token, &status, 2));
            asked.push(now);
        }
        if now < 25_000 {
            guess.progressed(now);
        }
    }
    assert_eq!(asked, [0, 10_000, 20_000, 30_000]);
    assert_eq!(guess.primary(), Some(ReplicaId(3)));
}

/// The views that a cluster went through: epochs begin with view 0, and some views are skipped.
fn history(random: &mut StdRng, replicas: u16) -> Vec<Claim> {
    let (mut epoch, mut view) = (0, 0);
    (0..random.random_range(1..6))
        .map(|_| {
            if random.random_bool(0.3) {
                (epoch, view) = (epoch + random.random_range(1..9), 0);
            } else {
                view += random.random_range(1..4);
            }
            (Epoch(epoch), view, ReplicaId(((epoch + view) % u64::from(replicas)) as u16))
        })
        .collect()
}

/// Claims of all replicas in any order. Correct ones name views that the cluster went through; the last f may lie.
fn claims(random: &mut StdRng, replicas: u16, f: u16, past: &[Claim]) -> Vec<(ReplicaId, Claim)> {
    let mut all = Vec::new();
    for replica in 0..replicas {
        for _ in 0..random.random_range(0..4) {
            let mut claim = past[random.random_range(0..past.len())];
            if replica >= replicas - f {
                // All liars tell the same lie, or repeat what was true once.
                let lies = [claim, (Epoch(7), 7, ReplicaId(replicas - 1)), (Epoch(99), 0, claim.2)];
                claim = lies[random.random_range(0..lies.len())];
            }
            all.push((ReplicaId(replica), claim));
        }
    }
    all.shuffle(random);
    all
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 512, failure_persistence: None, ..ProptestConfig::default() })]

    #[test]
    fn the_newest_view_that_f_plus_one_replicas_name_wins_in_any_order(seed in any::<u64>(), third in 1u16..4) {
        let mut random = StdRng::seed_from_u64(seed);
        let replicas = 3 * third + 1;
        let f_plus_one = Faults::Byzantine.of(usize::from(replicas)).f_plus_one();
        let past = history(&mut random, replicas);
        let claims = claims(&mut random, replicas, third, &past);
        let mut guess = PrimaryGuess::new(TIMEOUT_MS);
        let token = guess.ask(0).expect("nobody is believed yet");
        // The newest claim of each replica, and the newest that f+1 of them ever shared.
        let mut said = std::collections::BTreeMap::<ReplicaId, Claim>::new();
        let mut newest: Option<Claim> = None;
        for (from, claim) in claims {
            let own = said.entry(from).or_insert(claim);
            *own = claim.max(*own);
            let shared = said.values().filter(|it| said.values().filter(|as_it| as_it == it).count() >= f_plus_one);
            newest = newest.max(shared.max().copied());
            guess.claimed(from, token, &node_status(claim.0, claim.1, claim.2), f_plus_one);
            prop_assert_eq!(guess.primary(), newest.map(|(_, _, primary)| primary));
            prop_assert!(newest.is_none_or(|newest| past.contains(&newest)), "f liars were believed");
        }
    }
}
