//! A failure as JSON. Its kind tells a script whether the command has changed anything, which the exit code does not.

use conclave_config::ExitCode;
use conclave_protocol::call_json::merged;
use serde_json::{Value, json};

use super::Common;
use crate::cli::output::Failure;

/// What a command leaves behind if it ends early.
#[derive(Debug, Clone)]
pub(super) enum Unfinished {
    /// Its one write may be in flight.
    Write,
    /// Some of its requests may have taken effect, and these words say how to go on.
    Steps(String),
}

impl Unfinished {
    /// The words for the message that reports an interrupt.
    pub(super) fn words(&self) -> &str {
        match self {
            Self::Write => "the outcome is unknown: the request may have taken effect or may still",
            Self::Steps(advice) => advice,
        }
    }
}

impl Common {
    /// The line that `-w json` prints for a failure.
    pub(in crate::cli) fn failure_json(&self, failure: &Failure) -> Value {
        let json = json!({"error": self.kind_of(failure), "message": failure.message, "exit_code": failure.code as u8});
        merged([json, json!(self.details.get())])
    }

    fn kind_of(&self, failure: &Failure) -> &'static str {
        match (self.written.get(), self.if_interrupted.get(), failure.code) {
            (Some(Some(_)), ..) => "executed",
            (None, Some(Unfinished::Write), ExitCode::Error) => "outcome_unknown",
            (None, Some(Unfinished::Write), _) | (None, None, ExitCode::Unreachable)
                if failure.is_unknown =>
            {
                "outcome_unknown"
            }
            (None, Some(Unfinished::Steps(_)), _) => "unfinished",
            (.., ExitCode::Unreachable) => "unavailable",
            (.., ExitCode::InvalidInput | ExitCode::Usage) => "invalid",
            (.., ExitCode::Refused) => "refused",
            (.., ExitCode::Interrupted) => "interrupted",
            (.., ExitCode::Io) => "io",
            (.., ExitCode::Error | ExitCode::Ok) => "other",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_client_lib::ClientError;

    #[test]
    fn the_outcome_of_a_write_is_unknown_whenever_the_library_says_so() {
        let unreachable = |unknown| ClientError::Unreachable {
            answered: 1,
            of: 4,
            needed: 2,
            unknown,
            why: String::new(),
        };
        let common = Common::default();
        common.writes();
        for error in
            [unreachable(true), ClientError::SessionClosed, ClientError::Answer(String::new())]
        {
            assert_eq!(common.kind_of(&error.into()), "outcome_unknown");
        }
        assert_eq!(common.kind_of(&unreachable(false).into()), "unavailable");
        let quoting = Failure::invalid(format!("the key `{}` is too long", unreachable(true)));
        assert_eq!(common.kind_of(&quoting), "invalid");
        common.wrote_nothing();
        let refused = Failure { code: ExitCode::Refused, ..unreachable(true).into() };
        assert_eq!(common.kind_of(&refused), "refused");
    }
}
