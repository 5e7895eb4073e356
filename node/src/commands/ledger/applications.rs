//! Calls and ordered queries of applications in `ledger show` and `ledger export`.

use conclave_protocol::applications::{Answer, Request, RequestKind, Write};
use conclave_protocol::call_json::{bytes, merged};
use conclave_protocol::message::{BlockResult, SignedRequest};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::wire;
use serde_json::{Value, json};

/// The readable form of a request that was executed as an application's, and of its result. JSON of clients and
/// applications stays text: an audit compares lines, and builds may parse numbers differently.
pub(super) fn json(request: &SignedRequest, result: &BlockResult) -> Option<(Value, Value)> {
    let operations = request.operations().filter(|it| Request::is_in(it))?;
    let Ok(Outcome::Executed(result)) = wire::decode(&result.outcome, wire::FRAME_BYTES_MAX) else {
        return None;
    };
    let asked = match Request::decode(operations) {
        Some(Request { kind: RequestKind::Call, application, json }) => {
            json!({ "application": application, "call": json })
        }
        Some(Request { kind: RequestKind::Query, application, json }) => {
            json!({ "application": application, "query": json })
        }
        None => bytes("operations", operations),
    };
    Some((asked, answer(&Answer::decode(&result)?)))
}

/// The readable form of the result of a call, a query or a deployment.
pub(super) fn answer(answer: &Answer) -> Value {
    let write = |Write { key, put }: &Write| match put {
        Some((version, value)) => {
            let put = json!({ "op": "put", "version": version });
            merged([put, bytes("key", key), bytes("value", value)])
        }
        None => merged([json!({ "op": "delete" }), bytes("key", key)]),
    };
    match &answer.reply {
        Ok(reply) => {
            json!({ "reply": reply, "writes": Value::from_iter(answer.writes.iter().map(write)) })
        }
        Err(failure) => json!({ "refused": failure.to_string() }),
    }
}
