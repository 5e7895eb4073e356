//! Random calls, queries and watches.
//!
//! All keys that are written here lie under `k/` or `w/`, apart from those whose history has to be linearizable. Reads and
//! watches cover those too. One client has the prefix `k`, and tries the same as the others.

use crate::random::Random;
use conclave_client_core::watch::WatchOptions;
use conclave_protocol::frames::page_wire::PageQuery;
use conclave_protocol::kv::call::{
    Bounds, Compare, Delete, KeyRange, LeaseId, Op, Put, PutLease, Range, Revision, SortBy, Target,
    Txn,
};
use conclave_protocol::kv::{self, Operation, Relation, Transaction};

const KEYS: [&str; 6] = ["k/a", "k/b", "k/c", "k/d", "k/e", "w/a"];

/// The size of a value that makes its page travel as a digest.
const LARGE_BYTES: usize = 600;

/// One client's source of requests.
pub(super) struct Inventor {
    pub random: Random,
    /// The newest revision and compaction that the client knows of.
    pub revision: Revision,
    pub compacted: Revision,
    /// The leases that it names: those that it was granted, and two that all clients ask for.
    pub leases: Vec<LeaseId>,
}

impl Inventor {
    pub(super) fn new(random: Random, uses_leases: bool) -> Self {
        let leases = if uses_leases { vec![LeaseId(1), LeaseId(2)] } else { Vec::new() };
        Self { random, revision: Revision(1), compacted: Revision(0), leases }
    }

    /// An operation that writes no key twice.
    pub(super) fn op(&mut self) -> Op {
        let mut keys = KEYS;
        keys.rotate_left(self.random.index(KEYS.len()));
        match self.random.below(10) {
            0 => {
                let beyond_k = KeyRange { from: b"kz".to_vec(), to: Some(b"w0".to_vec()) };
                let keys = self.random.pick(&[KeyRange::prefix("k/"), beyond_k]).clone();
                Delete { keys, previous: self.random.chance(500) }.into()
            }
            1..=4 => self.step(keys[0]),
            _ => self.txn(&keys[..4]).into(),
        }
    }

    /// A transaction as programs without calls send it. It may write a key twice, or create and remove one. At its end it
    /// reads its writes.
    pub(super) fn transaction(&mut self) -> Transaction {
        let operation = |_| {
            let key = self.random.pick(&KEYS[..3]).as_bytes().to_vec();
            if self.random.chance(350) {
                Operation::Delete { key }
            } else {
                Operation::Put { key, value: self.value() }
            }
        };
        let (from, to) = (b"k/".to_vec(), Some(b"k0".to_vec().into()));
        let then: Vec<_> =
            (0..3).map(operation).chain([Operation::Range { from, to, limit: 0 }]).collect();
        let targets = [kv::Target::CreateRevision(0), kv::Target::ModRevision(0)];
        let exists =
            |target| kv::Compare { key: KEYS[0].into(), relation: Relation::Greater, target };
        Transaction { compares: targets.map(exists).into(), otherwise: then.clone(), then }
    }

    pub(super) fn query(&mut self) -> PageQuery {
        PageQuery {
            keys: self.keys(),
            revision: self.random.chance(500).then(|| self.revision()),
            entries_max: *self.random.pick(&[1, 2, u64::MAX, u64::MAX]),
            counts: self.random.chance(500),
            values: self.random.chance(800),
            created: self.bounds(),
            modified: self.bounds(),
        }
    }

    pub(super) fn watch(&mut self) -> WatchOptions {
        WatchOptions {
            range: self.keys(),
            start: self.random.chance(600).then(|| self.revision()),
            prev_kv: self.random.chance(500),
            progress_notify: self.random.chance(300),
        }
    }

    /// A revision that is recent or old, at the compaction or just before it, or in the near future.
    pub(super) fn revision(&mut self) -> Revision {
        let (Revision(current), Revision(compacted)) = (self.revision, self.compacted);
        let revision = match self.random.below(8) {
            0 => current + self.random.below(4),
            1 => compacted.saturating_sub(1),
            2 | 3 => compacted,
            _ => self.random.between(compacted, current),
        };
        Revision(revision.max(1))
    }

    /// One of the leases, if the client uses any.
    pub(super) fn lease(&mut self) -> Option<LeaseId> {
        self.leases.get(self.random.index(self.leases.len())).copied()
    }

    fn txn(&mut self, keys: &[&str]) -> Txn {
        let compares = (0..self.random.below(3)).map(|_| self.compare()).collect();
        let (own, nested) = keys.split_at(keys.len().min(2));
        let mut branch = || {
            let mut ops: Vec<Op> = own.iter().map(|key| self.step(key)).collect();
            if !nested.is_empty() && self.random.chance(500) {
                ops.push(self.txn(nested).into());
            }
            ops
        };
        Txn { compares, then: branch(), otherwise: branch() }
    }

    /// A read of any keys, or a write of this one.
    fn step(&mut self, key: &str) -> Op {
        let previous = self.random.chance(500);
        match self.random.below(10) {
            0 | 1 => self.range().into(),
            2 => Delete { keys: KeyRange::key(key), previous }.into(),
            _ => {
                let lease = match self.random.below(12) {
                    0 => PutLease::Keep,
                    1..=4 => self.lease().map_or(PutLease::None, PutLease::Attach),
                    _ => PutLease::None,
                };
                let value = self.random.chance(950).then(|| self.value());
                Put { key: key.into(), value, lease, previous }.into()
            }
        }
    }

    fn range(&mut self) -> Range {
        use SortBy::{CreateRevision, Key, ModRevision, Value, Version};
        Range {
            limit: self.random.below(3),
            sort_by: *self.random.pick(&[Key, Version, CreateRevision, ModRevision, Value]),
            descending: self.random.chance(500),
            keys_only: self.random.chance(300),
            count_only: self.random.chance(100),
            created: self.bounds(),
            modified: self.bounds(),
            ..Range::new(KeyRange::prefix(*self.random.pick(&["k", "k/", "w/"])))
        }
    }

    fn compare(&mut self) -> Compare {
        use Relation::{Equal, Greater, Less, NotEqual};
        let target = match self.random.below(5) {
            0 => Target::Value(self.value()),
            1 => Target::CreateRevision(self.revision().0 as i64),
            2 => Target::ModRevision(self.revision().0 as i64),
            3 => Target::Version(self.random.below(3) as i64),
            _ => Target::Lease(self.random.below(3) as i64),
        };
        let relation = *self.random.pick(&[Equal, NotEqual, Less, Greater]);
        Compare { keys: self.keys(), relation, target }
    }

    fn keys(&mut self) -> KeyRange {
        match self.random.below(6) {
            0 | 1 => KeyRange::key(*self.random.pick(&KEYS)),
            2 => KeyRange { from: b"k/c".to_vec(), to: Some(b"k2".to_vec()) },
            3 => KeyRange::prefix("k/"),
            4 => KeyRange::prefix("k"),
            _ => KeyRange::ALL,
        }
    }

    fn bounds(&mut self) -> Bounds {
        let mut bound = || self.random.chance(100).then(|| self.revision());
        Bounds { min: bound(), max: bound() }
    }

    fn value(&mut self) -> Vec<u8> {
        let mut value = format!("v{}", self.random.below(100)).into_bytes();
        if self.random.chance(100) {
            value.resize(LARGE_BYTES, b'.');
        }
        value
    }
}
