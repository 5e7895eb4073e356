//! Decides who may begin a handshake: limits the half-open connections, and the handshakes in a second.
//!
//! A handshake costs its server a signature and a key exchange before it knows whom it speaks to. So half-open
//! connections and handshakes are limited, in all and for each site: an IPv4 address or an IPv6 /48. Strangers cannot
//! use up what members and registered clients need:
//!
//! - An address that is not proven yet may be forged. Such attempts get half of the slots and of the rate. Beyond that
//!   they are asked to prove that they receive packets at their address (QUIC's Retry, RFC 9000 §8.1.2), which costs
//!   the server next to nothing.
//! - A proven attempt that finds no slot takes the oldest one of the site that holds most. Since handshakes begin at a
//!   limited rate, each has far longer than it needs before it can lose its slot.
//! - A proven attempt beyond the rate is ignored: its sender repeats it by itself, so that a crowd is slowed down and
//!   nobody is turned away. Once only a quarter of the allowance of all sites is left, each site gets no more than an
//!   eighth of its own rate, so that a few sites that ask for all they can get leave some to the others.
//! - Networks from which a key was accepted before, and those where members are expected, have slots and a rate apart
//!   from all others. In IPv6 such a network is a /64, so that strangers in the same /48 do not get these slots.

use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, VecDeque};
use std::net::{IpAddr, Ipv6Addr};
use std::sync::Arc;
use std::time::{Duration, Instant};

use conclave_protocol::allowance::Allowance;
use tokio::sync::Notify;

use super::counters::Refusals;
use super::limits::{HandshakeLimits, Rate};

/// Sites whose rate is remembered. One whose allowance is full again is forgotten, so that this number is reached only
/// if the rate of all sites is set far above its default.
const SOURCES_MAX: usize = 4096;

/// The most networks that are known; beyond it the one that was not heard from for longest is forgotten.
const KNOWN_MAX: usize = 1024;

/// Admits attempts to connect.
///
/// Invariant: of known networks and of strangers each, at most `half_open_max` slots are taken in all
/// and `half_open_per_source_max` by one site; in any second at most a burst and a second's worth
/// of handshakes begin.
#[derive(Debug)]
pub(super) struct Gate {
    limits: HandshakeLimits,
    state: Mutex<AdmissionState>,
}

#[derive(Debug)]
struct AdmissionState {
    strangers: SharedBudget,
    known: SharedBudget,
    /// The known networks, and when each was last heard from.
    heard: BTreeMap<IpAddr, Instant>,
    next: u64,
}

/// The decision on an attempt.
#[derive(Debug)]
enum AdmissionDecision {
    /// Go on; the slot is taken until it is dropped.
    Admitted(HalfOpenSlot),
    /// First let it prove that it receives packets at its address.
    Retry,
    /// Drop the Initial; the client retransmits it.
    Ignore,
}

impl Gate {
    pub(super) fn new(limits: HandshakeLimits) -> Arc<Self> {
        let budget = || SharedBudget {
            spent: Allowance::default(),
            sources: BTreeMap::new(),
            half_open: BTreeMap::new(),
        };
        let state = AdmissionState {
            strangers: budget(),
            known: budget(),
            heard: BTreeMap::new(),
            next: 0,
        };
        Arc::new(Self { limits, state: Mutex::new(state) })
    }

    /// Returns an attempt that may go on, with its slot. Answers or ignores any other.
    pub(super) fn admit(
        self: &Arc<Self>,
        incoming: quinn::Incoming,
        refusals: &Refusals,
    ) -> Option<(quinn::Incoming, HalfOpenSlot)> {
        let (source, proven) = (incoming.remote_address().ip(), !incoming.may_retry());
        match self.answer(source, proven, Instant::now()) {
            AdmissionDecision::Admitted(slot) => return Some((incoming, slot)),
            AdmissionDecision::Retry => {
                // This fails only for an attempt whose address is proven, and none of those is asked to retry.
                let _ = incoming.retry();
            }
            AdmissionDecision::Ignore => {
                refusals.rate_limited.add(1);
                incoming.ignore();
            }
        }
        None
    }

