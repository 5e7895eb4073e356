//! Tests how the times of batches set the share, and when a batch leaves by the clock.

use super::tests::{ask, decide, of, request};
use super::*;
use crate::byzantine::Hooks as _;
use crate::pbft::Pbft;
use crate::tendermint::Tendermint;
use conclave_protocol::message::Batch;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::Timestamp;

/// The quickest decision, and a time that is late beside it.
const QUICK_MS: u64 = 80;
const LATE_MS: u64 = 400;

/// A leader's queue, with its clock and its log.
#[derive(Default)]
struct Leader {
    queue: RequestQueue,
    now_ms: u64,
    last: Sequence,
}

impl Leader {
    /// A leader that knows its quickest decision, and at which each of these clients has so many requests pending.
    fn with(demands: &[(u8, u64)]) -> Self {
        let mut leader = Self::default();
        ask(&mut leader.queue, 99, 1..=1);
        leader.fly(QUICK_MS, 0);
        demands.iter().for_each(|(client, count)| ask(&mut leader.queue, *client, 1..=*count));
        leader
    }

    fn propose(&mut self) -> Batch {
        let batch = Batch::new(Timestamp(0), false, None, self.queue.take(200, 1 << 20));
        self.last = self.last.next();
        self.queue.on_proposed(self.last, &batch, true, self.now_ms);
        batch
    }

    fn wait(&mut self, time_ms: u64) {
        self.now_ms += time_ms;
        self.queue.on_tick(1, self.now_ms);
    }

    /// Takes one batch through agreement and execution, and returns how many of its requests are those of client 9.
    fn fly(&mut self, deciding_ms: u64, executing_ms: u64) -> usize {
        let batch = self.propose();
        self.wait(deciding_ms);
        decide(&mut self.queue, &batch.requests);
        self.queue.on_delivered(self.last, &batch, self.now_ms);
        self.wait(executing_ms);
        self.queue.on_executed(self.last);
        of(&batch.requests, 9)
    }

    /// The same for several batches, each of which has a request of another client.
    fn fly_beside_another<const N: usize>(
        &mut self,
        deciding_ms: u64,
        executing_ms: u64,
    ) -> [usize; N] {
        std::array::from_fn(|_| {
            ask(&mut self.queue, 1, self.last.0..=self.last.0);
            self.fly(deciding_ms, executing_ms)
        })
    }
}

#[test]
fn a_busy_client_is_limited_only_while_it_delays_another() {
    let mut leader = Leader::with(&[(9, 1_000)]);
    assert_eq!(leader.fly_beside_another(QUICK_MS, 0), [199, 199]);
    assert_eq!(leader.fly_beside_another(QUICK_MS, LATE_MS), [199, 99, 49, 24, 12, 8, 8]);
    assert_eq!(leader.fly_beside_another(QUICK_MS, 0), [8, 10, 12, 15]);
    assert_eq!([(); 2].map(|()| leader.fly(QUICK_MS, LATE_MS)), [18, 22], "the other is gone");
}

#[test]
fn a_batch_is_late_sooner_where_a_request_waits_for_two() {
    for (batches_awaited, late_ms) in
        [(Pbft::BATCHES_AWAITED, 140), (Tendermint::BATCHES_AWAITED, 120)]
    {
        let mut leader = Leader::with(&[(1, 1), (9, 1_000)]);
        leader.propose();
        let shares = [late_ms - 1, late_ms].map(|after_ms| {
            leader.queue.on_tick(batches_awaited, leader.now_ms + after_ms);
            leader.queue.share()
        });
        assert_eq!(shares, [usize::MAX, 99]);
    }
}

#[test]
fn clients_that_are_alone_or_alike_are_never_limited() {
    for demands in [&[(9, 1_000)][..], &[(1, 300), (2, 300), (9, 500)]] {
        let mut leader = Leader::with(demands);
        leader.queue.offer(request(9, 1_001, 0), Origin::Forwarded(ReplicaId(2)), 0);
        leader.fly(LATE_MS, 0);
        assert_eq!(leader.queue.share(), usize::MAX);
    }
}

#[test]
fn stuck_batches_of_one_flight_halve_the_share_once_and_a_new_view_forgets_that() {
    let mut leader = Leader::with(&[(1, 1), (9, 1_000)]);
    for _ in 0..3 {
        leader.propose();
    }
    leader.wait(LATE_MS);
    assert_eq!((leader.queue.share(), leader.queue.proposable()), (299, 0));
    leader.queue.restart(true);
    assert_eq!(leader.queue.proposable(), 1_001);
    assert_eq!([(); 2].map(|()| leader.fly(LATE_MS, 0)), [199, 99], "the distance is still known");
}

#[test]
fn the_share_is_at_least_the_median_demand_even_if_two_of_five_clients_flood() {
    let mut leader = Leader::with(&[(1, 30), (2, 30), (3, 30), (8, 1_000), (9, 1_000)]);
    assert_eq!([(); 2].map(|()| leader.fly(LATE_MS, 0)), [55, 30]);
}

#[test]
fn old_requests_that_a_peer_forwards_do_not_fill_their_clients_share() {
    let mut queue = RequestQueue::new();
    queue.shares.share = 20;
    for number in 5_001..=6_000 {
        queue.offer(request(9, number, 5_000), Origin::Forwarded(ReplicaId(3)), 0);
    }
    ask(&mut queue, 9, 1..=30);
    let batch = queue.take(1_024, 1 << 20);
    let replayed = batch.iter().filter(|request| request.key().number.0 > 5_000).count();
    assert_eq!((batch.len(), replayed, queue.proposable()), (40, 20, 0));
}

#[test]
fn in_a_large_cluster_the_least_share_grows_with_the_number_of_replicas() {
    for (replicas, expected) in [(4, 8), (16, 8), (31, 248)] {
        let mut leader = Leader::with(&[(1, 1), (9, 10)]);
        leader.queue.fit_shares(Faults::Byzantine.of(replicas));
        leader.fly(LATE_MS, 0);
        assert_eq!(leader.queue.share(), expected, "{replicas} replicas");
    }
}

#[test]
fn only_small_batches_teach_a_longer_route() {
    let shares = Leader::with(&[(9, 1_000)]).fly_beside_another(LATE_MS, 0);
    assert_eq!(shares, [199, 99, 49, 24, 12, 15, 18]);
}

#[test]
fn a_batch_leaves_by_the_clock_only_between_distant_hosts_and_while_none_is_late() {
    for (deciding_ms, executing_ms, waited_ms, is_due) in [
        (QUICK_MS, 0, 0, false),
        (QUICK_MS, 0, 20, true),
        (QUICK_MS, 0, LATE_MS, false),
        (QUICK_MS, LATE_MS, 20, false),
        (10, 0, 20, false),
    ] {
        let mut leader = Leader::with(&[(9, 401)]);
        leader.fly(deciding_ms, executing_ms);
        leader.propose();
        leader.wait(waited_ms);
        let found = leader.queue.is_batch_due(8, leader.now_ms);
        assert_eq!(found, is_due, "{deciding_ms}, {executing_ms}, {waited_ms}");
    }
}
