//! Encodings: earlier releases never meet a change that they cannot decode, unless their operators were left behind.
//!
//! A replica votes for a switch only if that will take effect, and neither votes for nor journals one without its
//! operator's consent. It votes for a change of members only after the switch.

use super::switches::is_complete;
use super::{Check, Fact, Roles};
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signature;
use conclave_protocol::message::BatchChange;
use conclave_protocol::types::Epoch;
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::{kind, wire};
use std::collections::{BTreeMap, BTreeSet};

/// The consents, and the changes that were proposed.
#[derive(Default)]
pub(super) struct Encodings {
    /// The highest version to which each replica has consented.
    consented: BTreeMap<u16, ClusterVersion>,
    /// The signature of each consent, by which a switch is recognized in any record.
    signatures: Vec<Signature>,
    /// The changes by the digests of their batches.
    proposed: BTreeMap<Digest, BatchChange>,
    /// The changes for which a correct replica has sent COMMIT. They may be decided, and a replica prepares a decided
    /// batch by its digest, without knowing that it is a switch.
    committed: BTreeSet<Digest>,
}

impl Check for Encodings {
    fn name(&self) -> &'static str {
        "earlier releases can follow"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Consented { replica, version, signature, .. } => {
                let known = self.consented.entry(replica).or_insert(version);
                *known = version.max(*known);
                if !self.signatures.contains(&signature) {
                    self.signatures.push(signature);
                }
            }
            Fact::Proposed { batch } => {
                self.proposed.extend(batch.change.clone().map(|change| (batch.digest(), change)));
            }
            Fact::Journals { replica, write }
                if roles.is_correct(replica)
                    && write.records.iter().any(|it| self.is_unconsented(replica, &it.bytes)) =>
            {
                return Err(format!("r{replica} journals a switch without its operator's consent"));
            }
            Fact::Signed { replica, signed, .. }
                if roles.is_correct(replica) && signed.kind == kind::PREPARE =>
            {
                let judged = self.vote(replica, Epoch(signed.epoch), &signed.digest, roles);
                return judged.map_err(|what| format!("r{replica} votes for a change: {what}"));
            }
            Fact::Signed { replica, signed, .. }
                if roles.is_correct(replica)
                    && signed.kind == kind::COMMIT
                    && self.proposed.contains_key(&signed.digest) =>
            {
                self.committed.insert(signed.digest);
            }
            _ => {}
        }
        Ok(())
    }
}

impl Encodings {
    /// Whether this record holds a switch to which the replica's operator has not consented.
    fn is_unconsented(&self, replica: u16, record: &[u8]) -> bool {
        let holds = |bytes: &[u8]| record.windows(bytes.len()).any(|it| it == bytes);
        let Some(consented) = self.consented.get(&replica) else {
            return self.signatures.iter().any(|signature| holds(signature.as_bytes()));
        };
        self.proposed.values().any(|change| {
            matches!(change, BatchChange::Version(it) if it.version > *consented && holds(&wire::encode(it)))
        })
    }

    fn vote(
        &self,
        replica: u16,
        epoch: Epoch,
        batch: &Digest,
        roles: &Roles,
    ) -> Result<(), String> {
        match self.proposed.get(batch) {
            Some(BatchChange::Version(switch))
                if self.consented.get(&replica) < Some(&switch.version)
                    && !self.committed.contains(batch) =>
            {
                Err("its operator has not consented".to_owned())
            }
            Some(BatchChange::Version(switch)) => is_complete(switch, epoch, roles),
            Some(BatchChange::Configure(_)) if !roles.epochs.is_governed(epoch) => {
                Err("the cluster has not switched".to_owned())
            }
            Some(BatchChange::Configure(_) | BatchChange::Rejoin(_)) | None => Ok(()),
        }
    }
}
