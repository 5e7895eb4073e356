//! The two rules of ZAB that only cost time when they are broken, so that no check of the simulator sees them.

use super::lone::{appended, at};
use crate::common::Ledger;
use crate::common::driver::{Driver, journal_of};
use crate::common::fixture::{EPOCH_MS, TICK_MS, genesis, limits, request};
use conclave_consensus::agreement::engine::Input;
use conclave_consensus::agreement::raft::family::message::{Message, Succession};
use conclave_consensus::agreement::raft::family::{Family, Relative};
use conclave_consensus::agreement::raft::{Raft, RaftConfig};
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::common::types::{ReplicaId, Term, Timestamp};
use conclave_consensus::host::{ReplicaEvent, ReplicaOutput};
use std::sync::Arc;

/// Among equal logs, the highest id is chosen.
const BEST: ReplicaId = ReplicaId(2);

/// One of three replicas, whose peers the test plays.
struct Zab {
    replica: Driver<Family>,
    genesis: Arc<Genesis>,
    now: u64,
    /// The newest round in which it has sent a notification.
    round: u64,
}

impl Zab {
    fn new() -> Self {
        let genesis = Arc::new(Genesis { protocol: "zab".into(), ..genesis(3, limits()) });
        let config = RaftConfig { id: BEST, genesis: Arc::clone(&genesis), seed: 1 };
        let journal = journal_of(Raft::initial_records()).into_iter().collect();
        let tip = Ledger::new(&genesis).tip();
        let replica = Family::recover(config, journal, &tip, Timestamp(EPOCH_MS)).unwrap();
        Self { replica: Driver::new(replica), genesis, now: 0, round: 0 }
    }

    fn input(&mut self, input: Input<Message>) {
        self.replica.push(input);
        while let Some(output) = self.replica.poll() {
            match output {
                ReplicaOutput::Write(write) => {
                    self.replica.host.handle(ReplicaEvent::Written(write.number));
                }
                ReplicaOutput::Send {
                    message: Message::Succession(Succession::Notification { round, .. }),
                    ..
                } => self.round = round,
                _ => {}
            }
        }
    }

    fn hear(&mut self, message: Message) {
        self.input(Input::Message { from: ReplicaId(0), message });
    }

    fn tick(&mut self) {
        self.now += TICK_MS;
        self.input(Input::Tick { monotonic_ms: self.now, wall: Timestamp(EPOCH_MS + self.now) });
    }

    /// Lets time pass until the next round begins. Returns how long that took.
    fn next_round(&mut self) -> u64 {
        let (round, begun) = (self.round, self.now);
        while self.round == round {
            assert!(self.now - begun < 60_000, "round {round} never ends");
            self.tick();
        }
        self.now - begun
    }
}

#[test]
fn each_round_of_a_term_is_longer_than_the_one_before_up_to_a_bound() {
    let mut zab = Zab::new();
    zab.next_round();
    let rounds = Vec::from_iter((0..10).map(|_| zab.next_round()));
    assert!(rounds[..8].is_sorted_by(|earlier, later| earlier < later), "{rounds:?}");
    assert_eq!(rounds[7..], [rounds[7]; 3]);
}

#[test]
fn requests_wait_until_new_leader_is_decided() {
    let mut zab = Zab::new();
    zab.next_round();
    let (round, choice) = (zab.round, Some((at(0, 0), BEST)));
    zab.hear(Message::Succession(Succession::Notification { term: Term(0), round, choice }));
    let promise = Succession::Promise { of: Relative::Zab, term: Term(1), last: at(0, 0) };
    zab.hear(Message::Succession(promise));
    zab.input(Input::Requests(vec![request(&zab.genesis.cluster(), 0, 1)]));
    (0..5).for_each(|_| zab.tick());
    assert_eq!(zab.replica.engine().last(), at(1, 1));
    zab.hear(Message::Raft(appended(1, 1)));
    zab.tick();
    assert_eq!(zab.replica.engine().last(), at(1, 2));
}
