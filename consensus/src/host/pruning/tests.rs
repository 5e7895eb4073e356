use super::*;
use conclave_ledger::executor::Replay;
use conclave_ledger::fixture::switched::switch;
use conclave_ledger::fixture::{self, Ledger};
use conclave_ledger::kv::KeyValueStore;
use conclave_ledger::memory_storage::MemoryStorage;
use conclave_ledger::storage::{Durability, TableReader as _, WriteBatch};
use conclave_ledger::verification::{Verified, execute_again, verify};
use conclave_protocol::decision::Committed;
use conclave_protocol::fixture::{ADMIN, genesis};
use conclave_protocol::kv::Transaction;
use conclave_protocol::message::{Batch, BatchChange};
use conclave_protocol::types::Timestamp;

/// Blocks are a second apart, so this keeps about six.
const RETENTION: Retention = Retention { keep_ms: 5_000, snapshot_after_bytes: 0 };

/// A ledger with its pruner, driven as the hosts drive them.
struct Replica {
    storage: Arc<MemoryStorage>,
    ledger: Ledger,
    pruner: Pruner<MemoryStorage>,
    newest: Option<(TransferTarget, StateAt)>,
    /// The height of a state that a peer reads.
    pinned: Option<Sequence>,
    now_ms: u64,
}

impl Replica {
    fn open(storage: Arc<MemoryStorage>) -> Self {
        let ledger = fixture::open(&storage);
        let mut pruner = Pruner::new(storage.clone(), ledger.reader());
        pruner.retention = Some(RETENTION);
        Self { storage, ledger, pruner, newest: None, pinned: None, now_ms: 0 }
    }

    fn unswitched() -> Self {
        let mut replica = Self::open(Arc::default());
        replica.execute(None);
        replica
    }

    fn switched() -> Self {
        let mut replica = Self::unswitched();
        replica.execute(Some(switch()));
        replica
    }

    /// A replica without a retention that has installed the newest state of this one, and lacks all blocks below it.
    fn transferred(&self) -> Self {
        let (mut replica, certificate) =
            (Self::open(Arc::default()), &self.newest.as_ref().unwrap().0.certificate);
        assert!(fixture::install(&mut replica.ledger, &self.storage, certificate));
        replica.newest = replica.ledger.state_to_serve(certificate.clone()).unwrap();
        replica.pruner.retention = None;
        replica
    }

    fn has_snapshot(&self) -> bool {
        OwnSnapshot::of(&*self.storage).unwrap().is_some()
    }

    /// Executes a change, or overwrites one of five keys. A checkpoint becomes stable at once.
    fn execute(&mut self, change: Option<BatchChange>) {
        let (sequence, epoch) =
            (self.ledger.height().next(), self.ledger.registry().membership().epoch);
        let put = Transaction::put(format!("k{}", sequence.0 % 5), vec![7; 300]);
        let requests = match (sequence.0, &change) {
            (_, Some(_)) => Vec::new(),
            (1, None) => vec![fixture::open_session(ADMIN, 0, None)],
            (number, None) => vec![fixture::submit(ADMIN, (1, number, number - 1), &put)],
        };
        let batch = Arc::new(Batch::new(Timestamp(sequence.0 * 1_000), false, change, requests));
        let committed = Committed { sequence, epoch, batch, proof: Vec::new() };
        let (executed, done) =
            fixture::run_with_checkpoint(&mut self.ledger, &self.storage, committed);
        let Some((job, done)) = executed.checkpoint.zip(done) else { return };
        let certificate = fixture::certify(&fixture::checkpoint(epoch.0, &done));
        self.ledger.keep_state(sequence, job.state(&*self.storage).unwrap().unwrap());
        self.ledger.store_stable(&certificate, false).unwrap();
        self.newest = self.ledger.state_to_serve(certificate).unwrap();
    }

    /// Lets the pruner do all that it can, and returns how its snapshots ended.
    fn prune(&mut self) -> Result<Vec<SnapshotOutcome>, StorageError> {
        let mut outcomes = Vec::new();
        while let Some(newest) = &self.newest {
            let oldest = self.pinned.unwrap_or(newest.0.height());
            self.now_ms += LOOK_MS;
            match self
                .pruner
                .tick(ServedStates { newest, oldest, is_unfilled: false }, self.now_ms)?
            {
                Some(Pruning::Floor(floor)) => self.ledger.prune(floor)?,
                Some(Pruning::Snapshot(outcome)) => outcomes.push(outcome),
                None if self.pruner.is_busy => {}
                None => break,
            }
        }
        Ok(outcomes)
    }

    fn grow_to(&mut self, height: u64) {
        while self.ledger.height().0 < height {
            self.execute(None);
        }
    }

    fn run_to(&mut self, height: u64) {
        for height in self.ledger.height().0 + 1..=height {
            self.grow_to(height);
            self.prune().unwrap();
        }
    }

    fn floor(&self) -> u64 {
        self.ledger.reader().floor().unwrap().0
    }

    fn bytes(&self) -> usize {
        let rows = Table::ALL.map(|table| self.storage.scan(table, b"", None, usize::MAX).unwrap());
        rows.iter().flatten().map(|(key, value)| key.len() + value.len()).sum()
    }

    /// Checks the ledger as `ledger verify` does.
    fn verify(&self) -> Verified {
        let mut verified = verify(&*self.storage, &genesis(), &|_, _| Ok(())).unwrap();
        if verified.ok() {
            let mut replay = Replay::new(MemoryStorage::new(), KeyValueStore, &genesis()).unwrap();
            execute_again(&*self.storage, &mut verified, &mut replay).unwrap();
        }
        verified
    }

