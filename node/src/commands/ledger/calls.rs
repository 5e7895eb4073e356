//! Calls, and replicas' votes on leases, in `ledger show` and `ledger export`.

use conclave_protocol::call_json::{self, bytes};
use conclave_protocol::kv::call::{Call, Implied, Reply};
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::message::{BlockResult, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::wire;
use serde_json::{Value, json};

/// The readable form of a request that was executed as a call or a vote, and of its result. Before the switch none was,
/// whatever its bytes are, so the lines of earlier blocks stay as earlier releases wrote them.
pub(super) fn json(request: &SignedRequest, result: &BlockResult) -> Option<(Value, Value)> {
    let operations = request.operations()?;
    let Ok(Outcome::Executed(result)) = wire::decode(&result.outcome, wire::FRAME_BYTES_MAX) else {
        return None;
    };
    let removed = Implied::of(&result)?.removed;
    let removed: Value = removed.iter().map(|key| bytes("key", key)).collect();
    let reply = call_json::reply(&Reply::decode(&result).ok()?);
    let asked = match (Call::decode(operations), Vote::decode(operations)) {
        (Ok(call), _) => json!({ "call": call_json::call(&call) }),
        (Err(_), Some(vote)) => {
            let leases = vote.leases.iter().map(|(lease, _)| lease.to_string());
            json!({ "vote": { "leases": Value::from_iter(leases) } })
        }
        (Err(_), None) => bytes("operations", operations),
    };
    Some((asked, json!({ "call": reply, "removed": removed })))
}
