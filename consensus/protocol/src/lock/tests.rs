//! The standing of claims, and the receipts that prove a token or do not.

use super::*;
use crate::kv::call::{PutResult, Reply, TxnResult};
use crate::outcome::Outcome;
use crate::receipt::VerifiedReceipt;
use crate::request::{Request, RequestBody};
use crate::types::{Epoch, RequestNumber, Sequence, SessionId, Timestamp};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;

/// Runs the ranges and puts of a claim's calls.
#[derive(Default)]
struct Store {
    entries: Vec<Entry>,
    revision: Revision,
}

impl Store {
    fn run(&mut self, call: &Call) -> Response {
        let Call::Op(Op::Txn(txn)) = call else { panic!("{call:?}") };
        let results = txn.then.iter().map(|op| self.step(op)).collect();
        Response::Op(OpResult::Txn(TxnResult { succeeded: true, results }))
    }

    fn step(&mut self, op: &Op) -> OpResult {
        match op {
            Op::Range(range) => {
                let found = self.entries.iter().filter(|entry| range.keys.contains(&entry.key));
                OpResult::Range(range.finish(found.cloned().collect(), 0))
            }
            Op::Put(Put { key, .. }) => {
                self.revision = self.revision.next();
                let (key, create_revision) = (key.clone(), self.revision);
                self.entries.push(Entry { key, create_revision, ..Entry::default() });
                OpResult::Put(PutResult { version: 1, previous: None })
            }
            Op::Delete(_) | Op::Txn(_) => panic!("{op:?}"),
        }
    }

    fn remove(&mut self, claim: &Claim) {
        self.entries.retain(|entry| entry.key != claim.key());
    }

    fn standing(&mut self, call: &Call) -> Standing {
        Standing::of(&self.run(call)).unwrap()
    }

    /// The token that the receipt of this call proves for a lock.
    fn token(&mut self, call: &Call, name: &str) -> Result<Revision, TokenError> {
        let reply = Reply { response: self.run(call), revision: self.revision };
        let body = RequestBody::Submit {
            session: SessionId(1),
            number: RequestNumber(1),
            acknowledged: RequestNumber(0),
            operations: call.encode(),
        };
        let receipt = VerifiedReceipt {
            request: Request { client: SecretKey::from_seed([1; 32]).public(), body },
            outcome: Outcome::Executed(Reply::encode(&Ok(reply))),
            height: Sequence(9),
            block: Digest::ZERO,
            epoch: Epoch(1),
            timestamp: Timestamp(0),
            attested_by: Vec::new(),
        };
        fence::read_token(&receipt, name.as_bytes()).map(|(token, _)| token.revision)
    }
}

/// Three claims whose keys sort against the order of their arrival.
fn three_claims() -> [Claim; 3] {
    [3, 2, 1].map(|lease| Claim::new(b"jobs", LeaseId(lease)))
}

fn waits(created: u64, predecessor: &Claim) -> Standing {
    Standing::Waits { created: Revision(created), predecessor: predecessor.key().to_vec() }
}

#[test]
fn a_key_is_named_as_etcds_clients_name_it() {
    assert_eq!(Claim::new(b"jobs", LeaseId(0x0abc)).key(), b"jobs/abc");
}

#[test]
fn a_waiter_whose_predecessor_leaves_still_waits_for_the_holder() {
    let (mut store, [first, second, third]) = (Store::default(), three_claims());
    assert_eq!(store.standing(&first.enqueue(b"")), Standing::Holds { token: Revision(1) });
    assert_eq!(store.standing(&second.enqueue(b"")), waits(2, &first));
    assert_eq!(store.standing(&third.enqueue(b"")), waits(3, &second));
    store.remove(&second);
    assert_eq!(store.standing(&third.inspect(Revision(3))), waits(3, &first));
    store.remove(&first);
    assert_eq!(store.standing(&third.inspect(Revision(3))), Standing::Holds { token: Revision(3) });
}

#[test]
fn a_waiter_whose_key_is_gone_does_not_get_the_free_lock() {
    let (mut store, [first, second, _]) = (Store::default(), three_claims());
    store.run(&first.enqueue(b""));
    store.run(&second.enqueue(b""));
    store.entries.clear();
    let inspect = second.inspect(Revision(2));
    assert_eq!(store.standing(&inspect), Standing::Removed);
    assert_eq!(store.token(&inspect, "jobs"), Err(TokenError::NotTheHolder));
}

#[test]
fn only_the_holder_gets_a_token_and_only_for_its_own_lock() {
    let (mut store, [first, second, _]) = (Store::default(), three_claims());
    assert_eq!(store.token(&first.enqueue(b""), "jobs"), Ok(Revision(1)));
    assert_eq!(store.token(&second.enqueue(b""), "jobs"), Err(TokenError::NotTheHolder));
    let nested = Claim::new(b"jobs/7", LeaseId(9));
    assert_eq!(store.token(&nested.enqueue(b""), "jobs"), Err(TokenError::NotAClaim));
    store.remove(&first);
    assert_eq!(store.token(&second.inspect(Revision(2)), "jobs"), Ok(Revision(2)));
    assert_eq!(store.token(&second.inspect(Revision(2)), "job"), Err(TokenError::NotAClaim));
}

#[test]
fn a_waiter_gets_no_token_from_a_read_that_hides_the_holder() {
    let (mut store, [first, second, _]) = (Store::default(), three_claims());
    store.run(&first.enqueue(b""));
    store.run(&second.enqueue(b""));
    let [Op::Range(oldest), own] = evidence(b"jobs", second.key()) else { panic!("two reads") };
    for read in [
        Range { created: Bounds { min: Some(Revision(2)), max: None }, ..oldest.clone() },
        Range { keys: KeyRange::key(second.key()), ..oldest.clone() },
        Range { descending: true, ..oldest.clone() },
        Range { sort_by: SortBy::Key, ..oldest },
    ] {
        let then = vec![own.clone(), read.into(), own.clone()];
        let call = Txn { then, ..Txn::default() }.into();
        assert_eq!(store.standing(&call), Standing::Holds { token: Revision(2) });
        assert_eq!(store.token(&call, "jobs"), Err(TokenError::NotAClaim));
    }
}
