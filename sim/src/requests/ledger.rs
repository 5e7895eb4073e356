//! An executor on memory, and the models that judge each of its blocks.

use super::describing::{describe, describe_result, describe_sender};
use super::receipts::Receipts;
use crate::application::{Model, Workload};
use crate::check::store::Reference;
use crate::check::{Checks, Fact, Roles, receipt_facts};
use crate::coverage::kinds;
use crate::random::Random;
use crate::structure::decode;
use crate::trace::Trace;
use crate::{keys, world};
use conclave_crypto::digest::Digest;
use conclave_crypto::simulation;
use conclave_ledger::executor::{Executed, Executor};
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::registry::Registry;
use conclave_protocol::applications::{self, Failure, Inquiry};
use conclave_protocol::decision::Committed;
use conclave_protocol::governance::{self, Denial};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Batch, BatchChange, BlockHeader, SignedRequest};
use conclave_protocol::outcome::{Outcome, ReadOutcome};
use conclave_protocol::roster::Roster;
use conclave_protocol::tagged;
use conclave_protocol::types::{ClientId, ReplicaId, Timestamp};
use std::io::Write;
use std::sync::Arc;

/// A request that a replica serves as a read has the result that it would have in the next block.
pub const READS: &str = "reads equal ordered requests";

/// The time for the model of the store, microseconds. Votes on leases are drawn too, so none may count as early.
const AFTER_ALL_LEASES: u64 = u64::MAX / 2;

/// The blocks from one checkpoint to the next.
const CHECKPOINT_INTERVAL: u64 = 30;

pub(super) struct Ledger {
    pub genesis: Arc<Genesis>,
    pub cluster: Digest,
    pub workload: Workload,
    pub storage: Arc<MemoryStorage>,
    pub executor: Executor<MemoryStorage, KeyValueStore>,
    pub roster: Roster,
    pub headers: Vec<BlockHeader>,
    pub now: Timestamp,
    pub store: Reference,
    application: Model,
    receipts: Option<Receipts>,
    checks: Checks,
    trace: Trace,
    requests: u64,
}

impl Ledger {
    pub(super) fn new(
        genesis: Genesis,
        workload: Workload,
        seed: u64,
        lines: Option<Box<dyn Write>>,
    ) -> Self {
        let (genesis, storage, mut trace) =
            (Arc::new(genesis), Arc::new(MemoryStorage::new()), Trace::default());
        lines.into_iter().for_each(|it| trace.write_to(it));
        Self {
            cluster: genesis.cluster(),
            executor: open(&storage, &genesis, &workload),
            roster: Roster::of_genesis(&genesis),
            headers: Vec::new(),
            now: Timestamp(0),
            store: Reference::new(false, false),
            application: Model::new(&workload, &genesis.organizations, seed),
            checks: Checks::of_execution(Roles::new(Arc::clone(&genesis), [].into(), 0)),
            receipts: Receipts::of(&genesis),
            requests: 0,
            genesis,
            workload,
            storage,
            trace,
        }
    }

    pub(super) fn height(&self) -> u64 {
        self.executor.height().0
    }

    pub(super) fn registry(&self) -> &Registry {
        self.executor.registry()
    }

    pub(super) fn has_violation(&self) -> bool {
        self.checks.violation().is_some()
    }

    pub(super) fn restart(&mut self) {
        self.trace.line(self.time(), format_args!("the process restarts"));
        self.executor = open(&self.storage, &self.genesis, &self.workload);
    }

    /// Lets time pass in an empty block.
    pub(super) fn wait(&mut self, ms: u64) {
        self.now = self.now.plus(ms);
        self.execute(None, Vec::new());
    }

    pub(super) fn execute(
        &mut self,
        change: Option<BatchChange>,
        requests: Vec<Arc<SignedRequest>>,
    ) -> Executed {
        let read = match &requests[..] {
            // A replica's vote is never a read.
            [only] if !only.has_tag(tagged::LEASES) => {
                let sender = only.key().client;
                let is_known = self.registry().sender(&sender).is_some();
                only.operations().map(|it| (self.read(sender, it), is_known))
            }
            _ => None,
        };
        let (sequence, epoch) = (self.executor.height().next(), self.roster.epoch);
        let is_checkpoint = change.is_some() || sequence.0.is_multiple_of(CHECKPOINT_INTERVAL);
        let batch = Arc::new(Batch::new(self.now, is_checkpoint, change, requests));
        let block = self.executor.execute(Committed { sequence, epoch, batch, proof: Vec::new() });
        let block = block.expect("memory can be written").expect("the program has every version");
        self.record(&block);
        self.judge(&block);
        if let Some(receipts) = &mut self.receipts {
            receipts.follow(&block, &self.storage, self.checks.roles());
        }
        if let Some((read, is_known)) = read {
            self.judge_read(
                &read,
                is_known,
                &decode(&block.results[0].outcome).expect("our own result"),
            );
        }
        block
    }

