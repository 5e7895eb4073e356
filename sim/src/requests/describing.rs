//! Requests and results in words, for traces and violations.

use crate::structure::decode;
use conclave_protocol::applications;
use conclave_protocol::authorize::Sender;
use conclave_protocol::governance::{self, extended};
use conclave_protocol::kv::{self, call};
use conclave_protocol::message::SignedRequest;

/// The characters of a request or a result that are shown.
const SHOWN_MAX: usize = 800;

pub(super) fn describe_sender(sender: Option<Sender>) -> String {
    match sender {
        Some(Sender::Client(it)) => {
            format!("{:?} of {} under \"{}\"", it.role, it.organization, it.prefix.escape_ascii())
        }
        Some(other) => format!("{other:?}"),
        None => "unknown".to_owned(),
    }
}

pub(super) fn describe(request: &SignedRequest) -> String {
    let operations = request.operations().unwrap_or_default();
    debug(governance::Operation::decode(operations))
        .or(extended::Operation::decode(operations).map(|it| it.to_string()))
        .or(debug(applications::Request::decode(operations)))
        .or(debug(call::Call::decode(operations).ok()))
        .or(debug(decode::<kv::Transaction>(operations)))
        .or(debug(Some(request.request().body)))
        .unwrap_or_default()
}

pub(super) fn describe_result(result: &[u8]) -> String {
    debug(governance::Reply::decode(result))
        .or(extended::Reply::decode(result).map(|it| it.to_string()))
        .or(debug(applications::Answer::decode(result)))
        .or(debug(kv::Answer::decode(result).ok()))
        .or(debug(call::Reply::decode(result).ok()))
        .unwrap_or_default()
}

/// The beginning of a value's debug form, in which lists of bytes are shown as text.
fn debug(value: Option<impl std::fmt::Debug>) -> Option<String> {
    let as_text = |part: &str| {
        let (before, list) = part.strip_suffix(']')?.rsplit_once('[')?;
        let bytes = list.split(", ").map(|it| it.parse().ok()).collect::<Option<Vec<u8>>>()?;
        Some(format!("{before}\"{:.40}\"", bytes.escape_ascii().to_string()))
    };
    let whole = format!("{:?}", value?);
    let text = String::from_iter(
        whole.split_inclusive(']').map(|it| as_text(it).unwrap_or_else(|| it.to_owned())),
    );
    Some(format!("{text:.SHOWN_MAX$}"))
}
