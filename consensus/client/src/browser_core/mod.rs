//! Judges the replies that a client gets when it browses the ledger: whose word counts, who lied, and whom to ask next.
//!
//! A [`BrowserCore`] has what one visit has learned. Contents come from a single replica, and are checked against its headers.
//! A [`LifeWalk`] and an [`EarlierWalk`] do so for the history of a key, and a [`StateTally`] chooses among certified states.

mod headers;
mod history;
mod no_reply;
mod state_tally;
#[cfg(test)]
mod tests;

pub use headers::{NoHeader, extend_headers};
pub use history::{ChangeBatch, EarlierWalk, LifeWalk, ProvenChange};
pub use no_reply::NoReply;
pub use state_tally::StateTally;

use super::header_claims::{Mark, MarkedHeader};
use super::past_tally::{AgreedPage, PastTally};
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::frames::browse_wire::{Reply, Unavailable};
use conclave_protocol::membership::Member;
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;

/// What a client has learned during one visit to the ledger.
#[derive(Debug)]
pub struct BrowserCore {
    /// The members of each epoch.
    pub chain: EpochChain,
    /// The replicas, in the order in which they are asked for contents.
    pub replicas: Vec<Member>,
    /// The reason why each replica's last reply was of no use, if it was not.
    pub failures: BTreeMap<ReplicaId, NoReply>,
    /// The most certain header at each height that was needed.
    pub headers: BTreeMap<Sequence, MarkedHeader>,
    /// Whether the voters did not say in time which observers there are.
    pub may_miss_observers: bool,
    observes: bool,
}

impl BrowserCore {
    /// Begins a visit. A client that `observes` trusts the one observer to which it connects.
    #[must_use]
    pub fn new(chain: EpochChain, replicas: Vec<Member>, observes: bool) -> Self {
        let (failures, headers) = Default::default();
        Self { chain, replicas, failures, headers, may_miss_observers: false, observes }
    }

    /// Whether the cluster tolerates Byzantine faults.
    #[must_use]
    pub fn replicas_may_lie(&self) -> bool {
        self.chain.members().faults().replicas_may_lie()
    }

    /// This mark, unless replicas are trusted not to lie: then every fact is only reported.
    #[must_use]
    pub fn at_best(&self, mark: Mark) -> Mark {
        if self.replicas_may_lie() { mark } else { Mark::Reported }
    }

    /// Whether replicas do not lie, or the user has chosen to trust an observer.
    #[must_use]
    pub fn takes_one_word(&self) -> bool {
        !self.replicas_may_lie() || self.observes
    }

    /// Whether this is one of the client's own replicas.
    #[must_use]
    pub fn is_own(&self, replica: &Member) -> bool {
        self.chain.own_replicas().contains(&replica.key)
    }

    fn takes_word_of(&self, replica: &Member) -> bool {
        self.chain.own_replicas().is_empty() || self.is_own(replica)
    }

    /// The mark of a fact that these distinct replicas state. `None` unless they include a correct voter and, if the client has
    /// own replicas, one of those. Observers do not count.
    pub fn agreement<'a>(&self, of: impl Iterator<Item = &'a Member>) -> Option<Mark> {
        let members = self.chain.members();
        if !self.replicas_may_lie() {
            return (of.count() > 0).then_some(Mark::Reported);
        }
        let voters = Vec::from_iter(of.filter(|it| members.contains(it)).map(|it| it.id));
        let are_enough = voters.len() >= members.sizes().f_plus_one();
        (are_enough && members.own().are_met_by(voters)).then_some(Mark::Agreed)
    }

    /// The last reply that was `heard`, if f+1 replicas agree on it, or else, once no more will come, the unconfirmed reply of one
    /// replica. If the client has own replicas, one of them must have given the reply in either case.
    #[must_use]
    pub fn agreed(&self, heard: &[(Member, Reply)], is_final: bool) -> Option<(Reply, Mark)> {
        let (_, last) = heard.last()?;
        let same = heard.iter().filter(|(_, it)| it == last).map(|(by, _)| by);
        let single = heard.iter().find(|(by, _)| is_final && self.takes_word_of(by));
        let agreed = self.agreement(same).map(|mark| (last.clone(), mark));
        agreed.or_else(|| single.map(|(_, reply)| (reply.clone(), Mark::Reported)))
    }

    /// The number of replicas that have to send the same page of the past.
    #[must_use]
    pub fn witnesses_needed(&self) -> usize {
        if self.takes_one_word() { 1 } else { self.chain.members().sizes().f_plus_one() }
    }

    /// The page of the past on which enough replicas agree. `is_final` says that no further reply will come.
    pub fn agreed_page(&self, tally: &mut PastTally<'_>, is_final: bool) -> Option<AgreedPage> {
        let voters = tally.heard().filter(|it| self.chain.members().contains(it)).count();
        let are_enough =
            |it: &[Member]| self.takes_one_word() || self.agreement(it.iter()).is_some();
        tally.agreed(are_enough, is_final || voters + 1 >= 2 * self.witnesses_needed())
    }

    /// The last block of the members before the present ones; 0 if they never changed.
    #[must_use]
    pub fn last_change(&self) -> Sequence {
        let changes = self.chain.links_before(self.chain.newest());
        changes.last().map_or(Sequence(0), |link| link.header.height)
    }

    /// Notes why a replica was of no use, and asks it last from now on.
    pub fn pass_over(&mut self, replica: &Member, why: NoReply) {
        self.failures.insert(replica.id, why);
        self.replicas.sort_by_key(|other| other.id == replica.id);
    }

    /// Whether waiting or asking again does not help with any of the replicas that failed.
    #[must_use]
    pub fn is_hopeless(&self) -> bool {
        // A gap is never filled once the others have pruned its blocks.
        let is_gap = |why: &&NoReply| matches!(why, NoReply::Unavailable(Unavailable::Missing(_)));
        let mut others = self.failures.values().filter(|why| !is_gap(why)).peekable();
        !self.may_miss_observers && others.peek().is_some() && !others.any(NoReply::may_pass)
    }

    /// Says for each replica why it was of no use.
    #[must_use]
    pub fn reasons(&self) -> String {
        let mut own = self.chain.members().own().ids().iter();
        if let Some((id, why)) = own.find_map(|id| self.failures.get_key_value(id)) {
            return format!(
                "your own replica {id} {why}, and this home accepts nothing without it"
            );
        }
        let mut by_reason: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for (id, why) in &self.failures {
            by_reason.entry(why.to_string()).or_default().push(id.to_string());
        }
        let clauses = by_reason.iter().map(|(why, ids)| match ids.as_slice() {
            [id] => format!("replica {id} {why}"),
            ids => format!("each of replicas {} {why}", ids.join(", ")),
        });
        let unlisted = self.may_miss_observers.then(|| "the observers cannot be listed".to_owned());
        let clauses: Vec<String> = clauses.chain(unlisted).collect();
        if clauses.is_empty() { "too few replicas have it".to_owned() } else { clauses.join("; ") }
    }
}
