//! The sender of frames that are no messages.
//!
//! Tries: takes frames that it saw, cuts, stretches and changes them, writes enormous lengths into them, or sends noise,
//! to replicas on both channels and to clients.
//! Stopped by: one decoder per channel, which refuses what is longer than its kind allows before it allocates, and
//! whatever would not be encoded to the same bytes again.

use super::{Adversary, Attack, Make, SendVerdict, TraitorContext};
use conclave_engines::pbft::message::Message;
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::frames::client_wire::NodeFrame;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;

/// Frames kept to be spoilt.
const KEPT_MAX: usize = 32;

pub(super) fn attack() -> Attack {
    Attack {
        name: "malformed-frames",
        tries: "sends frames that are cut, stretched, changed, oversized or noise",
        make: Make::Replica(|_| Box::new(Malformed { kept: Vec::new() })),
    }
}

struct Malformed {
    kept: Vec<Vec<u8>>,
}

impl Malformed {
    fn keep(&mut self, context: &mut TraitorContext<'_>, bytes: Vec<u8>) {
        if self.kept.len() < KEPT_MAX {
            self.kept.push(bytes);
        } else if context.random.chance(100) {
            let place = context.random.index(KEPT_MAX);
            self.kept[place] = bytes;
        }
    }

    fn spoilt(&self, context: &mut TraitorContext<'_>) -> Vec<u8> {
        let random = &mut *context.random;
        let mut bytes = if self.kept.is_empty() || random.chance(100) {
            random.bytes().to_vec()
        } else {
            random.pick(&self.kept).clone()
        };
        if bytes.is_empty() {
            return bytes;
        }
        let at = random.index(bytes.len());
        match random.below(6) {
            0 => bytes.truncate(at),
            1 => bytes.extend_from_slice(&random.bytes()),
            2 => bytes[at] ^= 1 << random.below(8),
            3 => {
                // These bytes may be a length.
                for byte in bytes.iter_mut().skip(at).take(8) {
                    *byte = 0xff;
                }
            }
            4 => {
                let variant = random.below(40) as u8;
                bytes[0] = variant;
            }
            _ if random.chance(10) => bytes.resize(wire::CONTROL_BYTES_MAX + 1, 0),
            _ => bytes.reverse(),
        }
        bytes
    }
}

impl Adversary for Malformed {
    fn sending(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &Message,
    ) -> SendVerdict<Message> {
        if let Some(frame) = context.encode(message) {
            self.keep(context, frame);
        }
        SendVerdict::Pass
    }

    fn receiving(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        bytes: &[u8],
        _: Option<&Message>,
    ) -> bool {
        self.keep(context, bytes.to_vec());
        true
    }

    fn transferring(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: ReplicaId,
        message: &TransferMessage,
    ) -> SendVerdict<TransferMessage> {
        self.keep(context, message.encode());
        SendVerdict::Pass
    }

    fn answering(
        &mut self,
        context: &mut TraitorContext<'_>,
        _: u16,
        frame: &NodeFrame,
    ) -> SendVerdict<NodeFrame> {
        self.keep(context, wire::encode(frame));
        SendVerdict::Pass
    }

    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        for to in context.others() {
            let (bytes, bulk) = (self.spoilt(context), context.random.chance(250));
            context.send_bytes(to, bulk, bytes);
        }
        let client = context.random.below(context.clients.max(1).into()) as u16;
        let bytes = self.spoilt(context);
        context.answer_bytes(client, bytes);
    }
}
