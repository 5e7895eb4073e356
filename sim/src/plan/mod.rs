//! The plan that follows from a seed: the cluster, its clients, the attackers, and the faults with their times.
//!
//! A plan draws a small set of the kinds of faults and leaves the rest out (Groce et al., "Swarm Testing", ISSTA 2012):
//! runs that differ reach more than runs that have all kinds in them. Combinations that need several faults at the
//! right times are in [`rare`].

mod contradictions;
pub mod coordination;
mod crashes;
mod everyday;
mod independence;
pub mod long;
pub mod members;
pub mod pruning;
pub mod rare;
mod rounds;
pub mod short;
pub mod slow_links;
pub mod unequal;

use self::coordination::{Coordination, CoordinationPlan};
use self::everyday::Everyday;
use self::members::{Changes, MemberPlan};
use self::pruning::Pruning;
use self::short::Length;
use self::slow_links::{Bandwidth, SlowLinks};
use self::unequal::Unequal;
use super::adversary::{self, Make};
use super::application::{self, ApplicationRun, Workload};
use super::check::keeping;
use super::client::{Habit, Load};
use super::fabric::{Conditions, End, Votes};
use super::node::Speed;
use super::operators::Wish;
use super::random::Random;
use super::story::{self, StoryEntry};
use crate::fabric::losses::Losses;
use conclave_config::{Algorithm, Protocol};
use conclave_consensus::agreement::raft::family::Relative;
use conclave_consensus::common::membership::Limits;
use conclave_consensus::common::quorum::Faults;
use conclave_consensus::host::Retention;

/// The attackers that take part.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Attackers {
    /// The seed decides; about half of the runs have none.
    #[default]
    Random,
    /// Nobody.
    None,
    /// Up to f replicas that play this attack, or one client.
    Named(String),
}

/// The settings that the command line may fix. The seed decides all others.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// The protocol by which the replicas agree.
    pub protocol: Protocol,
    /// The relative of Raft that they run, if that is their protocol.
    pub relative: Option<Relative>,
    /// The number of replicas.
    pub replicas: Option<u16>,
    /// The attackers.
    pub attackers: Attackers,
    /// A mistake that is planted in the product.
    pub mistake: Option<&'static str>,
    /// Whether there are no faults but the attackers'.
    pub calm: bool,
    /// Whether timeouts are shorter than what a disk takes, to the end of the run.
    pub hasty: bool,
    /// The faults that come together in every seed, beside its other faults.
    pub story: StoryChoice,
    /// Whether the cluster switches its version and changes its members.
    pub changes: Changes,
    /// The change that the operators of every seed try first.
    pub wish: Option<Wish>,
    /// Whether replicas prune their blocks.
    pub pruning: Pruning,
    /// Whether clients use revisions, watches and leases.
    pub coordination: Coordination,
    /// The application that is deployed and called.
    pub application: Option<Workload>,
    /// Whether hosts have little bandwidth.
    pub slow_links: SlowLinks,
    /// The situation of a run with unequal clients or members.
    pub unequal: Option<Unequal>,
    /// Whether runs are long or short.
    pub length: Length,
    /// Whether all replicas are independent, and clients demand the word of one.
    pub independent: bool,
    /// How many of four replicas [collude](super::world::collusion) against an independent one, in place of all other faults.
    pub colluders: Option<u16>,
}

/// Faults that come together.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum StoryChoice {
    /// The seed decides; most have none.
    #[default]
    Nothing,
    /// Some of [`rare`].
    Rare,
    /// The story of this name, see [`story`].
    Story(&'static str),
}

impl StoryChoice {
    /// Parses the value of `--story`; without one it is [`Self::Rare`].
    ///
    /// # Errors
    /// If there is no story of this name; lists the names.
    pub fn named(name: &str) -> Result<Self, String> {
        if name.is_empty() {
            return Ok(Self::Rare);
        }
        let names = || story::all().map(|tale| tale.name).collect::<Vec<_>>().join(", ");
        let tale = story::named(name);
        tale.map(|tale| Self::Story(tale.name)).ok_or_else(|| format!("there are {}", names()))
    }

