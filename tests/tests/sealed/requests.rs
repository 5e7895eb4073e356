//! Random requests of every shape, also senseless and refused ones, have a marker wherever the value of a sealed key can stand.
//! A client with receipts orders even its reads, so the blocks hold all that it has sent.

use conclave_client::Client;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::kv::call::{
    self, Call, Delete, KeyRange, LeaseId, Op, Put, PutLease, Range, SortBy, Txn,
};
use conclave_protocol::kv::{Compare, Operation, Relation, Target, Transaction};
use conclave_tests::{Setup, wait};
use rand::rngs::StdRng;
use rand::{RngExt as _, SeedableRng as _};
use tokio::task::JoinSet;

use super::{assert_never_sent, start};

const MARKER: &str = "marker-that-is-sealed";
const SEEDS: u64 = 3_000;

struct Generator {
    random: StdRng,
    /// Whether the client has named its readers, so that the values of all keys are secret.
    has_readers: bool,
}

#[test]
fn no_request_carries_the_value_of_a_sealed_key() {
    // Client 1 may write only under the seal, and client 2 has no key.
    let mut cluster = start(Setup {
        roles: vec![(1, "writer", "deals/")],
        ..Setup::default().limit("value_bytes_max", 4096)
    });
    let executed = tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let homes = [0, 1, 2].map(|id| ClientHome::load(cluster.client_home(id)).expect("a home"));
        let clients =
            homes.map(|it| Client::connect(it).expect("a client").with_timeout(wait::DEADLINE));
        let sent =
            (0..SEEDS).map(|seed| send(clients[seed as usize % clients.len()].clone(), seed));
        JoinSet::from_iter(sent).join_all().await.into_iter().filter(|it| *it).count() as u64
    });
    assert!((SEEDS / 10..SEEDS * 9 / 10).contains(&executed), "{executed} were executed");
    assert_never_sent(&mut cluster, MARKER);
}

/// Returns whether the request of this seed was executed.
async fn send(mut client: Client, seed: u64) -> bool {
    let mut it =
        Generator { random: StdRng::seed_from_u64(seed), has_readers: seed.is_multiple_of(4) };
    if it.has_readers {
        client = client.with_sealed_for(["acme", "globex"]);
    }
    if seed.is_multiple_of(7) {
        client = client.with_envelopes();
    }
    match it.random.random_range(0..6) {
        0 | 1 => client.transact(&it.transaction()).await.is_ok(),
        2 => {
            let key = it.key();
            client
                .compare_and_swap(&key, Some(&it.value(&[&key])), &it.value(&[&key]))
                .await
                .is_ok()
        }
        _ => {
            // Replicas refuse more than sixteen levels.
            let nest =
                |op, _| Txn { compares: Vec::new(), then: Vec::new(), otherwise: vec![op] }.into();
            let op = (0..it.pick([0, 0, 0, 1, 20])).fold(it.op(3), nest);
            client.call(&Call::Op(op)).await.is_ok()
        }
    }
}

impl Generator {
    fn pick<T, const N: usize>(&mut self, all: [T; N]) -> T {
        all.into_iter().nth(self.random.random_range(0..N)).expect("it is in range")
    }

    fn few<T>(&mut self, make: impl Fn(&mut Self) -> T) -> Vec<T> {
        (0..self.pick([0, 1, 1, 2])).map(|_| make(self)).collect()
    }

    fn key(&mut self) -> Vec<u8> {
        let too_long = [&b"deals/"[..], &[b'x'; 5_000]].concat();
        self.pick([
            &b"deals/1"[..],
            b"deals/2",
            b"deals/",
            b"deals/\xff\0",
            &too_long,
            b"deals",
            b"deals0",
            b"a",
            b"",
        ])
        .to_vec()
    }

    /// A value that is meant for these keys.
    fn value(&mut self, keys: &[&[u8]]) -> Vec<u8> {
        if !self.has_readers && keys.iter().all(|it| !it.starts_with(b"deals/")) {
            return b"public".to_vec();
        }
        let (start, times) =
            self.pick([("", 1), ("", 1), ("", 1), ("", 1), ("\0sealed1", 1), ("", 200)]);
        (start.to_owned() + &MARKER.repeat(times)).into()
    }

    fn relation(&mut self) -> Relation {
        self.pick([Relation::Equal, Relation::NotEqual, Relation::Less, Relation::Greater])
    }

    fn transaction(&mut self) -> Transaction {
        let compares = self.few(|it| {
            let key = it.key();
            let value = Target::Value(it.value(&[&key]));
            Compare {
                key,
                relation: it.relation(),
                target: it.pick([value, Target::Version(1), Target::ModRevision(0)]),
            }
        });
        let operation = |it: &mut Self| {
            let key = it.key();
            match it.random.random_range(0..6) {
                0 => Operation::Get { key },
                1 => Operation::Delete { key },
                2 => Operation::Range { from: key, to: None, limit: 2 },
                _ => Operation::Put { value: it.value(&[&key]), key },
            }
        };
        Transaction { compares, then: self.few(operation), otherwise: self.few(operation) }
    }

    /// Its ends come in any order.
    fn range(&mut self) -> KeyRange {
        let (from, to) = (self.key(), self.key());
        self.pick([
            KeyRange::key(from.clone()),
            KeyRange { from: from.clone(), to: None },
            KeyRange { from, to: Some(to) },
        ])
    }

    fn op(&mut self, levels: u8) -> Op {
        match self.random.random_range(0..if levels == 0 { 5 } else { 9 }) {
            0 => Range {
                sort_by: self.pick([SortBy::Key, SortBy::Value]),
                ..Range::new(self.range())
            }
            .into(),
            1 => Delete::new(self.range()).into(),
            2..5 => {
                let key = self.key();
                let value = self.random.random_ratio(7, 8).then(|| self.value(&[&key]));
                let lease = self.pick([
                    PutLease::None,
                    PutLease::None,
                    PutLease::Keep,
                    PutLease::Attach(LeaseId(7)),
                ]);
                Put { key, value, lease, previous: self.random.random() }.into()
            }
            _ => {
                let compares = self.few(|it| {
                    let keys = it.range();
                    // A range does not include its end.
                    let end = keys.to.as_deref().filter(|it| it != b"deals/").unwrap_or_default();
                    let value = call::Target::Value(it.value(&[&keys.from, end]));
                    call::Compare {
                        keys,
                        relation: it.relation(),
                        target: it.pick([value, call::Target::Version(0)]),
                    }
                });
                let [then, otherwise] = [(); 2].map(|()| self.few(|it| it.op(levels - 1)));
                Txn { compares, then, otherwise }.into()
            }
        }
    }
}