    /// Changes a bit in the first row of a table from this key on.
    fn damage(&self, table: Table, from: &[u8]) {
        let (key, mut value) = self.storage.scan(table, from, None, 1).unwrap().remove(0);
        *value.last_mut().unwrap() ^= 1;
        let mut write = WriteBatch::default();
        write.put(table, key, value);
        self.storage.write(write, Durability::Synced).unwrap();
    }
}

#[test]
fn a_ledger_whose_keys_are_overwritten_stops_growing_and_verifies_from_its_snapshot() {
    let mut replica = Replica::switched();
    replica.run_to(40);
    let early = replica.bytes();
    replica.run_to(202);
    assert!(replica.bytes() < early * 3 / 2, "{early} bytes grew to {}", replica.bytes());
    assert!((180..=195).contains(&replica.floor()), "{}", replica.floor());
    let verified = replica.verify();
    assert_eq!((verified.bad, verified.first.0), (None, replica.floor()));
    assert_eq!(verified.executed_again, Sequence(202));
    replica.damage(Table::Staging, &[]);
    assert!(replica.verify().bad.unwrap().1.contains("snapshot"));
}

#[test]
fn nothing_is_pruned_before_the_switch_or_without_a_retention() {
    let (mut unswitched, mut archive) = (Replica::unswitched(), Replica::switched());
    archive.pruner.retention = None;
    for replica in [&mut unswitched, &mut archive] {
        replica.run_to(40);
        assert_eq!((replica.floor(), OwnSnapshot::of(&*replica.storage).unwrap()), (1, None));
    }
}

#[test]
fn a_ledger_has_a_snapshot_for_as_long_as_it_lacks_old_blocks() {
    let mut peer = Replica::switched();
    peer.grow_to(20);
    let mut replica = peer.transferred();
    let reader = replica.ledger.reader();
    while let Some(height) = reader.missing().unwrap() {
        replica.prune().unwrap();
        assert!(replica.has_snapshot(), "it lacks block {height}");
        reader.fill(&peer.ledger.reader().block(height).unwrap().unwrap()).unwrap();
    }
    replica.prune().unwrap();
    assert!(!replica.has_snapshot());
}

#[test]
fn a_ledger_that_does_not_prune_gives_its_snapshot_up_for_old_blocks_without_an_alert() {
    let mut peer = Replica::switched();
    peer.grow_to(20);
    for had_one in [false, true] {
        let mut replica = peer.transferred();
        if had_one {
            replica.prune().unwrap();
        }
        for is_nearly_full in [true, false] {
            replica.storage.pose_as_nearly_full(is_nearly_full);
            replica.now_ms += RETRY_MS;
            assert_eq!((replica.prune().unwrap(), replica.has_snapshot()), (vec![], false));
        }
    }
}

#[test]
fn a_snapshot_waits_until_the_blocks_outweigh_the_threshold() {
    let mut replica = Replica::switched();
    replica.pruner.retention = Some(Retention { snapshot_after_bytes: 30_000, ..RETENTION });
    replica.run_to(20);
    assert_eq!(replica.floor(), 1);
    replica.run_to(60);
    assert!(replica.floor() > 20);
}

#[test]
fn the_floor_waits_for_a_peer_that_reads_an_older_state() {
    let mut replica = Replica::switched();
    replica.pinned = Some(Sequence(12));
    replica.run_to(40);
    assert!((8..=12).contains(&replica.floor()), "{}", replica.floor());
    replica.pinned = None;
    replica.prune().unwrap();
    assert!(replica.floor() > 24);
}

#[test]
fn a_damaged_row_or_node_keeps_the_blocks_from_being_pruned() {
    for table in [Table::Store, Table::Trie] {
        let mut replica = Replica::switched();
        replica.grow_to(20);
        replica.damage(table, &[]);
        let now = replica.storage.snapshot().unwrap();
        replica.newest.as_mut().unwrap().1 = StateAt { trie: now.clone(), tables: now };
        assert_eq!(replica.prune().unwrap(), [SnapshotOutcome::Damaged]);
        assert_eq!(replica.floor(), 1);
        assert_eq!(replica.storage.scan(Table::Staging, &[], None, 1).unwrap(), []);
    }
}

#[test]
fn a_kill_or_a_power_loss_at_any_write_leaves_a_snapshot_at_or_above_the_floor() {
    let mut before = Replica::switched();
    before.run_to(20);
    before.grow_to(36);
    let (old_floor, mut floors) = (before.floor(), Vec::new());
    for writes in 0.. {
        let mut is_done = false;
        for lost in 0..3 {
            let mut replica = Replica::open(Arc::new(before.storage.copy()));
            replica.newest = before.newest.clone();
            replica.storage.fail_at(writes);
            is_done = replica.prune().is_ok();
            replica.storage.crash(replica.storage.unsynced().saturating_sub(lost * lost));
            let mut replica = Replica::open(replica.storage);
            let (target, _) = OwnSnapshot::open(&*replica.storage).unwrap().unwrap();
            assert!((old_floor..=target.height().0).contains(&replica.floor()));
            assert_eq!(replica.verify().bad, None, "after {writes} writes");
            floors.push(replica.floor());
            replica.run_to(40);
            assert!(replica.floor() > 24, "pruning goes on after {writes} writes");
            let copies = replica.storage.scan(Table::Staging, &[], None, usize::MAX).unwrap();
            assert!(copies.iter().all(|(key, _)| key[..9] == copies[0].0[..9]), "one copy is left");
        }
        if is_done {
            break;
        }
    }
    assert!(floors.len() > 15 && floors.first() < floors.iter().max(), "{floors:?}");
}
