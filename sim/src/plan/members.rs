//! The part of a plan in which the cluster switches its version and changes its members.

use super::options::Length;
use super::{Attackers, Feature, Options, StoryChoice};
use crate::adversary::{self, Make};
use crate::application::Agenda;
use crate::client::Habit;
use crate::random::Random;
use crate::story;
use crate::wish::{Abuse, Whom, Wish};
use conclave_protocol::membership::Limits;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::{ClusterVersion, LeftBehind};

/// Seeds of a thousand with changes in which every replica of the genesis is replaced.
const RENEWALS_PERMILLE: u64 = 120;

/// Seeds of a thousand with changes whose cluster switches to version 2 first, and to the newest version later.
const TWO_STEPS_PERMILLE: u64 = 350;

/// Seeds of a thousand with changes that have each attack on bundles.
const FORGERS_PERMILLE: u64 = 120;

/// The choices for [`MemberPlan::disturbed`].
const DISTURBED_PERMILLE: [u64; 3] = [0, 300, 800];

/// Spare replicas of a story about members.
const STORY_SPARES: u16 = 3;

/// The lowest checkpoint interval with which governance accepts a change.
pub(super) const INTERVAL_MIN: u64 = 8;

/// The consent of one operator of the genesis.
#[derive(Clone, Debug)]
pub struct Upgrade {
    /// When it is given, microseconds; 0 if before the first start.
    pub at: u64,
    /// The replicas that it does not wait for.
    pub leaves_behind: LeftBehind,
}

/// Everything that a seed decides about versions and members.
#[derive(Clone, Debug)]
pub struct MemberPlan {
    /// The consent of each replica of the genesis.
    pub upgrades: Vec<Upgrade>,
    /// If the cluster first switches to version 2: the later consent of each replica, spares included, to the newest
    /// version. Otherwise it is empty, and the first consents name the newest version.
    pub later_upgrades: Vec<Upgrade>,
    /// The changes that the operators try, in this order, each not before its time in microseconds.
    pub wishes: Vec<(u64, Wish)>,
    /// The version of their first consents, if later ones follow.
    pub version_before_newest: ClusterVersion,
    /// Their proposals about an application.
    pub agenda: Agenda,
    /// How many wishes are pursued at once.
    pub together: usize,
    /// The attacks of each spare replica, which it plays if the cluster tolerates another liar. Most have none.
    pub spares: Vec<Vec<&'static str>>,
    /// Whether the members files keep the replicas of the genesis, so that former members stay connected.
    pub stale_files: bool,
    /// Pending changes of a thousand that a fault follows at once.
    pub disturbed: u64,
    /// The operators' source of random numbers.
    pub random: Random,
}

impl MemberPlan {
    /// Draws the changes of a seed, if its cluster switches its version.
    pub(super) fn draw(seed: u64, n: u16, options: &Options) -> Option<Self> {
        let random = Random::new(seed ^ u64::from_le_bytes(*b"members."));
        let is_told =
            matches!(options.story, StoryChoice::Story(name) if story::changes_members(name));
        let mut plan = if is_told {
            Self::unchanging(random, n, STORY_SPARES)
        } else if options.has(Feature::Changes) {
            Self::of(random, n, options).in_two_steps(seed, n)
        } else {
            options.switches().then(|| Self::unchanging(random, n, 1))?
        };
        if seed % 3 == 2 {
            plan.version_before_newest = ClusterVersion::FOURTH;
        }
        if options.seals {
            plan.wishes.insert(0, (0, Wish::Seal));
            plan.disturbed = *plan.random.pick(&DISTURBED_PERMILLE);
        }
        Some(plan)
    }

    /// A new cluster whose operators want no change.
    fn unchanging(random: Random, n: u16, spares: u16) -> Self {
        Self {
            upgrades: new_cluster(n),
            later_upgrades: Vec::new(),
            version_before_newest: ClusterVersion::GOVERNED,
            wishes: Vec::new(),
            agenda: Agenda::default(),
            together: usize::MAX,
            spares: vec![Vec::new(); spares.into()],
            stale_files: false,
            disturbed: 0,
            random,
        }
    }

    /// Now and then lets the cluster run at version 2, and switch again while its members change.
    fn in_two_steps(mut self, seed: u64, n: u16) -> Self {
        let mut random = Random::new(seed ^ u64::from_le_bytes(*b"version3"));
        // Only the blocks from before a switch can be anchored, and only after it.
        let anchoring = self
            .wishes
            .iter()
            .map(|(_, it)| *it)
            .find(|it| *it == Wish::Abuse(Abuse::InventedPast));
        if random.chance(TWO_STEPS_PERMILLE) || anchoring.is_some() {
            let until = self.wishes.last().map_or(0, |(at, _)| *at) + 1_000_000;
            let leaves_behind =
                random.pick(&[LeftBehind::Anybody, LeftBehind::Named(Vec::new())]).clone();
            let upgrade =
                |_| Upgrade { at: random.between(1, until), leaves_behind: leaves_behind.clone() };
            self.later_upgrades = (0..usize::from(n) + self.spares.len()).map(upgrade).collect();
            self.wishes.extend(anchoring.map(|wish| (until + 500_000, wish)));
        }
        self
    }

