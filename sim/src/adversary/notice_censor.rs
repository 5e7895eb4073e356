//! The censor of notices: a learner never becomes ready.
//!
//! Tries: ignores what replicas request for themselves, and serves all clients well.
//! Stopped by: a replica sends its notices to everybody, so the backups' timers run as they do for a client's request.

use super::{Adversary, Attack, Make, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::tagged;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "notice-censor",
        tries: "leaves out the notices of other replicas",
        make: Make::Replica(|_| Box::new(NoticeCensor)),
    }
}

struct NoticeCensor;

impl Adversary for NoticeCensor {
    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        // An owner's request is lost here too, but comes from the owner as well.
        !matches!(message, Some(Message::Forward(requests))
            if requests.iter().any(|request| request.has_tag(tagged::GOVERNANCE)))
    }
}
