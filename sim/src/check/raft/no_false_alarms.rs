//! No false alarms: replicas of Raft do not lie, so none refuses the frame of another, and a leader reports lost entries
//! only of a follower whose disk has lost something.

use super::super::{Check, Fact, Roles};

/// Checks each complaint by itself.
#[derive(Default)]
pub(in super::super) struct NoFalseAlarms;

impl Check for NoFalseAlarms {
    fn name(&self) -> &'static str {
        "no false alarms"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Undecoded { replica, from, reason, .. } => {
                Err(format!("r{replica} refuses a frame of r{from}: {reason}"))
            }
            Fact::LostEntries { replica, peer } if !roles.forgetful.contains(peer) => {
                Err(format!("r{replica} says that r{peer} lost entries, whose disks are intact"))
            }
            _ => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::roles;
    use super::*;
    use conclave_engines::engine::Reject;
    use conclave_protocol::types::Epoch;

    #[test]
    fn only_a_lost_disk_is_a_reason_to_complain() {
        let mut roles = roles(4, &[]);
        roles.forgetful.insert(2);
        let see = |fact| NoFalseAlarms.see(&fact, &roles);
        assert!(see(Fact::LostEntries { replica: 0, peer: 2 }).is_ok());
        assert!(see(Fact::LostEntries { replica: 0, peer: 1 }).is_err());
        let (epoch, reason) = (Epoch(0), &Reject::Sender);
        assert!(see(Fact::Undecoded { replica: 0, epoch, from: 2, frame: &[], reason }).is_err());
    }
}