    fn of(mut random: Random, n: u16, options: &Options) -> Self {
        let mut wishes = wishes(&mut random, n, options.wish);
        if options.length == Length::Short {
            wishes.truncate(*random.pick(&[1, 1, 2]));
        }
        // One more replaces a replica that lost its journal.
        let spares = 1 + wishes.iter().map(|(_, wish)| wish.spares()).sum::<usize>();
        Self {
            upgrades: upgrades(&mut random, n, options.protocol),
            later_upgrades: Vec::new(),
            version_before_newest: ClusterVersion::GOVERNED,
            wishes,
            agenda: Agenda::default(),
            together: *random.pick(&[1, 1, 2, 3]),
            spares: (0..spares).map(|_| attacks_of_joiner(&mut random, options)).collect(),
            stale_files: random.chance(400),
            disturbed: *random.pick(&DISTURBED_PERMILLE),
            random,
        }
    }

    /// Lets the faults and the clients' requests last as long as the changes do.
    pub(super) fn stretch(&self, heal_at: &mut u64, clients: &mut [Habit], limits: &mut Limits) {
        *heal_at += 250_000 * self.wishes.len() as u64;
        limits.checkpoint_interval = limits.checkpoint_interval.max(INTERVAL_MIN);
        limits.window = 2 * limits.checkpoint_interval;
        if let Some(steady) = clients.first_mut() {
            steady.requests += 8;
            steady.pause = (100, 2 * *heal_at / steady.requests);
        }
    }

    /// Lets some liars of the genesis attack the changes too.
    pub(super) fn arm(&mut self, traitors: &mut [(u16, Vec<&'static str>)], options: &Options) {
        for (_, attacks) in traitors {
            if options.attackers == Attackers::Random && self.random.chance(500) {
                attacks.insert(0, self.random.pick(&adversary::of_members()).name);
            }
        }
    }
}

/// Now and then lets a client or the liars of a cluster that switches forge bundles.
pub(super) fn forge_bundles(
    seed: u64,
    traitors: &mut [(u16, Vec<&'static str>)],
    hostile: &mut Vec<&'static str>,
) {
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"bundles."));
    for attack in adversary::of_bundles().into_iter().filter(|_| random.chance(FORGERS_PERMILLE)) {
        match attack.make {
            Make::Client(_) if hostile.is_empty() => hostile.push(attack.name),
            Make::Client(_) => {}
            Make::Replica(_) => traitors.iter_mut().for_each(|(_, it)| it.insert(0, attack.name)),
        }
    }
}

/// The consents that `testnet` writes.
fn new_cluster(n: u16) -> Vec<Upgrade> {
    vec![Upgrade { at: 0, leaves_behind: LeftBehind::Anybody }; n.into()]
}

/// A new cluster that may or may not leave replicas behind, an upgrade of one replica after the other, or one that leaves a replica behind.
fn upgrades(random: &mut Random, n: u16, protocol: EngineKind) -> Vec<Upgrade> {
    let kind = random.below(10);
    if kind < 5 {
        return new_cluster(n);
    }
    if kind == 5 {
        return vec![Upgrade { at: 0, leaves_behind: LeftBehind::Named(Vec::new()) }; n.into()];
    }
    let f = Faults::tolerated_by(protocol.name()).of(n.into()).f();
    let late = (kind >= 8 && f > 0).then(|| ReplicaId(random.below(n.into()) as u16));
    let upgrade = |id| {
        let until = if late == Some(ReplicaId(id)) { 2_000_000 } else { 400_000 };
        Upgrade {
            at: random.between(1, until),
            leaves_behind: LeftBehind::Named(late.into_iter().collect()),
        }
    };
    (0..n).map(upgrade).collect()
}

fn wishes(random: &mut Random, n: u16, first: Option<Wish>) -> Vec<(u64, Wish)> {
    let mut wishes: Vec<Wish> = (0..random.between(1, 5)).map(|_| wish(random)).collect();
    if random.chance(RENEWALS_PERMILLE) {
        wishes.truncate(1);
        wishes.extend((0..n).map(|id| Wish::Replace(Whom::Replica(id))));
    }
    wishes.splice(0..0, first);
    let mut at = 0;
    let timed = |wish| {
        at += random.below(300_000);
        (at, wish)
    };
    wishes.into_iter().map(timed).collect()
}

fn wish(random: &mut Random) -> Wish {
    let whom = *random.pick(&[Whom::Anybody, Whom::Leader, Whom::Liar]);
    match random.below(25) {
        0..=3 => Wish::Add,
        4 => *random.pick(&[Wish::Observe, Wish::ObserveTwice]),
        5..=8 => Wish::Remove(whom),
        9..=12 => Wish::Replace(whom),
        13..=15 => Wish::Rotate(whom),
        16 => Wish::Move(whom),
        17 => Wish::Limit,
        18 => *random.pick(&[Wish::DoubleTimeout, Wish::HalveTimeout, Wish::SmallRequests]),
        19..=20 => Wish::Clients,
        21 => Wish::NewOwner,
        22 => *random.pick(&[Wish::Upkeep, Wish::AbandonSeal]),
        _ => Wish::Abuse(*random.pick(Abuse::ALL)),
    }
}

fn attacks_of_joiner(random: &mut Random, options: &Options) -> Vec<&'static str> {
    if options.protocol == EngineKind::Raft || !random.chance(400) {
        return Vec::new();
    }
    let attacks = match &options.attackers {
        Attackers::None => Vec::new(),
        Attackers::Named(name) => adversary::named(name).into_iter().collect(),
        Attackers::Random => {
            vec![*random.pick(&adversary::of_members()), *random.pick(&adversary::early())]
        }
    };
    let of_replicas = attacks.iter().filter(|attack| matches!(attack.make, Make::Replica(_)));
    of_replicas.map(|attack| attack.name).collect()
}
