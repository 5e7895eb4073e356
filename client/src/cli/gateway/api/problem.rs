//! The errors of Conclave's own routes.

use axum::http::StatusCode;
use conclave_client_lib::browse::BrowseError;
use conclave_client_lib::{CallFailure, ClientError};
use conclave_etcd::{OwnResponse, WriteOutcome};
use conclave_protocol::kv::call::CallError;
use conclave_protocol::outcome::Refusal;

/// The kinds of errors. `openapi.json` explains each.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ProblemKind {
    Malformed,
    Forbidden,
    NotFound,
    UnknownKey,
    UnknownApplication,
    WrongMethod,
    Unsupported,
    OtherCluster,
    Suspended,
    KeyReused,
    OutOfReach,
    EventForgotten,
    UnknownEvent,
    Changed,
    TooLarge,
    Refused,
    NotProven,
    Busy,
    ResultUnavailable,
    Unavailable,
    OutcomeUnknown,
}

/// An error.
pub(super) struct Problem {
    pub cause: ProblemKind,
    pub message: String,
}

impl ProblemKind {
    pub(super) fn because(self, message: impl ToString) -> Problem {
        Problem { cause: self, message: message.to_string() }
    }

    /// The HTTP status, and the word in the field `error`.
    pub(super) fn parts(self) -> (StatusCode, &'static str) {
        match self {
            Self::Malformed => (StatusCode::BAD_REQUEST, "malformed"),
            Self::Forbidden => (StatusCode::FORBIDDEN, "forbidden"),
            Self::NotFound => (StatusCode::NOT_FOUND, "not_found"),
            Self::UnknownKey => (StatusCode::NOT_FOUND, "unknown_key"),
            Self::UnknownApplication => (StatusCode::NOT_FOUND, "unknown_application"),
            Self::WrongMethod => (StatusCode::METHOD_NOT_ALLOWED, "wrong_method"),
            Self::Unsupported => (StatusCode::CONFLICT, "unsupported"),
            Self::OtherCluster => (StatusCode::CONFLICT, "other_cluster"),
            Self::Suspended => (StatusCode::CONFLICT, "suspended"),
            Self::KeyReused => (StatusCode::CONFLICT, "key_reused"),
            Self::OutOfReach => (StatusCode::CONFLICT, "out_of_reach"),
            Self::EventForgotten => (StatusCode::GONE, "event_forgotten"),
            Self::UnknownEvent => (StatusCode::GONE, "unknown_event"),
            Self::Changed => (StatusCode::PRECONDITION_FAILED, "changed"),
            Self::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, "too_large"),
            Self::Refused => (StatusCode::UNPROCESSABLE_ENTITY, "refused"),
            Self::NotProven => (StatusCode::UNPROCESSABLE_ENTITY, "not_proven"),
            Self::Busy => (StatusCode::TOO_MANY_REQUESTS, "busy"),
            Self::ResultUnavailable => (StatusCode::BAD_GATEWAY, "result_unavailable"),
            Self::Unavailable => (StatusCode::SERVICE_UNAVAILABLE, "unavailable"),
            Self::OutcomeUnknown => (StatusCode::GATEWAY_TIMEOUT, "outcome_unknown"),
        }
    }
}

impl Problem {
    /// As `from`, for a request that may have changed something.
    pub(super) fn of_write(error: ClientError) -> Self {
        let may_have_run =
            error.is_unknown() || matches!(error, ClientError::Stopped | ClientError::Refused(_));
        let problem = Self::from(error);
        let is_settled = matches!(
            problem.cause,
            ProblemKind::Forbidden | ProblemKind::TooLarge | ProblemKind::Malformed
        );
        if may_have_run && !is_settled {
            Self { cause: ProblemKind::OutcomeUnknown, ..problem }
        } else {
            problem
        }
    }
}

impl From<ClientError> for Problem {
    fn from(error: ClientError) -> Self {
        #[expect(clippy::wildcard_enum_match_arm, reason = "all else may pass")]
        let cause = match &error {
            ClientError::Invalid(_)
            | ClientError::Sealed(_)
            | ClientError::Withheld(_)
            | ClientError::WentBack(_)
            | ClientError::Refused(Refusal::Malformed(_)) => ProblemKind::Malformed,
            ClientError::Refused(Refusal::TooLarge { .. }) => ProblemKind::TooLarge,
            ClientError::Refused(
                Refusal::NotRegistered | Refusal::Role { .. } | Refusal::Prefix,
            ) => ProblemKind::Forbidden,
            ClientError::Rejected { unknown: false, .. } => ProblemKind::Forbidden,
            _ => ProblemKind::Unavailable,
        };
        cause.because(error)
    }
}

impl From<CallFailure> for Problem {
    fn from(failure: CallFailure) -> Self {
        match failure {
            CallFailure::Client(error) => error.into(),
            CallFailure::Refused(CallError::Refused(refusal)) => {
                ClientError::Refused(refusal).into()
            }
            CallFailure::Refused(_) | CallFailure::NotSwitched => {
                ProblemKind::Unsupported.because(failure)
            }
        }
    }
}

impl From<BrowseError> for Problem {
    fn from(error: BrowseError) -> Self {
        #[expect(clippy::wildcard_enum_match_arm, reason = "all else may pass")]
        match error {
            BrowseError::Client(error) => error.into(),
            BrowseError::NoBlock { .. } | BrowseError::NotFound(_) => {
                ProblemKind::NotFound.because(error)
            }
            _ => ProblemKind::Unavailable.because(error),
        }
    }
}

impl From<Problem> for OwnResponse {
    fn from(Problem { cause, message }: Problem) -> Self {
        let (status, word) = cause.parts();
        let outcome = if cause == ProblemKind::OutcomeUnknown {
            WriteOutcome::Unknown
        } else {
            WriteOutcome::Refused
        };
        Self { outcome, ..Self::error(status, word, message) }
    }
}
