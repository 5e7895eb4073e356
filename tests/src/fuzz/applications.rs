//! Calls of applications and their results.

use super::FuzzVerdict;
use conclave_protocol::applications::{Answer, Failure, Request, RequestKind, Write};

pub(super) fn requests() -> Vec<Vec<u8>> {
    let request = |kind| Request { kind, application: "bank", json: r#"{"to":"acme"}"# }.encode();
    [RequestKind::Call, RequestKind::Query].map(request).into()
}

pub(super) fn request_verdict(input: &[u8]) -> FuzzVerdict {
    Request::decode(input)
        .map_or(FuzzVerdict::Refused, |request| FuzzVerdict::Accepted(request.encode()))
}

pub(super) fn answers() -> Vec<Vec<u8>> {
    let write = |put| Write { key: b"bank/acme".to_vec(), put };
    let writes = vec![write(Some((2, b"7".to_vec().into()))), write(None)];
    let refusal = Answer::from(Failure::Refused("no funds".to_owned()));
    vec![Answer { writes, reply: Ok("7".to_owned()) }.encode(), refusal.encode()]
}

pub(super) fn answer_verdict(input: &[u8]) -> FuzzVerdict {
    Answer::decode(input)
        .map_or(FuzzVerdict::Refused, |answer| FuzzVerdict::Accepted(answer.encode()))
}
