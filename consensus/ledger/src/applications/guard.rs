//! Keeps transactions and calls of the store from writing under the prefixes of applications and of their events.
//!
//! The check comes before the store sees the request, and covers every branch, whichever would run.

use conclave_crypto::{mistake, reached};
use conclave_protocol::governance::event_prefixes::ClosedPrefixes;
use conclave_protocol::kv::call::{Call, Op, Reply};
use conclave_protocol::kv::{Answer, Operation, Transaction};
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::outcome::Refusal;
use conclave_protocol::{authorize, wire};

/// The result that refuses these operations, if they could write under the prefix of an application.
pub(crate) fn refusal_of_trespass(
    closed: ClosedPrefixes<'_>,
    client: &ClientEntry,
    operations: &[u8],
) -> Option<Vec<u8>> {
    // The store refuses a reader's writes, and those outside a client's own prefix.
    if !closed.overlaps(&client.prefix) || authorize::writing(client).is_err() {
        return None;
    }
    let refusal = if Call::is_in(operations) {
        let Ok(Call::Op(op)) = Call::decode(operations) else { return None };
        call_trespasses(closed, &op).then(|| Reply::encode(&Err(Refusal::Prefix.into())))
    } else {
        let transaction = wire::decode(operations, wire::FRAME_BYTES_MAX).ok()?;
        transaction_trespasses(closed, &transaction)
            .then(|| wire::encode(&Answer::Refused(Refusal::Prefix)))
    };
    refusal.inspect(|_| reached!("a write under an application's prefix is refused"))
}

fn transaction_trespasses(closed: ClosedPrefixes<'_>, transaction: &Transaction) -> bool {
    let trespasses = |operation: &Operation| match operation {
        Operation::Put { key, .. } | Operation::Delete { key } => closed.guards(key),
        Operation::Get { .. } | Operation::Range { .. } => false,
    };
    transaction.then.iter().chain(&transaction.otherwise).any(trespasses)
        && !mistake!("transaction-writes-application-rows")
}

fn call_trespasses(closed: ClosedPrefixes<'_>, op: &Op) -> bool {
    match op {
        Op::Range(_) => false,
        Op::Put(put) => closed.guards(&put.key) && !mistake!("put-writes-application-rows"),
        Op::Delete(delete) => {
            let keys = &delete.keys;
            let spans_one = closed.all().any(|prefix| keys.contains(prefix.as_bytes()));
            closed.guards(&keys.from) || (spans_one && !mistake!("range-delete-spans-application"))
        }
        Op::Txn(txn) => txn.then.iter().chain(&txn.otherwise).any(|op| call_trespasses(closed, op)),
    }
}
