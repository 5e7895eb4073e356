//! Colluders: all attacks, in a mix that changes over time.
//!
//! Tries: every few hundred milliseconds all colluders turn to another attack of this catalogue, the same one for all
//! or one each, in the hope that one attack leaves behind what another needs.
//! Stopped by: no rule depends on what a liar did before. With at most f of them every quorum has a correct majority of
//! its own, whatever they do together.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext, against};
use crate::random::Random;
use conclave_engines::pbft::message::Message;
use conclave_engines::tendermint;
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::types::ReplicaId;

/// The name of this attack, which does not play itself.
const NAME: &str = "colluders";

pub(super) fn attack() -> Attack {
    Attack {
        name: NAME,
        tries: "plays all other attacks by turns, together with its accomplices",
        make: Make::Replica(|random| {
            let (turn_ms, together) = (*random.pick(&[100, 250, 600]), random.chance(500));
            Box::new(Colluders { turn_ms, together, turn: None, mind: Box::new(Honest) })
        }),
    }
}

struct Honest;

impl Adversary for Honest {}

struct Colluders {
    turn_ms: u64,
    /// All colluders play the same attack, which follows from the time.
    together: bool,
    turn: Option<u64>,
    mind: Box<dyn Adversary>,
}

impl Colluders {
    fn mind(&mut self, context: &mut TraitorContext<'_>) -> &mut dyn Adversary {
        let turn = context.now_ms / self.turn_ms;
        if self.turn != Some(turn) {
            self.turn = Some(turn);
            let mut of_turn = Random::new(turn);
            let mut random = if self.together { of_turn.fork() } else { context.random.fork() };
            let makes: Vec<_> = against(context.protocol)
                .into_iter()
                .filter(|attack| attack.name != NAME)
                .filter_map(|attack| match attack.make {
                    Make::Replica(make) => Some(make),
                    Make::Client(_) => None,
                })
                .collect();
            self.mind = random.pick(&makes)(&mut random.clone());
        }
        self.mind.as_mut()
    }
}

impl Adversary for Colluders {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        self.mind(context).sending(context, to, message)
    }

    fn sending_tendermint(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &tendermint::message::Message,
    ) -> SendVerdict<tendermint::message::Message> {
        self.mind(context).sending_tendermint(context, to, message)
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        from: ReplicaId,
        bytes: &[u8],
        message: Option<&Message>,
    ) -> bool {
        self.mind(context).receiving(context, from, bytes, message)
    }

    fn transferring(
        &mut self,
        context: &mut TraitorContext<'_>,
        to: ReplicaId,
        message: &TransferMessage,
    ) -> SendVerdict<TransferMessage> {
        self.mind(context).transferring(context, to, message)
    }

    fn answering(
        &mut self,
        context: &mut TraitorContext<'_>,
        client: u16,
        frame: &NodeFrame,
    ) -> SendVerdict<NodeFrame> {
        self.mind(context).answering(context, client, frame)
    }

    fn asked(
        &mut self,
        context: &mut TraitorContext<'_>,
        client: u16,
        frame: Option<&ClientFrame>,
    ) -> bool {
        self.mind(context).asked(context, client, frame)
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        self.mind(context).tick(context);
    }
}
