//! Keeps the proposals, votes, polkas and certificates that arrive, and proves contradictions among them.

use super::message::{Message, PRECOMMIT, PREVOTE, PROPOSAL, Polka, Precommit, Proposal};
use super::{HEIGHTS_AHEAD, Tendermint, proposer};
use crate::byzantine::accusing::two_votes;
use crate::byzantine::{BODIES_AHEAD, Core};
use crate::engine::{Reject, To};
use conclave_crypto::signature::Signature;
use conclave_crypto::{mistake, reached};
use conclave_protocol::statements::certificate::{CommitCertificate, Statement, Vote};
use conclave_protocol::types::ReplicaId;
use std::sync::Arc;

impl Tendermint {
    pub(super) fn on_message(&mut self, from: ReplicaId, message: Message) {
        // The message may have been decoded in an epoch in which its sender still had a vote.
        if message.needs_a_vote() && !self.core.membership.contains(from) {
            return self.core.reject(from, Reject::Sender);
        }
        let Some(message) = self.admit(from, message) else { return };
        match message {
            Message::Proposal(proposal) => self.on_proposal(from, proposal),
            Message::Prevote(vote) => self.on_vote(from, PREVOTE, vote),
            Message::Precommit(Precommit { vote, polka }) => {
                if let Some(polka) = polka.filter(|_| !mistake!("polka-in-precommit-ignored")) {
                    self.on_polka(from, polka);
                }
                self.on_vote(from, PRECOMMIT, vote);
            }
            Message::Polka(polka) => self.on_polka(from, polka),
            Message::Certificate(certificate) => self.on_certificate(certificate),
            Message::Forward { delivered, requests } => self.on_forward(from, delivered, requests),
            Message::OwnVotes(own) => self.on_own_votes(from, &own),
            Message::Proposed(vote) => self.on_proposed(from, &vote),
            Message::Shared(message) => Core::on_message(self, from, message),
        }
    }

    /// Returns the message if it counts now. One of a later height is kept for that height.
    fn admit(&mut self, from: ReplicaId, message: Message) -> Option<Message> {
        let Some(&Statement { epoch, sequence: height, .. }) = message.statement() else {
            return Some(message);
        };
        if epoch != self.core.epoch() {
            self.core.reject(from, Reject::EpochPast(epoch));
            return None;
        }
        if let Some((kind, vote)) = message.vote() {
            self.newest.note(from, kind, vote);
            self.heard(from);
        }
        if let Message::Certificate(certificate)
        | Message::Proposal(Proposal { previous: Some(certificate), .. }) = &message
            && self.halts_at_second(certificate)
        {
            return None;
        }
        let current = self.height.number;
        if height == current {
            self.core.due.propose = true;
            return Some(message);
        }
        if height < current {
            if !matches!(&message, Message::Proposal(late) if self.take_overtaken(&late.batch)) {
                self.core.reject(from, Reject::Known);
            }
            return None;
        }
        // A STATUS is up to a second old. A replica that caught up only that far would never reach a busy cluster.
        if height > current.plus(BODIES_AHEAD) {
            self.core.note_decided_at(from, height.minus(1));
        }
        if height > current.plus(HEIGHTS_AHEAD) {
            self.core.reject(from, Reject::Window);
        } else {
            if let Message::Proposal(Proposal { previous: Some(certificate), .. }) = &message
                && certificate.statement.sequence == current
            {
                reached!("a proposal brings the certificate of the height before");
                self.on_certificate(Arc::clone(certificate));
            }
            let batch_bytes = message.batch_bytes();
            self.core.buffer(from, message, batch_bytes);
        }
        None
    }

    /// Notes that a member votes, however late. Otherwise a slow one would never get its turn again.
    fn heard(&mut self, member: ReplicaId) {
        self.core.forget_unable(member);
        if self.absent.contains(&member)
            && !self.is_returning(member)
            && !mistake!("absent-for-ever")
        {
            reached!("an absent proposer is back");
            Arc::make_mut(&mut self.absent).remove(&member);
        }
    }

    fn on_proposal(&mut self, from: ReplicaId, proposal: Proposal) {
        let round = proposal.vote.statement.view;
        if let Some(known) = self.height.proposal(round).map(|known| known.vote) {
            self.compare_proposals(&known, &proposal.vote);
            // The others may have voted for the second one.
            self.take_batch(&proposal.batch);
            return self.core.reject(from, Reject::Known);
        }
        if round > self.round() && mistake!("later-proposal-dropped") {
            return;
        }
        if let Some(polka) = &proposal.polka {
            self.on_polka(from, Arc::clone(polka));
        }
        self.keep_proposal(from, proposal);
        self.show_proposal_to_all();
    }

    /// Keeps a proposal as that of the current round, or as its proposer's highest.
    pub(super) fn keep_proposal(&mut self, proposer: ReplicaId, proposal: Proposal) {
        let (height, round) = (&mut self.height, proposal.vote.statement.view);
        height.tally.insert(proposer, PROPOSAL, proposal.vote, height.round.number);
        height.offer_batch(&proposal.batch);
        if round == height.round.number {
            // Every replica times every block, or the share would adapt n times more slowly.
            let is_own = proposer == self.core.id && proposal.polka.is_none();
            // Another's proposal left at about the time when this replica began to wait for it.
            let left_ms = height.round.propose_ms.filter(|_| !is_own).unwrap_or(self.core.now_ms);
            self.core.queue.on_proposed(height.number, &proposal.batch, is_own, left_ms);
            height.round.proposal = Some(proposal.clone());
        }
        if height.proposals.get(&proposer).is_none_or(|known| known.vote.statement.view < round) {
            height.proposals.insert(proposer, proposal);
        }
    }

