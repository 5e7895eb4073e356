//! Linearizable reads: a read that is not ordered sees every write that was acknowledged, and every state that was read,
//! before it was asked (Raft §8).

use super::super::{Check, Fact, Roles};
use super::Acknowledged;
use conclave_protocol::frames::read_wire::Consistency;

/// The blocks that clients know of.
#[derive(Default)]
pub(in super::super) struct LinearizableReads(Acknowledged);

impl Check for LinearizableReads {
    fn name(&self) -> &'static str {
        "linearizable reads"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        let seen = self.0.see(fact);
        let by_lease = matches!(fact, Fact::Read { consistency: Consistency::Lease, .. });
        if by_lease { Ok(()) } else { seen }
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::{answered, block, completion, roles};
    use super::*;
    use conclave_protocol::types::Sequence;

    #[test]
    fn a_read_that_misses_an_acknowledged_block_is_refused() {
        let completion = completion(&block(5, &[(0, 1)]), 0);
        let mut check = LinearizableReads::default();
        let mut see = |fact: &Fact<'_>| check.see(fact, &roles(4, &[]));
        let consistency = Consistency::Linearizable;
        let read = |height| {
            let height = Sequence(height);
            Fact::Read { client: 1, consistency, height }
        };
        see(&Fact::AsksToRead { client: 1 }).unwrap();
        see(&answered(0, &completion)).unwrap();
        assert!(see(&read(4)).is_ok(), "the read began before the block was acknowledged");
        see(&Fact::AsksToRead { client: 1 }).unwrap();
        assert!(see(&read(5)).is_ok());
        assert!(see(&read(4)).is_err());
    }
}
