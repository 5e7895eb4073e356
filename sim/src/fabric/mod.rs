//! The surroundings of the simulated processes: virtual time, the queue of events, the links, and the observers.

pub(crate) mod backups;
pub mod chronicle;
pub(crate) mod claim_call;
pub mod losses;
pub mod old_frames;
mod programs;
mod sending;
mod uplinks;

use super::application::ApplicationRun;
use super::check::store::Reference;
use super::check::{Checks, Fact};
use super::random::Random;
use crate::coverage::observed;
use crate::fabric::chronicle::Chronicle;
use crate::fabric::losses::Losses;
use crate::fabric::old_frames::OldFrames;
use crate::fabric::uplinks::Uplinks;
use crate::trace::Trace;
use backups::Backups;
use claim_call::ClaimCall;
use conclave_crypto::digest::Digest;
use conclave_protocol::candidacy::Candidacy;
use conclave_protocol::in_flight::Transmission;
use conclave_protocol::membership::Genesis;
use conclave_protocol::receipt::Receipt;
use conclave_protocol::types::{Sequence, Timestamp};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet, BinaryHeap};
use std::sync::Arc;

/// Bytes on a wire; shared by all copies.
pub type Frame = Arc<Vec<u8>>;

/// An end of a link. Replicas have the first numbers, clients the next.
pub type End = usize;

/// The wall clock when a run begins, milliseconds.
pub(crate) const BEGAN_MS: u64 = 1_700_000_000_000;

/// The reason for which a thread of a replica's process runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wake {
    /// The replica thread has something in its inbox.
    Step,
    /// A tick is due.
    Tick,
    /// The journal's write in flight is on the disk.
    Synced,
    /// The executor has tasks.
    Execute,
    /// The background thread has a job.
    Background,
}

/// An event of a run.
#[derive(Debug)]
pub enum Event {
    /// A frame of one replica arrives at another; `bulk` names the channel of state transfer.
    Peer { from: u16, to: u16, bulk: bool, bytes: Frame },
    /// A frame of a client arrives at a replica.
    Ask { client: u16, to: u16, bytes: Frame },
    /// A replica's frame arrives at a client.
    Answer { from: u16, client: u16, bytes: Frame },
    /// A packet has left the uplink of this host.
    PacketSent { from: End },
    /// The sender of a frame learns that it has arrived.
    Acknowledged(Transmission),
    /// Two replicas have a connection.
    Connected { at: u16, peer: u16, boot: u64 },
    /// A client and a replica have a connection.
    Attached { client: u16, replica: u16, boot: u64 },
    /// A client's new process reaches a replica.
    Dialled { client: u16, replica: u16 },
    /// A thread of a process runs.
    Node { id: u16, boot: u64, wake: Wake },
    /// A replica that is down starts.
    Start { id: u16 },
    /// A client's timer or its next request.
    Client { client: u16 },
    /// A traitor may act without having received anything.
    Traitor { id: u16 },
    /// A hostile client may act.
    Hostile { client: u16 },
    /// A frame leaves that a traitor held back.
    Held { from: u16, to: u16, bulk: bool, bytes: Frame },
    /// A fault of the plan happens.
    Fault { index: usize },
    /// The operators and the transports take a turn, in a run whose members change.
    Turn,
    /// The faults are over.
    Heal,
    /// The run checks whether it is over.
    Watch,
}

/// The kind of connection that a frame takes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Channel {
    Peer { bulk: bool },
    Ask,
    Answer,
}

struct Scheduled {
    at: u64,
    order: u64,
    event: Event,
}

impl PartialEq for Scheduled {
    fn eq(&self, other: &Self) -> bool {
        self.order == other.order
    }
}

impl Eq for Scheduled {}

impl PartialOrd for Scheduled {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Ord for Scheduled {
    /// The greatest event of the heap is the earliest, and of those at one time the one that was scheduled first.
    fn cmp(&self, other: &Self) -> Ordering {
        (other.at, other.order).cmp(&(self.at, self.order))
    }
}

/// Votes that may reach one replica only.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Votes {
    /// PREPAREs, or prevotes.
    Prepare,
    /// COMMITs, or precommits.
    Commit,
}

