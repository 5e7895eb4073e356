//! Turns a failed call into the error of a gateway that serves etcd's API.

use conclave_consensus::common::outcome::Refusal;
use conclave_consensus::execution::kv::call::CallError;
use conclave_etcd::ClusterError;

use crate::call_failure::CallFailure;
use crate::error::{ClientError, ErrorKind};

impl From<CallFailure> for ClusterError {
    fn from(failure: CallFailure) -> Self {
        match failure {
            CallFailure::Refused(error) => Self::Refused(error),
            CallFailure::NotSwitched => Self::Refused(CallError::NotSwitched),
            CallFailure::Client(ClientError::Refused(refusal)) => Self::Refused(refusal.into()),
            // Sending it again would not help, which etcd's clients learn from this refusal's code.
            CallFailure::Client(error) if error.kind() == ErrorKind::Sealed => {
                Self::Refused(Refusal::Malformed(error.to_string()).into())
            }
            CallFailure::Client(error) if lacks_reply(&error) => Self::NoReply(error.to_string()),
            CallFailure::Client(error @ ClientError::Rejected { .. }) => {
                Self::Rejected(error.to_string())
            }
            CallFailure::Client(error) => Self::Failed(error.to_string()),
        }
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
            || ClientError::Rejected { reason: "revoked".into(), foreign: false, unknown: false };
        let reported = |error| ClusterError::from(CallFailure::Client(error));
        assert!(matches!(reported(rejected()), ClusterError::Rejected(_)));
        let lost = ClientError::Answer(String::new());
        for unknown in
            [rejected().in_flight(), ClientError::SessionClosed, ClientError::Stopped, lost]
        {
            assert!(matches!(reported(unknown), ClusterError::NoReply(_)));
        }
    }
}
