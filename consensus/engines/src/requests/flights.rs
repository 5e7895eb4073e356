//! Times batches from their proposal to their execution, in order to tell distance from overload.
//!
//! The quickest decision shows what distance and disks cost. A batch that takes much longer is *late*: it has queued for a
//! link or a processor. While batches are on time the cluster has capacity, so the [share](super::share) rises, and between
//! distant hosts a batch need not wait until it is large.

use super::RequestQueue;
use super::share::ClientDemand;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use conclave_protocol::message::Batch;
use conclave_protocol::size::Size;
use conclave_protocol::types::{ClientId, Sequence};
use std::collections::{BTreeMap, VecDeque};

/// Two ticks of the engine's clock. A shorter time cannot be told from none.
const MEASURABLE_MS: u64 = 20;

/// So many batches leave by the clock in the time of one decision. More would hardly shorten the wait, and their votes would fill a
/// slow member's link.
const BATCHES_PER_DECISION: u64 = 5;

/// The most batches that are timed at once. There are more only while the ledger is stalled.
const FLIGHTS_MAX: usize = 128;

/// The batches with requests that are proposed and not executed.
#[derive(Default)]
pub(super) struct Flights {
    batches: VecDeque<Flight>,
    /// The least time from a proposal of this replica to its decision. It leaves out execution, or else endless calls would
    /// count as distance.
    quickest_ms: Option<u64>,
    /// Whether the last batch that was judged was late.
    was_late: bool,
    /// The newest batch when the share last changed, and when a late batch last changed it. The batches up to these do not show
    /// the effect of that change.
    adapted_through: Sequence,
    lowered_through: Sequence,
}

struct Flight {
    sequence: Sequence,
    proposed_ms: u64,
    /// How many requests of each client it holds.
    requests: BTreeMap<ClientId, usize>,
    /// Its digest, if this replica made it. Another's proposal may arrive just before its decision.
    own: Option<Digest>,
    /// Whether it is small and travels alone, so that its time is that of the route.
    is_probe: bool,
    is_decided: bool,
    is_late: bool,
}

impl Flights {
    /// Forgets the batches, but not the distance: the next batch may be that of a flood.
    pub(super) fn restart(&mut self) {
        *self = Self { quickest_ms: self.quickest_ms, ..Self::default() };
    }
}

impl RequestQueue {
    /// Begins to time a batch that this replica has made, or that has arrived from the replica whose turn it is.
    pub(crate) fn on_proposed(
        &mut self,
        sequence: Sequence,
        batch: &Batch,
        is_own: bool,
        now_ms: u64,
    ) {
        let batches = &mut self.flights.batches;
        batches.retain(|it| it.sequence < sequence);
        if batch.requests.is_empty() || batches.len() >= FLIGHTS_MAX {
            return;
        }
        let mut requests = BTreeMap::new();
        batch.requests.iter().for_each(|it| *requests.entry(it.key().client).or_default() += 1);
        let is_small = Size::of_bytes(batch.bytes().len()) == Size::Small;
        batches.push_back(Flight {
            sequence,
            proposed_ms: now_ms,
            requests,
            own: is_own.then(|| batch.digest()),
            is_probe: is_small && batches.iter().all(|it| it.is_decided),
            is_decided: false,
            is_late: false,
        });
    }

    /// Notes that a batch is decided, and that its requests have left the queue.
    pub(crate) fn on_delivered(&mut self, sequence: Sequence, batch: &Batch, now_ms: u64) {
        let Flights { batches, quickest_ms, .. } = &mut self.flights;
        let Some(flight) = batches.iter_mut().find(|it| it.sequence == sequence) else { return };
        flight.is_decided = true;
        if flight.own == Some(batch.digest()) {
            let took_ms = now_ms - flight.proposed_ms;
            let least_ms = quickest_ms.map_or(took_ms, |it| it.min(took_ms));
            // Routes change. If every batch could show that, a flood would raise the time step by step.
            let rise_ms = if flight.is_probe { (took_ms - least_ms) / 4 } else { 0 };
            *quickest_ms = Some(least_ms + rise_ms);
        }
    }

    /// Notes that the ledger has executed the log up to this height.
    pub(crate) fn on_executed(&mut self, height: Sequence) {
        while self.flights.batches.front().is_some_and(|it| it.sequence <= height) {
            if let Some(flight) = self.flights.batches.pop_front().filter(|it| !it.is_late) {
                self.judge(flight.sequence, false);
            }
        }
    }

    /// Finds the batches that have become late. One that is stuck must count before it ends.
    ///
    /// A request may queue for half the time of a decision, which the `batches_awaited` by it have to share.
    pub(crate) fn on_tick(&mut self, batches_awaited: u64, now_ms: u64) {
        let Some(quickest_ms) = self.flights.quickest_ms else { return };
        let late_ms = quickest_ms + quickest_ms / 2 / batches_awaited + MEASURABLE_MS;
        while let Some(flight) = self.flights.batches.iter_mut().find(|it| !it.is_late)
            && now_ms >= flight.proposed_ms + late_ms
        {
            flight.is_late = true;
            let sequence = flight.sequence;
            self.judge(sequence, true);
        }
    }

    /// Whether a batch of any size should leave, so that batches are spread evenly over the time of a decision.
    /// That ends as soon as a batch is late: each block costs signatures and a sync, and has its own budget of fuel.
    pub(crate) fn is_batch_due(&self, in_flight_max: u64, now_ms: u64) -> bool {
        let Flights { batches, quickest_ms, was_late, .. } = &self.flights;
        let Some((quickest_ms, last)) = quickest_ms.zip(batches.back()) else { return false };
        let has_capacity = !was_late && (batches.len() as u64) < in_flight_max;
        let is_due = quickest_ms >= MEASURABLE_MS
            && (has_capacity || mistake!("small-batches-under-overload"))
            && now_ms
                >= last.proposed_ms + quickest_ms / in_flight_max.clamp(1, BATCHES_PER_DECISION)
            && self.proposable() > 0
            && !mistake!("batch-waits-to-grow");
        if is_due {
            reached!("a batch leaves by the clock");
        }
        is_due
    }

    /// Adapts the share to this batch, unless it was in flight at the last such change.
    fn judge(&mut self, sequence: Sequence, is_late: bool) {
        let flights = &mut self.flights;
        flights.was_late = is_late;
        if sequence <= if is_late { flights.lowered_through } else { flights.adapted_through } {
            return;
        }
        flights.adapted_through = flights.batches.back().map_or(sequence, |it| it.sequence);
        if is_late {
            flights.lowered_through = flights.adapted_through;
        }
        self.shares.adapt(is_late, self.demands());
    }

    fn demands(&self) -> Vec<ClientDemand> {
        let queued = |pending| ClientDemand { pending, in_flight: 0 };
        let mut demands: BTreeMap<&ClientId, ClientDemand> =
            self.lanes.iter().map(|(client, lane)| (client, queued(lane.pending.len()))).collect();
        for flight in &self.flights.batches {
            for (client, count) in &flight.requests {
                let demand = demands.entry(client).or_default();
                demand.in_flight += count;
                demand.pending += if flight.is_decided { *count } else { 0 };
                // A request in another's proposal may never have come here.
                demand.pending = demand.pending.max(demand.in_flight);
            }
        }
        demands.into_values().collect()
    }
}
