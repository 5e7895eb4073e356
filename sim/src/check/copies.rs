//! No needless copies: on a link with a bandwidth, a copy of a large frame delays its original and everything else.
//!
//! No correct host queues a large frame for a connection for which the same frame still waits.

use super::{Check, Fact, Roles};

/// The property's name.
pub(crate) const NAME: &str = "no needless copies";

/// Judges each large frame by itself.
#[derive(Default)]
pub(super) struct Copies;

impl Check for Copies {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::SendsLarge { from, to, bytes, is_copy: true }
                if roles.is_correct(from as u16) =>
            {
                Err(format!("end {from} queues {bytes} bytes for end {to} behind their original"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::roles;
    use super::*;

    #[test]
    fn only_a_traitor_may_queue_a_copy_behind_its_original() {
        for (from, is_copy, holds) in [(0, false, true), (0, true, false), (3, true, true)] {
            let fact = Fact::SendsLarge { from, to: 1, bytes: 1 << 20, is_copy };
            assert_eq!(Copies.see(&fact, &roles(4, &[3])).is_ok(), holds, "{from}, {is_copy}");
        }
    }
}