    /// Returns the command-line arguments that ask for these faults.
    #[must_use]
    pub fn arguments(self) -> String {
        match self {
            Self::Nothing => String::new(),
            Self::Rare => " --story".to_owned(),
            Self::Story(name) => format!(" --story={name}"),
        }
    }
}

/// Returns the command-line arguments that ask for this protocol.
#[must_use]
pub fn protocol_arguments(protocol: Protocol) -> String {
    if protocol == Protocol::default() { String::new() } else { format!(" --protocol {protocol}") }
}

impl Options {
    /// The options that fix nothing but the algorithm.
    #[must_use]
    pub fn of(algorithm: Algorithm) -> Self {
        Self { protocol: algorithm.engine(), relative: algorithm.relative(), ..Self::default() }
    }

    /// Returns the command-line arguments that ask for the protocol or its relative.
    #[must_use]
    pub fn protocol_arguments(&self) -> String {
        let of_relative = |relative: Relative| format!(" --protocol {}", relative.name());
        self.relative.map_or_else(|| protocol_arguments(self.protocol), of_relative)
    }

    /// Returns the story of this seed. A run without other faults has only one that was asked for.
    fn story_of(&self, seed: u64) -> Option<(StoryEntry, Random)> {
        match self.story {
            StoryChoice::Story(name) => story::of(seed, Some(name)),
            StoryChoice::Nothing | StoryChoice::Rare if self.protocol == Protocol::Raft => {
                crashes::story(seed).filter(|_| !self.calm)
            }
            StoryChoice::Nothing | StoryChoice::Rare if self.calm => None,
            StoryChoice::Nothing | StoryChoice::Rare if self.protocol.rotates() => {
                rounds::story(seed)
            }
            StoryChoice::Nothing | StoryChoice::Rare => story::of(seed, None),
        }
    }
}

/// A fault, and the replicas, clients or links that it affects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// The process is killed, or its power fails; at once, or after this many boundaries.
    Crash { id: u16, boundary: Option<u64>, down: u64 },
    /// The process dies at one of its ledger's next writes.
    TornLedger { id: u16, writes: u64 },
    /// The power of all replicas fails.
    Blackout { down: u64 },
    /// The power of all replicas fails after this many boundaries between the effects of any.
    BlackoutAfter { boundary: u64 },
    /// The leader is asked to let another replica lead.
    TransferLeadership,
    /// The power of the leader fails after this many boundaries.
    CrashLeader { boundary: u64, down: u64 },
    /// The replicas at these places after the leader are cut off from the others, in both directions.
    Isolate { places: &'static [u16] },
    /// The replica's process starts, if it does not run.
    Start { id: u16 },
    /// A clean stop.
    Stop { id: u16, down: u64 },
    /// The process is paused, microseconds.
    Pause { id: u16, length: u64 },
    /// The wall clock jumps.
    Clock { id: u16, skew_ms: i64 },
    /// One direction of one link is cut.
    Cut { from: End, to: End },
    /// These and all other ends do not hear each other; with `one_way` only the others do not hear these.
    Partition { side: Vec<End>, one_way: bool },
    /// One link is slow, microseconds.
    SlowLink { from: End, to: End, by: u64 },
    /// All links behave like this.
    Weather(Conditions),
    /// From now on the network keeps copies of frames between replicas.
    KeepFrames,
    /// The network delivers the copies that it has kept.
    OldFrames,
    /// All links are repaired.
    Mend,
    /// The disks are slow, microseconds.
    SlowDisk { id: u16, sync: (u64, u64) },
    /// The disks are full until the faults end.
    FullDisk { id: u16, length: u64 },
    /// Journal and ledger are lost.
    LoseBoth { id: u16 },
    /// The journal is garbled.
    GarbleJournal { id: u16 },
    /// The ledger is lost.
    LoseLedger { id: u16 },
    /// The ledger is lost, and the newest snapshot of any replica is restored.
    RestoreSnapshot { id: u16 },
    /// A bit of the ledger changes unnoticed.
    FlipBit { id: u16, choice: u64 },
    /// The replica restarts, and computes wrong state roots from then on. Any number of replicas may.
    Miscompute { id: u16 },
    /// If the replica computes wrong state roots, it is stopped and its ledger is rebuilt.
    Rebuild { id: u16 },
    /// The disks are copied.
    Copy { id: u16 },
    /// The copy is put back, of the journal alone or of both disks.
    Restore { id: u16, both: bool },
    /// The power of one replica or of all fails during a sync of the journal, after this many others.
    Tear { id: Option<u16>, syncs: u64 },
    /// These votes reach this replica only, until links are repaired.
    VotesOnlyTo { id: u16, votes: Votes },
    /// These messages of Tendermint are lost, until links are repaired.
    Lose(Losses),
    /// The disks are slow and stay so, microseconds.
    SlowForGood { sync: (u64, u64) },
    /// A client's process dies, and another one begins.
    ClientRestart { client: u16 },
    /// The connections of all clients end, and they dial again.
    Reconnect,
    /// The replica `to` gets messages of state transfer from `but` only, until links are repaired.
    TransferOnlyFrom { to: u16, but: u16 },
    /// Every client makes `more` further requests.
    Ask { more: u64 },
    /// The operators want a change, in a run whose members change.
    Wish(Wish),
}

