//! The reads that a correct client makes beside its requests.
//!
//! It has one stale read in flight at a time, and beside it one linearizable read, or two where a quorum serves them. No
//! read times out, so that the check of liveness sees every wait.

use super::wiretap::Wiretap;
use super::witnesses::{Witnesses, Word};
use super::{Core, Habit, Reader, outcomes};
use crate::check::Fact;
use crate::fabric::Fabric;
use crate::history::{ClientAction, ClientResult, History, Operation};
use crate::random::Random;
use conclave_client_core::client_core::{CallTime, Outgoing};
use conclave_client_core::direct_reader;
use conclave_client_core::quorum_reader::{self, Agreed};
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::read_batch::ReadBatch;
use conclave_protocol::frames::read_wire::{self, Consistency};
use conclave_protocol::kv::Transaction;
use conclave_protocol::outcome::{Outcome, State};
use std::sync::Arc;

/// One client's reads.
pub(super) struct Reads {
    client: u16,
    habit: Habit,
    series: Vec<Series>,
    /// The token of the last empty batch. Those of the readers are far higher.
    probe: u64,
    random: Random,
}

/// Reads that follow one another.
struct Series {
    /// Each read asks for one of these.
    consistencies: &'static [Consistency],
    asks_quorum: bool,
    left: u64,
    in_flight: u64,
    /// When the reads in flight began, and when the next ones begin. Microseconds.
    called: u64,
    next_at: u64,
}

/// A read in flight. It enters the history when it ends, unless its result is stale.
pub(crate) struct ClientRead {
    series: usize,
    consistency: Consistency,
    operation: Operation,
}

impl Reads {
    pub(super) fn new(fabric: &Fabric, client: u16, habit: Habit, mut random: Random) -> Self {
        let may_lie = fabric.genesis.faults().replicas_may_lie();
        let kinds: [(bool, &[Consistency], bool); 3] = [
            (!may_lie, &[Consistency::Linearizable, Consistency::Lease], false),
            (may_lie && habit.quorum_reads, &[Consistency::Linearizable], true),
            (habit.stale_reads, &[Consistency::Stale], false),
        ];
        let series = kinds.into_iter().filter(|(is_made, ..)| *is_made).map(
            |(_, consistencies, asks_quorum)| {
                let next_at = habit.load.begins + random.below(50_000);
                Series {
                    consistencies,
                    asks_quorum,
                    left: habit.requests + habit.load.more_reads,
                    in_flight: 0,
                    called: 0,
                    next_at,
                }
            },
        );
        Self { client, habit, series: series.collect(), probe: 0, random }
    }

    /// Lets it make `more` further reads of each kind.
    pub(super) fn ask_for(&mut self, more: u64) {
        self.series.iter_mut().for_each(|series| series.left += more);
    }

    /// Since when it waits for the oldest result, microseconds.
    pub(super) fn waits_since(&self) -> Option<u64> {
        self.series.iter().filter(|it| it.in_flight > 0).map(|it| it.called).min()
    }

    pub(super) fn is_content(&self) -> bool {
        self.series.iter().all(|series| series.left + series.in_flight == 0)
    }

    /// When its next read begins, microseconds.
    pub(super) fn due(&self) -> Option<u64> {
        self.series.iter().filter_map(Series::due).min()
    }

    /// Forgets the reads of a process that has ended.
    pub(super) fn on_new_process(&mut self) {
        self.series.iter_mut().for_each(|series| series.in_flight = 0);
    }

    /// Begins the reads that are due.
    pub(super) fn run(&mut self, fabric: &mut Fabric, core: &mut Core, wiretap: &mut Wiretap) {
        let (client, called, now_ms) = (self.client, fabric.now, fabric.now_ms());
        for (index, series) in self.series.iter_mut().enumerate() {
            if series.due().is_none_or(|due| due > called) {
                continue;
            }
            let consistency = *self.random.pick(series.consistencies);
            if consistency == Consistency::Stale {
                wiretap.witnesses.begin_read(&direct_reader::TOKENS);
            } else {
                fabric.saw(&Fact::AsksToRead { client });
            }
            let (mut pause, mut deadline_ms) = (40_000, u64::MAX);
            series.in_flight = 1;
            if series.asks_quorum {
                series.in_flight = self.random.between(1, 2);
                pause = self.habit.pause.1.max(20_000);
                // After half of this time the read is ordered.
                deadline_ms = now_ms + 4 * fabric.genesis.limits.view_change_timeout_ms;
                wiretap.witnesses.begin_read(&quorum_reader::TOKENS);
                // A reader avoids replicas that are behind, so all get an empty batch, whose replies only the checks see.
                self.probe += 1;
                let probe = ReadBatch { digests: true, transactions: Vec::new() };
                let bytes = Arc::new(read_wire::encode(&probe.question(self.probe)));
                for voter in core.connected() {
                    let frame = Outgoing { bytes: Arc::clone(&bytes), transmission: None };
                    wiretap.send(fabric, voter.0, frame);
                }
            }
            (series.left, series.called) = (series.left - 1, called);
            series.next_at = called + self.random.between(500, pause);
            for _ in 0..series.in_flight {
                let key = format!("k{}", self.random.below(self.habit.keys)).into_bytes();
                let operations = Transaction::get(key.clone()).encode();
                let operation =
                    Operation { client, key, action: ClientAction::Get, called, returned: None };
                let read = Reader::Key(ClientRead { series: index, consistency, operation });
                let time = CallTime { called_ms: now_ms, deadline_ms };
                core.read(Some(read), operations, consistency, time, now_ms);
            }
        }
    }

    /// Takes a read back that has to be ordered.
    pub(super) fn hand_back(&mut self, read: ClientRead) -> Operation {
        self.series[read.series].in_flight -= 1;
        read.operation
    }

    /// Shows the result of a read to the checks.
    pub(super) fn finish(
        &mut self,
        (fabric, history): (&mut Fabric, &mut History),
        (witnesses, voters): (&Witnesses, &MemberKeys),
        ClientRead { series, consistency, operation }: ClientRead,
        Agreed { state, ceiling }: Agreed,
    ) {
        let (client, now, State { height, timestamp, answer }) = (self.client, fabric.now, state);
        self.series[series].in_flight -= 1;
        fabric.trace.line(now, format_args!("c{client} read at {height}, {consistency:?}"));
        let result = Word::digest(answer.clone());
        let found = outcomes::found(&Outcome::Executed(answer));
        let found = found.map_or(ClientResult::Forgotten, |found| found.of(0, &operation));
        if consistency == Consistency::Stale {
            let (key, found) = (operation.key.as_slice(), &found);
            fabric.saw(&Fact::StaleRead { client, key, found, height, timestamp });
            return witnesses.judge(fabric, client, Word::StaleRead(result), voters);
        }
        if self.series[series].asks_quorum {
            let replied = &witnesses.of(Word::QuorumRead(result), voters);
            fabric.saw(&Fact::QuorumRead { client, replied, height, ceiling });
        } else {
            fabric.saw(&Fact::Read { client, consistency, height });
        }
        history.operations.push(Operation { returned: Some((now, found)), ..operation });
    }
}

impl Series {
    fn due(&self) -> Option<u64> {
        (self.left > 0 && self.in_flight == 0).then_some(self.next_at)
    }
}
