//! The flooder with signatures that do not verify.
//!
//! Tries: sends messages that look right up to their signature, as fast as it can, so that its victims check signatures
//! and do nothing else; among them client requests whose signatures are wrong, as if their clients had lied.
//! Stopped by: sizes, epochs, windows and whether a message is known already are checked before any signature; a bad
//! signature is charged to the replica that sent the frame; and a frame costs no more checks than it has room for
//! signatures.

use super::forge::{garbage, request_of};
use super::{Adversary, Attack, Make, TraitorContext};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::message::{Message, PrePrepare};
use conclave_protocol::message::{Batch, Checkpoint, CheckpointVote, Rejoin};
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::statements::view_change::{NewView, Sealed, ViewChange};
use conclave_protocol::types::{Sequence, Timestamp};
use std::sync::Arc;

/// Messages in ten milliseconds: enough to keep a victim busy, few enough that a simulation of it ends.
const BURST: u64 = 8;

pub(super) fn attack() -> Attack {
    Attack {
        name: "signature-flooder",
        tries: "floods others with messages whose signatures do not verify",
        make: Make::Replica(|_| Box::new(SignatureFlooder)),
    }
}

struct SignatureFlooder;

impl SignatureFlooder {
    fn message(context: &mut TraitorContext<'_>) -> Message {
        let (epoch, view) = (context.knows.epoch, context.knows.view);
        let width = context.knows.high.0.saturating_sub(context.knows.low.0).max(1);
        let sequence = Sequence(context.knows.low.0 + 1 + context.random.below(width));
        let digest = Digest::from_bytes(context.random.bytes());
        let signature = garbage(context.random);
        let vote =
            |digest| Vote { statement: Statement { epoch, view, sequence, digest }, signature };
        let replica = context.id;
        match context.random.below(8) {
            0 => Message::Prepare(vote(digest)),
            1 => Message::Commit(vote(digest)),
            2 => {
                let wall = context.wall;
                let batch = Batch::new(Timestamp(wall.0), true, None, Vec::new());
                Message::PrePrepare(PrePrepare::new(vote(batch.digest()), Arc::new(batch)))
            }
            3 => {
                let checkpoint =
                    Checkpoint { epoch, height: sequence, header: digest, state_root: digest };
                let value = CheckpointVote { checkpoint, replica };
                Message::Checkpoint(Signed { value, signature })
            }
            4 => {
                let (stable, view) = (context.knows.low, view.next());
                let (certificate, prepared) = (None, Vec::new());
                let value = ViewChange { epoch, view, replica, stable, certificate, prepared };
                Message::ViewChange(Arc::new(Sealed::new(Signed { value, signature })))
            }
            5 => {
                let changes = context.others().iter().map(|id| (*id, digest)).collect();
                let value = NewView { epoch, view: view.next(), changes, proposals: Vec::new() };
                Message::NewView(Arc::new(Sealed::new(Signed { value, signature })))
            }
            6 => {
                let value = Rejoin { epoch, replica, nonce: digest };
                Message::Rejoin(Signed { value, signature })
            }
            _ => {
                let numbers = 1..=context.random.between(1, 12);
                let requests = numbers.map(|number| Arc::new(request_of(context, number)));
                Message::Forward(requests.collect())
            }
        }
    }
}

impl Adversary for SignatureFlooder {
    fn tick(&mut self, context: &mut TraitorContext<'_>) {
        let others = context.others();
        let to = *context.random.pick(&others);
        for _ in 0..BURST {
            let message = Self::message(context);
            context.send(to, &message);
        }
    }
}
