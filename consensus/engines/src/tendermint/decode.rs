//! Turns a peer's bytes into a verified [`Message`]. No other module does.
//!
//! Cheap checks come first, signatures last. No signature is checked twice: a vote that can change nothing is refused, a
//! polka or certificate that the engine does not need is dropped unread, and the votes in the others are mostly
//! remembered from their own messages.

use super::message::{Message, PRECOMMIT, PREVOTE, PROPOSAL, Polka, Precommit, Proposal};
use super::{HEIGHTS_AHEAD, proposer};
use crate::byzantine;
use crate::byzantine::decode::{Decoder, parse};
use crate::engine::{DecodeContext, Reject};
use conclave_crypto::mistake;
use conclave_protocol::statements::certificate::{CommitCertificate, Statement, Vote};
use conclave_protocol::types::{ReplicaId, Sequence, View};
use conclave_protocol::wire;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The bytes of a [`Statement`], and of a [`Vote`].
const STATEMENT_BYTES: usize = 56;
const VOTE_BYTES: usize = STATEMENT_BYTES + 64;

/// How far a replica has come. Its decoders use this to refuse messages that are out of date.
#[derive(Debug, Clone, Default)]
pub struct Progress {
    /// The epoch, its keys and the window.
    pub shared: byzantine::SharedProgress,
    /// The height that is being decided.
    pub height: Sequence,
    /// Its current round.
    pub round: View,
    /// The round of its highest polka whose batch is here.
    pub valid_round: Option<View>,
    /// The proposers that are skipped. Their votes pass even when late, since any vote ends the absence.
    pub absent: Arc<BTreeSet<ReplicaId>>,
    /// The decision of the height before. A certificate that contradicts it is not out of date.
    pub decided: Option<Statement>,
}

pub(super) fn decode(
    context: &DecodeContext<Progress>,
    from: ReplicaId,
    bytes: &[u8],
) -> Result<Message, Reject> {
    let checker = Checker(Decoder { context, shared: &context.progress.shared, from });
    checker.head(bytes)?;
    let mut message: Message = parse(bytes)?;
    if message.needs_a_vote() {
        checker.0.key()?;
    }
    checker.check(&mut message)?;
    Ok(message)
}

/// The shared layer's decoder, with Tendermint's checks.
struct Checker<'a>(Decoder<'a, Progress>);

