//! Leader Completeness: if a log entry is committed in a given term, then that entry will be present in the logs of the
//! leaders for all higher-numbered terms (Raft, Figure 3).

use super::super::{Check, Fact, Roles};
use super::{Log, Logs};
use conclave_protocol::commit_proof::verify_proof;
use conclave_protocol::types::{Sequence, Term};
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;

/// The committed entries, and the log of each leader when it first sent a message as leader.
#[derive(Default)]
pub(in super::super) struct LeaderCompleteness {
    logs: Logs,
    terms: BTreeMap<u16, Term>,
    /// The term of each committed entry, and a term in which it was committed at the latest.
    committed: BTreeMap<Sequence, (Term, Term)>,
    leaders: BTreeMap<Term, (u16, Log)>,
}

fn present(
    (index, (of, by)): (&Sequence, &(Term, Term)),
    (term, (leader, log)): (&Term, &(u16, Log)),
) -> Result<(), String> {
    if term <= by || *index <= log.base.index || log.term(*index) == Some(*of) {
        return Ok(());
    }
    Err(format!(
        "r{leader} leads term {term} without the entry {index} of term {of}, committed in {by}"
    ))
}

impl Check for LeaderCompleteness {
    fn name(&self) -> &'static str {
        "leader completeness"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        self.logs.see(fact);
        match fact {
            Fact::Stepped { replica, status, .. } => {
                self.terms.insert(*replica, Term(status.view));
            }
            Fact::Leads { replica, term, .. } if !self.leaders.contains_key(term) => {
                let log = self.logs.0.get(replica).cloned().unwrap_or_default();
                let leader = (*replica, log);
                self.committed.iter().try_for_each(|entry| present(entry, (term, &leader)))?;
                self.leaders.insert(*term, leader);
            }
            Fact::Decided { replica, committed } => {
                let Ok(of) = verify_proof(&committed.proof) else {
                    return Err(format!("r{replica} commits {} of no term", committed.sequence));
                };
                let by = self.terms.get(replica).copied().unwrap_or_default();
                if let Entry::Vacant(place) = self.committed.entry(committed.sequence) {
                    place.insert((of, by));
                    let entry = (&committed.sequence, &(of, by));
                    self.leaders.iter().try_for_each(|leader| present(entry, leader))?;
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::{roles, status};
    use super::super::testing::entries;
    use super::*;
    use conclave_protocol::decision::Committed;
    use conclave_protocol::message::Batch;
    use conclave_protocol::types::Epoch;
    use conclave_protocol::wire;
    use std::sync::Arc;

    #[test]
    fn a_later_leader_without_a_committed_entry_is_refused_whichever_is_seen_first() {
        let proof = wire::encode(&Term(1));
        let (sequence, epoch, batch) = (Sequence(2), Epoch(0), Arc::new(Batch::null()));
        let committed = Committed { sequence, epoch, batch, proof };
        let decided = Fact::Decided { replica: 0, committed: &committed };
        let leads = |replica| Fact::Leads { replica, boot: 1, term: Term(2), now: 0 };
        let status = status(0, 1);
        let height = Sequence(0);
        let stepped =
            Fact::Stepped { replica: 0, boot: 1, status: &status, height, waiting: 0, journal: 0 };
        for (leader, refused) in [(1, false), (2, true)] {
            for order in [[&decided, &leads(leader)], [&leads(leader), &decided]] {
                let mut check = LeaderCompleteness::default();
                let mut see = |fact: &Fact<'_>| check.see(fact, &roles(4, &[]));
                see(&Fact::Journals { replica: 1, write: &entries(1, &[1, 1]) }).unwrap();
                see(&Fact::Journals { replica: 2, write: &entries(1, &[1]) }).unwrap();
                see(&stepped).unwrap();
                see(order[0]).unwrap();
                assert_eq!(see(order[1]).is_err(), refused);
            }
        }
    }
}
