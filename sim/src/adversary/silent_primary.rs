//! The silent primary: it leads and proposes nothing.
//!
//! Tries: as primary it swallows its proposals, and in some runs its NEW-VIEWs or everything but heartbeats, so that the
//! cluster stands still behind a leader that seems alive.
//! Stopped by: request timers at every backup that knows of a request (OSDI'99 §4.5.2), and a view change once a quorum
//! sends SUSPECT; each further silent primary costs one timeout.
//!
//! With Tendermint it is a proposer that stays silent and votes. Its votes keep it from counting as absent, so it costs
//! a timeout in each of its turns, and the next round's proposer decides the height.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::ReplicaId;

pub(super) fn attack() -> Attack {
    Attack {
        name: "silent-primary",
        tries: "leads, and sends no proposals, or nothing but heartbeats",
        make: Make::Replica(|random| {
            let withholds = match random.below(3) {
                0 => Withholds::Proposals,
                1 => Withholds::NewViews,
                _ => Withholds::AllButStatus,
            };
            Box::new(SilentPrimary { withholds })
        }),
    }
}

enum Withholds {
    Proposals,
    NewViews,
    AllButStatus,
}

struct SilentPrimary {
    withholds: Withholds,
}

impl Adversary for SilentPrimary {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        if !context.is_primary() {
            return SendVerdict::Pass;
        }
        let proposal = matches!(message, Message::PrePrepare(_));
        let new_view = matches!(message, Message::NewView(_));
        let dropped = match self.withholds {
            Withholds::Proposals => proposal,
            Withholds::NewViews => proposal || new_view,
            Withholds::AllButStatus => !matches!(message, Message::Status(_)),
        };
        if dropped { SendVerdict::Drop } else { SendVerdict::Pass }
    }
}
