//! The voters and limits that follow from a pending change, and the rules that they have to satisfy.

use super::governed::Governed;
use conclave_crypto::mistake;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::governance::{Admitted, ConfigStep, Denial, Governance, Seating};
use conclave_protocol::limits::{self, LIMIT_KEYS, REPLICAS_MAX};
use conclave_protocol::membership::{Limits, Member};
use conclave_protocol::message::Configure;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::ReplicaId;

/// The voters and limits of a next epoch.
pub(super) type Next = (Vec<Member>, Limits);

impl Governed {
    /// The changes that may end this epoch.
    pub(super) fn acceptable(&self) -> Vec<Configure> {
        let rules = StepRules { configuration: &self.configuration, faults: self.faults() };
        let each = self.state.pending.iter().flat_map(|pending| {
            let ways = rules.step(&self.state, &pending.step).unwrap_or_default();
            ways.into_iter().map(|(members, limits)| Configure {
                pending: pending.number,
                members,
                limits,
            })
        });
        each.collect()
    }
}

/// The rules for changes of this configuration.
#[derive(Clone, Copy)]
pub(super) struct StepRules<'a> {
    pub(super) configuration: &'a Configuration,
    pub(super) faults: Faults,
}

impl StepRules<'_> {
    /// The ways in which a change may end this epoch: one, or two for a replacement that takes two epochs.
    pub(super) fn step(self, state: &Governance, step: &ConfigStep) -> Result<Vec<Next>, Denial> {
        let Configuration { members, limits, .. } = self.configuration;
        match step {
            ConfigStep::Promote(id) => {
                self.promotion(state.learners.get(id).ok_or(Denial::UnknownReplica(*id))?)
            }
            ConfigStep::Remove { replica, concentrates } => {
                Ok(vec![self.voters(without(members, *replica)?, *concentrates)?])
            }
            ConfigStep::Update { replica, key, address, client_address } => {
                let mut members = members.clone();
                let member = members.iter_mut().find(|member| member.id == *replica);
                let member = member.ok_or(Denial::NotVoter(*replica))?;
                member.key = *key;
                member.address.clone_from(address);
                member.client_address.clone_from(client_address);
                Ok(vec![(members, Limits::clone(limits))])
            }
            ConfigStep::Limit { name, value } => {
                Ok(vec![(members.clone(), self.limit(name, *value)?)])
            }
        }
    }

    pub(super) fn promotion(self, learner: &Admitted) -> Result<Vec<Next>, Denial> {
        let members = &self.configuration.members;
        let grown = with(members, &learner.member);
        let Seating::Replacing(leaver) = learner.seating else {
            return Ok(vec![self.voters(grown, learner.concentrates)?]);
        };
        let shrunk = without(members, leaver)?;
        if self.faults.replicas_may_lie() || mistake!("majorities-swap-in-one-step") {
            return Ok(vec![self.voters(with(&shrunk, &learner.member), learner.concentrates)?]);
        }
        // Majorities of two configurations meet only if these differ by one voter (Ongaro's thesis §4.1).
        let (grown, shrunk) = (self.voters(grown, false), self.voters(shrunk, false));
        match (grown, shrunk) {
            (Err(denial), Err(_)) => Err(denial),
            (grown, shrunk) => Ok(grown.into_iter().chain(shrunk).collect()),
        }
    }

    fn voters(self, members: Vec<Member>, concentrates: bool) -> Result<Next, Denial> {
        let least = self.faults.voters_min();
        if members.len() < least && !mistake!("removal-below-minimum") {
            return Err(Denial::TooFewVoters(u32::try_from(least).unwrap_or(u32::MAX)));
        }
        if members.len() > REPLICAS_MAX {
            return Err(Denial::Full);
        }
        let limits = Limits::clone(&self.configuration.limits);
        limits::check(&limits, members.len()).map_err(|(key, _)| Denial::Limit(key.to_owned()))?;
        let is_new = |name: &&String| {
            self.exceeds_f(name, &members) && !self.exceeds_f(name, &self.configuration.members)
        };
        match members.iter().map(|member| &member.organization).find(is_new) {
            Some(name) if !concentrates && !mistake!("concentration-unsaid") => {
                Err(Denial::Concentrates(name.clone()))
            }
            Some(_) | None => Ok((members, limits)),
        }
    }

    /// Whether one organization could break the cluster's safety alone.
    fn exceeds_f(self, organization: &str, members: &[Member]) -> bool {
        let own = members.iter().filter(|member| member.organization == organization).count();
        self.faults.replicas_may_lie() && own > self.faults.of(members.len()).f()
    }

    fn limit(self, name: &str, value: u64) -> Result<Limits, Denial> {
        let limit = LIMIT_KEYS.iter().find(|limit| limit.key == name && !limit.is_fixed());
        let limit = limit.ok_or_else(|| Denial::FixedLimit(name.to_owned()))?;
        let mut next = Limits::clone(&self.configuration.limits);
        let present = (limit.get)(&next);
        if value == present {
            return Err(Denial::NoChange);
        }
        if !(limit.min..=limit.max).contains(&value) {
            return Err(Denial::Limit(name.to_owned()));
        }
        // A timeout that is far too short would keep its own correction from being ordered.
        if limit.is_timeout() && value < present.div_ceil(2) && !mistake!("timeout-falls-freely") {
            return Err(Denial::TimeoutFalls(present.div_ceil(2)));
        }
        (limit.set)(&mut next, value);
        let voters = self.configuration.members.len();
        limits::check(&next, voters).map_err(|(key, _)| Denial::Limit(key.to_owned()))?;
        Ok(next)
    }
}

fn with(members: &[Member], new: &Member) -> Vec<Member> {
    let mut members = members.to_vec();
    members.insert(members.partition_point(|member| member.id < new.id), new.clone());
    members
}

fn without(members: &[Member], id: ReplicaId) -> Result<Vec<Member>, Denial> {
    let rest: Vec<Member> = members.iter().filter(|member| member.id != id).cloned().collect();
    if rest.len() == members.len() { Err(Denial::NotVoter(id)) } else { Ok(rest) }
}
