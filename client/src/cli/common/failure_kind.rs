//! A failure as JSON. Its kind tells a script whether the command has changed anything, which the exit code does not.

use conclave_config::ExitCode;
use conclave_consensus::clients::call_json::merged;
use serde_json::{Value, json};

use super::Common;
use crate::cli::output::Failure;

/// The words for an interrupt while a write is in flight.
pub(super) const UNKNOWN: &str =
    "the outcome is unknown: the request may have taken effect or may still";

/// The library says this of an unknown outcome whose exit code also has other causes. [`Failure`] is released, and cannot get a
/// field for that.
const MAY_HAVE_RUN: &str = "may have taken effect";

impl Common {
    /// The line that `-w json` prints for a failure.
    pub(in crate::cli) fn failure_json(&self, failure: &Failure) -> Value {
        let json = json!({"error": self.kind_of(failure), "message": failure.message, "exit_code": failure.code as u8});
        merged([json, json!(self.details.get())])
    }

    fn kind_of(&self, Failure { code, message }: &Failure) -> &'static str {
        let may_have_run = message.contains(MAY_HAVE_RUN);
        match (self.written.get(), self.if_interrupted.get().map(String::as_str), code) {
            (Some(Some(_)), ..) => "executed",
            (None, Some(UNKNOWN), ExitCode::Error) => "outcome_unknown",
            (None, Some(UNKNOWN), _) | (None, None, ExitCode::Unreachable) if may_have_run => {
                "outcome_unknown"
            }
            (None, Some(advice), _) if advice != UNKNOWN => "unfinished",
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
    use conclave_client_lib::error::ClientError;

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
        common.wrote_nothing();
        assert_eq!(common.kind_of(&Failure::new(ExitCode::Refused, UNKNOWN)), "refused");
    }
}