    fn on_vote(&mut self, from: ReplicaId, kind: u8, vote: Vote) {
        if self.height.tally.get(from, vote.statement.view, kind).is_none() {
            self.count(from, kind, vote);
            if kind == PREVOTE {
                self.show_proposal(from);
            }
        } else if self.contradicts(from, kind, &vote) {
            self.core.reject(from, Reject::Protocol("two votes in one step"));
        } else {
            self.core.reject(from, Reject::Known);
        }
    }

    /// Counts a prevote or precommit, which may complete a polka or the commit certificate.
    pub(super) fn count(&mut self, from: ReplicaId, kind: u8, vote: Vote) {
        let quorum = self.votes_needed(kind);
        let (height, statement) = (&mut self.height, vote.statement);
        height.tally.insert(from, kind, vote, height.round.number);
        if statement.is_nil() {
            return;
        }
        let Some(signatures) = height.tally.quorum_for(kind, &statement, quorum) else { return };
        if kind == PREVOTE {
            height.keep_polka(self.core.id, Arc::new(Polka { statement, prevotes: signatures }));
        } else {
            self.keep_certificate(Arc::new(CommitCertificate { statement, commits: signatures }));
        }
    }

    /// Takes a polka as a whole, whatever its signers sent here: a liar may have prevoted nil to this replica alone.
    fn on_polka(&mut self, from: ReplicaId, polka: Arc<Polka>) {
        self.examine(PREVOTE, &polka.statement, &polka.prevotes);
        self.height.keep_polka(from, polka);
    }

    fn on_certificate(&mut self, certificate: Arc<CommitCertificate>) {
        self.examine(PRECOMMIT, &certificate.statement, &certificate.commits);
        self.keep_certificate(certificate);
        self.core.due.propose = true;
    }

    fn keep_certificate(&mut self, certificate: Arc<CommitCertificate>) {
        if !self.halts_at_second(&certificate) {
            self.height.certificate.get_or_insert(certificate);
        }
    }

    /// Halts if this replica has the certificate of another batch at that height, and returns whether it did.
    pub(super) fn halts_at_second(&mut self, second: &CommitCertificate) -> bool {
        let Statement { sequence: height, digest, .. } = second.statement;
        let differs =
            self.certificate(height).is_some_and(|first| first.statement.digest != digest);
        if differs {
            self.core.halt(&format!("two batches decided at height {height}"));
        }
        differs
    }

    /// Compares the votes of a quorum with those that their signers sent here, and with this replica's journal.
    fn examine(&mut self, kind: u8, statement: &Statement, signatures: &[(ReplicaId, Signature)]) {
        if let Some(reason) = self.rollback_in(kind, statement, signatures) {
            return self.core.roll_back(reason);
        }
        self.newest.note_all(kind, statement, signatures);
        for &(signer, signature) in signatures {
            self.contradicts(signer, kind, &Vote { statement: *statement, signature });
        }
    }

    /// Whether the signer of this vote cast another one in the same step. If so, emits the evidence.
    fn contradicts(&mut self, signer: ReplicaId, kind: u8, vote: &Vote) -> bool {
        let known = self.height.tally.get(signer, vote.statement.view, kind);
        let Some(known) = known.filter(|known| known.statement != vote.statement) else {
            return false;
        };
        reached!("two votes in one step of a round");
        self.core.accuse(two_votes(signer, kind, known, vote));
        true
    }

    /// Shows this round's proposal to a replica that prevoted another batch. A lying proposer may send different
    /// batches to different replicas, so that none of them sees two.
    fn show_proposal(&mut self, to: ReplicaId) {
        let Some(proposal) = &self.height.round.proposal else { return };
        let Some(prevote) = self.height.tally.get(to, self.round(), PREVOTE) else { return };
        if !prevote.statement.is_nil() && prevote.statement != proposal.vote.statement {
            self.core.send(To::One(to), Message::Proposed(proposal.vote));
        }
    }

    /// Shows the proposal to the replicas that had prevoted another batch before it came.
    pub(super) fn show_proposal_to_all(&mut self) {
        let voters = self.height.tally.of_round(self.round(), PREVOTE).map(|(voter, _)| voter);
        for voter in voters.filter(|voter| *voter != self.core.id).collect::<Vec<_>>() {
            self.show_proposal(voter);
        }
    }

    /// Takes a proposal that a peer shows. Its height may have ended here.
    fn on_proposed(&mut self, from: ReplicaId, vote: &Vote) {
        let Statement { epoch, view: round, sequence: height, .. } = vote.statement;
        let known = if height == self.height.number {
            self.height.proposal(round).map(|proposal| proposal.vote)
        } else {
            self.decisions.get(&height).and_then(|decision| decision.proposal)
        };
        match known.filter(|it| (it.statement.epoch, it.statement.view) == (epoch, round)) {
            Some(known) => self.compare_proposals(&known, vote),
            None => self.core.reject(from, Reject::Known),
        }
    }

    /// Proves that a proposer signed two batches for one round, if it did, and shows both to all replicas.
    fn compare_proposals(&mut self, known: &Vote, vote: &Vote) {
        if known.statement == vote.statement {
            return;
        }
        reached!("two proposals in one round");
        let culprit = proposer(&self.core.membership, vote.statement.sequence, vote.statement.view);
        if self.core.accuse(two_votes(culprit, PROPOSAL, known, vote)) {
            for shown in [known, vote] {
                self.core.send(To::Others, Message::Proposed(*shown));
            }
        }
    }
}