impl Votes {
    /// The first bytes of the frame of such a vote.
    pub(crate) fn tag(self) -> [u8; 4] {
        match self {
            Self::Prepare => 1u32.to_le_bytes(),
            Self::Commit => 2u32.to_le_bytes(),
        }
    }
}

/// How links treat what is sent over them.
#[derive(Clone, Debug)]
pub struct Conditions {
    /// Shortest and longest delay of a frame, microseconds.
    pub delay: (u64, u64),
    /// Frames of a thousand that are lost.
    pub loss: u64,
    /// Frames of a thousand that arrive twice.
    pub duplicates: u64,
    /// Frames of a thousand that arrive late.
    pub reordered: u64,
    /// Longest additional delay of those frames, microseconds.
    pub late: u64,
}

impl Conditions {
    /// A network that works.
    pub const GOOD: Self =
        Self { delay: (200, 3_000), loss: 0, duplicates: 0, reordered: 0, late: 0 };

    /// Whether every frame arrives once, and soon.
    #[must_use]
    pub(crate) fn are_fair(&self) -> bool {
        self.loss + self.duplicates + self.reordered == 0 && self.delay.1 <= 8_000
    }
}

/// All links.
#[derive(Debug)]
pub struct Links {
    ends: usize,
    cut: Vec<bool>,
    /// The pairs of replicas that accept each other, the lower id first; `None` where all do.
    connected: Option<BTreeSet<(u16, u16)>>,
    /// Added to each frame's delay on this link, microseconds.
    slow: BTreeMap<(End, End), u64>,
    /// Added to each frame's delay because the ends are far apart, microseconds. This is no fault and is never repaired.
    far: BTreeMap<(End, End), u64>,
    /// Votes that reach this end only.
    pub votes_only_to: Option<(End, Votes)>,
    /// Two ends, the first of which receives messages of state transfer from the second only.
    pub transfer_only_from: Option<(End, End)>,
    /// Messages of Tendermint that are lost.
    pub losses: Vec<Losses>,
    /// The conditions on all links.
    pub conditions: Conditions,
}

impl Links {
    fn new(ends: usize) -> Self {
        Self {
            ends,
            cut: vec![false; ends * ends],
            connected: None,
            slow: BTreeMap::new(),
            far: BTreeMap::new(),
            votes_only_to: None,
            transfer_only_from: None,
            losses: Vec::new(),
            conditions: Conditions::GOOD,
        }
    }

    /// Cuts or restores one direction.
    pub(crate) fn set_cut(&mut self, from: End, to: End, cut: bool) {
        self.cut[from * self.ends + to] = cut;
    }

    /// Whether this direction is cut.
    #[must_use]
    pub fn is_cut(&self, from: End, to: End) -> bool {
        self.cut[from * self.ends + to]
    }

    /// From now on replicas exchange frames only after [`Self::set_connected`].
    pub(crate) fn connect_only_known(&mut self) {
        self.connected = Some(BTreeSet::new());
    }

    /// Notes whether two replicas accept each other. Returns whether that is news.
    pub fn set_connected(&mut self, one: u16, other: u16, connects: bool) -> bool {
        let pair = (one.min(other), one.max(other));
        let set =
            |all: &mut BTreeSet<_>| if connects { all.insert(pair) } else { all.remove(&pair) };
        self.connected.as_mut().is_some_and(set)
    }

    /// Whether connections follow changes of members.
    #[must_use]
    pub fn follow_members(&self) -> bool {
        self.connected.is_some()
    }

    /// Whether two replicas accept each other. Their link may be cut all the same.
    #[must_use]
    pub fn are_connected(&self, one: u16, other: u16) -> bool {
        self.connected.as_ref().is_none_or(|all| all.contains(&(one.min(other), one.max(other))))
    }