    /// Makes the network of an address known: a key from there was accepted, or a member is expected there.
    pub(super) fn know(&self, address: IpAddr) {
        let mut state = self.lock();
        state.heard.insert(network(address), Instant::now());
        if state.heard.len() > KNOWN_MAX {
            let oldest = state.heard.iter().min_by_key(|(_, since)| **since);
            if let Some(oldest) = oldest.map(|(network, _)| *network) {
                state.heard.remove(&oldest);
            }
        }
    }

    fn answer(self: &Arc<Self>, source: IpAddr, proven: bool, now: Instant) -> AdmissionDecision {
        let HandshakeLimits { half_open_max, half_open_per_source_max, all, per_source } =
            self.limits;
        let site = site(source);
        let mut state = self.lock();
        let AdmissionState { strangers, known, heard, next } = &mut *state;
        let budget = if heard.contains_key(&network(source)) { known } else { strangers };
        let (total, here) = (budget.taken(), budget.taken_by(site));
        if !proven && (total >= half_open_max / 2 || here >= half_open_per_source_max / 2) {
            return AdmissionDecision::Retry;
        }
        let sources = &mut budget.sources;
        if sources.len() >= SOURCES_MAX && !sources.contains_key(&site) {
            sources.retain(|_, source| !source.is_whole(now));
        }
        let room = sources.len() < SOURCES_MAX || sources.contains_key(&site);
        let mut own = sources.get(&site).copied().unwrap_or_default();
        if !room || !own.spend(per_source, proven, &mut budget.spent, all, now) {
            return if proven { AdmissionDecision::Ignore } else { AdmissionDecision::Retry };
        }
        sources.insert(site, own);
        if here >= half_open_per_source_max {
            budget.evict_oldest(site);
        } else if total >= half_open_max {
            budget.evict_oldest(budget.largest().unwrap_or(site));
        }
        *next += 1;
        let taken = Taken { number: *next, evicted: Arc::default() };
        let slot = HalfOpenSlot {
            gate: Arc::clone(self),
            source,
            number: taken.number,
            evicted: Arc::clone(&taken.evicted),
        };
        budget.half_open.entry(site).or_default().push_back(taken);
        AdmissionDecision::Admitted(slot)
    }

    fn lock(&self) -> MutexGuard<'_, AdmissionState> {
        self.state.lock()
    }
}

/// The site whose budget an address shares: in IPv6 a /48, the most that one organization is usually given, which has
/// 65,536 networks. An IPv4 host counts as itself, also where it reaches an IPv6 socket.
fn site(source: IpAddr) -> IpAddr {
    masked(source, 48)
}

/// The network that is known together with an address: in IPv6 the /64 that a host is in.
fn network(source: IpAddr) -> IpAddr {
    masked(source, 64)
}

fn masked(source: IpAddr, ipv6_prefix: u32) -> IpAddr {
    match source.to_canonical() {
        source @ IpAddr::V4(_) => source,
        IpAddr::V6(address) => {
            IpAddr::V6(Ipv6Addr::from_bits(address.to_bits() & !(u128::MAX >> ipv6_prefix)))
        }
    }
}

/// The slots and the rate that all strangers share, or all known networks.
#[derive(Debug)]
struct SharedBudget {
    /// The spent part of the rate of all sites together.
    spent: Allowance<Instant>,
    /// By site.
    sources: BTreeMap<IpAddr, SiteRate>,
    /// By site, the oldest first. No entry is empty.
    half_open: BTreeMap<IpAddr, VecDeque<Taken>>,
}

impl SharedBudget {
    fn taken(&self) -> usize {
        self.half_open.values().map(VecDeque::len).sum()
    }

    fn taken_by(&self, site: IpAddr) -> usize {
        self.half_open.get(&site).map_or(0, VecDeque::len)
    }

    /// The site that holds most slots; of equal ones that with the oldest.
    fn largest(&self) -> Option<IpAddr> {
        let age = |taken: &VecDeque<Taken>| std::cmp::Reverse(taken.front().map(|it| it.number));
        let most = self.half_open.iter().max_by_key(|(_, taken)| (taken.len(), age(taken)));
        most.map(|(site, _)| *site)
    }

