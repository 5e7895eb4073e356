//! The plans in which hosts have little bandwidth and clients write large values.
//!
//! They have the sizes, the timeout and the links of real clusters, so their times can be compared with measured ones. The
//! last client makes small requests throughout. The others send a burst of large ones that they do not wait for, or one
//! that they do wait for.

use super::options::Length;
use super::{Attackers, Options, Plan};
use crate::client::{Habit, Load};
use crate::fault::Fault;
use crate::random::Random;
use conclave_protocol::membership::Limits;
use conclave_protocol::protocols::EngineKind;

/// The liars of such a seed, if it has one.
const LIARS: [&str; 4] = ["dripper", "withholder", "large-forwarder", "silent-primary"];

/// The faults of a short seed are spread over a time that is this many times as long.
const STRETCH: u64 = 20;

/// The programs of a burst, each of which sends one value and exits.
const PROGRAMS: usize = 8;

/// The length of an outage, microseconds.
const OUTAGE: u64 = 20_000_000;

/// The links and values of a run.
#[derive(Clone, Copy, Debug)]
pub struct Bandwidth {
    /// The uplink of each host.
    pub bytes_per_ms: u64,
    /// The size of large values.
    pub value_bytes: usize,
}

impl Bandwidth {
    /// The time in which a leader sends one large value to all its peers.
    #[must_use]
    pub(crate) fn broadcast_ms(self, replicas: u16) -> u64 {
        self.value_bytes as u64 * u64::from(replicas - 1) / self.bytes_per_ms
    }
}

/// The options of a seed with slow links.
pub(super) fn aim(seed: u64, given: &Options) -> Options {
    let mut random = Random::new(seed ^ u64::from_le_bytes(*b"aim slow"));
    let (is_raft, liar) = (given.protocol == EngineKind::Raft, *random.pick(&LIARS));
    let attackers = match &given.attackers {
        Attackers::Random if !is_raft && random.chance(400) => Attackers::Named(liar.to_owned()),
        Attackers::Random => Attackers::None,
        other => other.clone(),
    };
    Options {
        attackers,
        replicas: given.replicas.or(Some(if is_raft { 3 } else { 4 })),
        calm: given.calm || random.chance(600),
        length: Length::Short,
        ..given.clone()
    }
}

/// Gives a short plan its slow links, its large values and the time for both.
pub(super) fn add(plan: &mut Plan) {
    let mut random = Random::new(plan.seed ^ u64::from_le_bytes(*b"slow lnk"));
    let bytes_per_ms = *random.pick(&[125, 250, 1_250]);
    let value_bytes = *random.pick(&[64 << 10, 256 << 10, 1 << 20]);
    // Below the minimum rate the timeout has to double. A generator of its own leaves the other runs as they are.
    let is_crawling = Random::new(plan.seed ^ u64::from_le_bytes(*b"crawling")).chance(150);
    let (bytes_per_ms, value_bytes) =
        if is_crawling { (30, 160 << 10) } else { (bytes_per_ms, value_bytes) };
    plan.bandwidth = Some(Bandwidth { bytes_per_ms, value_bytes });
    plan.limits =
        Limits { rejoin_interval_ms: plan.limits.rejoin_interval_ms, ..Limits::default() };
    (plan.tick, plan.story, plan.rests) = (20_000, None, false);
    plan.speeds.iter_mut().for_each(|speed| speed.checkpoint = 0);
    plan.heal_at *= STRETCH;
    plan.faults.retain(|(_, fault)| is_passing(fault));
    plan.faults.iter_mut().for_each(|(at, _)| *at *= STRETCH);
    plan.traitors.iter_mut().for_each(|(id, _)| *id = *random.pick(&[0, 0, 1, *id]));
    plan.traitors.dedup_by_key(|(id, _)| *id);

    let impatient = Load { timeout: Some(random.between(1, 5) * 1_000_000), ..Load::default() };
    let small = Habit {
        requests: 20,
        outstanding: *random.pick(&[1, 12]),
        pause: (100, *random.pick(&[20_000, plan.heal_at / 8])),
        life: u64::MAX,
        load: impatient,
        ..plan.clients[0]
    };
    let large = Habit { quorum_reads: false, stale_reads: false, pause: (100, 300), ..small };
    for habit in &mut plan.clients {
        // A client that begins with the cluster learns no primary, and sends its first value to all replicas.
        let begins = *random.pick(&[0, 300_000, 300_000]);
        *habit = if random.chance(700) {
            let load = Load { value_bytes, begins, exits: random.chance(600), ..impatient };
            Habit { requests: 8, outstanding: 8, load, ..large }
        } else {
            let load = Load { value_bytes, begins, ..Load::default() };
            Habit { requests: 1, outstanding: 1, load, ..large }
        };
    }
    if plan.faults.is_empty() && random.chance(250) {
        let load = Load { value_bytes, begins: 300_000, exits: true, ..impatient };
        plan.clients = vec![Habit { requests: 1, load, ..large }; PROGRAMS];
    }
    // The faults name the ends that the plan had, so the new client comes last.
    plan.clients.push(small);
    if !plan.faults.is_empty() && random.chance(400) {
        add_outage(plan, OUTAGE, 12, random.chance(500));
    }
    if random.chance(300) {
        plan.clients.iter_mut().for_each(|habit| habit.load.key = Some(0));
    }
}

/// Cuts all clients off for `length` microseconds after the other faults, and lets each make `more` requests meanwhile.
/// With `reconnects` their connections have timed out by the end.
pub fn add_outage(plan: &mut Plan, length: u64, more: u64, reconnects: bool) {
    let (begins, side) = (plan.heal_at, Vec::from_iter(0..plan.speeds.len()));
    plan.heal_at += length;
    plan.faults.extend([
        (begins, Fault::Partition { side, one_way: false }),
        (begins, Fault::Ask { more }),
    ]);
    plan.faults.extend(reconnects.then_some((plan.heal_at - 1, Fault::Reconnect)));
}

/// Whether a fault loses no data. A transfer of the state would take most of such a run.
fn is_passing(fault: &Fault) -> bool {
    matches!(
        fault,
        Fault::Crash { .. }
            | Fault::Stop { .. }
            | Fault::Pause { .. }
            | Fault::Cut { .. }
            | Fault::Partition { .. }
            | Fault::SlowLink { .. }
            | Fault::Weather(_)
            | Fault::Mend
            | Fault::ClientRestart { .. }
    )
}
