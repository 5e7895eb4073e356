//! The statement that the sender of a message signed in it, in one form for all kinds of messages.

use conclave_crypto::digest::Digest;
use conclave_engines::pbft::message::Message;
use conclave_protocol::kind;
use conclave_protocol::membership::Membership;
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::statements::prepared::primary;
use conclave_protocol::types::ReplicaId;

/// A signed statement. A replica may sign at most one digest for the same epoch, view, sequence and kind.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct SignedSlot {
    /// The epoch.
    pub epoch: u64,
    /// The view; 0 for a CHECKPOINT, which belongs to none.
    pub view: u64,
    /// The sequence or height; 0 for VIEW-CHANGE and NEW-VIEW.
    pub sequence: u64,
    /// The signed type, see [`kind`].
    pub kind: u8,
    /// The digest that was signed.
    pub digest: Digest,
}

fn vote(kind: u8, vote: &Vote) -> SignedSlot {
    let statement = vote.statement;
    SignedSlot {
        epoch: statement.epoch.0,
        view: statement.view.0,
        sequence: statement.sequence.0,
        kind,
        digest: statement.digest,
    }
}

/// Returns the statement that the sender of this message signed in it. A message that passes on what others signed has
/// none.
#[must_use]
pub fn of(message: &Message, sender: ReplicaId, members: &Membership) -> Option<SignedSlot> {
    match message {
        Message::PrePrepare(message) => Some(vote(kind::PRE_PREPARE, &message.vote)),
        Message::Prepare(signed) => Some(vote(kind::PREPARE, signed)),
        Message::Commit(signed) => Some(vote(kind::COMMIT, signed)),
        Message::Checkpoint(signed) => {
            let checkpoint = &signed.value.checkpoint;
            let digest = conclave_crypto::digest::digest(
                "simulated checkpoint",
                &[checkpoint.header.as_bytes(), checkpoint.state_root.as_bytes()],
            );
            let (epoch, sequence) = (checkpoint.epoch.0, checkpoint.height.0);
            let own = signed.value.replica == sender;
            own.then_some(SignedSlot { epoch, view: 0, sequence, kind: kind::CHECKPOINT, digest })
        }
        Message::ViewChange(sealed) => {
            let (value, digest) = (sealed.value(), sealed.name());
            let (epoch, view) = (value.epoch.0, value.view.0);
            let slot = SignedSlot { epoch, view, sequence: 0, kind: kind::VIEW_CHANGE, digest };
            (value.replica == sender).then_some(slot)
        }
        Message::NewView(sealed) => {
            let (value, digest) = (sealed.value(), sealed.name());
            let (epoch, view) = (value.epoch.0, value.view.0);
            let slot = SignedSlot { epoch, view, sequence: 0, kind: kind::NEW_VIEW, digest };
            let own = value.epoch == members.epoch && primary(members, value.view) == sender;
            own.then_some(slot)
        }
        Message::Proposed(signed) => {
            let statement = signed.statement;
            let own =
                statement.epoch == members.epoch && primary(members, statement.view) == sender;
            own.then(|| vote(kind::PRE_PREPARE, signed))
        }
        Message::Suspect { .. }
        | Message::Status(_)
        | Message::Forward(_)
        | Message::FetchBatch { .. }
        | Message::Body { .. }
        | Message::FetchViewChange { .. }
        | Message::FetchDecided { .. }
        | Message::Decided(_)
        | Message::Stable(_)
        | Message::EpochEnd(_)
        | Message::Rejoin(_)
        | Message::OwnVotesQuery { .. }
        | Message::Consents(_)
        | Message::OwnVotes(_) => None,
    }
}