    /// Ends the oldest half-open connection of a site.
    fn evict_oldest(&mut self, site: IpAddr) {
        let Some(taken) = self.half_open.get_mut(&site) else { return };
        if let Some(oldest) = taken.pop_front() {
            oldest.evicted.notify_one();
        }
        if taken.is_empty() {
            self.half_open.remove(&site);
        }
    }

    fn free(&mut self, site: IpAddr, number: u64) {
        let Some(taken) = self.half_open.get_mut(&site) else { return };
        taken.retain(|taken| taken.number != number);
        if taken.is_empty() {
            self.half_open.remove(&site);
        }
    }
}

#[derive(Debug)]
struct Taken {
    number: u64,
    evicted: Arc<Notify>,
}

/// The right to one half-open connection, until this is dropped.
#[derive(Debug)]
pub(super) struct HalfOpenSlot {
    gate: Arc<Gate>,
    source: IpAddr,
    number: u64,
    evicted: Arc<Notify>,
}

impl HalfOpenSlot {
    /// Returns when another connection needs the slot.
    pub(super) async fn evicted(&self) {
        self.evicted.notified().await;
    }

    /// Frees the slot of a connection that got through, and makes its network known.
    pub(super) fn complete(self) {
        self.gate.know(self.source);
    }
}

impl Drop for HalfOpenSlot {
    fn drop(&mut self) {
        let site = site(self.source);
        let mut state = self.gate.lock();
        // The network may have become known meanwhile, so the slot may be in either budget.
        state.strangers.free(site, self.number);
        state.known.free(site, self.number);
    }
}

/// The spent part of one site's rate.
#[derive(Clone, Copy, Debug, Default)]
struct SiteRate {
    own: Allowance<Instant>,
    /// The spent part of what this site may take from the last quarter of the allowance of all sites.
    reserve: Allowance<Instant>,
}

impl SiteRate {
    fn is_whole(&self, now: Instant) -> bool {
        self.own.spent(now).max(self.reserve.spent(now)).is_zero()
    }

    /// Takes one handshake from this site's allowance and from that of all, if both have it. An attempt whose address
    /// may be forged has to leave half of each.
    fn spend(
        &mut self,
        rate: Rate,
        proven: bool,
        shared: &mut Allowance<Instant>,
        all: Rate,
        now: Instant,
    ) -> bool {
        let left = if proven { 0 } else { 2 };
        if !rate.leaves(self.own.spent(now), left) || !all.leaves(shared.spent(now), left) {
            return false;
        }
        let scarce = !all.leaves(shared.spent(now), 1);
        if proven && scarce {
            if !eighth(rate).leaves(self.reserve.spent(now), 0) {
                return false;
            }
            eighth(rate).spend(&mut self.reserve, now);
        }
        rate.spend(&mut self.own, now);
        all.spend(shared, now);
        true
    }
}

fn eighth(rate: Rate) -> Rate {
    Rate { per_second: (rate.per_second / 8).max(1), burst: 1 }
}

impl Rate {
    /// How long one handshake takes to grow back.
    fn one(self) -> Duration {
        Duration::from_secs(1) / self.per_second.max(1)
    }

    /// Whether one more handshake may begin and this many quarters of a burst are left after it.
    fn leaves(self, spent: Duration, quarters: u32) -> bool {
        spent + self.one() <= self.one() * self.burst * (4 - quarters) / 4
    }

