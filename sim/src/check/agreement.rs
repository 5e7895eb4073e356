//! Agreement: no two correct replicas have different blocks at one height (OSDI'99 §3, safety).
//!
//! A replica whose ledger a fault of the disk changed unnoticed is not judged until certified state is in place again:
//! it follows the protocol on a state that nobody agreed on.

use super::{Check, Fact, Roles};
use conclave_crypto::digest::Digest;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

/// The block of each height, and the replica that had it first.
#[derive(Default)]
pub(super) struct Agreement {
    blocks: BTreeMap<Sequence, (Digest, u16)>,
}

impl Agreement {
    fn block(&mut self, replica: u16, height: Sequence, hash: Digest) -> Result<(), String> {
        let (known, first) = self.blocks.entry(height).or_insert((hash, replica));
        if *known != hash {
            return Err(format!("r{replica} and r{first} have different blocks at {height}"));
        }
        Ok(())
    }
}

impl Check for Agreement {
    fn name(&self) -> &'static str {
        "agreement"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Executed { replica, executed, .. } if roles.is_sound(*replica) => {
                self.block(*replica, executed.header.height, executed.hash)
            }
            Fact::Attested { replica, header } if roles.is_sound(*replica) => {
                self.block(*replica, header.height, header.hash())
            }
            Fact::Installed { replica, target } if roles.is_correct(*replica) => {
                self.block(*replica, target.height(), target.header.hash())
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{block, executed, roles};
    use super::*;

    #[test]
    fn two_blocks_at_one_height_are_refused_unless_a_traitor_executed_one() {
        let roles = roles(4, &[3]);
        let mut check = Agreement::default();
        let (one, other) = (block(1, &[]), block(1, &[(0, 1)]));
        assert!(check.see(&executed(0, &one), &roles).is_ok());
        assert!(check.see(&executed(1, &one), &roles).is_ok());
        assert!(check.see(&executed(3, &other), &roles).is_ok());
        assert!(check.see(&executed(2, &other), &roles).is_err());
    }
}
