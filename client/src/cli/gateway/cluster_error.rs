//! Turns a failed call into the error of etcd's API.

use conclave_client_lib::{CallFailure, ClientError, ErrorKind};
use conclave_etcd::ClusterError;
use conclave_protocol::kv::call::CallError;
use conclave_protocol::outcome::Refusal;

/// The error that etcd's clients get for this failure.
pub(super) fn cluster_error(failure: impl Into<CallFailure>) -> ClusterError {
    match failure.into() {
        CallFailure::Refused(error) => ClusterError::Refused(error),
        CallFailure::NotSwitched => ClusterError::Refused(CallError::NotSwitched),
        CallFailure::Client(ClientError::Refused(refusal)) => ClusterError::Refused(refusal.into()),
        // Sending it again would not help, which etcd's clients learn from this refusal's code.
        CallFailure::Client(error) if error.kind() == ErrorKind::Sealed => {
            ClusterError::Refused(Refusal::Malformed(error.to_string()).into())
        }
        CallFailure::Client(error) if lacks_reply(&error) => {
            ClusterError::NoReply(error.to_string())
        }
        CallFailure::Client(error @ ClientError::Rejected { .. }) => {
            ClusterError::Rejected(error.to_string())
        }
        CallFailure::Client(error) => ClusterError::Failed(error.to_string()),
    }
}

/// Whether an error leaves open what the cluster says to the request.
fn lacks_reply(error: &ClientError) -> bool {
    matches!(
        error.kind(),
        ErrorKind::OutcomeUnknown
            | ErrorKind::Unreachable
            | ErrorKind::NotSent
            | ErrorKind::Busy
            | ErrorKind::Stopped
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_write_that_may_have_run_is_never_reported_as_refused() {
        let rejected =
            |unknown| ClientError::Rejected { reason: "revoked".into(), foreign: false, unknown };
        let reported = |error| cluster_error(CallFailure::Client(error));
        assert!(matches!(reported(rejected(false)), ClusterError::Rejected(_)));
        let lost = ClientError::Answer(String::new());
        for unknown in [rejected(true), ClientError::SessionClosed, ClientError::Stopped, lost] {
            assert!(matches!(reported(unknown), ClusterError::NoReply(_)));
        }
    }
}
