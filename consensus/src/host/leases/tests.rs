//! The timers on a real ledger, and the voter on the statuses of an engine.

use super::*;
use crate::host::Notices;
use conclave_crypto::digest::Digest;
use conclave_ledger::fixture::leasing::Leasing;
use conclave_ledger::fixture::open;
use conclave_ledger::storage::TableReader;
use conclave_protocol::engine_status::{EngineStatus, ReplicaRole};
use conclave_protocol::fixture::{ADMIN, genesis, key};
use conclave_protocol::frames::lease_timers::TimerQuery;
use conclave_protocol::kv::call::{LeaseCall, LeaseId};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::quorum::Faults;
use conclave_protocol::roster::Roster;
use conclave_protocol::table::Table;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::wire;
use std::sync::Arc;

/// The timers of replica 0.
struct Timed {
    leasing: Leasing,
    timers: LeaseTimers,
    monotonic_ms: u64,
}

impl Timed {
    /// A ledger whose lease has just been granted.
    fn with_lease(ttl_s: u64) -> (Self, LeaseId) {
        let mut timed =
            Self { leasing: Leasing::new(), timers: LeaseTimers::default(), monotonic_ms: 0 };
        assert!(timed.timers.resume(&timed.leasing.ledger).unwrap().is_none());
        let lease = timed.leasing.grant(ADMIN, 1, ttl_s);
        assert!(matches!(timed.follow()[..], [LeaseNews::Exist(true)]));
        timed.tick(0);
        (timed, lease)
    }

    fn follow(&mut self) -> Vec<LeaseNews> {
        self.timers.on_executed(&mut self.leasing.ledger, false).unwrap()
    }

    fn tick(&mut self, after_ms: u64) -> Option<Vote> {
        self.monotonic_ms += after_ms;
        let news = self.timers.on_tick(&self.leasing.ledger, self.monotonic_ms).unwrap()?;
        let LeaseNews::Overdue(vote) = news else { panic!("{news:?}") };
        Some(vote)
    }

    /// Lets time pass in ticks, and returns the report of the last one.
    fn run(&mut self, ms: u64) -> Option<Vote> {
        (0..ms / 100).fold(None, |_, _| self.tick(100))
    }

    fn remaining_ms(&self, lease: LeaseId) -> Option<u64> {
        let question = TimerQuery::new(lease, Sequence(0)).operations();
        let found = self.timers.read(&self.leasing.ledger, &question);
        let Some(ReadOutcome::State(state)) = found else { panic!("{found:?}") };
        wire::decode(&state.answer, 9).unwrap()
    }

    /// Loses the power, and starts again an hour later.
    fn restart(&mut self) {
        self.leasing.storage.crash(0);
        (self.leasing.ledger, self.timers) = (open(&self.leasing.storage), LeaseTimers::default());
        let news = self.timers.resume(&self.leasing.ledger).unwrap();
        assert!(matches!(news, Some(LeaseNews::Exist(true))));
        self.tick(3_600_000);
    }
}

#[test]
fn a_lease_is_overdue_a_second_after_its_time_and_until_the_state_has_the_vote() {
    let (mut timed, lease) = Timed::with_lease(5);
    timed.run(3_000);
    timed.leasing.lease(ADMIN, LeaseCall::Renew(vec![lease])).unwrap();
    timed.follow();
    timed.run(1_000);
    timed.leasing.put(ADMIN, "a", lease).unwrap();
    timed.follow();
    assert_eq!(timed.remaining_ms(lease), Some(4_000), "attaching a key renews nothing");
    assert_eq!(timed.run(4_900), None);
    let vote = timed.leasing.ballot(&[lease]);
    assert_eq!([timed.run(100), timed.run(100)], [Some(vote.clone()), Some(vote.clone())]);
    timed.leasing.vote(0, &vote);
    assert!(matches!(timed.follow()[..], [LeaseNews::Executed(_)]));
    assert_eq!((timed.run(100), timed.remaining_ms(lease)), (None, Some(0)));
    timed.leasing.vote(1, &vote);
    assert!(matches!(timed.follow()[..], [LeaseNews::Exist(false)]));
    assert_eq!(timed.remaining_ms(lease), None);
    let starts = timed.leasing.storage.scan(Table::Meta, b"lease-start", Some(b"lease-t"), 1);
    assert!(starts.unwrap().is_empty());
}

#[test]
fn neither_the_time_of_a_block_nor_a_paused_process_ends_a_lease() {
    let (mut timed, lease) = Timed::with_lease(5);
    timed.leasing.time = Timestamp(3_600_000);
    timed.leasing.block(None, Vec::new());
    timed.follow();
    assert_eq!((timed.tick(3_600_000), timed.remaining_ms(lease)), (None, Some(4_500)));
}