    /// Makes one direction slower, by microseconds.
    pub fn slow_down(&mut self, from: End, to: End, by: u64) {
        self.slow.insert((from, to), by);
    }

    /// Puts two ends further apart for good, by microseconds.
    pub(crate) fn move_apart(&mut self, one: End, other: End, by: u64) {
        self.far.extend([((one, other), by), ((other, one), by)]);
    }

    /// Repairs all links.
    pub(crate) fn mend(&mut self) {
        self.cut.fill(false);
        self.slow.clear();
        self.votes_only_to = None;
        self.transfer_only_from = None;
        self.losses.clear();
    }
}

/// A frame at the moment when it is sent.
#[derive(Clone, Copy, Debug)]
pub struct Passing<'a> {
    /// Microseconds since the run began.
    pub now: u64,
    /// Its sender.
    pub from: End,
    /// Its receiver.
    pub to: End,
    /// Its contents.
    pub bytes: &'a [u8],
    /// Whether the link is cut, so that the frame is lost.
    pub cut: bool,
}

/// A function that is called for every frame.
pub type Listener = Box<dyn FnMut(Passing<'_>)>;

/// Virtual time, events, links, random numbers, and the observers.
pub struct Fabric {
    /// Called for every frame when it is sent.
    pub listener: Option<Listener>,
    /// Microseconds since the run began.
    pub now: u64,
    order: u64,
    queue: BinaryHeap<Scheduled>,
    /// Random numbers for the links and the processes.
    pub random: Random,
    /// The links.
    pub links: Links,
    uplinks: Option<Uplinks>,
    /// The replicas whose processes have ended.
    down: BTreeSet<End>,
    /// The transmissions to each replica that acknowledges nothing.
    withheld: BTreeMap<End, Vec<Transmission>>,
    /// The bytes of the large frames that have entered an uplink, without those of state transfer.
    pub large_bytes: u64,
    /// The number of these frames.
    pub large_frames: u64,
    /// The liars that send a frame which never ends, each with its bytes in a millisecond.
    pub junk: BTreeMap<u16, u64>,
    /// The round-trip time that connections between replicas report, if their ends were not moved apart.
    pub round_trip_ms: u64,
    /// A liar that makes its connection to replica 0 seem long, and claims to be near its quorum.
    pub feigns_distance: Option<u16>,
    /// The candidacy that each replica shows.
    pub candidacies: BTreeMap<u16, Candidacy>,
    /// A liar that nominates a successor from this time on.
    pub late_nominator: Option<(u16, u64)>,
    /// Whether liars nominate successors.
    pub liars_nominate: bool,
    /// The replicas whose peers notice that they stop.
    pub stopping: BTreeSet<u16>,
    /// Copies of frames between replicas, if a story delivers them again.
    pub old_frames: OldFrames,
    /// The snapshots that operators have saved.
    pub(crate) backups: Backups,
    /// The trace of the run.
    pub trace: Trace,
    /// The checks of all properties.
    pub checks: Checks,
    /// The model of the store, in a run whose clients use revisions.
    pub reference: Option<Reference>,
    /// The first call of each claim on the lock, with the receipt of that call or of a later one.
    pub(crate) claims: Vec<(ClaimCall, Receipt)>,
    /// The application and its model, in a run that has one.
    pub application: Option<ApplicationRun>,
    /// The newest state of governance.
    pub chronicle: Chronicle,
    /// The cluster's genesis.
    pub genesis: Arc<Genesis>,
    /// The cluster id.
    pub cluster: Digest,
    /// The number of replicas, spare ones included.
    pub n: u16,
    /// Whether replicas show their candidacies, and hand over before they stop.
    pub hands_over: bool,
    /// The number of clients, hostile ones included.
    pub clients: u16,
    /// Frames sent.
    pub frames: u64,
    /// Times that a correct replica left a view, or a round that failed.
    pub views_left: u64,
    /// With Tendermint, the highest height whose round 0 a start found reserved.
    pub reserved: u64,
    /// The highest sequence that a replica has decided, with its proof.
    pub(crate) decided: (Sequence, Vec<u8>),
    /// Boundaries between effects that were passed.
    pub boundaries: u64,
    /// The number of boundaries after which the power of all replicas fails.
    pub blackout_at: Option<u64>,
    /// Whether the power failed at a boundary that the run was asked for.
    pub power_went: bool,
}

impl Fabric {
    /// A quiet network for the replicas that `checks` know of, and a number of clients.
    #[must_use]
    pub fn new(genesis: Arc<Genesis>, clients: usize, random: Random, checks: Checks) -> Self {
        let n = usize::from(checks.roles().replicas);
        Self {
            listener: None,
            now: 0,
            order: 0,
            queue: BinaryHeap::new(),
            random,
            links: Links::new(n + clients + 1),
            uplinks: None,
            down: BTreeSet::new(),
            withheld: BTreeMap::new(),
            large_bytes: 0,
            large_frames: 0,
            junk: BTreeMap::new(),
            round_trip_ms: 0,
            feigns_distance: None,
            late_nominator: None,
            candidacies: BTreeMap::new(),
            liars_nominate: false,
            stopping: BTreeSet::new(),
            old_frames: OldFrames::default(),
            trace: Trace::default(),
            checks,
            reference: None,
            claims: Vec::new(),
            application: None,
            backups: Backups::default(),
            chronicle: Chronicle::new(&genesis),
            cluster: genesis.cluster(),
            genesis,
            n: n as u16,
            hands_over: true,
            clients: clients as u16,
            frames: 0,
            views_left: 0,
            reserved: 0,
            decided: Default::default(),
            boundaries: 0,
            blackout_at: None,
            power_went: false,
        }
    }

    /// The connection of the operators, which follows those of the clients. No partition cuts it.
    #[must_use]
    pub fn operators(&self) -> u16 {
        self.clients
    }

    /// Schedules an event `after` microseconds from the present time.
    pub fn schedule(&mut self, after: u64, event: Event) {
        self.order += 1;
        self.queue.push(Scheduled { at: self.now + after, order: self.order, event });
    }

    /// When the next event is due.
    #[must_use]
    pub fn next_at(&self) -> Option<u64> {
        self.queue.peek().map(|next| next.at)
    }

    /// When the last of the replicas' frames in flight arrives; now, if there is none.
    #[must_use]
    pub(crate) fn last_arrival(&self) -> u64 {
        let frames = self.queue.iter().filter(|it| matches!(it.event, Event::Peer { .. }));
        frames.map(|it| it.at).max().unwrap_or(self.now)
    }

    /// Takes the next event, and moves the time on to it.
    pub(crate) fn next_event(&mut self) -> Option<Event> {
        let Scheduled { at, order, event } = self.queue.pop()?;
        self.now = at;
        self.trace.fold(at);
        self.trace.fold(order);
        Some(event)
    }

    /// Milliseconds since the run began.
    #[must_use]
    pub fn now_ms(&self) -> u64 {
        self.now / 1000
    }

    /// The time on a wall clock that is `skew_ms` milliseconds ahead.
    #[must_use]
    pub fn wall(&self, skew_ms: i64) -> Timestamp {
        Timestamp((BEGAN_MS + self.now_ms()).saturating_add_signed(skew_ms))
    }

    /// The end of links that belongs to a client.
    #[must_use]
    pub(crate) fn client_end(&self, client: u16) -> End {
        usize::from(self.n) + usize::from(client)
    }

    /// Reports a fact to the coverage marks and to the checks.
    pub fn saw(&mut self, fact: &Fact<'_>) {
        observed::see(fact, self.genesis.limits.checkpoint_interval);
        self.check(fact);
    }

    /// Shows a fact to the checks, and counts no marks for it.
    pub(crate) fn check(&mut self, fact: &Fact<'_>) {
        self.checks.see(fact, self.now);
        if let Some(reference) = &mut self.reference
            && let Err((property, what)) = reference.see(fact, self.checks.roles(), self.now)
        {
            self.checks.report(property, what, self.now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::keys;
    use conclave_engines::engine::Engine;
    use conclave_engines::pbft::Pbft;
    use conclave_engines::pbft::message::Message;

    fn fabric() -> Fabric {
        let genesis = Arc::new(keys::genesis(4, 1, Default::default()));
        Fabric::new(genesis, 1, Random::new(1), Checks::none(crate::check::testing::roles(4, &[])))
    }

    #[test]
    fn events_come_in_the_order_of_time_and_then_of_scheduling() {
        let mut fabric = fabric();
        fabric.schedule(5, Event::Client { client: 1 });
        fabric.schedule(5, Event::Client { client: 2 });
        fabric.schedule(1, Event::Client { client: 0 });
        for expected in 0..3 {
            assert!(
                matches!(fabric.next_event(), Some(Event::Client { client }) if client == expected)
            );
        }
        assert_eq!(fabric.now, 5);
    }

    #[test]
    fn the_last_arrival_is_that_of_the_slowest_frame() {
        let mut fabric = fabric();
        fabric.schedule(500_000, Event::Watch);
        assert_eq!(fabric.last_arrival(), 0, "nothing is under way");
        fabric.links.slow_down(2, 3, 700_000);
        for (from, to) in [(2, 3), (0, 1)] {
            fabric.send_peer(from, to, false, &Arc::new(vec![0; 4]));
        }
        assert!((700_000..710_000).contains(&fabric.last_arrival()));
    }

    #[test]
    fn votes_that_are_restricted_to_one_replica_reach_no_other() {
        let mut fabric = fabric();
        let forge = crate::adversary::forge::vote;
        let (epoch, view, sequence) = Default::default();
        let cluster = fabric.cluster;
        let vote = forge(&keys::replica(0), &cluster, 4, epoch, view, sequence, cluster);
        let prepare = Arc::new(Pbft::encode(&Message::Prepare(vote)));
        let commit = Arc::new(Pbft::encode(&Message::Commit(vote)));
        for (votes, lost, heard) in
            [(Votes::Prepare, &prepare, &commit), (Votes::Commit, &commit, &prepare)]
        {
            fabric.links.votes_only_to = Some((1, votes));
            fabric.send_peer(0, 2, false, lost);
            assert!(fabric.next_event().is_none());
            fabric.send_peer(0, 1, false, lost);
            assert!(fabric.next_event().is_some());
            fabric.send_peer(0, 2, false, heard);
            assert!(fabric.next_event().is_some());
        }
    }

    #[test]
    fn a_replica_restricted_to_one_supplier_gets_state_from_no_other() {
        let mut fabric = fabric();
        let frame = Arc::new(vec![1]);
        fabric.links.transfer_only_from = Some((1, 3));
        fabric.send_peer(0, 1, true, &frame);
        assert!(fabric.next_event().is_none());
        for (from, to, bulk) in [(3, 1, true), (0, 2, true), (0, 1, false)] {
            fabric.send_peer(from, to, bulk, &frame);
            assert!(fabric.next_event().is_some());
        }
    }

    #[test]
    fn a_cut_link_drops_frames_in_one_direction_only() {
        let mut fabric = fabric();
        fabric.links.set_cut(0, 1, true);
        let frame = Arc::new(vec![1]);
        fabric.send_peer(0, 1, false, &frame);
        assert!(fabric.next_event().is_none());
        fabric.send_peer(1, 0, false, &frame);
        assert!(matches!(fabric.next_event(), Some(Event::Peer { from: 1, to: 0, .. })));
        fabric.links.mend();
        fabric.links.conditions.duplicates = 1000;
        fabric.send_ask(0, 1, &frame);
        assert!(
            fabric.next_event().is_some()
                && fabric.next_event().is_some()
                && fabric.next_event().is_none()
        );
    }
}
