//! Requests of governance in `ledger show` and `ledger export`.

use super::applications;
use conclave_protocol::governance::{Operation, Reply, extended};
use conclave_protocol::message::{BlockResult, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::wire;
use serde::Serialize;
use serde_json::{Value, json};

/// The operation and the reply of a request that was executed as governance. Before the switch none was, whatever its
/// bytes are, so the lines of earlier blocks stay as earlier releases wrote them.
pub(super) fn executed(
    request: &SignedRequest,
    result: &BlockResult,
) -> Option<(Operation, Reply)> {
    Some((Operation::decode(request.operations()?)?, Reply::decode(&reply(result)?)?))
}

/// The operation of extended governance in this request, if it has changed something without a vote.
pub(super) fn extended_change(
    request: &SignedRequest,
    result: &BlockResult,
) -> Option<extended::Operation> {
    let operation =
        extended::Operation::decode(request.operations()?).filter(|it| !it.is_read())?;
    [extended::Reply::Done.encode(), Reply::Done.encode()]
        .contains(&reply(result)?)
        .then_some(operation)
}

/// As [`json()`], for those operations. Their keys and wraps take kilobytes, and are left to the line's bytes.
pub(super) fn extended_json(
    request: &SignedRequest,
    result: &BlockResult,
) -> Option<(Value, Value)> {
    let (operation, result) = (extended::Operation::decode(request.operations()?)?, reply(result)?);
    let reply = match Reply::decode(&result) {
        Some(of_proposal) => reply_json(&of_proposal),
        None => extended::Reply::decode(&result)?.to_string().into(),
    };
    Some((json!({ "governance": operation.to_string() }), json!({ "governance": reply })))
}

fn reply(result: &BlockResult) -> Option<Vec<u8>> {
    let outcome = wire::decode(&result.outcome, wire::FRAME_BYTES_MAX);
    if let Ok(Outcome::Executed(reply)) = outcome { Some(reply) } else { None }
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
    (json!({ "governance": operation }), json!({ "governance": reply_json(reply) }))
}

fn reply_json(reply: &Reply) -> Value {
    if let Reply::Evidence(evidence) = reply {
        json!({ "Evidence": { "evidence_bytes": evidence.len() } })
    } else if let Reply::Deployed { proposal, answer } = reply {
        json!({ "Deployed": { "proposal": proposal, "answer": applications::answer(answer) } })
    } else {
        value(reply)
    }
}

fn value(of: &impl Serialize) -> Value {
    serde_json::to_value(of).unwrap_or_default()
}