impl Fault {
    /// The one replica whose process or disks it affects.
    pub(crate) fn replica_mut(&mut self) -> Option<&mut u16> {
        match self {
            Self::Crash { id, .. }
            | Self::TornLedger { id, .. }
            | Self::Stop { id, .. }
            | Self::Pause { id, .. }
            | Self::Clock { id, .. }
            | Self::SlowDisk { id, .. }
            | Self::FullDisk { id, .. }
            | Self::LoseBoth { id }
            | Self::GarbleJournal { id }
            | Self::LoseLedger { id }
            | Self::RestoreSnapshot { id }
            | Self::FlipBit { id, .. }
            | Self::Copy { id }
            | Self::Restore { id, .. } => Some(id),
            _ => None,
        }
    }
}

impl PartialEq for Conditions {
    fn eq(&self, other: &Self) -> bool {
        self.delay == other.delay && self.loss == other.loss
    }
}

impl Eq for Conditions {}

/// Everything that a seed decides before the run.
pub struct Plan {
    /// The seed.
    pub seed: u64,
    /// The protocol by which the replicas agree.
    pub protocol: Protocol,
    /// The relative of Raft that they run, if that is their protocol.
    pub relative: Option<Relative>,
    /// The number of replicas in the genesis.
    pub n: u16,
    /// The changes of versions and members, if the run has any.
    pub members: Option<MemberPlan>,
    /// The blocks that each replica keeps; empty in a run without pruning.
    pub retentions: Vec<Option<Retention>>,
    /// The clients' use of revisions, watches and leases, if the run has any.
    pub coordination: Option<CoordinationPlan>,
    /// The application, if the run has one.
    pub application: Option<ApplicationRun>,
    /// The hosts' bandwidth and the size of large values, if the run has slow links.
    pub bandwidth: Option<Bandwidth>,
    /// The situation of a run with unequal clients or members.
    pub unequal: Option<Unequal>,
    /// Whether all replicas are independent.
    pub independent: bool,
    /// The limits in the genesis.
    pub limits: Limits,
    /// Time between two ticks of a process, microseconds.
    pub tick: u64,
    /// How fast each replica is, spare ones included.
    pub speeds: Vec<Speed>,
    /// How far each clock is off, milliseconds.
    pub skews: Vec<i64>,
    /// How fast each monotonic clock is, milliseconds in a second.
    pub paces: Vec<u64>,
    /// The conditions on all links before the first fault.
    pub conditions: Conditions,
    /// The correct clients.
    pub clients: Vec<Habit>,
    /// Replicas that lie, each with the names of its attacks.
    pub traitors: Vec<(u16, Vec<&'static str>)>,
    /// The names of the attacks that hostile clients play.
    pub hostile: Vec<&'static str>,
    /// The faults, each with its time in microseconds.
    pub faults: Vec<(u64, Fault)>,
    /// When the faults end, microseconds.
    pub heal_at: u64,
    /// Clients and replicas that are further from each other than others, and by how many microseconds.
    pub far: Vec<(u16, u16, u64)>,
    /// Whether the run goes on for a while without any fault, once all replicas have recovered.
    pub rests: bool,
    /// Whether timeouts are shorter than what a disk takes.
    pub hasty: bool,
    /// The story, whose faults wait for each other, and its own source of random numbers.
    pub story: Option<(StoryEntry, Random)>,
    /// Whether keyed hashes are used in place of Ed25519.
    pub keyed: bool,
    /// The generator of the run itself.
    pub random: Random,
}

/// Traitors of a thousand that play a late attack, too.
const LATE_PERMILLE: u64 = 120;

/// Interval between two Rejoins of one replica, where a liar needs its Rejoins to be refused. Milliseconds.
const LONG_INTERVAL_MS: u64 = 10_000;

/// Runs of a thousand that use real signatures.
const REAL_SIGNATURES_PERMILLE: u64 = 50;

impl Plan {
    /// The plan of a seed.
    #[must_use]
    pub fn new(seed: u64, given: &Options) -> Self {
        let mut plan = Self::drawn(seed, given);
        if given.independent {
            independence::adapt(&mut plan);
        }
        plan
    }

