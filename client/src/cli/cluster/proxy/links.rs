//! The links between hosts, and the packets that are in flight on them.

use parking_lot::{Condvar, Mutex, MutexGuard};
use rand::RngExt as _;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// Packets in flight on all links together; more are lost, as on any network.
const IN_FLIGHT_MAX: usize = 65_536;
/// The extra delay of a packet that is reordered, and of the second copy of one that is repeated.
const OVERTAKEN: Duration = Duration::from_millis(15);
/// The longest time for which a packet waits for bandwidth; it is dropped otherwise, as by a router whose buffer is full.
const QUEUE_TIME_MAX: Duration = Duration::from_millis(100);

/// One direction between two hosts.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Link {
    /// Whether any packets pass.
    pub up: bool,
    /// The least time that each packet takes.
    pub delay: Duration,
    /// The greatest random addition to `delay`. It does not reorder packets.
    pub jitter: Duration,
    /// The share of packets that are lost. 0 to 1.
    pub lost: f64,
    /// The share of packets that come so late that others overtake them. 0 to 1.
    pub reordered: f64,
    /// The share of packets that come twice. 0 to 1.
    pub repeated: f64,
}

impl Link {
    /// A link without faults.
    pub const GOOD: Self = Self {
        up: true,
        delay: Duration::ZERO,
        jitter: Duration::ZERO,
        lost: 0.0,
        reordered: 0.0,
        repeated: 0.0,
    };
    /// A link on which nothing arrives.
    pub const CUT: Self = Self { up: false, ..Self::GOOD };
}

/// Counts of the packets that the proxies received, by what became of them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PacketCounts {
    /// Sent on to their receivers.
    pub sent: u64,
    /// The sum of the times by which those were later than their links say.
    pub late: Duration,
    /// Lost on purpose or on a cut link.
    pub lost: u64,
    /// Reordered or repeated.
    pub disturbed: u64,
    /// Dropped because their sender is unknown, or because a queue was full.
    pub refused: u64,
}

/// The links, which the threads that receive and deliver packets share.
#[derive(Default)]
pub(super) struct Links {
    pub(super) state: Mutex<LinkState>,
    changed: Condvar,
}

#[derive(Default)]
pub(super) struct LinkState {
    /// By sender and receiver; any other link is good.
    pub(super) links: BTreeMap<[usize; 2], Link>,
    pub(super) uplinks: Vec<Uplink>,
    pub(super) counts: PacketCounts,
    /// The arrival of each link's last packet, which the next one does not overtake.
    last_arrivals: BTreeMap<[usize; 2], Instant>,
    /// The delivery of each packet, by its time and then by the order of sending.
    in_flight: BTreeMap<(Instant, u64), Box<dyn FnOnce() + Send>>,
    scheduled: u64,
    is_stopped: bool,
}

/// The bandwidth that some hosts share to all others, in each direction.
pub(super) struct Uplink {
    pub(super) hosts: Vec<usize>,
    pub(super) bytes_per_second: u32,
    /// Outwards, and inwards.
    pub(super) busy_until: [Instant; 2],
}

impl Links {
    /// Carries a packet of so many bytes from one host to another, and calls `deliver` whenever it arrives.
    pub(super) fn carry(
        &self,
        hosts: [usize; 2],
        bytes: usize,
        deliver: impl FnOnce() + Clone + Send + 'static,
    ) {
        let (mut state, mut random) = (self.state.lock(), rand::rng());
        let link = state.links.get(&hosts).copied().unwrap_or(Link::GOOD);
        if !link.up || random.random_bool(link.lost) {
            state.counts.lost += 1;
            return;
        }
        let Some(sent) = state.queue(hosts, bytes) else {
            state.counts.refused += 1;
            return;
        };
        let due = sent + link.delay + link.jitter.mul_f64(random.random_range(0.0..=1.0));
        let is_reordered = random.random_bool(link.reordered);
        if is_reordered || random.random_bool(link.repeated) {
            state.counts.disturbed += 1;
            self.schedule(&mut state, due + OVERTAKEN, deliver.clone());
        }
        if !is_reordered {
            let due = state.last_arrivals.get(&hosts).map_or(due, |last| due.max(*last));
            state.last_arrivals.insert(hosts, due);
            self.schedule(&mut state, due, deliver);
        }
    }

    /// Calls `deliver` at this time.
    pub(super) fn schedule(
        &self,
        state: &mut LinkState,
        due: Instant,
        deliver: impl FnOnce() + Send + 'static,
    ) {
        if state.in_flight.first_key_value().is_none_or(|((first, _), _)| due < *first) {
            self.changed.notify_one();
        }
        state.scheduled += 1;
        state.in_flight.insert((due, state.scheduled), Box::new(deliver));
    }

    /// Delivers each packet at its time, until [`Self::stop`]. This takes a thread, since the runtime's timers tick in
    /// milliseconds, which is a tenth of a round trip between two cities.
    pub(super) fn deliver(&self) {
        let mut state = self.state.lock();
        while !state.is_stopped {
            let now = Instant::now();
            match state.in_flight.first_entry().map(|first| (first.key().0, first)) {
                None => self.changed.wait(&mut state),
                Some((due, _)) if due > now => drop(self.changed.wait_until(&mut state, due)),
                Some((due, first)) => {
                    let deliver = first.remove();
                    state.counts.sent += 1;
                    state.counts.late += now - due;
                    MutexGuard::unlocked(&mut state, deliver);
                }
            }
        }
    }

    pub(super) fn stop(&self) {
        self.state.lock().is_stopped = true;
        self.changed.notify_one();
    }
}

impl LinkState {
    /// Queues a packet at the uplinks of its sender and its receiver. Returns when it has passed them, or `None` if a queue is full.
    fn queue(&mut self, hosts: [usize; 2], bytes: usize) -> Option<Instant> {
        let mut time = Instant::now();
        for direction in 0..2 {
            let (own, other) = (hosts[direction], hosts[1 - direction]);
            let crosses = |it: &&mut Uplink| it.hosts.contains(&own) && !it.hosts.contains(&other);
            let Some(uplink) = self.uplinks.iter_mut().find(crosses) else { continue };
            let busy_until = &mut uplink.busy_until[direction];
            if *busy_until > time + QUEUE_TIME_MAX {
                return None;
            }
            let takes = Duration::from_secs(bytes as u64).checked_div(uplink.bytes_per_second)?;
            time = time.max(*busy_until) + takes;
            *busy_until = time;
        }
        (self.in_flight.len() < IN_FLIGHT_MAX).then_some(time)
    }
}
