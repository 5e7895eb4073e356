//! Seats, where replicas may lie: a learner is ready only when it has its journal and has heard a quorum, and a leaver goes only
//! when a quorum of the next voters has executed the end of its last epoch. Otherwise a change could leave too few
//! replicas that are able to vote.

use super::{Check, Fact, Roles};
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::types::{Epoch, Sequence};
use std::collections::{BTreeMap, BTreeSet};

/// The fewest voters that a quorum has.
const QUORUM_MIN: usize = 3;

/// The peers that each process has heard, and how far each replica has ever come.
#[derive(Default)]
pub(super) struct Seats {
    heard: BTreeMap<u16, BTreeSet<u16>>,
    reached: BTreeMap<u16, (Epoch, Sequence)>,
}

impl Check for Seats {
    fn name(&self) -> &'static str {
        "learners and leavers wait for a quorum"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Started { replica, .. } => _ = self.heard.remove(&replica),
            Fact::Decoded { replica, from, .. } if roles.epochs.has_switched() => {
                self.heard.entry(replica).or_default().insert(from);
            }
            Fact::Ready { replica, has_journal } if roles.is_correct(replica) => {
                let heard = self.heard.get(&replica).map_or(0, BTreeSet::len);
                if !has_journal {
                    return Err(format!("r{replica} is ready to vote without its journal"));
                }
                if heard < QUORUM_MIN && roles.epochs.left(replica).is_none() {
                    return Err(format!(
                        "r{replica} is ready to vote, and has heard {heard} peers"
                    ));
                }
            }
            Fact::Stepped { replica, status, height, .. } if roles.epochs.has_switched() => {
                let (epoch, highest) = self.reached.entry(replica).or_default();
                (*epoch, *highest) = (status.epoch.max(*epoch), height.max(*highest));
                if status.has_role(ReplicaRole::Removed) && roles.is_correct(replica) {
                    return self.may_go(replica, roles);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Seats {
    fn may_go(&self, leaver: u16, roles: &Roles) -> Result<(), String> {
        let Some((first, end)) = roles.epochs.left(leaver) else { return Ok(()) };
        let is_there = |id: &u16| {
            let reached = self.reached.get(id);
            !roles.is_correct(*id) || reached.is_some_and(|it| it.0 >= first && it.1 >= end)
        };
        let voters = roles.epochs.voters(first).members().iter().map(|voter| voter.id.0);
        let there = voters.filter(is_there).count();
        if there < roles.epochs.quorum(first) {
            return Err(format!("r{leaver} goes when {there} voters have entered epoch {first}"));
        }
        Ok(())
    }
}