    pub(super) fn inquire(&mut self, sender: ClientId, inquiry: &Inquiry) {
        let found = &self.read(sender, &inquiry.encode());
        self.see(&Fact::Advised { sender, inquiry, found });
    }

    /// After a checkpoint, shows the models what receipts of some requests and the proof of this key state.
    pub(super) fn prove(&mut self, key: &[u8], random: &mut Random) {
        let Some(receipts) = &mut self.receipts else { return };
        for receipt in &receipts.draw(key, &self.headers, self.checks.roles(), random) {
            let judged = match &receipt.verify(&self.genesis, &[]) {
                Ok(facts) => {
                    let fact = Fact::Verified { receipt, facts };
                    self.see(&fact);
                    self.store.see(&fact, self.checks.roles(), AFTER_ALL_LEASES)
                }
                Err(error) => Err((receipt_facts::NAME, format!("a true one is refused: {error}"))),
            };
            if let Err((property, what)) = judged {
                self.report(property, what);
            }
        }
    }

    pub(super) fn outcome(mut self) -> world::RunOutcome {
        self.trace.flush();
        world::RunOutcome {
            violation: self.checks.violation().cloned(),
            missed_goal: None,
            hash: self.trace.hash(),
            marks: simulation::take_marks(),
            time: self.time(),
            frames: 0,
            boundaries: 0,
            answered: self.requests,
            state: format!(
                "height {}, epoch {}, version {}",
                self.height(),
                self.roster.epoch,
                self.roster.configuration.version
            ),
        }
    }

    fn read(&self, sender: ClientId, operations: &[u8]) -> ReadOutcome {
        self.executor.read(&sender, operations).expect("memory can be read")
    }

    fn record(&mut self, block: &Executed) {
        self.roster = self.executor.roster();
        self.headers.push(block.header.clone());
        self.requests += block.results.len() as u64;
        self.trace.bytes(block.hash.as_bytes());
        if self.trace.is_read() {
            let (time, day) = (self.time(), self.now.0 / governance::DAY_MS);
            self.trace.line(
                time,
                format_args!(
                    "day {day}, epoch {}, change {:?}",
                    self.roster.epoch, block.batch.change
                ),
            );
            for (index, (request, result)) in
                block.batch.requests.iter().zip(&block.results).enumerate()
            {
                let key = request.key().client;
                let sender = describe_sender(self.registry().sender(&key));
                let result = match decode(&result.outcome).expect("our own result") {
                    Outcome::Executed(result) => describe_result(&result),
                    other => format!("{other:?}"),
                };
                self.trace.line(
                    time,
                    format_args!(
                        "request {index} of {key:?} (now {sender}): {} -> {result}",
                        describe(request)
                    ),
                );
            }
        }
    }

    fn judge(&mut self, block: &Executed) {
        let fact = Fact::Executed { replica: 0, executed: block };
        self.see(&fact);
        let (registry, loaded) = (self.executor.registry(), &Registry::load(&*self.storage));
        self.checks.see(&Fact::Governed { registry, loaded }, self.time());
        let judged =
            self.application.execute((&block.header, &block.batch, &block.results), &self.genesis);
        if let Err((property, what)) =
            judged.and(self.store.see(&fact, self.checks.roles(), AFTER_ALL_LEASES))
        {
            self.report(property, what);
        }
    }

    /// Compares a read with the same request in the next block.
    fn judge_read(&mut self, read: &ReadOutcome, is_sender_known: bool, ordered: &Outcome) {
        let what = match (read, ordered) {
            (ReadOutcome::State(read), Outcome::Executed(ordered))
                if read.answer != *ordered && !is_of_full_block(ordered) =>
            {
                format!("a read finds {}", describe_result(&read.answer))
            }
            (ReadOutcome::State(read), _) if !is_sender_known => {
                format!("an unknown key reads {}", describe_result(&read.answer))
            }
            (ReadOutcome::Elsewhere { .. }, Outcome::Executed(_)) => {
                "a registered key's read is turned away".to_owned()
            }
            _ => return,
        };
        self.report(READS, what);
    }

    fn see(&mut self, fact: &Fact<'_>) {
        kinds::see(fact);
        self.checks.see(fact, self.time());
    }

    fn report(&mut self, property: &'static str, what: String) {
        self.checks.report(property, what, self.time());
    }

    /// Traces and violations count a millisecond for each block, so that their time is the height.
    fn time(&self) -> u64 {
        self.height() * 1000
    }
}

fn open(
    storage: &Arc<MemoryStorage>,
    genesis: &Genesis,
    workload: &Workload,
) -> Executor<MemoryStorage, KeyValueStore> {
    let executor =
        Executor::open(Arc::clone(storage), KeyValueStore, genesis, ReplicaId(0), keys::replica(0));
    executor.expect("the ledger is whole").with_applications(workload.versions.clone())
}

fn is_of_full_block(result: &[u8]) -> bool {
    applications::Answer::decode(result) == Some(Failure::Busy.into())
        || governance::Reply::decode(result) == Some(governance::Reply::Denied(Denial::BlockFull))
}
