//! Receipts: a receipt verifies with the genesis alone, in the epoch of its block and after every later one, and a
//! changed receipt does not verify.

use super::{Check, Fact, Roles};
use crate::forgery::former_members;
use crate::forgery::receipt_tamperer::tampered;
use conclave_protocol::receipt::Receipt;
use conclave_protocol::types::Epoch;
use std::collections::BTreeMap;

/// Receipts kept, one for each epoch; a simulation begins few.
const KEPT_MAX: usize = 16;

/// The first receipt of each epoch.
#[derive(Default)]
pub(super) struct Receipts {
    kept: BTreeMap<Epoch, Receipt>,
}

impl Receipts {
    fn verify(receipt: &Receipt, roles: &Roles) -> Result<(), String> {
        let epoch = receipt.header.epoch;
        let verified = receipt.verify(&roles.genesis, &[]);
        verified.map(|_| ()).map_err(|error| format!("a receipt of epoch {epoch}: {error}"))
    }

    /// Whether a changed receipt verifies, though no client got it.
    fn is_believed(&self, changed: &Receipt, roles: &Roles) -> bool {
        let given = self.kept.values().any(|receipt| receipt == changed);
        !given && changed.verify(&roles.genesis, &[]).is_ok()
    }
}

impl Check for Receipts {
    fn name(&self) -> &'static str {
        "receipts"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let Fact::Answered { completion, links, is_signed: true, .. } = fact else { return Ok(()) };
        let epoch = completion.proof.block.header.epoch;
        if !completion.proof.is_attested()
            || self.kept.contains_key(&epoch)
            || self.kept.len() >= KEPT_MAX
        {
            return Ok(());
        }
        let receipt = Receipt::new(&completion.proof, links);
        Self::verify(&receipt, roles)?;
        self.kept.insert(epoch, receipt);
        Ok(())
    }

    fn end(&mut self, roles: &Roles) -> Result<(), String> {
        self.kept.values().try_for_each(|receipt| Self::verify(receipt, roles))?;
        if let Some(pin) = self.kept.values().rfind(|receipt| !receipt.epochs.is_empty()) {
            let forged = former_members::receipt_above(&roles.genesis, pin);
            if forged.verify_against(&roles.genesis, std::slice::from_ref(pin)).is_ok() {
                return Err(
                    "a receipt without the changes of members below its pin is believed".to_owned()
                );
            }
        }
        let receipts = self.kept.values();
        let pair = receipts.clone().next().zip(receipts.last());
        let changed = pair.map_or(Vec::new(), |(good, other)| tampered(good, other));
        match changed.iter().find(|(_, bad)| self.is_believed(bad, roles)) {
            None => Ok(()),
            Some((name, _)) => Err(format!("a receipt with {name} is believed")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{answered, block, completion, roles};
    use super::*;

    #[test]
    fn a_receipt_that_does_not_verify_is_refused() {
        let roles = roles(4, &[]);
        let good = completion(&block(1, &[(0, 1)]), 0);
        let mut check = Receipts::default();
        assert!(check.see(&answered(0, &good), &roles).is_ok());
        assert!(check.end(&roles).is_ok());
        let mut bad = good;
        let mut proven = (*bad.proof.block).clone();
        proven.attestations.reverse();
        bad.proof.block = proven.into();
        assert!(Receipts::default().see(&answered(0, &bad), &roles).is_err());
    }
}
