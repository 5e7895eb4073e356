//! Acknowledged means attested: every answer that a client accepts carries f+1 valid attestations of distinct members
//! over one header, and a Merkle path from the request and the result to it (OSDI'99 §4.1: f+1 replies with valid
//! signatures from different replicas). Only after the members have changed may it have none, on the word of the present
//! voters. The check of durability compares its block with the ledgers.

use super::{Check, Fact, Roles};
use conclave_crypto::signature::{Signature, Signed};
use conclave_protocol::message::{Attestation, BlockHeader, result_leaf};
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeSet;

/// Judges each answer by itself.
#[derive(Default)]
pub(super) struct Acknowledged;

/// Counts the voters of a header's epoch that have attested it.
pub(crate) fn attesters(
    header: &BlockHeader,
    attestations: &[(ReplicaId, Signature)],
    roles: &Roles,
) -> usize {
    let (epoch, height, members) = (header.epoch, header.height, roles.epochs.voters(header.epoch));
    let has_signed = |&&(replica, signature): &&(ReplicaId, Signature)| {
        let value = Attestation { epoch, height, header: header.hash(), replica };
        let signed = Signed { value, signature };
        members.key(replica).is_some_and(|key| signed.verify(key, &header.cluster).is_ok())
    };
    attestations.iter().filter(has_signed).map(|(id, _)| *id).collect::<BTreeSet<_>>().len()
}

impl Check for Acknowledged {
    fn name(&self) -> &'static str {
        "acknowledged means f+1 attestations"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let Fact::Answered { client, completion, is_signed, .. } = fact else { return Ok(()) };
        let proof = &completion.proof;
        let header = &proof.block.header;
        let members = roles.epochs.voters(header.epoch);
        let f_plus_one = roles.epochs.f(header.epoch) + 1;
        let found = attesters(header, &proof.block.attestations, roles);
        let is_confirmed = !proof.is_attested() && members != roles.epochs.newest();
        if *is_signed && found < f_plus_one && !is_confirmed {
            return Err(format!("c{client} believes {found} attestations of {}", header.height));
        }
        let leaf = result_leaf(&proof.request.digest(), &proof.result);
        if proof.path.root_of(leaf) != Ok(header.results_root) {
            return Err(format!("c{client} believes a result that block {} lacks", header.height));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{answered, block, completion, roles};
    use super::*;

    #[test]
    fn too_few_or_false_attestations_and_foreign_results_are_refused() {
        let good = completion(&block(1, &[(0, 1)]), 0);
        fn see(
            completion: &conclave_client_core::client_session::Completion,
        ) -> Result<(), String> {
            Acknowledged.see(&answered(0, completion), &roles(4, &[]))
        }
        assert!(see(&good).is_ok());
        let mut few = good.clone();
        let mut proven = (*few.proof.block).clone();
        proven.attestations.truncate(1);
        few.proof.block = proven.clone().into();
        assert!(see(&few).is_err());
        proven.attestations.push(proven.attestations[0]);
        few.proof.block = proven.clone().into();
        assert!(see(&few).is_err());
        let mut foreign = good;
        foreign.proof.result.push(0);
        assert!(see(&foreign).is_err());
    }
}
