//! A primary that lets only one correct replica execute.
//!
//! Tries: withholds its COMMITs from one backup, its proposals from another, and its replies from the clients. If that second
//! backup waited for the bytes of a frame that never ends, too few replicas would suspect the primary.
//! Stopped by: a backup waits for the bytes of a single peer only briefly.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use crate::to_client::ToClient;
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "one-reply-short",
        tries: "leads four replicas, and lets only one of the others execute",
        make: Make::Replica(|_| Box::new(OneReplyShort)),
    }
}

struct OneReplyShort;

impl Adversary for OneReplyShort {
    fn sending(
        &mut self,
        _: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        match (to.0, message) {
            (2, Message::Commit(_)) | (3, Message::PrePrepare(_)) => SendVerdict::Drop,
            _ => SendVerdict::Pass,
        }
    }

    fn telling(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: u16,
        _: &ToClient,
    ) -> SendVerdict<ToClient> {
        SendVerdict::Drop
    }
}
