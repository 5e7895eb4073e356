//! The liar about epochs: false ends, and Rejoins of long ago.
//!
//! Tries: sends ends of epochs that never ended, true ones with another membership, header or batch, and Rejoins that were
//! valid in an earlier epoch or will be in a later one, its own and others', to replicas and to clients.
//! Stopped by: an epoch's end carries a quorum of that epoch's CHECKPOINTs, and everything in it follows from the header
//! that they name; a Rejoin is signed for one epoch, by the replica that asks, and void in any other.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::message::Message;
use conclave_protocol::frames::client_wire::NodeFrame;
use conclave_protocol::message::{
    Batch, BlockHeader, Checkpoint, CheckpointCertificate, CheckpointVote, EpochEnd, Rejoin,
};
use conclave_protocol::types::{Epoch, ReplicaId};
use std::sync::Arc;

/// Rejoins of others kept.
const REJOINS_MAX: usize = 16;

pub(super) fn attack() -> Attack {
    Attack {
        name: "epoch-liar",
        tries: "sends false ends of epochs and Rejoins of others and of long ago",
        make: Make::Replica(|_| {
            Box::new(EpochLiar { header: None, end: None, rejoins: Vec::new() })
        }),
    }
}

struct EpochLiar {
    header: Option<BlockHeader>,
    end: Option<Arc<EpochEnd>>,
    rejoins: Vec<Signed<Rejoin>>,
}

impl EpochLiar {
    /// Makes up an end of the epoch that only it signed.
    fn made_up(&self, context: &TraitorContext<'_>) -> Option<EpochEnd> {
        let mut header = self.header.clone()?;
        let mut next = (*context.knows.membership).clone();
        next.epoch = context.knows.epoch.next();
        next.first = u64::from(context.id.0);
        header.next_epoch = next.epoch;
        header.membership = next.digest();
        let checkpoint = Checkpoint {
            epoch: context.knows.epoch,
            height: header.height,
            header: header.hash(),
            state_root: Digest::ZERO,
        };
        let vote = CheckpointVote { checkpoint: checkpoint.clone(), replica: context.id };
        let signature = context.sign(vote).signature;
        let count = next.sizes().quorum();
        let signatures = next.ids().take(count).map(|id| (id, signature)).collect();
        let certificate = CheckpointCertificate { checkpoint, signatures };
        Some(EpochEnd { header, certificate, next, batch: Arc::new(Batch::null()) })
    }

    /// Changes one thing in a true end of an epoch.
    fn changed(&self, context: &mut TraitorContext<'_>) -> Option<EpochEnd> {
        let mut end = EpochEnd::clone(self.end.as_ref()?);
        match context.random.below(5) {
            0 => end.next.first = u64::from(context.id.0),
            1 => end.next.epoch = end.next.epoch.next(),
            2 => end.batch = Arc::new(Batch::null()),
            3 => end.header.next_epoch = end.header.next_epoch.next(),
            _ => {
                end.certificate.signatures.pop();
            }
        }
        Some(end)
    }

    fn rejoin(&self, context: &mut TraitorContext<'_>) -> Signed<Rejoin> {
        if !self.rejoins.is_empty() && context.random.chance(500) {
            return context.random.pick(&self.rejoins).clone();
        }
        let now = context.knows.epoch.0;
        let epochs = [now.saturating_sub(1), now + 1, u64::MAX];
        let epoch = Epoch(*context.random.pick(&epochs));
        let others = context.others();
        let replica =
            if context.random.chance(500) { context.id } else { *context.random.pick(&others) };
        let nonce = Digest::from_bytes(context.random.bytes());
        context.sign(Rejoin { epoch, replica, nonce })
    }
}

impl Adversary for EpochLiar {
    fn receiving(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        _: &[u8],
        message: Option<&Message>,
    ) -> bool {
        match message {
            Some(Message::EpochEnd(end)) => self.end = Some(Arc::clone(end)),
            Some(Message::Rejoin(rejoin)) if self.rejoins.len() < REJOINS_MAX => {
                self.rejoins.push(rejoin.clone());
            }
            _ => {}
        }
        true
    }

    fn sending(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        if let Message::EpochEnd(end) = message {
            self.end = Some(Arc::clone(end));
        }
        SendVerdict::Pass
    }

    fn answering(
        &mut self,
        _: &mut TraitorContext<'_>,
        _: u16,
        frame: &NodeFrame,
    ) -> SendVerdict<NodeFrame> {
        if let NodeFrame::Replies(replies) = frame {
            self.header = Some(replies.header.clone());
        }
        SendVerdict::Pass
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        if !context.random.chance(300) {
            return;
        }
        let rejoin = self.rejoin(context);
        context.send_all(&Message::Rejoin(rejoin));
        let lies = [self.made_up(context), self.changed(context)];
        for end in lies.into_iter().flatten() {
            let client = context.random.below(context.clients.max(1).into()) as u16;
            context.answer(client, &NodeFrame::EpochEnds(vec![end.clone()]));
            context.send_all(&Message::EpochEnd(Arc::new(end)));
        }
    }
}