    fn drawn(seed: u64, given: &Options) -> Self {
        if let Some(plan) = unequal::draw(seed, given) {
            return plan;
        }
        if let Some(options) = slow_links::aim(seed, given) {
            let mut plan = Self::basic(seed, &options);
            slow_links::add(&mut plan);
            return plan;
        }
        let options = &short::aim(seed, given);
        let mut plan = Self::basic(seed, options);
        if options.length == Length::Short {
            short::arm(&mut plan, given);
            short::vary_clients(&mut plan, options);
        }
        story::narrow_window::prepare(&mut plan);
        rounds::adapt(&mut plan, options);
        pruning::add(&mut plan, options);
        coordination::add(&mut plan, options);
        application::add(&mut plan, options);
        plan
    }

    /// The plan without pruning and coordination.
    fn basic(seed: u64, options: &Options) -> Self {
        let mut random = Random::new(seed);
        let real_signatures = random.chance(REAL_SIGNATURES_PERMILLE);
        let is_short = options.length == Length::Short;
        let keyed = !real_signatures || is_short || options.protocol == Protocol::Raft;
        let drawn = *random.pick(&[4, 4, 4, 5, 5, 6, 6, 7, 5, 6, 7, 7]);
        let drawn = if keyed { drawn } else { 4 };
        let liars = options.protocol != Protocol::Raft;
        let n = if liars { drawn } else { crashes::replicas(seed) };
        let told = options.story_of(seed).and_then(|(tale, _)| tale.replicas).filter(|_| keyed);
        let n = options.replicas.or(told).unwrap_or(n).max(if liars { 4 } else { 1 });
        let mut limits = limits(&mut random);
        let is_plain = keyed
            && !is_short
            && (options.story_of(seed).is_none()
                || !liars && options.story == StoryChoice::Nothing);
        let mut members = MemberPlan::draw(seed, n, is_plain, options);
        let keyed = keyed || members.is_some();
        let all = n + members.as_ref().map_or(0, |members| members.spares.len() as u16);
        let mut speeds: Vec<Speed> = (0..all).map(|_| speed(&mut random)).collect();
        let skews = (0..all).map(|_| random.between(0, 400) as i64 - 200).collect();
        let mut clients = clients(&mut random);
        let Everyday { healthy, rests, far } = everyday::draw(seed, n, &mut clients, options);
        if healthy && !options.hasty {
            everyday::grow(seed, limits.view_change_timeout_ms * 1000, &mut speeds);
        }
        let calm = options.calm || healthy;
        let mut heal_at = random.between(300, 2_000) * 1000;
        if is_short {
            short::trim(&mut heal_at, &mut clients, &mut limits);
        }
        if !keyed {
            shorten(&mut clients, &mut heal_at);
        }
        if let Some(members) = &mut members {
            members.stretch(&mut heal_at, &mut clients, &mut limits);
            members.disturbed *= u64::from(!calm);
        }
        // Attackers are drawn from a generator of their own, so that a new attack changes only the runs in which it
        // takes part.
        let attacking = if healthy || !liars { &Attackers::None } else { &options.attackers };
        let (mut traitors, mut hostile) = attackers(&mut random.fork(), n, attacking);
        if members.is_some() && *attacking == Attackers::Random {
            members::forge_bundles(seed, &mut traitors, &mut hostile);
        }
        let ends = usize::from(all) + clients.len() + hostile.len();
        let conditions = weather(&mut random, calm);
        let mut faults = Vec::new();
        if !calm {
            let mut drawn =
                FaultPicker { random: &mut random, n: all, clients: clients.len(), ends };
            faults = drawn.all(heal_at);
        }
        let tick = *random.pick(&[10_000, 10_000, 20_000]);
        let random = random.fork();
        if !calm {
            let until = &mut heal_at;
            let always = options.story == StoryChoice::Rare;
            let timeout = limits.view_change_timeout_ms * 1000;
            rare::faults(seed, n, timeout, always, until, &mut faults);
        }
        if options.hasty {
            limits.view_change_timeout_ms = rare::haste(seed, &mut clients, &mut faults);
        }
        let mut story = if keyed && !healthy { options.story_of(seed) } else { None };
        if let Some(members) = &mut members {
            members.arm(&mut traitors, options);
            // The stories of PBFT that seeds draw need fixed members.
            story = story.filter(|_| !liars || matches!(options.story, StoryChoice::Story(_)));
        }
        if !liars {
            crashes::adapt(seed, n, heal_at, &mut limits, &mut faults);
        }
        // Generators of their own leave the other runs without any trace of these reads.
        let quorum_reads =
            liars && Random::new(seed ^ u64::from_be_bytes(*b"readings")).chance(500);
        let stale_reads = Random::new(seed ^ u64::from_be_bytes(*b"stale_rd")).chance(250);
        for client in &mut clients {
            (client.quorum_reads, client.stale_reads) = (quorum_reads, stale_reads);
        }
        let transfers = story.as_ref().is_some_and(|(tale, _)| tale.transfers);
        make_room(n, transfers, &mut limits, &mut traitors);
        Self {
            seed,
            protocol: options.protocol,
            relative: options.relative,
            n,
            members,
            retentions: Vec::new(),
            coordination: None,
            application: None,
            bandwidth: None,
            unequal: None,
            independent: false,
            limits,
            tick,
            speeds,
            skews,
            paces: if liars { vec![1000; usize::from(all)] } else { crashes::paces(seed, all) },
            conditions,
            clients,
            traitors,
            hostile,
            faults,
            heal_at,
            far,
            rests,
            hasty: options.hasty,
            story,
            keyed,
            random,
        }
    }

