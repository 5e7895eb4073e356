//! One signature: no correct replica signs two digests for one (epoch, view, sequence, type), nor two VIEW-CHANGEs,
//! NEW-VIEWs or CHECKPOINTs for one view or height, across all its restarts (OSDI'99 §4.2: a PRE-PREPARE is accepted
//! only if no other with the same view and sequence was).
//!
//! It signs only with the key that a voter has in that epoch.
//!
//! A replica that knows that it lost its journal signs nothing but its Rejoin and echoes until the epoch that this begins. A
//! replica whose disk was replaced by an old copy unnoticed counts among the f until then, and is not judged. One
//! whose ledger was wrong may replace its CHECKPOINTs after a rebuild or a state transfer, and nothing else.

use super::{Check, Fact, Roles};
use crate::engine::signatures::SignedSlot;
use conclave_crypto::digest::Digest;
use conclave_protocol::kind;
use conclave_protocol::types::Epoch;
use std::collections::BTreeMap;

/// (replica, epoch, view, sequence, kind).
type SignedSlotKey = (u16, u64, u64, u64, u8);

/// The digests that each replica signed, by slot.
#[derive(Default)]
pub(super) struct OneSignature {
    signed: BTreeMap<SignedSlotKey, Digest>,
}

impl Check for OneSignature {
    fn name(&self) -> &'static str {
        "one signature for one slot"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        if let Fact::Rebuilt { replica } = fact {
            self.signed
                .retain(|(signer, .., signed), _| signer != replica || *signed != kind::CHECKPOINT);
        }
        let (replica, key, signed) = match fact {
            Fact::Signed { replica, key, signed } => (replica, key, signed),
            // A liar can hide how far the views had come.
            Fact::Echoed { replica, key, signed, .. } if roles.traitors.is_empty() => {
                (replica, key, signed)
            }
            _ => return Ok(()),
        };
        if !roles.is_correct(*replica) {
            return Ok(());
        }
        let SignedSlot { epoch, view, sequence, kind, digest } = *signed;
        if roles.epochs.voters(Epoch(epoch)).members().iter().all(|voter| voter.key != *key) {
            return Err(format!(
                "r{replica} signs kind {kind} in epoch {epoch}, where its key has no vote"
            ));
        }
        if kind == kind::CHECKPOINT && roles.damaged.contains(replica) {
            return Ok(());
        }
        let slot = (*replica, epoch, view, sequence, kind);
        if *self.signed.entry(slot).or_insert(digest) != digest {
            return Err(format!(
                "r{replica} signed twice, kind {kind} in epoch {epoch} view {view} at {sequence}"
            ));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::roles;
    use super::*;

    #[test]
    fn a_second_digest_for_one_slot_is_refused() {
        let roles = roles(4, &[3]);
        let mut check = OneSignature::default();
        let signed = |replica, view, byte| {
            let digest = Digest::from_bytes([byte; 32]);
            let signed = SignedSlot { epoch: 0, view, sequence: 1, kind: 3, digest };
            Fact::Signed { replica, key: crate::keys::replica(replica).public(), signed }
        };
        assert!(check.see(&signed(0, 0, 1), &roles).is_ok());
        assert!(check.see(&signed(0, 0, 1), &roles).is_ok());
        assert!(check.see(&signed(0, 1, 2), &roles).is_ok());
        assert!(check.see(&signed(1, 0, 2), &roles).is_ok());
        assert!(check.see(&signed(3, 0, 1), &roles).is_ok());
        assert!(check.see(&signed(3, 0, 2), &roles).is_ok());
        assert!(check.see(&signed(0, 0, 2), &roles).is_err());
    }
}