impl Checker<'_> {
    /// Checks the size of a frame, and the part before its batch or requests: parsing those takes time.
    fn head(&self, frame: &[u8]) -> Result<(), Reject> {
        let short = || Reject::Malformed("frame");
        match frame {
            // PROPOSAL
            [0, 0, 0, 0, rest @ ..] => {
                self.proposal_head(&parse(rest.get(..VOTE_BYTES).ok_or_else(short)?)?)
            }
            // FORWARD. Sending it to a replica that never proposes is no fault.
            [5, 0, 0, 0, ..] if self.0.context.membership.contains(self.0.context.me) => Ok(()),
            [5, 0, 0, 0, ..] => Err(Reject::Known),
            // BODY
            [8, 0, 0, 0, 3, 0, 0, 0, ..] => Ok(()),
            // DECIDED
            [8, 0, 0, 0, 5, 0, 0, 0, rest @ ..] => {
                self.0.decided_head(&parse(rest.get(..STATEMENT_BYTES).ok_or_else(short)?)?)
            }
            _ if frame.len() <= wire::CONTROL_BYTES_MAX => Ok(()),
            _ => Err(Reject::Malformed("larger than its kind allows")),
        }
    }

    fn check(&self, message: &mut Message) -> Result<(), Reject> {
        match message {
            Message::Proposal(proposal) => self.proposal(proposal),
            Message::Prevote(vote) => self.prevote(vote),
            Message::Precommit(precommit) => self.precommit(precommit),
            Message::Polka(polka) => {
                self.height(&polka.statement)?;
                if self.needs_polka(&polka.statement) {
                    self.polka(polka)
                } else {
                    Err(Reject::Known)
                }
            }
            Message::Certificate(certificate) => {
                if !self.contradicts(&certificate.statement) {
                    self.height(&certificate.statement)?;
                }
                self.certificate(certificate)
            }
            Message::Forward { requests, .. } => self.0.forward(requests),
            // These votes are the receiver's own. The engine asked for them and verifies them.
            Message::OwnVotes(own) => {
                let is_vote = |(kind, _): &(u8, Vote)| (PROPOSAL..=PRECOMMIT).contains(kind);
                let fits = own.votes.len() <= 3 && own.votes.iter().all(is_vote);
                require(fits, "more than a proposal, a prevote and a precommit")
            }
            Message::Proposed(vote) => self.proposed(vote),
            Message::Shared(message) => self.0.shared(message),
        }
    }

    fn progress(&self) -> &Progress {
        &self.0.context.progress
    }

    /// Checks that a statement is of the current height or one for which messages are kept.
    fn height(&self, statement: &Statement) -> Result<(), Reject> {
        self.0.epoch(statement.epoch)?;
        let current = self.progress().height;
        if statement.sequence < current {
            Err(Reject::Known)
        } else if statement.sequence > current.plus(HEIGHTS_AHEAD) {
            Err(Reject::Window)
        } else {
            Ok(())
        }
    }

    /// Whether a statement names another batch for the height that was decided last.
    fn contradicts(&self, statement: &Statement) -> bool {
        self.progress().decided.is_some_and(|it| {
            (it.epoch, it.sequence) == (statement.epoch, statement.sequence)
                && it.digest != statement.digest
        })
    }

    /// Whether a polka with this statement could become the valid value.
    fn needs_polka(&self, statement: &Statement) -> bool {
        let progress = self.progress();
        (statement.sequence, Some(statement.view)) > (progress.height, progress.valid_round)
    }

    /// Checks a vote's height and signature. `counts` says whether it can still change anything at its height.
    fn vote(&self, vote: &Vote, kind: u8, counts: bool, name: &'static str) -> Result<(), Reject> {
        let progress = self.progress();
        let ends_absence = progress.absent.contains(&self.0.from)
            && vote.statement.sequence.plus(HEIGHTS_AHEAD) >= progress.height;
        match self.height(&vote.statement) {
            Ok(()) if counts => {}
            Ok(()) | Err(Reject::Known) if ends_absence => {}
            // It tells a replica that is far behind how far to catch up.
            Err(Reject::Window) if kind == PREVOTE => {}
            Ok(()) => return Err(Reject::Known),
            Err(reason) => return Err(reason),
        }
        self.0.remembered_signature(vote, kind, name)
    }

    fn is_of_earlier_round(&self, statement: &Statement) -> bool {
        (statement.sequence, statement.view) < (self.progress().height, self.progress().round)
    }

    fn prevote(&self, vote: &Vote) -> Result<(), Reject> {
        let counts =
            self.needs_polka(&vote.statement) && !self.is_of_earlier_round(&vote.statement);
        self.vote(vote, PREVOTE, counts, "PREVOTE")
    }

    /// A precommit for a batch counts in any round: it may decide, and its polka may give the valid value.
    fn precommit(&self, Precommit { vote, polka }: &mut Precommit) -> Result<(), Reject> {
        let statement = vote.statement;
        let named = polka.as_ref().map(|polka| polka.statement);
        let expected = Some(statement).filter(|it| !it.is_nil());
        let fits = named == expected || (named.is_none() && mistake!("precommit-without-polka"));
        require(fits, "a precommit without its polka")?;
        let counts = !statement.is_nil() || !self.is_of_earlier_round(&statement);
        self.vote(vote, PRECOMMIT, counts, "PRECOMMIT")?;
        polka.take_if(|_| !self.needs_polka(&statement));
        polka.iter().try_for_each(|polka| self.polka(polka))
    }

    /// The polka is not under the proposer's signature, so a proposal counts only on its proposer's own connection.
    fn proposal_head(&self, vote: &Vote) -> Result<(), Reject> {
        let is_needed = vote.statement.sequence > self.progress().shared.delivered;
        match self.height(&vote.statement) {
            // On a slow link the votes and a checkpoint overtake the batch.
            Err(Reject::Known) if is_needed => {}
            checked => checked?,
        }
        if self.proposer(&vote.statement) != self.0.from {
            return Err(Reject::Sender);
        }
        self.0.signature(vote, PROPOSAL, "PROPOSAL")
    }

    fn proposal(
        &self,
        Proposal { vote, polka, previous, batch }: &mut Proposal,
    ) -> Result<(), Reject> {
        let statement = vote.statement;
        self.0.proposed_batch(vote, batch)?;
        if let Some(certificate) = previous.take() {
            let height = certificate.statement.sequence;
            require(height.next() == statement.sequence, "the certificate of another height")?;
            if height >= self.progress().height || self.contradicts(&certificate.statement) {
                if !mistake!("certificate-in-proposal-unchecked") {
                    self.certificate(&certificate)?;
                }
                *previous = Some(certificate);
            }
        }
        // Correct replicas have checked the clients' signatures in a batch with a polka.
        let Some(polka) = polka else { return self.0.proposed_requests(vote, batch) };
        require(super::rules::justifies(polka, statement), "the polka of another batch or round")?;
        self.polka(polka)
    }

    /// Checks a proposal that a peer says it got from the proposer of that round.
    fn proposed(&self, vote: &Vote) -> Result<(), Reject> {
        self.0.epoch(vote.statement.epoch)?;
        self.0.window(vote.statement.sequence, 0)?;
        let key = self.progress().shared.keys.get(&self.proposer(&vote.statement));
        let covered = vote.statement.covered(&self.0.context.cluster, PROPOSAL);
        let is_signed = key.is_some_and(|key| key.verify(&covered, &vote.signature).is_ok());
        is_signed.then_some(()).ok_or(Reject::Signature("PROPOSAL"))
    }

    fn polka(&self, polka: &Polka) -> Result<(), Reject> {
        if mistake!("polka-unchecked") {
            return Ok(());
        }
        self.0.quorum(&polka.statement, PREVOTE, &polka.prevotes, "polka")
    }

    fn certificate(&self, certificate: &CommitCertificate) -> Result<(), Reject> {
        self.0.quorum(&certificate.statement, PRECOMMIT, &certificate.commits, "commit certificate")
    }

    fn proposer(&self, statement: &Statement) -> ReplicaId {
        proposer(&self.0.context.membership, statement.sequence, statement.view)
    }
}

