//! Forwards, where replicas may lie: once clients and limits can change, no replica refuses a whole FORWARD of a correct peer. The
//! peer may not know of a revocation yet, and would depose the primary for the other requests in it.

use super::{Check, Fact, Roles};
use crate::engine::translation;
use conclave_engines::engine::Reject;
use conclave_engines::pbft::message::Message;

/// Judges each refused frame by itself.
#[derive(Default)]
pub(super) struct Forwards;

impl Check for Forwards {
    fn name(&self) -> &'static str {
        "forwarded requests arrive"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        if let Fact::Undecoded { replica, epoch, from, frame, reason } = *fact
            && matches!(reason, Reject::Protocol(_) | Reject::Cap(_))
            && roles.epochs.is_governed(epoch)
            && roles.is_correct(replica)
            && roles.is_correct(from)
            && let Some(Message::Forward(_)) = translation::decode(roles.protocol, frame)
        {
            return Err(format!("r{replica} refuses a FORWARD of r{from}: {reason}"));
        }
        Ok(())
    }
}
