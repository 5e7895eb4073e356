//! A client's own voters: it accepts a result only if one of them confirms it.
//!
//! f+1 equal replies include a correct one only while at most f replicas lie. A client that also demands the reply of its own
//! organization's replica cannot be deceived by any number of others. The demand only adds to the usual counts, so it costs
//! nothing in safety if that replica is the faulty one.

use super::membership::Member;
use super::types::ReplicaId;
use conclave_crypto::keys::PublicKey;
use std::sync::Arc;

/// A client's own replicas among one set of voters. By default the client demands none.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnVoters(Option<Arc<[ReplicaId]>>);

impl OwnVoters {
    /// The voters that have one of these keys. Without keys nothing is demanded; if no voter has one, the demand cannot be met.
    #[must_use]
    pub fn among(voters: &[Member], keys: &[PublicKey]) -> Self {
        let own = voters.iter().filter(|it| keys.contains(&it.key)).map(|it| it.id);
        Self((!keys.is_empty()).then(|| own.collect()))
    }

    /// Whether the client demands the word of one of them.
    #[must_use]
    pub fn are_demanded(&self) -> bool {
        self.0.is_some()
    }

    /// Their ids, in order.
    #[must_use]
    pub fn ids(&self) -> &[ReplicaId] {
        self.0.as_deref().unwrap_or_default()
    }

    /// Whether this voter is one of them.
    #[must_use]
    pub fn contains(&self, voter: ReplicaId) -> bool {
        self.ids().contains(&voter)
    }

    /// Whether these voters meet the demand, if there is one.
    pub fn are_met_by(&self, voters: impl IntoIterator<Item = ReplicaId>) -> bool {
        !self.are_demanded() || voters.into_iter().any(|voter| self.contains(voter))
    }
}
