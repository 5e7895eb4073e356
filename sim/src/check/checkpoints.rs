//! Checkpoint agreement: correct replicas reach one header and one state root at each checkpoint (OSDI'99 §4.3).

use super::{Check, Fact, Roles};
use conclave_crypto::digest::Digest;
use conclave_protocol::types::Sequence;
use std::collections::BTreeMap;

/// The header, the state root, and the replica that had them first, by height.
#[derive(Default)]
pub(super) struct CheckpointAgreement {
    known: BTreeMap<Sequence, (Digest, Digest, u16)>,
}

impl CheckpointAgreement {
    fn checkpoint(
        &mut self,
        replica: u16,
        height: Sequence,
        header: Digest,
        root: Digest,
    ) -> Result<(), String> {
        let (known_header, known_root, first) =
            self.known.entry(height).or_insert((header, root, replica));
        if (*known_header, *known_root) != (header, root) {
            return Err(format!("r{replica} and r{first} differ at the checkpoint {height}"));
        }
        Ok(())
    }
}

impl Check for CheckpointAgreement {
    fn name(&self) -> &'static str {
        "checkpoint agreement"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Checkpointed { replica, done, .. } if roles.is_sound(*replica) => {
                self.checkpoint(*replica, done.height, done.header, done.state_root)
            }
            Fact::Installed { replica, target } if roles.is_correct(*replica) => {
                let checkpoint = &target.certificate.checkpoint;
                let (header, root) = (checkpoint.header, checkpoint.state_root);
                self.checkpoint(*replica, checkpoint.height, header, root)
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::roles;
    use super::*;
    use conclave_protocol::decision::Checkpointed;

    #[test]
    fn two_state_roots_at_one_height_are_refused() {
        let roles = roles(4, &[]);
        let mut check = CheckpointAgreement::default();
        let (height, header) = (Sequence(16), Digest::ZERO);
        let one = Checkpointed { height, header, state_root: Digest::ZERO, next: None };
        let state_root = Digest::from_bytes([1; 32]);
        let other = Checkpointed { state_root, ..one.clone() };
        let fact = |replica, done| Fact::Checkpointed { replica, flipped: false, done };
        assert!(check.see(&fact(0, &one), &roles).is_ok());
        assert!(check.see(&fact(1, &one), &roles).is_ok());
        assert!(check.see(&fact(2, &other), &roles).is_err());
    }
}