    /// Whether nothing fails: there are no faults, no story, and no attackers but those that must not be noticed.
    #[must_use]
    pub fn is_quiet(&self) -> bool {
        self.story.is_none() && self.is_quiet_but_for_its_story()
    }

    /// Whether nothing happens but the requests of correct clients, and what the story brings about.
    #[must_use]
    pub fn has_only_a_story(&self) -> bool {
        let has_attackers = !self.traitors.is_empty() || !self.hostile.is_empty();
        let asks_for_changes =
            self.story.as_ref().is_some_and(|(it, _)| story::changes_members(it.name));
        self.is_quiet_but_for_its_story()
            && !has_attackers
            && (self.members.is_none() || asks_for_changes)
    }

    fn is_quiet_but_for_its_story(&self) -> bool {
        let joiners = self.members.iter().flat_map(|members| &members.spares);
        let attacks = self.traitors.iter().map(|(_, attacks)| attacks).chain(joiners).flatten();
        attacks.chain(&self.hostile).all(|attack| keeping::MODEST.contains(attack))
            && self.faults.is_empty()
            && self.conditions.are_fair()
            && !self.hasty
            && self.bandwidth.is_none()
            && self.members.as_ref().is_none_or(|members| {
                members.disturbed == 0
                    && members.upgrades.iter().all(|upgrade| upgrade.at == 0)
                    && members.later_upgrades.is_empty()
                    && self.speeds.iter().all(|speed| speed.checkpoint == 0)
            })
    }