#[test]
fn a_crash_loses_at_most_an_eighth_of_a_run_and_less_than_ten_seconds() {
    let (mut timed, lease) = Timed::with_lease(3_600);
    for run_ms in [1_000, 7_000, 7_000, 19_000, 600_000, 2_000] {
        timed.run(run_ms);
        let before_ms = timed.remaining_ms(lease).unwrap();
        timed.restart();
        let lost_ms = timed.remaining_ms(lease).unwrap() - before_ms;
        assert!(lost_ms < (run_ms / 8).min(10_000), "{lost_ms} of {run_ms} ms");
    }
}

#[test]
fn timers_go_on_after_restarts_and_installs() {
    let (mut timed, lease) = Timed::with_lease(8);
    timed.run(3_000);
    timed.restart();
    timed.run(1_000);
    // The timers do not see this block, as if it came with a fetched state.
    let fresh = timed.leasing.grant(ADMIN, 2, 25);
    timed.timers.reload(&timed.leasing.ledger).unwrap();
    assert_eq!([lease, fresh].map(|it| timed.remaining_ms(it)), [Some(4_000), Some(25_000)]);
    assert_eq!(timed.run(5_000), Some(timed.leasing.ballot(&[lease])));
}

/// The voter of replica 0, for which a lease is always overdue.
struct Voting {
    voter: LeaseVoter,
    roster: Roster,
    quiet_ms: u64,
    epoch: Epoch,
}

impl Voting {
    fn new() -> Self {
        let roster = Roster::of_genesis(&genesis());
        let quiet_ms = 2 * roster.configuration.limits.view_change_timeout_ms;
        Self { voter: LeaseVoter::default(), roster, quiet_ms, epoch: Epoch(0) }
    }

    fn due(&mut self, role: ReplicaRole, view: u64, now_ms: u64) -> Option<Arc<SignedRequest>> {
        let status = EngineStatus {
            epoch: self.epoch,
            view,
            role: role.name().to_owned(),
            primary: None,
            normal: true,
            decided: Sequence(0),
            stable: Sequence(0),
            proven: Sequence(0),
            pending: 0,
            view_changes: 0,
            suspicion: None,
        };
        let signer = Notices::new(ReplicaId(0), Arc::new(key(0)), Digest::ZERO, Faults::Crash);
        self.voter.on_news(LeaseNews::Overdue(Vote { voters: Digest::ZERO, leases: Vec::new() }));
        self.voter.due(&status, &self.roster, &signer, (now_ms, Timestamp(now_ms)))
    }
}

#[test]
fn a_replica_has_one_vote_in_flight_and_casts_none_early_in_a_view() {
    let mut voting = Voting::new();
    let (role, quiet_ms) = (ReplicaRole::Backup, voting.quiet_ms);
    assert_eq!([voting.due(role, 0, 0), voting.due(role, 0, quiet_ms - 1)], [None, None]);
    let first = voting.due(role, 0, quiet_ms).unwrap();
    assert_eq!(voting.due(role, 0, quiet_ms + 100), None);
    assert_eq!(voting.due(role, 0, quiet_ms + 500), Some(Arc::clone(&first)));
    voting.voter.on_news(LeaseNews::Executed(vec![first.key()]));
    let second = voting.due(role, 0, quiet_ms + 600).unwrap();
    voting.voter.on_news(LeaseNews::Executed(vec![first.key()]));
    assert_eq!(voting.due(role, 0, quiet_ms + 700), None, "a replay does not end the wait");
    assert_eq!([voting.due(role, 1, 90_000), voting.due(role, 1, 90_001)], [None, None]);
    let third = voting.due(role, 1, 90_000 + quiet_ms).unwrap();
    assert!(first.key() < second.key() && second.key() < third.key());
}

#[test]
fn a_series_of_short_epochs_ends_the_wait_until_an_epoch_lasts() {
    let mut voting = Voting::new();
    let (role, quiet_ms) = (ReplicaRole::Backup, voting.quiet_ms);
    let votes = |epoch| {
        voting.epoch = Epoch(epoch);
        voting.due(role, 0, epoch * quiet_ms).is_some()
    };
    assert!((0..6).map(votes).eq([false, false, false, false, true, true]));
    assert_eq!(voting.due(role, 1, 9 * quiet_ms), None);
}

#[test]
fn followers_learners_and_rejoining_replicas_cast_no_votes() {
    use ReplicaRole::{Follower, Leader, Learner, Primary, Rejoining};
    for (role, votes) in
        [(Primary, true), (Leader, true), (Follower, false), (Learner, false), (Rejoining, false)]
    {
        let mut voting = Voting::new();
        voting.due(role, 0, 0);
        assert_eq!(voting.due(role, 0, 90_000).is_some(), votes, "{role:?}");
    }
}

#[test]
fn a_new_round_delays_no_vote() {
    let mut voting = Voting::new();
    assert_eq!(voting.due(ReplicaRole::Validator, 0, 0), None);
    assert!(voting.due(ReplicaRole::Proposer, 1, voting.quiet_ms).is_some());
}
