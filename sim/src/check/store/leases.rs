//! Leases end by the votes of f+1 present voters for their last renewal, and no correct replica votes early.

use super::{Broken, LEASES_LAST, RESULTS, Reference, Roles, TOKENS};
use crate::engine::AnyMessage;
use conclave_crypto::reached;
use conclave_engines::pbft::message::Message;
use conclave_protocol::kv::call::{KeyRange, LeaseId, LeaseResponse, Reply, Response, Revision};
use conclave_protocol::kv::lease_vote::Vote;
use conclave_protocol::message::{BlockHeader, SignedRequest};
use conclave_protocol::tagged;
use conclave_protocol::types::{Epoch, ReplicaId, RequestPosition};

impl Reference {
    /// Whether there is a lease that has to end within the run.
    #[must_use]
    pub(crate) fn has_leases(&self) -> bool {
        self.model.leases.values().any(|lease| lease.ttl_s < 60)
    }

    /// The leases that exist.
    pub(crate) fn leases(&self) -> impl Iterator<Item = LeaseId> {
        self.model.leases.keys().copied()
    }

    /// The request that last renewed or granted a lease.
    pub(crate) fn renewal(&self, lease: LeaseId) -> Option<RequestPosition> {
        self.model.leases.get(&lease).map(|it| it.renewal)
    }

    /// The create revision of a key, if it was the oldest under `prefix` at this revision.
    #[must_use]
    pub fn token_of(&self, (prefix, key): (&[u8], &[u8]), revision: Revision) -> Option<Revision> {
        let claims = self.model.at(revision, &KeyRange::prefix(prefix));
        let oldest = claims.iter().min_by_key(|entry| entry.create_revision);
        oldest.filter(|entry| entry.key == key).map(|entry| entry.create_revision)
    }

    /// Judges the token that a receipt proves for the key of a lock, after a call that left the store at `revision`.
    ///
    /// # Errors
    /// Unless it is [`Self::token_of`] that key.
    pub(crate) fn judge_token(
        &self,
        claim: (&[u8], &[u8]),
        revision: Revision,
        token: Option<Revision>,
    ) -> Result<(), Broken> {
        let expected = self.token_of(claim, revision);
        if token == expected {
            return Ok(());
        }
        Err((TOKENS, format!("a receipt of revision {revision} proves {token:?} for {expected:?}")))
    }

    pub(super) fn vote(
        &mut self,
        request: &SignedRequest,
        result: &[u8],
        header: &BlockHeader,
        roles: &Roles,
        now: u64,
    ) -> Result<(), Broken> {
        let (voters, height) = (roles.epochs.voters(header.epoch), header.height);
        let voter = voters.members().iter().find(|voter| voter.key == request.key().client);
        // A client's vote is refused as a malformed transaction.
        if self.rights(request, roles).is_some() && tagged::split(result).is_none() {
            return Ok(());
        }
        let vote = request.operations().and_then(Vote::decode);
        let vote = vote.filter(|vote| vote.voters == header.membership);
        let mut ended = Vec::new();
        if let (Some(voter), Some(vote)) = (voter, vote) {
            for (id, renewal) in vote.leases {
                let lease = self.model.leases.get_mut(&id).filter(|it| it.renewal == renewal);
                let (Some(lease), ReplicaId(voter)) = (lease, voter.id) else { continue };
                if roles.is_correct(voter) && now < lease.sent + lease.ttl_s * 1_000_000 {
                    let after_ms = (now - lease.sent) / 1000;
                    let what = format!("r{voter} votes to end lease {id} after {after_ms} ms");
                    return Err((LEASES_LAST, what));
                }
                lease.votes.insert(voter);
                let faulty =
                    if voters.faults().replicas_may_lie() { voters.sizes().f() } else { 0 };
                if lease.votes.len() > faulty {
                    reached!("votes end a lease");
                    self.model.end(id);
                    ended.push(id);
                }
            }
        }
        let response = Response::Lease(LeaseResponse::Ended(ended));
        let expected = Reply { revision: self.model.revision, response };
        match Reply::decode(result) {
            Ok(Ok(reply)) if reply == expected => Ok(()),
            found => {
                Err((RESULTS, format!("block {height} gives a vote {found:?} for {expected:?}")))
            }
        }
    }

    /// Drops all votes if the voters of this epoch are others than those of the one before.
    pub(super) fn follow_voters(&mut self, epoch: Epoch, roles: &Roles) {
        let voters = roles.epochs.voters(epoch).digest();
        if self.voters.replace(voters) != Some(voters) {
            self.model.leases.values_mut().for_each(|lease| lease.votes.clear());
        }
    }

    /// Refuses a new primary's proposal of its own vote: the renewals that its predecessor held up have to come first.
    /// Only calm runs are judged, since liars and slow links can bring an old vote back.
    pub(super) fn judge_proposal(
        &self,
        replica: u16,
        message: AnyMessage<'_>,
        roles: &Roles,
        now: u64,
    ) -> Result<(), Broken> {
        let AnyMessage::Pbft(Message::PrePrepare(proposal)) = message else { return Ok(()) };
        let statement = proposal.vote.statement;
        let is_new = self.views.get(&replica).is_some_and(|(view, since)| {
            *view == (statement.epoch, statement.view.0)
                && now < since + roles.genesis.limits.view_change_timeout_ms * 1000 / 2
        });
        let voters = roles.epochs.voters(statement.epoch).members();
        let key = voters.iter().find(|voter| voter.id.0 == replica).map(|voter| voter.key);
        let mut requests = proposal.batch.requests.iter();
        if self.is_calm
            && is_new
            && requests.any(|it| Some(it.key().client) == key && it.has_tag(tagged::LEASES))
        {
            return Err((LEASES_LAST, format!("r{replica} votes as soon as it leads")));
        }
        Ok(())
    }
}
