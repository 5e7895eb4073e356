//! Durability: a block with an answer that a client believed is in the ledger of every correct replica at the end,
//! whatever power failures there were.

use super::{Check, Fact, Roles};
use conclave_crypto::digest::Digest;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

/// Checks that effects wait for their records: nothing leaves a replica before all records that it depends on are on
/// the disk. So if a power failure loses a write to the journal, no other replica has heard of it.
#[derive(Default)]
pub(super) struct EffectOrder;

impl Check for EffectOrder {
    fn name(&self) -> &'static str {
        "effects wait for their records"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Overtook { replica, records } if roles.is_correct(*replica) => {
                Err(format!("an effect of r{replica} overtakes {records} of its records"))
            }
            _ => Ok(()),
        }
    }
}

/// Blocks with an answer that a client believed.
#[derive(Default)]
pub(super) struct Durability {
    answered: BTreeMap<Sequence, Digest>,
}

impl Check for Durability {
    fn name(&self) -> &'static str {
        "durability"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Answered { completion, .. } => {
                let header = &completion.proof.block.header;
                let hash = header.hash();
                if *self.answered.entry(header.height).or_insert(hash) != hash {
                    return Err(format!("two blocks of height {} answered clients", header.height));
                }
            }
            Fact::Executed { replica, executed, .. } if roles.is_sound(*replica) => {
                let height = executed.header.height;
                if self.answered.get(&height).is_some_and(|known| *known != executed.hash) {
                    return Err(format!("r{replica} lost block {height}, which answered a client"));
                }
            }
            Fact::Final { replica, height, lowest, header } if roles.is_sound(*replica) => {
                if let Some((last, _)) = self.answered.last_key_value()
                    && last > height
                    && !roles.has_stalled
                {
                    return Err(format!("r{replica} ends at {height}, below the answered {last}"));
                }
                for (answered, hash) in &self.answered {
                    // Below a transferred state some blocks may be missing.
                    let Some(found) = header(*answered) else { continue };
                    let is_excused = answered < lowest && roles.unchecked.contains(*replica, found);
                    if found != *hash && !is_excused {
                        return Err(format!("r{replica} lost block {answered}"));
                    }
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{answered, block, completion, executed, roles};
    use super::*;

    #[test]
    fn an_effect_that_overtakes_its_records_is_refused() {
        let overtook = Fact::Overtook { replica: 0, records: 1 };
        assert!(EffectOrder.see(&overtook, &roles(4, &[])).is_err());
        assert!(EffectOrder.see(&overtook, &roles(4, &[0])).is_ok());
    }

    #[test]
    fn a_lost_answered_block_is_refused() {
        let roles = roles(4, &[]);
        let mut check = Durability::default();
        let block_one = block(1, &[(0, 1)]);
        let completion = completion(&block_one, 0);
        assert!(check.see(&answered(0, &completion), &roles).is_ok());
        assert!(check.see(&executed(1, &block_one), &roles).is_ok());
        let (hash, lowest) = (block_one.hash, Sequence(1));
        let kept = Fact::Final { replica: 1, height: Sequence(1), lowest, header: &|_| Some(hash) };
        assert!(check.see(&kept, &roles).is_ok());
        let short = Fact::Final { replica: 1, height: Sequence(0), lowest, header: &|_| None };
        assert!(check.see(&short, &roles).is_err());
        let other = Fact::Final {
            replica: 1,
            height: Sequence(1),
            lowest,
            header: &|_| Some(Digest::ZERO),
        };
        assert!(check.see(&other, &roles).is_err());
        assert!(check.see(&executed(2, &block(1, &[(0, 2)])), &roles).is_err());
    }

    #[test]
    fn a_wrong_block_is_excused_only_below_a_gap_and_after_damage_that_stayed_unnoticed() {
        let (right, wrong) = (block(1, &[(0, 1)]), block(1, &[(0, 2)]));
        let is_excused = |damaged: u16, is_noticed: bool, lowest: u64, found: Digest| {
            let (mut check, mut roles) = (Durability::default(), roles(4, &[]));
            check.see(&answered(0, &completion(&right, 0)), &roles).unwrap();
            let damaged = [damaged].into();
            roles.unchecked.follow(&executed(1, &wrong), &damaged);
            if is_noticed {
                roles.unchecked.follow(&Fact::Diverged { replica: 1, flipped: true }, &damaged);
            }
            roles.unchecked.on_installed(1);
            let (height, lowest, header) = (Sequence(8), Sequence(lowest), &|_| Some(found));
            check.see(&Fact::Final { replica: 1, height, lowest, header }, &roles).is_ok()
        };
        assert!(is_excused(1, false, 8, wrong.hash));
        assert!(!is_excused(2, false, 8, wrong.hash), "its ledger was not damaged");
        assert!(!is_excused(1, true, 8, wrong.hash), "it had to set the block aside");
        assert!(!is_excused(1, false, 1, wrong.hash), "filling had to replace the block");
        assert!(!is_excused(1, false, 8, Digest::ZERO), "it executed another block");
    }
}