    fn spend(self, allowance: &mut Allowance<Instant>, now: Instant) {
        allowance.spend(self.one(), self.one() * self.burst, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLENTY: Rate = Rate { per_second: 1000, burst: 1000 };

    fn source(last: u8) -> IpAddr {
        IpAddr::from([127, 0, 0, last])
    }

    fn admitted(answer: AdmissionDecision) -> Option<HalfOpenSlot> {
        match answer {
            AdmissionDecision::Admitted(slot) => Some(slot),
            AdmissionDecision::Retry | AdmissionDecision::Ignore => None,
        }
    }

    fn is_lost(slot: &HalfOpenSlot) -> bool {
        let lost = std::pin::pin!(slot.evicted());
        let mut context = std::task::Context::from_waker(std::task::Waker::noop());
        lost.poll(&mut context).is_ready()
    }

    fn small() -> Arc<Gate> {
        Gate::new(HandshakeLimits {
            half_open_max: 4,
            half_open_per_source_max: 2,
            all: PLENTY,
            per_source: PLENTY,
        })
    }

    #[test]
    fn a_proven_address_gets_a_slot_from_the_site_that_holds_the_most() {
        let gate = small();
        let now = Instant::now();
        let admit = |last, proven| admitted(gate.answer(source(last), proven, now));
        let first = admit(1, false).expect("a slot");
        assert!(admit(1, false).is_none(), "an address without proof gets half of a share");
        let second = admit(1, true).expect("a slot");
        assert!(
            admit(2, false).is_none(),
            "addresses without proof together get half of all slots"
        );
        let third = admit(1, true).expect("a slot");
        assert!(
            is_lost(&first) && !is_lost(&second),
            "a site with a full share gives up its own oldest slot"
        );
        let others = [2, 3].map(|last| admit(last, true).expect("a slot"));
        let newcomer = admit(4, true).expect("a slot");
        assert!(
            is_lost(&second) && !is_lost(&third),
            "the site that holds the most gives up its oldest slot"
        );
        assert!(!others.iter().chain([&newcomer]).any(is_lost));
        drop((first, second));
        assert_eq!(gate.lock().strangers.taken(), 4, "an evicted slot is not given back twice");
        drop((third, others, newcomer));
        assert!(gate.lock().strangers.half_open.is_empty());
    }

    #[test]
    fn strangers_take_neither_places_nor_rate_from_networks_that_are_known() {
        let few = Rate { per_second: 1, burst: 8 };
        let gate = Gate::new(HandshakeLimits {
            half_open_max: 4,
            half_open_per_source_max: 2,
            all: few,
            per_source: PLENTY,
        });
        let now = Instant::now();
        let admit = |last| admitted(gate.answer(source(last), true, now));
        gate.know(source(200));
        admit(201).expect("a slot").complete();
        let known: Vec<_> = [200, 201].into_iter().filter_map(admit).collect();
        let crowd: Vec<_> = (1..100).filter_map(admit).collect();
        assert_eq!(crowd.len(), 7, "only seven strangers fit into their common rate");
        assert_eq!(crowd.iter().filter(|place| is_lost(place)).count(), 3);
        assert!(admit(100).is_none());
        assert!(known.len() == 2 && !known.iter().any(is_lost));
        assert!(admit(200).is_some() && admit(201).is_some());
    }

    #[test]
    fn a_few_networks_that_use_all_their_rate_leave_some_to_others() {
        let gate = rated(Rate { per_second: 64, burst: 128 }, Rate { per_second: 32, burst: 64 });
        let start = Instant::now();
        for at_ms in 0..10_000 {
            let now = start + Duration::from_millis(at_ms);
            for greedy in 1..=8 {
                drop(gate.answer(source(greedy), true, now));
            }
            if at_ms % 500 == 499 {
                assert!(admitted(gate.answer(source(9), true, now)).is_some(), "at {at_ms} ms");
            }
        }
    }

    #[test]
    fn an_ipv4_host_counts_as_itself_on_a_socket_for_both_families() {
        let mapped = |last| match source(last) {
            IpAddr::V4(address) => IpAddr::V6(address.to_ipv6_mapped()),
            IpAddr::V6(_) => unreachable!(),
        };
        assert_eq!(network(mapped(1)), source(1));
        let gate = small();
        let now = Instant::now();
        let admit = |last| admitted(gate.answer(mapped(last), true, now)).expect("a slot");
        let places = [admit(1), admit(1), admit(2)];
        assert!(!places.iter().any(is_lost), "each IPv4 host has a share of its own");
        let _fourth = admit(1);
        assert!(is_lost(&places[0]));
        let six = |last| IpAddr::from([0x2001, 0xdb8, 0, 7, 0, 0, 0, last]);
        let _places = [1, 2].map(|last| gate.answer(six(last), true, now));
        assert_eq!(
            gate.lock().strangers.taken_by(site(six(9))),
            2,
            "addresses of one /64 count as one host"
        );
    }

    #[test]
    fn one_ipv6_site_counts_once_however_many_networks_it_has() {
        let gate = small();
        let now = Instant::now();
        let six = |site, network| IpAddr::from([0x2001, 0xdb8, site, network, 0, 0, 0, 1]);
        let admit = |from| admitted(gate.answer(from, true, now)).expect("a slot");
        let host = [1, 2, 3].map(|network| admit(six(7, network)));
        assert!(is_lost(&host[0]), "a site gives up its own oldest slot");
        let _others = [admit(six(8, 0)), admit(six(9, 0))];
        assert!(!is_lost(&host[1]) && !is_lost(&host[2]), "the other sites find free slots");
        // A host that is known shares nothing with strangers around it.
        gate.know(six(7, 4));
        let known = admit(six(7, 4));
        let _strangers = [5, 6, 7].map(|network| admit(six(7, network)));
        assert!(is_lost(&host[1]) && !is_lost(&known));
    }

    fn rated(all: Rate, per_source: Rate) -> Arc<Gate> {
        let (half_open_max, half_open_per_source_max) = (100, 100);
        Gate::new(HandshakeLimits { half_open_max, half_open_per_source_max, all, per_source })
    }

    #[test]
    fn handshakes_of_one_address_are_limited_to_a_burst_and_then_to_its_rate() {
        let gate = rated(PLENTY, Rate { per_second: 10, burst: 4 });
        let start = Instant::now();
        let count = |from: u8, proven, at_ms: u64| {
            let now = start + Duration::from_millis(at_ms);
            (0..20).filter(|_| admitted(gate.answer(source(from), proven, now)).is_some()).count()
        };
        assert_eq!(count(1, false, 0), 2, "half of the burst without proof");
        assert!(matches!(gate.answer(source(1), false, start), AdmissionDecision::Retry));
        assert_eq!(count(1, true, 0), 2, "the other half with proof");
        assert!(matches!(gate.answer(source(1), true, start), AdmissionDecision::Ignore));
        assert_eq!(count(2, true, 0), 4, "another address has a burst of its own");
        assert_eq!(count(1, true, 300), 3, "ten handshakes a second are admitted after the burst");
        assert_eq!(count(1, true, 60_000), 4, "no pause earns more than a burst");
    }

    #[test]
    fn handshakes_of_all_addresses_are_limited_to_a_burst_and_then_to_a_common_rate() {
        let gate = rated(Rate { per_second: 100, burst: 50 }, PLENTY);
        let start = Instant::now();
        let count = |at_ms: u64| {
            let now = start + Duration::from_millis(at_ms);
            (0..200)
                .filter(|from| admitted(gate.answer(source(*from), true, now)).is_some())
                .count()
        };
        assert_eq!((count(0), count(100), count(10_000)), (50, 10, 50));
    }

    #[test]
    fn the_number_of_remembered_addresses_is_bounded_and_old_ones_are_forgotten() {
        let gate = rated(
            Rate { per_second: 1_000_000, burst: 1_000_000 },
            Rate { per_second: 1, burst: 2 },
        );
        let start = Instant::now();
        let address = |n: u32| IpAddr::from(n.to_be_bytes());
        let admitted = |first: u32, now| {
            let all = first..first + 10_000;
            all.filter(|n| admitted(gate.answer(address(*n), true, now)).is_some()).count()
        };
        assert_eq!(admitted(0, start), SOURCES_MAX);
        assert_eq!(admitted(1 << 20, start + Duration::from_secs(2)), SOURCES_MAX);
        let six = |last| IpAddr::from([0x2001, 0xdb8, 0, 7, 0, 0, 0, last]);
        assert_eq!(network(six(1)), network(six(2)));
    }
}