    /// How many replicas may be faulty.
    #[must_use]
    pub fn f(&self) -> usize {
        Faults::tolerated_by(self.protocol.name()).of(usize::from(self.n)).f()
    }
}

/// Makes a run with real signatures short, since a signature costs as much as a hundred hashes.
fn shorten(clients: &mut Vec<Habit>, heal_at: &mut u64) {
    clients.truncate(1);
    clients[0].requests = clients[0].requests.min(4);
    *heal_at = (*heal_at).min(500_000);
}

/// Adapts a plan to its story and its liars. A story about state transfer needs frequent checkpoints, and fewer than f
/// liars; the change pipeliner needs a long interval between Rejoins.
fn make_room(
    n: u16,
    transfers: bool,
    limits: &mut Limits,
    traitors: &mut Vec<(u16, Vec<&'static str>)>,
) {
    if transfers {
        (limits.checkpoint_interval, limits.window) = (story::INTERVAL, story::INTERVAL * 2);
        traitors.truncate(Faults::Byzantine.of(usize::from(n)).f().saturating_sub(1));
    }
    if traitors
        .iter()
        .any(|(_, adversaries)| adversaries.contains(&adversary::change_pipeliner::NAME))
    {
        limits.rejoin_interval_ms = LONG_INTERVAL_MS;
    }
    if traitors.iter().any(|(_, attacks)| attacks.contains(&adversary::turn_rejoiner::NAME)) {
        limits.rejoin_interval_ms = 0;
        limits.batch_requests_max = limits.batch_requests_max.min(2);
        // Only neighbours can pass the lead to each other.
        traitors.iter_mut().zip(0..).for_each(|((id, _), seat)| *id = seat);
    }
}

fn limits(random: &mut Random) -> Limits {
    let timeout = *random.pick(&[100, 150, 200, 400]);
    let interval = *random.pick(&[4, 8, 16, 32]);
    Limits {
        checkpoint_interval: interval,
        window: interval * 2,
        in_flight_max: *random.pick(&[1, 2, 4, 8]),
        batch_requests_max: *random.pick(&[1, 2, 8, 64]),
        view_change_timeout_ms: timeout,
        rejoin_interval_ms: 300,
        ..Limits::default()
    }
}

fn speed(random: &mut Random) -> Speed {
    let slowest = *random.pick(&[300, 1_000, 5_000]);
    Speed {
        sync: (100, slowest),
        wake: *random.pick(&[0, 50, 300]),
        ledger: (100, slowest * 2),
        checkpoint: 0,
    }
}

fn clients(random: &mut Random) -> Vec<Habit> {
    let keys = random.between(1, 5);
    (0..random.between(1, 3))
        .map(|_| Habit {
            requests: random.between(3, 16),
            // A dozen requests at once fill batches that are so large that some backups rely on others to check them.
            outstanding: *random.pick(&[1, 2, 3, 12]),
            pause: (100, *random.pick(&[300, 10_000, 60_000, 150_000])),
            keys,
            life: u64::MAX,
            quorum_reads: false,
            stale_reads: false,
            load: Load::default(),
        })
        .collect()
}

fn weather(random: &mut Random, calm: bool) -> Conditions {
    let fair = Conditions { delay: (200, *random.pick(&[800, 3_000, 8_000])), ..Conditions::GOOD };
    if calm || random.chance(400) {
        return fair;
    }
    Conditions {
        delay: (200, *random.pick(&[1_000, 8_000, 30_000])),
        loss: *random.pick(&[0, 0, 10, 60, 150]),
        duplicates: *random.pick(&[0, 0, 20, 100]),
        reordered: *random.pick(&[0, 0, 50, 200]),
        late: *random.pick(&[5_000, 50_000, 300_000]),
    }
}

/// Draws up to f replicas that lie, with one or two attacks each, and now and then a hostile client.
fn attackers(
    random: &mut Random,
    n: u16,
    asked: &Attackers,
) -> (Vec<(u16, Vec<&'static str>)>, Vec<&'static str>) {
    let f = Faults::Byzantine.of(usize::from(n)).f();
    let all = adversary::early();
    let adversaries: Vec<_> =
        all.iter().filter(|attack| matches!(attack.make, Make::Replica(_))).collect();
    let hostile: Vec<_> =
        all.iter().filter(|attack| matches!(attack.make, Make::Client(_))).collect();
    let traitors = |random: &mut Random, of: &mut dyn FnMut(&mut Random) -> Vec<&'static str>| {
        let count = random.between(1, f as u64) as u16;
        let first = random.below(n.into()) as u16;
        (0..count).map(|i| ((first + i * 2) % n, of(random))).collect::<Vec<_>>()
    };
    match asked {
        Attackers::None => (Vec::new(), Vec::new()),
        Attackers::Named(name) => match adversary::named(name) {
            Some(attack) if matches!(attack.make, Make::Client(_)) => {
                (Vec::new(), vec![attack.name])
            }
            Some(attack) => (traitors(random, &mut |_| vec![attack.name]), Vec::new()),
            None => (Vec::new(), Vec::new()),
        },
        Attackers::Random => {
            let mut lying = if random.chance(500) {
                traitors(random, &mut |random| {
                    let mut drawn = vec![random.pick(&adversaries).name];
                    if random.chance(300) {
                        drawn.push(random.pick(&adversaries).name);
                    }
                    drawn
                })
            } else {
                Vec::new()
            };
            let guests =
                if random.chance(150) { vec![random.pick(&hostile).name] } else { Vec::new() };
            // Late attacks are drawn last, see `adversary::late`.
            for (_, adversaries) in &mut lying {
                if random.chance(LATE_PERMILLE) {
                    adversaries.insert(0, random.pick(&adversary::late()).name);
                }
            }
            (lying, guests)
        }
    }
}

struct FaultPicker<'a> {
    random: &'a mut Random,
    n: u16,
    clients: usize,
    ends: usize,
}

impl FaultPicker<'_> {
    /// Faults of a few kinds, spread over the time before healing.
    fn all(&mut self, until: u64) -> Vec<(u64, Fault)> {
        const KINDS: u64 = 18;
        let kinds: Vec<u64> =
            (0..self.random.between(0, 5)).map(|_| self.random.below(KINDS)).collect();
        let mut faults = Vec::new();
        if kinds.is_empty() {
            return faults;
        }
        for _ in 0..self.random.between(1, 12) {
            let at = self.random.below(until);
            let kind = *self.random.pick(&kinds);
            let fault = self.one(kind);
            let mends = matches!(
                fault,
                Fault::Cut { .. } | Fault::Partition { .. } | Fault::SlowLink { .. }
            );
            if mends && self.random.chance(600) {
                faults.push((at + self.random.between(10, 600) * 1000, Fault::Mend));
            }
            if matches!(fault, Fault::Copy { .. }) {
                let id = self.replica();
                let both = self.random.chance(500);
                faults.push((at, Fault::Copy { id }));
                faults
                    .push((at + self.random.between(20, 800) * 1000, Fault::Restore { id, both }));
                continue;
            }
            faults.push((at, fault));
        }
        faults.retain(|(at, _)| *at < until);
        faults.sort_by_key(|(at, _)| *at);
        faults
    }

