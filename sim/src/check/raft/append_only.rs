//! Leader Append-Only: a leader never overwrites or deletes entries in its log; it only appends new entries (Raft,
//! Figure 3).

use super::super::{Check, Fact, Roles};
use super::{LAST, Logs};
use conclave_engines::engine::JournalKey;
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// The logs, and the replicas that lead.
#[derive(Default)]
pub(in super::super) struct AppendOnly {
    logs: Logs,
    /// The term that each replica led after its last step, and whether it already led that term before the step.
    leading: BTreeMap<u16, (u64, bool)>,
}

impl Check for AppendOnly {
    fn name(&self) -> &'static str {
        "leader append-only"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        match fact {
            Fact::Started { replica, .. } => {
                self.leading.remove(replica);
            }
            Fact::Stepped { replica, status, .. } if status.has_role(ReplicaRole::Leader) => {
                let before =
                    self.leading.get(replica).is_some_and(|(term, _)| *term == status.view);
                self.leading.insert(*replica, (status.view, before));
            }
            Fact::Stepped { replica, .. } => {
                self.leading.remove(replica);
            }
            Fact::Journals { replica, write }
                if self.leading.get(replica).is_some_and(|(_, before)| *before) =>
            {
                let last = self.logs.0.get(replica).map_or(Sequence(0), super::Log::last);
                for record in &write.records {
                    let replaces = match record.key {
                        JournalKey::Sequenced(index, _) => index <= last,
                        LAST => wire::decode(&record.bytes, wire::CONTROL_BYTES_MAX)
                            .is_ok_and(|end: Sequence| end < last),
                        JournalKey::Named(_) => false,
                    };
                    if replaces {
                        return Err(format!("r{replica} leads, and replaces entries up to {last}"));
                    }
                }
            }
            _ => {}
        }
        self.logs.see(fact);
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::{roles, status};
    use super::super::testing::entries;
    use super::*;

    #[test]
    fn only_a_follower_replaces_entries() {
        for (role, refused) in [(ReplicaRole::Leader, true), (ReplicaRole::Follower, false)] {
            let mut check = AppendOnly::default();
            let mut status = status(0, 1);
            status.role = role.name().to_owned();
            let stepped = Fact::Stepped {
                replica: 0,
                boot: 1,
                status: &status,
                height: Sequence(0),
                waiting: 0,
                journal: 0,
            };
            let mut see = |fact: &Fact<'_>| check.see(fact, &roles(4, &[]));
            see(&stepped).unwrap();
            see(&stepped).unwrap();
            see(&Fact::Journals { replica: 0, write: &entries(1, &[1, 1]) }).unwrap();
            see(&Fact::Journals { replica: 0, write: &entries(3, &[1]) }).unwrap();
            let replaced = entries(2, &[1]);
            assert_eq!(see(&Fact::Journals { replica: 0, write: &replaced }).is_err(), refused);
        }
    }
}
