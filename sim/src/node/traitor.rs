//! A replica that lies: what its honest half gets and sends passes through its [`Traitor`](crate::adversary::Traitor).

use super::Node;
use crate::adversary::traitor::Deed;
use crate::adversary::{Adversary, SendVerdict, TraitorContext};
use crate::engine::{AnyMessage, Knowledge, Simulated, translation};
use crate::fabric::{Event, Fabric};
use crate::to_client::ToClient;
use conclave_engines::engine::Engine;
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_engines::raft::Raft;
use conclave_engines::tendermint::Tendermint;
use conclave_ledger::executor::Executed;
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::in_flight::Transmission;
use conclave_protocol::membership::Genesis;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::statements::prepared::primary;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use conclave_protocol::wire;
use std::sync::Arc;

impl<E: Simulated> Node<E> {
    /// Lets the traitor act, and carries out what it did.
    fn as_traitor<R>(
        &mut self,
        fabric: &mut Fabric,
        act: impl FnOnce(&mut [Box<dyn Adversary>], &mut TraitorContext<'_>) -> R,
    ) -> Option<R> {
        let mut traitor = self.traitor.take()?;
        let genesis = Arc::clone(&fabric.genesis);
        let mut context = TraitorContext {
            id: ReplicaId(self.id),
            now_ms: fabric.now_ms(),
            wall: fabric.wall(self.skew_ms),
            protocol: E::PROTOCOL,
            genesis: &genesis,
            cluster: fabric.cluster,
            knows: self.knowledge(&genesis),
            random: &mut traitor.random,
            clients: fabric.clients,
            liars: &fabric.checks.roles().traitors,
            prevotes: &mut traitor.prevotes,
            key: Arc::clone(&self.home.key),
            deeds: Vec::new(),
        };
        let done = act(&mut traitor.adversaries, &mut context);
        let deeds = context.deeds;
        self.traitor = Some(traitor);
        let from = self.id;
        for deed in deeds {
            match deed {
                Deed::Peer { to, bulk, bytes, after: 0 } => {
                    fabric.send_peer(from, to, bulk, &bytes);
                }
                Deed::Peer { to, bulk, bytes, after } => {
                    fabric.schedule(after, Event::Held { from, to, bulk, bytes });
                }
                Deed::Client { client, bytes } => fabric.send_answer(from, client, &bytes),
                Deed::Withhold => fabric.withhold_acknowledgements(from),
                Deed::CopyDisks => self.copy_disks(),
                Deed::RestoreDisks { both } => self.forget(fabric, both),
                Deed::Clock { skew_ms } => self.skew_ms = skew_ms,
            }
        }
        Some(done)
    }

    /// Kills the replica's process, puts the copy back onto its disks, and starts it again.
    fn forget(&mut self, fabric: &mut Fabric, both: bool) {
        if !self.has_copy() {
            return;
        }
        let epoch = self.status().map_or(0, |status| status.epoch.0);
        self.crash(fabric);
        self.restore(both, epoch);
        fabric.schedule(5_000, Event::Start { id: self.id });
    }

    fn knowledge(&self, genesis: &Genesis) -> Knowledge {
        let process = self.process.as_ref();
        let known = process.and_then(|it| E::knowledge(&it.decode_context, it.status.decided));
        known.unwrap_or_else(|| Knowledge {
            membership: Arc::new(genesis.membership.clone()),
            epoch: Epoch(0),
            view: View(0),
            primary: primary(&genesis.membership, View(0)),
            low: Sequence(0),
            high: Sequence(genesis.limits.window),
            decided: Sequence(0),
        })
    }

    /// Lets the traitor act. Called every ten milliseconds.
    pub(crate) fn traitor_tick(&mut self, fabric: &mut Fabric) {
        let _ = self.as_traitor(fabric, |adversaries, context| {
            for mind in adversaries {
                mind.tick(context);
            }
        });
    }

    /// Shows the traitor a block that its honest half has executed.
    pub(crate) fn traitor_executed(&mut self, fabric: &mut Fabric, block: &Executed) {
        let _ = self.as_traitor(fabric, |adversaries, context| {
            adversaries.iter_mut().for_each(|mind| mind.executed(context, block));
        });
    }

    /// Shows the traitor a peer's frame, and returns whether the honest half sees it.
    pub(crate) fn traitor_receives(
        &mut self,
        fabric: &mut Fabric,
        from: u16,
        bytes: &[u8],
    ) -> bool {
        let message = translation::decode(E::PROTOCOL, bytes);
        let from = ReplicaId(from);
        let sees = self.as_traitor(fabric, |adversaries, context| {
            if let (EngineKind::Tendermint, Some(Message::Prepare(vote))) = (E::PROTOCOL, &message)
            {
                context.prevotes.entry(vote.statement).or_default().insert(from, vote.signature);
            }
            adversaries
                .iter_mut()
                .all(|mind| mind.receiving(context, from, bytes, message.as_ref()))
        });
        sees.unwrap_or(true)
    }

    /// Shows the traitor a client's frame, and returns whether the honest half sees it.
    pub(crate) fn traitor_is_asked(
        &mut self,
        fabric: &mut Fabric,
        client: u16,
        bytes: &[u8],
    ) -> bool {
        let frame = wire::decode::<ClientFrame>(bytes, wire::FRAME_BYTES_MAX).ok();
        let sees = self.as_traitor(fabric, |adversaries, context| {
            adversaries.iter_mut().all(|mind| mind.asked(context, client, frame.as_ref()))
        });
        sees.unwrap_or(true)
    }

    pub(crate) fn send_as_traitor(
        &mut self,
        fabric: &mut Fabric,
        to: u16,
        message: &E::Message,
        mut transmission: Option<Transmission>,
    ) {
        let target = ReplicaId(to);
        let frames: Option<Vec<Vec<u8>>> =
            self.as_traitor(fabric, |adversaries, context| match E::said(message) {
                AnyMessage::Pbft(message) => {
                    let left =
                        pass(adversaries, message, |mind, it| mind.sending(context, target, it));
                    left.iter().map(Pbft::encode).collect()
                }
                AnyMessage::Tendermint(message) => {
                    let left = pass(adversaries, message, |mind, it| {
                        mind.sending_tendermint(context, target, it)
                    });
                    left.iter().map(Tendermint::encode).collect()
                }
                AnyMessage::Raft(message) => {
                    let left = pass(adversaries, message, |mind, it| mind.sending_raft(target, it));
                    left.iter().map(Raft::encode).collect()
                }
                AnyMessage::Succession(message) => vec![message.encode()],
            });
        for bytes in frames.unwrap_or_default() {
            fabric.transmit_peer((self.id, to), false, &Arc::new(bytes), transmission.take());
        }
    }

    pub(crate) fn send_transfer_as_traitor(
        &mut self,
        fabric: &mut Fabric,
        to: u16,
        message: &TransferMessage,
    ) {
        let target = ReplicaId(to);
        let left = self.as_traitor(fabric, |adversaries, context| {
            pass(adversaries, message, |mind, message| mind.transferring(context, target, message))
        });
        for message in left.unwrap_or_default() {
            fabric.send_peer(self.id, to, true, &Arc::new(message.encode()));
        }
    }

    pub(crate) fn answer_as_traitor(
        &mut self,
        fabric: &mut Fabric,
        client: u16,
        frame: &NodeFrame,
    ) {
        let left = self.as_traitor(fabric, |adversaries, context| {
            pass(adversaries, frame, |mind, frame| mind.answering(context, client, frame))
        });
        for frame in left.unwrap_or_default() {
            self.tell_as_traitor(fabric, client, &ToClient::Session(frame));
        }
    }

    pub(crate) fn tell_as_traitor(&mut self, fabric: &mut Fabric, client: u16, frame: &ToClient) {
        let left = self.as_traitor(fabric, |adversaries, context| {
            pass(adversaries, frame, |mind, frame| mind.telling(context, client, frame))
        });
        for frame in left.unwrap_or_default() {
            fabric.send_answer(self.id, client, &Arc::new(frame.encode()));
        }
    }
}

/// Passes a message through all adversaries in turn, and returns the messages that are left.
fn pass<T: Clone>(
    adversaries: &mut [Box<dyn Adversary>],
    first: &T,
    mut say: impl FnMut(&mut dyn Adversary, &T) -> SendVerdict<T>,
) -> Vec<T> {
    let mut left = vec![first.clone()];
    for mind in adversaries {
        let mut next = Vec::with_capacity(left.len());
        for thing in left {
            match say(mind.as_mut(), &thing) {
                SendVerdict::Pass => next.push(thing),
                SendVerdict::Drop => {}
                SendVerdict::Instead(others) => next.extend(others),
            }
        }
        left = next;
    }
    left
}