    fn replica(&mut self) -> u16 {
        self.random.below(self.n.into()) as u16
    }

    fn end(&mut self) -> End {
        self.random.index(self.ends)
    }

    fn down(&mut self) -> u64 {
        *self.random.pick(&[1, 20, 100, 400, 1_000]) * 1000
    }

    fn one(&mut self, kind: u64) -> Fault {
        let id = self.replica();
        match kind {
            0 => Fault::Crash { id, boundary: None, down: self.down() },
            1 => {
                let boundary = Some(self.random.below(60));
                Fault::Crash { id, boundary, down: self.down() }
            }
            2 => Fault::TornLedger { id, writes: self.random.below(12) },
            3 => Fault::Blackout { down: self.down() },
            4 => Fault::Stop { id, down: self.down() },
            5 => Fault::Pause { id, length: self.down() },
            6 => {
                let skew_ms = *self.random.pick(&[-30_000, -9_000, -500, 500, 9_000, 30_000]);
                Fault::Clock { id, skew_ms }
            }
            7 => Fault::Cut { from: self.end(), to: self.end() },
            8 | 9 => {
                let mut side: Vec<End> = (0..self.ends).collect();
                side.retain(|_| self.random.chance(400));
                Fault::Partition { side, one_way: kind == 9 }
            }
            10 => {
                let by = *self.random.pick(&[20_000, 100_000, 400_000]);
                Fault::SlowLink { from: self.end(), to: self.end(), by }
            }
            11 => Fault::Weather(weather(self.random, false)),
            12 => {
                let slow = *self.random.pick(&[20_000, 100_000, 300_000]);
                Fault::SlowDisk { id, sync: (slow / 2, slow) }
            }
            13 => Fault::FullDisk { id, length: self.down() },
            14 => match self.random.below(3) {
                0 => Fault::LoseBoth { id },
                1 => Fault::GarbleJournal { id },
                _ => Fault::LoseLedger { id },
            },
            15 => Fault::FlipBit { id, choice: self.random.draw() },
            16 => Fault::Copy { id },
            _ => Fault::ClientRestart { client: self.random.index(self.clients) as u16 },
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_has_one_plan_and_never_more_than_f_traitors() {
        for seed in 0..300 {
            let (one, two) =
                (Plan::new(seed, &Options::default()), Plan::new(seed, &Options::default()));
            assert_eq!(one.faults, two.faults);
            assert_eq!(one.traitors, two.traitors);
            assert!(one.traitors.len() <= one.f());
            assert!(one.faults.iter().all(|(at, _)| *at < one.heal_at));
        }
    }

    #[test]
    fn every_kind_of_fault_is_drawn_by_some_seed() {
        let mut seen = std::collections::BTreeSet::new();
        for seed in 0..2_000 {
            for (_, fault) in Plan::new(seed, &Options::default()).faults {
                let name = format!("{fault:?}");
                seen.insert(name.split([' ', '(']).next().unwrap().to_owned());
            }
        }
        assert_eq!(seen.len(), 22, "{seen:?}");
    }
}
