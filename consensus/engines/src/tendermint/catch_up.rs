//! The substitute for the paper's gossip: missing batches are fetched, and a stalled peer is sent what it lacks.

use super::Tendermint;
use super::message::{Message, PREVOTE};
use crate::byzantine::Laggard;
use crate::engine::To;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signature;
use conclave_crypto::{mistake, reached};
use conclave_protocol::message::Batch;
use conclave_protocol::size::slow_link_ms;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

impl Tendermint {
    /// Asks for the batches that a certificate or a polka names, one peer at a time.
    pub(super) fn fetch_missing(&mut self) {
        let missing = self.missing_batches();
        self.fetches.retain(|name, _| missing.contains_key(name));
        for (name, holders) in missing {
            self.core.fetch_batch(name, &holders, None, self.fetches.entry(name).or_default());
        }
    }

    /// The missing batches, each with the replicas that should have it. Of the earlier decisions only two hold anything
    /// up: the first one the ledger, and the last one this height.
    fn missing_batches(&self) -> BTreeMap<(Sequence, Digest), BTreeSet<ReplicaId>> {
        let signers = |votes: &[(ReplicaId, Signature)]| -> BTreeSet<ReplicaId> {
            votes.iter().map(|(signer, _)| *signer).collect()
        };
        let undelivered = self.decisions.range(self.core.delivered.next()..);
        let mut lacking =
            undelivered.filter(|(_, it)| it.batch.is_none()).map(|(_, it)| &it.certificate);
        let current = self.height.certificate.as_ref();
        let current = current.filter(|it| self.height.batch(&it.statement.digest).is_none());
        let mut missing: BTreeMap<_, BTreeSet<ReplicaId>> = BTreeMap::new();
        for certificate in [lacking.next(), lacking.next_back(), current].into_iter().flatten() {
            let name = (certificate.statement.sequence, certificate.statement.digest);
            missing.insert(name, signers(&certificate.commits));
        }
        if self.height.certificate.is_none() && !mistake!("batch-of-polka-not-fetched") {
            for (sender, polka) in self.height.polkas_without_batch() {
                let holders =
                    if sender == self.core.id { signers(&polka.prevotes) } else { [sender].into() };
                missing
                    .entry((self.height.number, polka.statement.digest))
                    .or_default()
                    .extend(holders);
            }
        }
        missing
    }

    /// Takes a batch of the current height that came outside a proposal that is kept. Returns whether it was missing.
    pub(super) fn take_batch(&mut self, batch: &Arc<Batch>) -> bool {
        let certificate = self.height.certificate.clone();
        match certificate.filter(|it| it.statement.digest == batch.digest()) {
            Some(certificate) if self.core.in_window(self.height.number) => {
                self.decide(certificate, Arc::clone(batch));
                true
            }
            Some(_) | None => self.height.offer_batch(batch),
        }
    }

    /// Sends a stalled peer the certificates that it may lack, and this replica's newest messages.
    pub(super) fn help_stalled(&mut self, peer: &Laggard<'_>) {
        let to = To::One(peer.id);
        // If its ledger is behind, the peer may be at any height from this one on.
        let next = peer.report.decided.max(peer.report.stable).next();
        for height in BTreeSet::from([next, self.decided_through().max(next)]) {
            if let Some(certificate) = self.certificate(height)
                && !mistake!("certificate-not-passed-on")
            {
                reached!("a stalled peer is sent a certificate");
                self.core.send(to, Message::Certificate(certificate));
            }
        }
        if next > self.height.number || !self.core.can_sign() || mistake!("votes-not-sent-again") {
            return;
        }
        self.resend_proposal(peer);
        let polka = self.height.valid.iter().map(|valid| Message::Polka(Arc::clone(&valid.polka)));
        let votes = self.height.tally.newest(self.core.id);
        let votes = votes.map(|(kind, vote)| self.vote_message(kind, *vote));
        for message in polka.chain(votes).collect::<Vec<_>>() {
            self.core.send(to, message);
        }
    }

    /// Sends this replica's proposal again to a voter that has not prevoted. A peer that has just entered the epoch has refused
    /// the first copy.
    fn resend_proposal(&mut self, peer: &Laggard<'_>) {
        let (core, round) = (&mut self.core, &mut self.height.round);
        let Some((proposed_ms, proposal)) = round.proposed_ms.zip(round.proposal.as_ref()) else {
            return;
        };
        let bytes = proposal.batch.bytes().len();
        let sent_ms = round.resent_ms.get(&peer.id).copied().unwrap_or(proposed_ms);
        let is_due = core.now_ms >= sent_ms + core.base_timeout_ms() / 4 + slow_link_ms(bytes);
        if (is_due || peer.arrives)
            && core.membership.contains(peer.id)
            && self.height.tally.get(peer.id, round.number, PREVOTE).is_none()
            && core.may_serve(peer.id, bytes)
        {
            reached!("a proposal is sent again");
            round.resent_ms.insert(peer.id, core.now_ms);
            core.send(To::One(peer.id), Message::Proposal(proposal.clone()));
        }
    }
}
