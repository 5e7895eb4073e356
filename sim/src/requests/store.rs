//! The forms of transactions, store calls and votes on leases.

use super::draw::{Draw, Drawn, PREFIXES};
use conclave_crypto::envelope::{Opening, Secret};
use conclave_protocol::kv::call::{
    Call, Compare, Delete, KeyRange, LeaseCall, LeaseId, Op, Put, PutLease, Range, Revision,
    SortBy, Target, Txn,
};
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::kv::{self, Operation, Relation, Transaction};

/// They lie within, beside and at the edges of the prefixes of clients, seals and applications.
const KEYS: [&str; 14] = [
    "a",
    "a/",
    "a/k",
    "a/l",
    "a/s/k",
    "a/s/l",
    "a0",
    "app.events/k",
    "app/k",
    "app0",
    "b/k",
    "b/r/k",
    "b/s/k",
    "c",
];

const RELATIONS: [Relation; 4] =
    [Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater];

impl Draw<'_> {
    pub(super) fn store_request(&mut self) -> Drawn {
        let client = self.client();
        let operations = match self.random.below(20) {
            0 => Call::Barrier.encode(),
            1 => Call::Compact(self.revision()).encode(),
            2..=8 => self.transaction(&client.prefix).encode(),
            _ => Call::Op(self.op(&client.prefix, 2)).encode(),
        };
        (client.key, operations)
    }

    pub(super) fn lease_request(&mut self) -> Drawn {
        let call = match self.random.below(10) {
            0..=2 => LeaseCall::Grant {
                lease: self.random.chance(800).then(|| LeaseId(self.random.below(5))),
                ttl_s: self.pick(&[0, 5, 60, 9_000_000_000, 9_000_000_001]),
            },
            3 => LeaseCall::Renew(self.some(3, Self::lease)),
            4 => LeaseCall::Revoke(self.lease()),
            5 => LeaseCall::Inspect { lease: self.lease(), keys: self.random.chance(500) },
            6 => LeaseCall::List { after: self.maybe(Self::lease) },
            _ => return (self.replica().key, self.lease_vote().encode()),
        };
        (self.client().key, Call::Lease(call).encode())
    }

    /// A revision at or around the oldest and the newest.
    pub(super) fn revision(&mut self) -> Revision {
        let ends =
            self.ledger.executor.revisions().map_or([0; 2], |it| [it.compacted.0, it.current.0]);
        Revision((self.pick(&ends) + self.random.below(3)).saturating_sub(1))
    }

    /// A key, usually one under this prefix.
    pub(super) fn key(&mut self, prefix: &[u8]) -> Vec<u8> {
        let own = self.usually(KEYS.into_iter().filter(|it| it.as_bytes().starts_with(prefix)));
        let mut key = Vec::from(own.unwrap_or_else(|| self.pick(&KEYS)));
        if self.random.chance(30) {
            key.resize(self.pick(&[0, 64, 65]), b'.');
        }
        key
    }

    pub(super) fn value(&mut self) -> Vec<u8> {
        match self.random.below(30) {
            0 => vec![b'1'; self.pick(&[512, 513, 5000])],
            1..=8 => Secret::new([1; 32]).seal(b"", &Opening::new([2; 32], Vec::new())),
            digit => (digit % 3).to_string().into_bytes(),
        }
    }

    fn transaction(&mut self, prefix: &[u8]) -> Transaction {
        use conclave_protocol::kv::Target::{CreateRevision, ModRevision, Value, Version};
        let compare = |it: &mut Self| {
            let targets = [Value(it.value()), CreateRevision(0), ModRevision(0), Version(1)];
            kv::Compare {
                key: it.key(b""),
                relation: it.pick(&RELATIONS),
                target: it.pick(&targets),
            }
        };
        let operation = |it: &mut Self| match it.random.below(6) {
            0 => Operation::Get { key: it.key(b"") },
            1 => {
                let KeyRange { from, to } = it.keys(b"");
                Operation::Range { from, to: to.map(Into::into), limit: it.pick(&[0, 2]) }
            }
            2 | 3 => Operation::Delete { key: it.key(prefix) },
            _ => Operation::Put { key: it.key(prefix), value: it.value() },
        };
        Transaction {
            compares: self.some(1, compare),
            then: self.some(2, operation),
            otherwise: self.some(2, operation),
        }
    }

    /// An operation with up to `depth` transactions in each other.
    fn op(&mut self, prefix: &[u8], depth: u8) -> Op {
        let previous = self.random.chance(500);
        match self.random.below(9) {
            0 => self.range().into(),
            1 | 2 => Delete { keys: self.keys(prefix), previous }.into(),
            3..=5 if depth > 0 => {
                let [then, otherwise] =
                    [(); 2].map(|()| self.some(2, |it| it.op(prefix, depth - 1)));
                Txn { compares: self.some(1, Self::compare), then, otherwise }.into()
            }
            _ => {
                let attach = PutLease::Attach(self.lease());
                let lease = self
                    .usually([PutLease::None, PutLease::None, attach])
                    .unwrap_or(PutLease::Keep);
                Put {
                    key: self.key(prefix),
                    value: (!self.is_odd()).then(|| self.value()),
                    lease,
                    previous,
                }
                .into()
            }
        }
    }

    fn range(&mut self) -> Range {
        use SortBy::{CreateRevision, Key, ModRevision, Value, Version};
        Range {
            revision: self.random.chance(200).then(|| self.revision()),
            limit: self.random.below(3),
            sort_by: self.pick(&[Key, Version, CreateRevision, ModRevision, Value]),
            descending: self.random.chance(500),
            ..Range::new(self.keys(b""))
        }
    }

    fn compare(&mut self) -> Compare {
        use Target::{CreateRevision, Lease, ModRevision, Value, Version};
        let revision = self.revision().0 as i64;
        let targets = [
            Value(self.value()),
            CreateRevision(revision),
            ModRevision(revision),
            Version(1),
            Lease(1),
        ];
        Compare {
            keys: self.keys(b""),
            relation: self.pick(&RELATIONS),
            target: self.pick(&targets),
        }
    }

    /// A range that is not empty.
    fn keys(&mut self, prefix: &[u8]) -> KeyRange {
        let from = self.key(prefix);
        match self.random.below(4) {
            0 => KeyRange::prefix(self.pick(&PREFIXES)),
            1 => KeyRange { to: Some(self.key(b"")).filter(|it| *it > from), from },
            _ => KeyRange::key(from),
        }
    }

    fn lease(&mut self) -> LeaseId {
        self.usually(self.ledger.store.leases()).unwrap_or(LeaseId(1))
    }

    fn lease_vote(&mut self) -> Vote {
        let timed = |it: &mut Self| {
            let lease = it.lease();
            (lease, it.usually(it.ledger.store.renewal(lease)).unwrap_or_default())
        };
        let voters = self.usually([self.ledger.roster.configuration.members_digest]);
        Vote {
            voters: voters.unwrap_or_else(|| self.ledger.genesis.membership.digest()),
            leases: self.some(2, timed),
        }
    }
}
