//! Tendermint's messages in the terms of PBFT, and back.
//!
//! Both protocols sign the same statements: a proposal is a PRE-PREPARE, a prevote a PREPARE and a precommit a COMMIT,
//! with the round as the view. They also share checkpoints, epochs and catching up. So most attackers and checks are
//! written once, for PBFT's messages, and serve Tendermint through this module. Polkas and view changes have no
//! counterpart.

use conclave_engines::pbft::message::{self as pbft, PrePrepare};
use conclave_engines::tendermint::message::{
    Message, OwnVotes, PRECOMMIT, PREVOTE, PROPOSAL, Precommit, Proposal,
};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::sync::Arc;

/// Decodes a peer's frame without verifying anything, and returns its message in the terms of PBFT.
pub(crate) fn decode(protocol: EngineKind, frame: &[u8]) -> Option<pbft::Message> {
    if protocol == EngineKind::Tendermint {
        to_pbft(&decode_tendermint(frame)?)
    } else {
        wire::decode(frame, wire::FRAME_BYTES_MAX).ok()
    }
}

/// Decodes a frame of Tendermint without verifying anything.
pub(crate) fn decode_tendermint(frame: &[u8]) -> Option<Message> {
    wire::decode(frame, wire::FRAME_BYTES_MAX).ok()
}

/// The counterpart in PBFT, if there is one.
pub(crate) fn to_pbft(message: &Message) -> Option<pbft::Message> {
    Some(match message {
        Message::Proposal(Proposal { vote, batch, .. }) => {
            pbft::Message::PrePrepare(PrePrepare::new(*vote, Arc::clone(batch)))
        }
        Message::Prevote(vote) => pbft::Message::Prepare(*vote),
        Message::Precommit(precommit) => pbft::Message::Commit(precommit.vote),
        Message::Forward { requests, .. } => pbft::Message::Forward(requests.clone()),
        Message::OwnVotes(own) => {
            let OwnVotes { token, votes, checkpoint } = OwnVotes::clone(own);
            let own =
                pbft::OwnVotes { token, votes, view_change: None, new_view: None, checkpoint };
            pbft::Message::OwnVotes(Arc::new(own))
        }
        Message::Shared(shared) => shared.clone().into(),
        // The signer of a proposal that is passed on follows from the protocol's own order of turns.
        Message::Proposed(_) | Message::Polka(_) | Message::Certificate(_) => return None,
    })
}

/// The counterpart in Tendermint, if there is one. It has no polka and no certificate, and a FORWARD claims that its
/// sender has delivered this height.
pub(crate) fn to_tendermint(message: &pbft::Message, delivered: Sequence) -> Option<Message> {
    Some(match message {
        pbft::Message::PrePrepare(PrePrepare { vote, batch, .. }) => {
            let (vote, batch) = (*vote, Arc::clone(batch));
            Message::Proposal(Proposal { vote, polka: None, previous: None, batch })
        }
        pbft::Message::Prepare(vote) => Message::Prevote(*vote),
        pbft::Message::Commit(vote) => Message::Precommit(Precommit { vote: *vote, polka: None }),
        pbft::Message::Forward(requests) => {
            Message::Forward { delivered, requests: requests.clone() }
        }
        pbft::Message::OwnVotes(own) => {
            // The reply holds one vote of each kind.
            let first = |kind| own.votes.iter().find(|(of, _)| *of == kind).copied();
            let votes = [PROPOSAL, PREVOTE, PRECOMMIT].into_iter().filter_map(first).collect();
            let (token, checkpoint) = (own.token, own.checkpoint.clone());
            Message::OwnVotes(Arc::new(OwnVotes { token, votes, checkpoint }))
        }
        pbft::Message::Proposed(vote) => Message::Proposed(*vote),
        other => other.shared()?.into(),
    })
}
