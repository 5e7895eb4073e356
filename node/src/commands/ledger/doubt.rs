//! The reasons why a replica's files may not show all that the cluster has done.

use crate::commands::{CommandError, incomplete, tell};
use conclave_protocol::types::Sequence;

/// A reason why blocks may be missing or wrong.
#[derive(Clone, Debug)]
pub(in crate::commands) struct Doubt {
    /// The last block that it does not concern.
    pub(super) after: Sequence,
    /// The reason, as a part of a sentence.
    pub(in crate::commands) reason: String,
}

impl Doubt {
    /// Warns, for a command whose result names the blocks of which it speaks.
    pub(super) fn warn(&self) {
        tell(&format!("warning: {}", self.reason));
    }

    /// Refuses an export that reaches into the doubtful blocks. Without `to` it claims to have all.
    pub(super) fn refuse(&self, to: Option<Sequence>) -> Result<(), CommandError> {
        let Self { after, reason } = self;
        if to.is_some_and(|to| to <= *after) {
            return Ok(());
        }
        Err(incomplete(&format!("the export is certain only up to block {after}: {reason}")))
    }
}
