//! Errors as etcd reports them. Its clients recognize an error by comparing the text, so these texts must not change.

use conclave_protocol::kv::call::CallError;
use conclave_protocol::outcome::Refusal;
use tonic::{Code, Status};

use crate::cluster::ClusterError;
use crate::log::is_news;

/// One of etcd's errors.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EtcdError(Code, &'static str);

pub(crate) const EMPTY_KEY: EtcdError = invalid("key is not provided");
pub(crate) const KEY_NOT_FOUND: EtcdError = invalid("key not found");
pub(crate) const VALUE_PROVIDED: EtcdError = invalid("value is provided");
pub(crate) const LEASE_PROVIDED: EtcdError = invalid("lease is provided");
pub(crate) const TOO_MANY_OPS: EtcdError = invalid("too many operations in txn request");
pub(crate) const INVALID_SORT: EtcdError = invalid("invalid sort option");
pub(crate) const TOO_LARGE: EtcdError = invalid("request is too large");
pub(crate) const COMPACTED: EtcdError =
    EtcdError(Code::OutOfRange, "mvcc: required revision has been compacted");
pub(crate) const TOO_MANY_REQUESTS: EtcdError =
    EtcdError(Code::ResourceExhausted, "too many requests");
pub(crate) const LEASE_NOT_FOUND: EtcdError =
    EtcdError(Code::NotFound, "requested lease not found");
pub(crate) const NO_LEADER: EtcdError = EtcdError(Code::Unavailable, "no leader");
pub(crate) const STOPPED: EtcdError = EtcdError(Code::Unavailable, "server stopped");
pub(crate) const TIMEOUT: EtcdError = EtcdError(Code::Unavailable, "request timed out");
pub(crate) const AUTH_NOT_ENABLED: EtcdError =
    EtcdError(Code::FailedPrecondition, "authentication is not enabled");
const DUPLICATE_KEY: EtcdError = invalid("duplicate key given in txn request");
const FUTURE_REVISION: EtcdError =
    EtcdError(Code::OutOfRange, "mvcc: required revision is a future revision");
const LEASE_EXISTS: EtcdError = EtcdError(Code::FailedPrecondition, "lease already exists");
const TTL_TOO_LARGE: EtcdError = EtcdError(Code::OutOfRange, "too large lease TTL");
const PERMISSION_DENIED: EtcdError = EtcdError(Code::PermissionDenied, "permission denied");

const fn invalid(text: &'static str) -> EtcdError {
    EtcdError(Code::InvalidArgument, text)
}

/// An error for which etcd has no text.
pub(crate) fn own(code: Code, sentence: impl std::fmt::Display) -> Status {
    Status::new(code, format!("conclave: {sentence}"))
}

/// The cluster's reply is of another kind than the call.
pub(crate) fn mismatched_reply() -> Status {
    own(Code::Internal, "the cluster's reply does not match the request")
}

impl From<EtcdError> for Status {
    fn from(EtcdError(code, text): EtcdError) -> Self {
        Self::new(code, format!("etcdserver: {text}"))
    }
}

impl From<ClusterError> for Status {
    fn from(error: ClusterError) -> Self {
        match error {
            ClusterError::Refused(error) => refused(&error),
            // etcd's texts leave out the reason, so only the log has it.
            ClusterError::NoReply(reason) => {
                if is_news("no reply") {
                    tracing::warn!(reason, "a request got no confirmed reply");
                }
                TIMEOUT.into()
            }
            ClusterError::Rejected(reason) => rejected(&reason),
            ClusterError::Failed(reason) => own(Code::Internal, reason),
        }
    }
}

/// This is not etcd's `permission denied`, which etcdctl takes for a sign of health.
fn rejected(reason: &str) -> Status {
    if is_news("rejected") {
        tracing::warn!(reason, "the cluster does not accept the gateway's key");
    }
    own(Code::PermissionDenied, format_args!("permission denied to the gateway's key: {reason}"))
}

fn refused(error: &CallError) -> Status {
    match error {
        CallError::Refused(refusal) => match refusal {
            Refusal::NotRegistered => rejected("it is revoked or was never added"),
            Refusal::Role { .. } | Refusal::Prefix => PERMISSION_DENIED.into(),
            Refusal::TooLarge { what, bytes, limit } if what == "answer" => own(
                Code::ResourceExhausted,
                format_args!(
                    "the response has {bytes} bytes, and that of a write may have {limit}; ask for fewer values"
                ),
            ),
            Refusal::TooLarge { .. } => TOO_LARGE.into(),
            Refusal::Malformed(reason) => own(Code::InvalidArgument, reason),
            // The session is confused about this request, so an earlier copy may have run.
            Refusal::NotOpen(_)
            | Refusal::OpenCount { .. }
            | Refusal::Stale(_)
            | Refusal::Conflict(_) => TIMEOUT.into(),
        },
        CallError::EmptyKey => EMPTY_KEY.into(),
        CallError::DuplicateKey => DUPLICATE_KEY.into(),
        CallError::KeyNotFound => KEY_NOT_FOUND.into(),
        CallError::Compacted { .. } => COMPACTED.into(),
        CallError::FutureRevision { .. } => FUTURE_REVISION.into(),
        CallError::BlockFull => TOO_MANY_REQUESTS.into(),
        CallError::LeaseNotFound(_) => LEASE_NOT_FOUND.into(),
        CallError::LeaseExists(_) => LEASE_EXISTS.into(),
        CallError::LeaseTtlTooLarge => TTL_TOO_LARGE.into(),
        CallError::NotSwitched => own(Code::FailedPrecondition, error),
        CallError::PastRevision => own(Code::Unimplemented, error),
        CallError::TooMuchWork => own(
            Code::ResourceExhausted,
            "a write may examine at most 65,536 keys and 64 MiB; split its range",
        ),
        CallError::TooManyLeases
        | CallError::OrganizationHasTooManyLeases
        | CallError::LeaseFull(_) => own(Code::ResourceExhausted, error),
    }
}
