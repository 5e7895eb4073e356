//! One of three replicas of a relative of Raft, whose peers the test plays.

use crate::common::Ledger;
use crate::common::driver::{Driver, journal_of};
use crate::common::fixture::{EPOCH_MS, TICK_MS, genesis, limits};
use conclave_consensus::host::{ReplicaEvent, ReplicaOutput};
use conclave_engines::engine::Input;
use conclave_engines::raft::family::Family;
use conclave_engines::raft::family::message::{Message, Succession};
use conclave_engines::raft::{Raft, RaftConfig};
use conclave_protocol::membership::Genesis;
use conclave_protocol::protocols::Relative;
use conclave_protocol::types::{ReplicaId, Timestamp};
use std::sync::Arc;

/// The replica under test. It has the highest id, so ZAB chooses it among equal logs.
pub const ID: ReplicaId = ReplicaId(2);

pub struct Replica {
    pub driver: Driver<Family>,
    pub genesis: Arc<Genesis>,
    pub now: u64,
    /// Its messages about changes of the leader, oldest first.
    pub sent: Vec<Succession>,
}

impl Replica {
    pub fn of(relative: Relative) -> Self {
        let genesis =
            Arc::new(Genesis { protocol: relative.name().into(), ..genesis(3, limits()) });
        let config = RaftConfig { id: ID, genesis: Arc::clone(&genesis), seed: 1 };
        let journal = journal_of(Raft::initial_records()).into_iter().collect();
        let tip = Ledger::new(&genesis).tip();
        let replica = Family::recover(config, journal, &tip, Timestamp(EPOCH_MS)).unwrap();
        Self { driver: Driver::new(replica), genesis, now: 0, sent: Vec::new() }
    }

    pub fn input(&mut self, input: Input<Message>) {
        self.driver.push(input);
        while let Some(output) = self.driver.poll() {
            match output {
                ReplicaOutput::Write(write) => {
                    self.driver.host.handle(ReplicaEvent::Written(write.number));
                }
                ReplicaOutput::Send { message: Message::Succession(message), .. } => {
                    self.sent.push(message);
                }
                _ => {}
            }
        }
    }

    pub fn hear(&mut self, message: Message) {
        self.input(Input::Message { from: ReplicaId(0), message });
    }

    pub fn tick(&mut self) {
        self.now += TICK_MS;
        self.input(Input::Tick { monotonic_ms: self.now, wall: Timestamp(EPOCH_MS + self.now) });
    }

    /// Lets time pass until the replica sends such a message. Returns how long that took.
    pub fn until_it_sends(&mut self, is_awaited: impl Fn(&Succession) -> bool) -> u64 {
        let begun = self.now;
        self.sent.clear();
        while !self.sent.drain(..).any(|message| is_awaited(&message)) {
            assert!(self.now - begun < 60_000, "the message never comes");
            self.tick();
        }
        self.now - begun
    }
}
