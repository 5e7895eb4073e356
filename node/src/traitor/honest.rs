//! The engines that a traitor can be built around. The attacks are written once, and [`Honest`] puts them into the
//! messages of a protocol.

use super::AttackContext;
use crate::server::{Recovered, Recovery};
use conclave_crypto::digest::Digest;
use conclave_engines::byzantine::message::SharedMessage;
use conclave_engines::engine::Engine;
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::message::{Batch, SignedRequest};
use conclave_protocol::statements::certificate::{Statement, Vote};
use std::sync::Arc;

/// The honest half of a traitor: an engine that tolerates lies.
pub trait Honest: Engine<Message: From<SharedMessage>> + Sized + 'static {
    /// Recovers the engine as a correct replica does.
    ///
    /// # Errors
    /// Why it cannot start.
    fn start(from: Recovery) -> Recovered<Self>;

    /// The statement and the batch, if the message is a proposal.
    fn proposed(message: &Self::Message) -> Option<(Statement, &Arc<Batch>)>;

    /// A proposal with this signed statement.
    fn proposal(vote: Vote, batch: Arc<Batch>) -> Self::Message;

    /// This vote as a message of the first phase, and as one of the second.
    fn votes(vote: Vote) -> [Self::Message; 2];

    /// If the message is a vote, a signed one that contradicts it. It names `digest` where the protocol allows that.
    fn other_vote(
        context: &AttackContext,
        message: &Self::Message,
        digest: Digest,
    ) -> Option<Self::Message>;

    /// A message that forwards these requests.
    fn forward(requests: Vec<Arc<SignedRequest>>) -> Self::Message;

    /// Whether the message helps to prove an attack: it shows a proposal to a replica that voted for another one.
    fn shows_proposal(message: &Self::Message) -> bool;

    /// A message that asks the others to leave the view or round that is `ahead` of the current one.
    fn unrest(context: &AttackContext, status: &EngineStatus, ahead: u64) -> Self::Message;

    /// If the message gives up a view or round, a signed one that contradicts it.
    fn other_view_change(context: &AttackContext, message: &Self::Message)
    -> Option<Self::Message>;

    /// A question about something that does not exist, if the protocol has one of its own.
    fn question(_about: Digest) -> Option<Self::Message> {
        None
    }
}
