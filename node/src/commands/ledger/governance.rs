//! Requests of governance in `ledger show` and `ledger export`.

use super::applications;
use conclave_consensus::common::message::SignedRequest;
use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::wire;
use conclave_consensus::execution::governance::{Operation, Reply};
use conclave_consensus::execution::ledger::BlockResult;
use serde::Serialize;
use serde_json::{Value, json};

/// The operation and the reply of a request that was executed as governance. Before the switch none was, whatever its
/// bytes are, so the lines of earlier blocks stay as earlier releases wrote them.
pub(super) fn executed(
    request: &SignedRequest,
    result: &BlockResult,
) -> Option<(Operation, Reply)> {
    let operation = Operation::decode(request.operations()?)?;
    let Ok(Outcome::Executed(reply)) = wire::decode(&result.outcome, wire::FRAME_BYTES_MAX) else {
        return None;
    };
    Some((operation, Reply::decode(&reply)?))
}

/// The readable form of an operation and of its reply. Evidence and recovered rows are left to the line's bytes.
pub(super) fn json(operation: &Operation, reply: &Reply) -> (Value, Value) {
    let operation = if let Operation::Propose { motion, evidence } = operation {
        json!({ "Propose": { "motion": value(motion), "evidence_bytes": evidence.len() } })
    } else if let Operation::Recover(part) = operation {
        json!({ "Recover": { "rows": part.rows.len(), "next": part.next } })
    } else {
        value(operation)
    };
    let reply = if let Reply::Evidence(evidence) = reply {
        json!({ "Evidence": { "evidence_bytes": evidence.len() } })
    } else if let Reply::Deployed { proposal, answer } = reply {
        json!({ "Deployed": { "proposal": proposal, "answer": applications::answer(answer) } })
    } else {
        value(reply)
    };
    (json!({ "governance": operation }), json!({ "governance": reply }))
}

fn value(of: &impl Serialize) -> Value {
    serde_json::to_value(of).unwrap_or_default()
}
