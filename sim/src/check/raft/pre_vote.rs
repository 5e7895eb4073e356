//! Pre-vote: a replica begins a term only if a majority would vote for it, or because the leader asked it to (Ongaro's
//! thesis, §9.6 and §3.10). Otherwise a replica that was cut off would depose a leader that works.

use super::super::{Check, Fact, Roles};
use crate::engine::AnyMessage;
use conclave_consensus::agreement::raft::message::Message;
use conclave_consensus::common::types::Term;
use std::collections::{BTreeMap, BTreeSet};

/// The replicas that granted a pre-vote in each term.
#[derive(Default)]
pub(in super::super) struct PreVote(BTreeMap<Term, BTreeSet<u16>>);

impl Check for PreVote {
    fn name(&self) -> &'static str {
        "pre-vote"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Sent { replica, message: AnyMessage::Raft(Message::PreVoted { term }) } => {
                self.0.entry(*term).or_default().insert(*replica);
            }
            Fact::Sent {
                replica,
                message: AnyMessage::Raft(Message::RequestVote { term, transfer: false, .. }),
            } => {
                let before = Term(term.0.saturating_sub(1));
                let mut agree = self.0.get(&before).cloned().unwrap_or_default();
                // The check does not see the messages of liars, and counts them as if they had granted their pre-votes.
                agree.extend(&roles.traitors);
                agree.insert(*replica);
                // The candidate's log may end in any epoch, and with a removal that is not executed yet.
                let fewest =
                    roles.epochs.fewest_voters() - usize::from(roles.epochs.has_switched());
                if agree.len() <= fewest / 2 {
                    return Err(format!(
                        "r{replica} begins term {term}, for which only {agree:?} are"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::roles;
    use super::*;

    #[test]
    fn a_candidate_needs_the_pre_votes_of_a_majority_or_a_transfer_by_the_leader() {
        let (term, last) = (Term(2), Default::default());
        let stands = |transfer| Message::RequestVote { term, last, transfer };
        for (agree, transfer, refused) in
            [(&[1, 2][..], false, false), (&[1], false, true), (&[], true, false)]
        {
            let mut check = PreVote::default();
            let mut see = |replica, message: &Message| {
                check.see(
                    &Fact::Sent { replica, message: AnyMessage::Raft(message) },
                    &roles(4, &[]),
                )
            };
            for replica in agree {
                see(*replica, &Message::PreVoted { term: Term(1) }).unwrap();
            }
            assert_eq!(see(0, &stands(transfer)).is_err(), refused);
        }
    }
}