fn require(holds: bool, otherwise: &'static str) -> Result<(), Reject> {
    holds.then_some(()).ok_or(Reject::Protocol(otherwise))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::byzantine::message::{Decided, SharedMessage};
    use conclave_crypto::signature::Signature;
    use conclave_protocol::message::Batch;
    use conclave_protocol::types::Epoch;

    #[test]
    fn large_frames_begin_with_the_numbers_and_parts_that_are_checked_first() {
        let (batch, sequence) = (Arc::new(Batch::null()), Sequence(1));
        let statement =
            Statement { epoch: Epoch(2), view: View(3), sequence, digest: batch.digest() };
        let vote = Vote { statement, signature: Signature::from_bytes([4; 64]) };
        let proposal = Proposal { vote, polka: None, previous: None, batch: Arc::clone(&batch) };
        let certificate = CommitCertificate { statement, commits: Vec::new() };
        let decided = Arc::new(Decided { certificate, batch: Arc::clone(&batch) });
        let forward = Message::Forward { delivered: sequence, requests: Vec::new() };
        let heads = [
            (Message::Proposal(proposal), wire::encode(&(0u32, vote))),
            (forward, wire::encode(&5u32)),
            (SharedMessage::Body { sequence, batch }.into(), wire::encode(&(8u32, 3u32))),
            (SharedMessage::Decided(decided).into(), wire::encode(&(8u32, 5u32, statement))),
        ];
        for (message, head) in heads {
            assert!(wire::encode(&message).starts_with(&head), "{message}");
        }
        assert_eq!(wire::encode(&statement).len(), STATEMENT_BYTES);
        assert_eq!(wire::encode(&vote).len(), VOTE_BYTES);
    }
}
