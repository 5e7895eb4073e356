//! Weighs the headers that replicas name for one height, for a client that browses the ledger.
//!
//! The block may be of any age, so its epoch's signatures are not enough: after four voters have grown to seven, two
//! liars are within the limit and still f+1 of the first four. A header is therefore [`Mark::Proven`] only if f+1 of
//! the present voters name it too, and only a header that they name can show that another replica lies.

use conclave_crypto::mistake;
use conclave_crypto::signature::Signature;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::membership::Member;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::proven_header::{ProvenHeader, Signers};
use conclave_protocol::types::ReplicaId;
use std::fmt;

/// How certain a fact is, from the least certain to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mark {
    /// It is one replica's word. Where replicas are trusted not to lie, every fact is.
    Reported,
    /// f+1 of the present voters say the same.
    Agreed,
    /// They do, and this client also checked the signatures of the members at the time. Or it followed hashes from a
    /// checkpoint of the present voters.
    Proven,
}

impl fmt::Display for Mark {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Reported => "reported",
            Self::Agreed => "agreed",
            Self::Proven => "proven",
        })
    }
}

/// A header, and how certain it is.
#[derive(Clone, Debug)]
pub struct MarkedHeader {
    /// The header.
    pub header: BlockHeader,
    /// Its mark.
    pub mark: Mark,
    /// Exactly f+1 attestations in id order if the members of its time have signed it.
    pub attestations: Vec<(ReplicaId, Signature)>,
}

impl MarkedHeader {
    /// A header that a checkpoint of the present voters proves.
    #[must_use]
    pub fn of(proven: &ProvenHeader) -> Self {
        Self { header: proven.header().clone(), mark: Mark::Proven, attestations: Vec::new() }
    }
}

/// The headers that replicas have named for one height.
///
/// Memory: at most one header for each replica that was asked.
#[derive(Debug, Default)]
pub struct HeaderClaims {
    claims: Vec<HeaderClaim>,
}

/// The replicas that name one header.
#[derive(Debug)]
struct HeaderClaim {
    header: BlockHeader,
    by: Vec<Member>,
    /// `None` if the header does not fit the proven changes of members.
    signers: Option<Signers>,
}

impl HeaderClaims {
    /// Counts the header that came on the connection to this replica. Only a replica's first header counts.
    pub fn count(
        &mut self,
        chain: &EpochChain,
        replica: &Member,
        header: BlockHeader,
        signature: Signature,
    ) {
        if self.claims.iter().flat_map(|claim| &claim.by).any(|other| other.id == replica.id) {
            return;
        }
        let at = self.claims.iter().position(|claim| claim.header == header).unwrap_or_else(|| {
            let signers = chain.signers(&header).ok();
            self.claims.push(HeaderClaim { header, by: Vec::new(), signers });
            self.claims.len() - 1
        });
        let claim = &mut self.claims[at];
        claim.by.push(replica.clone());
        let voters = chain.members();
        let Some(signers) = claim.signers.as_mut().filter(|_| voters.faults().replicas_may_lie())
        else {
            return;
        };
        // A correct replica sends no signature for a block from before its key.
        let _ = signers.attest(replica.id, signature);
        if voters.contains(replica) || mistake!("former-key-confirms") {
            signers.confirm(replica.id);
        }
    }

    /// The most certain header, and of equally certain ones the first. A header that does not fit the proven changes of
    /// members, or that lacks the word of an own replica, is not even reported.
    #[must_use]
    pub fn best(&self) -> Option<MarkedHeader> {
        let (claim, signers) = self.best_claim()?;
        let (header, mark) = (claim.header.clone(), mark_of(signers));
        Some(MarkedHeader { header, mark, attestations: signers.attestations() })
    }

    /// The replicas that named another header than the one that the present voters agree on.
    pub fn liars(&self) -> impl Iterator<Item = &Member> {
        let agreed = self.best_claim().filter(|(_, signers)| mark_of(signers) > Mark::Reported);
        let is_false =
            move |it: &&HeaderClaim| agreed.is_some_and(|(best, _)| best.header != it.header);
        self.claims.iter().filter(is_false).flat_map(|claim| &claim.by)
    }

    fn best_claim(&self) -> Option<(&HeaderClaim, &Signers)> {
        let fitting = self.claims.iter().filter_map(|it| Some((it, it.signers.as_ref()?)));
        fitting
            .filter(|(_, signers)| signers.has_own_word())
            .rev()
            .max_by_key(|(_, signers)| mark_of(signers))
    }
}

fn mark_of(signers: &Signers) -> Mark {
    match (signers.confirmed(), signers.attested()) {
        (Some(_), Some(_)) => Mark::Proven,
        (None, Some(_)) if mistake!("browser-trusts-former-members") => Mark::Proven,
        (Some(_), None) => Mark::Agreed,
        (None, _) => Mark::Reported,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::fixture::growing::{ROOT, attestation, early, grown, member};

    /// Lets these replicas name and sign a header.
    fn name(claims: &mut HeaderClaims, header: &BlockHeader, replicas: &[u16]) {
        for id in replicas {
            claims.count(&grown(), &member(*id), header.clone(), attestation(header, *id));
        }
    }

    fn verdict(claims: &HeaderClaims) -> (Option<(BlockHeader, Mark)>, Vec<u16>) {
        let best = claims.best().map(|best| (best.header, best.mark));
        (best, claims.liars().map(|liar| liar.id.0).collect())
    }

    #[test]
    fn two_liars_of_seven_cannot_prove_a_block_as_two_of_the_first_four() {
        let (truth, mut claims) = (early(30, 300), HeaderClaims::default());
        let forged = BlockHeader { results_root: ROOT, ..truth.clone() };
        name(&mut claims, &forged, &[0, 1, 1]);
        name(&mut claims, &truth, &[4, 5, 0]);
        assert_eq!(verdict(&claims), (Some((forged, Mark::Reported)), vec![]));
        name(&mut claims, &truth, &[2]);
        assert_eq!(verdict(&claims), (Some((truth.clone(), Mark::Agreed)), vec![0, 1]));
        name(&mut claims, &truth, &[3]);
        assert_eq!(verdict(&claims), (Some((truth, Mark::Proven)), vec![0, 1]));
    }

    #[test]
    fn a_block_that_the_first_four_sign_after_their_epoch_is_not_even_reported() {
        let mut claims = HeaderClaims::default();
        name(&mut claims, &early(60, 400), &[0, 1]);
        assert_eq!(verdict(&claims), (None, vec![]));
    }

    #[test]
    fn an_observer_or_another_key_of_a_voter_does_not_complete_the_liars_number() {
        let (forged, mut claims) = (early(30, 300), HeaderClaims::default());
        name(&mut claims, &forged, &[0, 1, 7]);
        let former_key = Member { id: ReplicaId(2), ..member(8) };
        claims.count(&grown(), &former_key, forged.clone(), attestation(&forged, 8));
        assert_eq!(verdict(&claims), (Some((forged, Mark::Reported)), vec![]));
    }
}
