//! Tells an outage, through which a mirror waits, from a failure that ends it.

use conclave_client_lib::browse::BrowseError;
use conclave_client_lib::{CallFailure, ClientError, ErrorKind};
use conclave_config::ExitCode;
use conclave_protocol::kv::call::CallError;
use std::error::Error as _;

use crate::cli::output::Failure;

/// The SQLSTATE codes and classes of a lost connection, a standby, an idle transaction, a deadlock, a lack of resources, a lock's
/// timeout, a shutdown, and an IO error.
const PASSING: [&str; 8] = ["08", "25006", "25P03", "40", "53", "55P03", "57", "58"];

/// The SQLSTATE codes of a prepared statement that is missing, or exists already.
const OF_ANOTHER_SESSION: [&str; 2] = ["26000", "42P05"];

pub(super) enum Error {
    Outage(Failure),
    Fatal(Failure),
}

impl Error {
    pub(super) fn refused(why: String) -> Self {
        Self::Fatal(Failure::new(ExitCode::Refused, why))
    }

    pub(super) fn went_back() -> Self {
        Self::refused("the ledger went back, as after a restore from backups, so the table may have writes that were lost; save what you need of it, and run the mirror once with --reload".to_owned())
    }

    /// The failure of a reading of the past. Waiting does not bring back blocks that were pruned.
    pub(super) fn of_past(error: BrowseError) -> Self {
        if matches!(error, BrowseError::NotFound(_) | BrowseError::NoBlock { .. }) {
            Self::Fatal(error.into())
        } else {
            error.into()
        }
    }

    pub(super) fn pooled() -> Self {
        Self::refused("a connection pooler gives the mirror's session to others between transactions; connect to PostgreSQL itself, or use the pooler's session mode".to_owned())
    }

    pub(super) fn with_remark(mut self, remark: &str) -> Self {
        let (Self::Outage(failure) | Self::Fatal(failure)) = &mut self;
        failure.message += &format!(" ({remark})");
        self
    }

    /// Both failures as one, which passes if either may.
    pub(super) fn and(self, other: Self) -> Self {
        let passes = [&self, &other].iter().any(|it| matches!(it, Self::Outage(_)));
        let (
            Self::Outage(mut first) | Self::Fatal(mut first),
            Self::Outage(second) | Self::Fatal(second),
        ) = (self, other);
        if !first.message.contains(&second.message) {
            first.message += &format!("; {}", second.message);
        }
        Self::new(passes, first)
    }

    fn new(passes: bool, failure: Failure) -> Self {
        if passes { Self::Outage(failure) } else { Self::Fatal(failure) }
    }
}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Self {
        if error.code().is_some_and(|state| OF_ANOTHER_SESSION.contains(&state.code())) {
            return Self::pooled();
        }
        let why = match (error.as_db_error(), error.source()) {
            (Some(refusal), _) => refusal.message().to_owned(),
            (None, Some(cause)) => format!("{error}: {cause}"),
            (None, None) => error.to_string(),
        };
        let passes =
            error.code().is_none_or(|state| PASSING.iter().any(|it| state.code().starts_with(it)));
        Self::new(passes, Failure::new(ExitCode::Io, format!("PostgreSQL: {why}")))
    }
}

impl From<ClientError> for Error {
    fn from(error: ClientError) -> Self {
        use ErrorKind::{Busy, LedgerWentBack, NotSent, OutcomeUnknown, Unreachable};
        if error.kind() == LedgerWentBack {
            return Self::refused(format!(
                "{error}; the table may have lost writes, so save what you need of it, and then run the mirror once with --reload"
            ));
        }
        Self::new(
            matches!(error.kind(), Unreachable | NotSent | OutcomeUnknown | Busy),
            error.into(),
        )
    }
}

impl From<CallFailure> for Error {
    fn from(failure: CallFailure) -> Self {
        if let CallFailure::Client(error) = failure {
            return error.into();
        }
        Self::new(
            matches!(failure, CallFailure::Refused(CallError::Compacted { .. })),
            failure.into(),
        )
    }
}

impl From<BrowseError> for Error {
    fn from(error: BrowseError) -> Self {
        if let BrowseError::Client(error) = error {
            return error.into();
        }
        Self::new(true, error.into())
    }
}
