//! The features that a run may have, and the few pairs of them that exclude each other.

use super::{Attackers, Options, Plan, StoryChoice, Switch, coordination};
use crate::adversary::{self, splicer};
use crate::application::Workload;
use crate::story::{changes_members, split_ledgers};
use crate::wish::Wish;
use Feature::{
    Attack, Bursts, Changes, Coordination, Faults, Haste, Independence, LostJournals, Module,
    NativeApplication, Pruning, Seals, SlowLinks, Splicer, Story, Unequal,
};
use clap::ValueEnum;
use conclave_protocol::protocols::EngineKind;

/// Something that a seed switches on or off.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Feature {
    /// Processes, disks, clocks and links fail.
    Faults,
    /// Crashes and stops follow starts at once.
    Bursts,
    /// Disks are slower than the timeout.
    Haste,
    /// Replicas prune their blocks.
    Pruning,
    /// Clients use store calls, watches, leases and locks.
    Coordination,
    /// Operators change versions, members, clients and limits.
    Changes,
    /// Owners deploy native code, and clients call it.
    NativeApplication,
    /// The same with a module, which has events and configurations.
    Module,
    /// An owner seals a prefix.
    Seals,
    /// Replicas are independent, and clients demand their word.
    Independence,
    /// One attack of the catalogue.
    Attack,
    /// The attacker that alters every kind of message.
    Splicer,
    /// Faults that wait for each other.
    Story,
    /// More journals are lost than replicas may fail, and their replicas echo the survivors.
    LostJournals,
    /// Hosts have little bandwidth, and clients write large values.
    SlowLinks,
    /// Clients or members are unequal.
    Unequal,
}

/// The features that cluster version 1 lacks.
const AFTER_THE_SWITCH: [Feature; 6] =
    [Changes, Pruning, Coordination, NativeApplication, Module, Seals];

impl Feature {
    /// Why no run has both features, if none has.
    #[must_use]
    pub fn conflict(self, other: Self) -> Option<&'static str> {
        match (self.min(other), self.max(other)) {
            _ if self == other => None,
            (_, Unequal) => {
                Some("a run with unequal parties measures waits, which anything else would distort")
            }
            (Faults | Bursts | Independence | Attack | Splicer, SlowLinks) => None,
            (_, SlowLinks) => Some(
                "a run with slow links counts the copies of each value, so it has no story, lost journals, haste, change, pruning, coordination, seal or application",
            ),
            (Story, LostJournals) => Some("a story counts on a quorum with journals"),
            (NativeApplication, Module) => Some("a run has one application"),
            (Attack, Splicer) => Some("a run has one chosen attack"),
            _ => None,
        }
    }

    /// Whether this protocol has it.
    #[must_use]
    pub fn occurs_with(self, protocol: EngineKind) -> bool {
        protocol != EngineKind::Raft || !matches!(self, Attack | Splicer | Independence | Haste)
    }
}

impl Options {
    /// Whether every run with these options has this feature. An attack brings along what it attacks.
    #[must_use]
    pub fn has(&self, feature: Feature) -> bool {
        let attack =
            if let Attackers::Named(name) = &self.attackers { Some(name.as_str()) } else { None };
        let is_on = |switch, is_implied| {
            switch == Switch::Always || (switch == Switch::Random && is_implied)
        };
        let is_module = self.application.as_ref().map(Workload::is_module);
        match feature {
            Faults => self.story == StoryChoice::Rare,
            Bursts => self.bursts,
            LostJournals => self.lost_journals,
            Haste => self.hasty,
            Pruning => self.pruning == Switch::Always,
            Coordination => is_on(self.coordination, attack.is_some_and(coordination::attacks_it)),
            Changes => {
                is_on(self.changes, self.wish.is_some() || attack.is_some_and(attacks_changes))
            }
            NativeApplication => is_module == Some(false),
            Module => is_module == Some(true),
            Seals => self.seals || self.wish == Some(Wish::Seal),
            Independence => self.independent,
            Attack => attack.is_some_and(|it| it != splicer::NAME),
            Splicer => attack == Some(splicer::NAME),
            Story => matches!(self.story, StoryChoice::Story(_)),
            SlowLinks => self.slow_links == Switch::Always,
            Unequal => self.unequal.is_some(),
        }
    }

    /// The features that every run with these options has.
    pub(super) fn features(&self) -> impl Iterator<Item = Feature> {
        Feature::value_variants().iter().copied().filter(|it| self.has(*it))
    }

    /// Whether the cluster has to switch its version.
    pub(super) fn switches(&self) -> bool {
        AFTER_THE_SWITCH.iter().any(|it| self.has(*it))
    }

    /// Whether these options leave this feature to the seed.
    pub(super) fn leaves_open(&self, feature: Feature) -> bool {
        let is_open = match feature {
            Faults | Bursts | Haste | LostJournals => !self.calm,
            Pruning => self.pruning == Switch::Random,
            Coordination => self.coordination == Switch::Random,
            Changes => self.changes == Switch::Random,
            NativeApplication | Module | Seals | Independence => true,
            Attack | Splicer => self.attackers == Attackers::Random,
            Story => !self.calm && self.story == StoryChoice::Nothing,
            SlowLinks => self.slow_links == Switch::Random && self.features().next().is_none(),
            Unequal => self.leaves_open(SlowLinks) && !self.calm && self.replicas.is_none(),
        };
        let may_switch = self.changes != Switch::Never || self.switches();
        is_open
            && !self.has(feature)
            && feature.occurs_with(self.protocol)
            && (may_switch || !AFTER_THE_SWITCH.contains(&feature))
            && !matches!(self.story, StoryChoice::Story(name) if !story_allows(name, feature))
    }
}

impl Plan {
    /// The features that this plan really has.
    #[must_use]
    pub fn features(&self) -> Vec<Feature> {
        // Their absences and liars belong to the situation.
        if self.unequal.is_some() {
            return vec![Unequal];
        }
        let wishes = || self.members.iter().flat_map(|it| &it.wishes).map(|(_, wish)| *wish);
        let attacks = || self.traitors.iter().flat_map(|(_, all)| all).chain(&self.hostile);
        let is_module = self.application.as_ref().map(|it| it.workload.is_module());
        let has = |feature: &Feature| match feature {
            Faults => !self.faults.is_empty(),
            Bursts => self.bursts.is_some(),
            LostJournals => self.lost_journals.is_some(),
            Haste => self.hasty,
            Pruning => self.retentions.iter().any(Option::is_some),
            Coordination => self.coordination.is_some(),
            Changes => wishes().any(|it| it != Wish::Seal),
            NativeApplication => is_module == Some(false),
            Module => is_module == Some(true),
            Seals => wishes().any(|it| it == Wish::Seal),
            Independence => !self.independent.is_empty(),
            Attack => attacks().any(|it| *it != splicer::NAME),
            Splicer => attacks().any(|it| *it == splicer::NAME),
            Story => self.story.is_some(),
            SlowLinks => self.bandwidth.is_some(),
            Unequal => false,
        };
        Feature::value_variants().iter().copied().filter(has).collect()
    }
}

fn attacks_changes(name: &str) -> bool {
    [adversary::of_members(), adversary::of_bundles()].concat().iter().any(|it| it.name == name)
}

/// Whether the story of this name can be told beside this feature.
pub(super) fn story_allows(name: &str, feature: Feature) -> bool {
    if name == split_ledgers::TALE.name {
        // It has more than f faulty replicas already, and rebuilds their ledgers.
        return matches!(feature, Feature::Faults | Feature::Bursts | Feature::Story);
    }
    feature != Feature::Changes || !changes_members(name)
}
