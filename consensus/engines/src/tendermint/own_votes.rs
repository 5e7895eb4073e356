//! Tendermint's part in finding a journal that is an old copy.
//!
//! The position is durable before any vote that it accounts for. So a vote of this replica beyond the position and its
//! reservation proves a rollback. An earlier vote proves nothing, since the journal holds only the last round.

use super::Tendermint;
use super::message::{Message, OwnVotes, PRECOMMIT, PROPOSAL};
use crate::byzantine::Core;
use crate::engine::Reject;
use conclave_crypto::mistake;
use conclave_crypto::signature::Signature;
use conclave_protocol::statements::certificate::{Statement, Vote};
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The newest vote of each member and kind in this epoch, also after its height has ended.
#[derive(Default)]
pub(super) struct NewestVotes(BTreeMap<(ReplicaId, u8), Vote>);

impl NewestVotes {
    pub(super) fn note(&mut self, signer: ReplicaId, kind: u8, vote: &Vote) {
        let order = |vote: &Vote| (vote.statement.sequence, vote.statement.view);
        let known = self.0.entry((signer, kind)).or_insert(*vote);
        if order(known) < order(vote) {
            *known = *vote;
        }
    }

    /// Notes the votes of a polka or certificate.
    pub(super) fn note_all(
        &mut self,
        kind: u8,
        statement: &Statement,
        signatures: &[(ReplicaId, Signature)],
    ) {
        for &(signer, signature) in signatures {
            self.note(signer, kind, &Vote { statement: *statement, signature });
        }
    }
}

impl Tendermint {
    /// The reply to a peer that asks for its own votes.
    pub(super) fn votes_of(&self, peer: ReplicaId, token: u64) -> Message {
        let known = self.newest.0.range((peer, PROPOSAL)..=(peer, PRECOMMIT));
        let votes = known.map(|((_, kind), vote)| (*kind, *vote)).collect();
        let checkpoint = self.core.newest_checkpoint_of(peer);
        Message::OwnVotes(Arc::new(OwnVotes { token, votes, checkpoint }))
    }

    pub(super) fn on_own_votes(&mut self, from: ReplicaId, own: &OwnVotes) {
        let judge = |engine: &Self| engine.rollback_in_own(&own.votes);
        Core::on_own_votes(self, from, own.token, own.checkpoint.as_ref(), judge);
    }

    fn rollback_in_own(&self, votes: &[(u8, Vote)]) -> Result<Option<String>, Reject> {
        let forgotten =
            votes.iter().find(|(kind, vote)| self.has_forgotten(*kind, &vote.statement));
        let Some((kind, vote)) = forgotten else { return Ok(None) };
        self.core.verify_own(*kind, vote)?;
        Ok(Some(format!("a peer holds our vote of {}, our journal not", vote.statement)))
    }

    /// Finds among the votes of a quorum one of this replica for which its journal does not account.
    pub(super) fn rollback_in(
        &self,
        kind: u8,
        statement: &Statement,
        signatures: &[(ReplicaId, Signature)],
    ) -> Option<String> {
        let core = &self.core;
        let is_own = core.is_voter() && signatures.iter().any(|(signer, _)| *signer == core.id);
        (is_own && !core.rejoining() && self.has_forgotten(kind, statement))
            .then(|| format!("a certificate holds our vote of {statement}, our journal not"))
    }

    fn has_forgotten(&self, kind: u8, statement: &Statement) -> bool {
        if mistake!("earlier-vote-proves-rollback") && statement.sequence < self.position.height {
            return true;
        }
        !self.position.accounts_for(kind, statement) && !mistake!("vote-beyond-position-ignored")
    }
}
