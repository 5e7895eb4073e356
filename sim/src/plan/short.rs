//! Short seeds: the smallest cluster, which goes straight to one hard situation.
//!
//! A long seed is a cluster's whole life, and most of its frames repeat the normal case. It meets a given attack, story or
//! change once in hundreds of seeds. Short seeds take these in turn, so that a few hundred of them have tried each.

use super::coordination::Coordination;
use super::members::Changes;
use super::pruning::Pruning;
use super::{Attackers, Fault, Options, Plan, StoryChoice};
use crate::adversary::{self, Make, repeater, splicer};
use crate::application::Workload;
use crate::client::Habit;
use crate::operators::{Whom, Wish};
use crate::random::Random;
use crate::story;
use conclave_config::Protocol;
use conclave_consensus::common::membership::Limits;

/// In a mixed hunt, one seed in this many is long.
const LONG_EVERY: u64 = 20;

/// The requests of all clients together, before a story or a change asks for more.
const REQUESTS: u64 = 12;

/// The further reads of each kind in a run whose members change, so that some meet the change.
const MORE_READS: u64 = 30;

const CHANGES_OF_VOTERS: [Wish; 6] = [
    Wish::Add,
    Wish::Remove(Whom::Anybody),
    Wish::Remove(Whom::Liar),
    Wish::Replace(Whom::Anybody),
    Wish::Replace(Whom::Liar),
    Wish::Rotate(Whom::Anybody),
];

/// The length of runs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Length {
    /// The whole life of a cluster of any size
    #[default]
    Long,
    /// The smallest cluster in one hard situation
    Short,
    /// One seed in twenty is long
    Mixed,
}

impl Length {
    /// The command-line arguments that ask for this.
    #[must_use]
    pub fn arguments(self) -> &'static str {
        match self {
            Self::Long => " --length long",
            Self::Short => " --length short",
            Self::Mixed => "",
        }
    }
}

#[derive(Clone, Copy)]
enum Situation {
    Attack,
    Splicer,
    Story,
    Change,
    Faults,
    Pruning,
    Coordination,
    Application,
    /// Clients read, watch and hold leases beside a liar, often while the members change.
    Clients,
}

/// The situations of consecutive seeds.
fn cycle(protocol: Protocol) -> &'static [Situation] {
    use Situation::{
        Application, Attack, Change, Clients, Coordination, Faults, Pruning, Splicer, Story,
    };
    if protocol == Protocol::Raft {
        return &[
            Story,
            Faults,
            Change,
            Story,
            Coordination,
            Faults,
            Story,
            Pruning,
            Change,
            Story,
            Application,
            Clients,
            Faults,
        ];
    }
    &[
        Splicer,
        Attack,
        Change,
        Clients,
        Story,
        Attack,
        Coordination,
        Clients,
        Attack,
        Application,
        Story,
        Clients,
        Change,
        Attack,
        Faults,
        Clients,
        Pruning,
    ]
}

/// The options of a seed, whose length is long or short. Whatever the given ones fix stays as it is.
pub(super) fn aim(seed: u64, given: &Options) -> Options {
    if given.length == Length::Long
        || (given.length == Length::Mixed && seed % LONG_EVERY == LONG_EVERY - 1)
    {
        return Options { length: Length::Long, ..given.clone() };
    }
    let mut options = Options { length: Length::Short, ..given.clone() };
    let is_aimed = given.story != StoryChoice::Nothing
        || matches!(given.attackers, Attackers::Named(_))
        || given.application.is_some();
    if !is_aimed {
        choose(seed, &mut options);
    }
    let told = if let StoryChoice::Story(name) = options.story { story::named(name) } else { None };
    let smallest = if given.protocol == Protocol::Raft { 3 } else { 4 };
    let leaves = matches!(options.wish, Some(Wish::Remove(_)));
    options.replicas =
        options.replicas.or(told.and_then(|it| it.replicas)).or(Some(smallest + u16::from(leaves)));
    options
}

