//! The loss of chosen messages of Tendermint, by which stories and scenarios steer a height round by round.

use super::End;
use crate::engine::translation;
use conclave_engines::byzantine::message::SharedMessage;
use conclave_engines::tendermint::message::Message;
use conclave_protocol::statements::certificate::Statement;

/// A kind of message that is about one round of one height.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lost {
    /// Proposals.
    Proposal,
    /// Prevotes.
    Prevote,
    /// Precommits, with the polkas in them.
    Precommit,
    /// Polkas that are sent alone.
    Polka,
    /// Commit certificates that are sent alone.
    Certificate,
    /// Decided batches that are sent from a ledger.
    Decided,
}

/// The messages that are lost, however often they are sent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Losses {
    /// Their kinds.
    pub kinds: &'static [Lost],
    /// Their height.
    pub height: u64,
    /// Their round.
    pub round: u64,
    /// Their senders.
    pub from: Vec<End>,
    /// The receivers that do not get them.
    pub to: Vec<End>,
}

impl Losses {
    /// Whether this frame is one of them.
    pub(crate) fn cover(&self, from: End, to: End, frame: &[u8]) -> bool {
        self.from.contains(&from)
            && self.to.contains(&to)
            && subject(frame).is_some_and(|(kind, Statement { sequence, view, .. })| {
                self.kinds.contains(&kind) && (sequence.0, view.0) == (self.height, self.round)
            })
    }
}

fn subject(frame: &[u8]) -> Option<(Lost, Statement)> {
    Some(match translation::decode_tendermint(frame)? {
        Message::Proposal(proposal) => (Lost::Proposal, proposal.vote.statement),
        Message::Prevote(vote) => (Lost::Prevote, vote.statement),
        Message::Precommit(precommit) => (Lost::Precommit, precommit.vote.statement),
        Message::Polka(polka) => (Lost::Polka, polka.statement),
        Message::Certificate(certificate) => (Lost::Certificate, certificate.statement),
        Message::Shared(SharedMessage::Decided(it)) => (Lost::Decided, it.certificate.statement),
        _ => return None,
    })
}
