//! The error of calls, listings, watches and leases.

use conclave_config::ExitCode;
use conclave_protocol::kv::call::CallError;
use conclave_protocol::outcome::Refusal;

use crate::error::{ClientError, refusal_words};

/// The error at cluster version 1. A new cluster leaves that by itself, so its founders need not hear of versions.
pub(crate) const NOT_SWITCHED: &str = "the cluster cannot do this yet; a new one can a moment after it has started, and for an older one \
    `conclave status` shows what it waits for";

/// The reason why a call, a listing or a barrier has no result.
#[derive(Debug, thiserror::Error)]
pub enum CallFailure {
    /// No proven reply came, or the request did not reach the store.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// The store refused the call, which changed nothing.
    #[error("{}", refusal_words(.0))]
    Refused(CallError),
    /// The cluster still has version 1.
    #[error("{NOT_SWITCHED}")]
    NotSwitched,
}

impl CallFailure {
    /// The exit code of a process that ends with this error.
    #[must_use]
    pub fn exit_code(&self) -> ExitCode {
        match self {
            Self::Client(error) => error.exit_code(),
            Self::Refused(_) | Self::NotSwitched => ExitCode::Refused,
        }
    }

    /// Whether the call may have taken effect in spite of the error.
    #[must_use]
    pub fn is_unknown(&self) -> bool {
        matches!(self, Self::Client(error) if error.is_unknown())
    }
}

impl From<CallError> for CallFailure {
    fn from(error: CallError) -> Self {
        if error == CallError::NotSwitched { Self::NotSwitched } else { Self::Refused(error) }
    }
}

impl From<Refusal> for CallFailure {
    fn from(refusal: Refusal) -> Self {
        Self::Refused(refusal.into())
    }
}