fn choose(seed: u64, options: &mut Options) {
    let (cycle, mut random) =
        (cycle(options.protocol), Random::new(seed ^ u64::from_le_bytes(*b"shortly.")));
    let (round, at) = ((seed / cycle.len() as u64) as usize, (seed % cycle.len() as u64) as usize);
    let count = |all: &[Situation]| all.iter().filter(|it| **it as u8 == cycle[at] as u8).count();
    // The number of earlier seeds with this situation.
    let turn = round * count(cycle) + count(&cycle[..at]);
    let may_attack = options.attackers == Attackers::Random && options.protocol != Protocol::Raft;
    let (may_change, must_change) = (
        options.changes != Changes::Never,
        options.changes == Changes::Always || options.wish.is_some(),
    );
    let named = |name: &str| Attackers::Named(name.to_owned());
    match cycle[at] {
        Situation::Splicer if may_attack => {
            options.attackers = named(splicer::NAME);
            // Only views and rounds that fail bring VIEW-CHANGEs, and proposals with a polka.
            if turn % 2 == 1 && !must_change {
                (options.hasty, options.calm) = (true, true);
            }
        }
        Situation::Attack if may_attack => {
            options.attackers = named(in_turn(&adversary::against(options.protocol), turn).name);
            options.calm |= random.chance(300);
        }
        Situation::Story
            if !options.calm && !must_change && options.coordination != Coordination::Always =>
        {
            let tales = story::all().filter(|it| {
                it.tell.is_of(options.protocol)
                    && (options.relative.is_some() || !story::is_of_relatives(it.name))
                    && (may_change || !story::changes_members(it.name))
            });
            let tale = in_turn(&tales.collect::<Vec<_>>(), turn);
            (options.story, options.calm) = (StoryChoice::Story(tale.name), random.chance(700));
            if may_attack && !tale.transfers {
                options.attackers = random
                    .pick(&[
                        Attackers::None,
                        Attackers::None,
                        Attackers::Random,
                        named(splicer::NAME),
                    ])
                    .clone();
            }
        }
        Situation::Change if may_change => {
            options.wish.get_or_insert(in_turn(&Wish::all_named(), turn));
        }
        Situation::Pruning if may_change && options.pruning != Pruning::Never => {
            (options.changes, options.pruning) = (Changes::Always, Pruning::Always);
        }
        Situation::Coordination if options.coordination != Coordination::Never => {
            options.coordination = Coordination::Always;
        }
        Situation::Clients if options.coordination != Coordination::Never => {
            options.coordination = Coordination::Always;
            options.calm |= random.chance(500);
            if may_attack {
                options.attackers =
                    in_turn(&against_clients(), turn).map_or(Attackers::None, named);
            }
            if may_change && random.chance(600) {
                options.wish.get_or_insert(*random.pick(&CHANGES_OF_VOTERS));
            }
        }
        Situation::Application if may_change && options.coordination != Coordination::Always => {
            options.application =
                Workload::named(if turn % 4 == 3 { "module" } else { "probe" }).ok();
        }
        _ if options.calm => {}
        _ if options.protocol != Protocol::Raft && !must_change && turn % 4 == 3 => {
            (options.hasty, options.calm, options.attackers) = (true, true, Attackers::None);
        }
        _ => options.story = StoryChoice::Rare,
    }
}

/// The attacks on what clients accept, with several turns for the splicer. Without a liar, a replica may lose its ledger.
fn against_clients() -> Vec<Option<&'static str>> {
    let aimed = adversary::of_coordination().into_iter().map(|attack| attack.name);
    let all = aimed.chain(["read-liar", "reply-liar"]).chain([splicer::NAME; 5]);
    all.map(Some).chain([None]).collect()
}

/// Neighbours in a list are alike, so this takes every 101st.
fn in_turn<T: Copy>(all: &[T], turn: usize) -> T {
    all[turn % all.len() * 101 % all.len()]
}

/// Packs the faults and the requests into a few timeouts, with checkpoints among them.
pub(super) fn trim(heal_at: &mut u64, clients: &mut [Habit], limits: &mut Limits) {
    *heal_at /= 3;
    limits.view_change_timeout_ms = limits.view_change_timeout_ms.min(200);
    limits.checkpoint_interval = limits.checkpoint_interval.min(8);
    limits.window = 2 * limits.checkpoint_interval;
    let share = REQUESTS / clients.len() as u64;
    for habit in clients {
        habit.requests = habit.requests.min(share);
        habit.pause.1 = habit.pause.1.min(2 * *heal_at / habit.requests);
    }
}

/// Lets a liar of a short plan lead from the start in most seeds, and in some play a second attack or repeat itself.
pub(super) fn arm(plan: &mut Plan, given: &Options) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"at once."));
    let [(id, attacks)] = &mut plan.traitors[..] else { return };
    if random.chance(600) {
        // The switch of versions, like a view change, makes the next replica the primary.
        *id = *random.pick(&[0, 0, 1]);
    }
    let second = *random.pick(&adversary::early());
    if given.attackers == Attackers::Random
        && matches!(second.make, Make::Replica(_))
        && random.chance(300)
    {
        attacks.insert(0, second.name);
    }
    if given.attackers == Attackers::Random && random.chance(400) {
        attacks.push(repeater::NAME);
    }
}

/// Lets some clients do without signatures. Where they coordinate they all read, and a replica may have to fetch their leases.
pub(super) fn vary_clients(plan: &mut Plan, options: &Options) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"clients."));
    if options.coordination == Coordination::Always && !options.calm && random.chance(500) {
        let id = random.below(plan.n.into()) as u16;
        let cut_off = Fault::Partition { side: vec![id.into()], one_way: false };
        let faults = [(plan.heal_at - 1, Fault::LoseLedger { id }), (plan.heal_at / 4, cut_off)];
        plan.faults.push(random.pick(&faults).clone());
        plan.faults.sort_by_key(|(at, _)| *at);
    }
    for habit in &mut plan.clients {
        if options.coordination == Coordination::Always {
            (habit.quorum_reads, habit.stale_reads) = (true, true);
            habit.load.more_reads = if options.wish.is_some() { MORE_READS } else { 0 };
        } else {
            habit.load.skips_signatures = random.chance(300);
        }
    }
}
