//! The raw figures of a comparison, as `comparison.json` has them. Later releases add fields, but
//! remove none.

use serde::Serialize;

use crate::cli::bench::runner::counters::PerOperation;
use crate::cli::bench::runner::machine::Machine;

/// A whole comparison.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Comparison {
    pub(super) version: &'static str,
    /// The Cargo profile of the programs.
    pub(super) build: &'static str,
    /// The command that repeats the comparison.
    pub(super) command: String,
    /// The start of the comparison: UTC, RFC 3339.
    pub(super) started: String,
    pub(super) machine: Machine,
    /// The number of replicas that may fail in each cluster.
    pub(super) faults: usize,
    pub(super) load: LoadShape,
    pub(super) sides: Vec<Side>,
    /// By round, and then by side.
    pub(super) turns: Vec<SideRound>,
    /// Empty without `--out`.
    pub(super) decisions: Vec<Decision>,
}

/// The load in every turn.
#[derive(Clone, Debug, Serialize)]
pub(super) struct LoadShape {
    pub(super) clients: u32,
    pub(super) size_bytes: usize,
    pub(super) ops_per_transaction: u32,
    pub(super) warm_up_s: f64,
    pub(super) duration_s: f64,
}

/// One side: a protocol, and the size of its clusters.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Side {
    /// The protocol's name, followed by `first`, `second` or `third` if another side has the same protocol.
    pub(super) label: String,
    pub(super) protocol: &'static str,
    pub(super) replicas: usize,
    /// Whether the protocol still works correctly when the failing replicas lie.
    pub(super) tolerates_lies: bool,
}

/// The measurements of one side in one round.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct SideRound {
    /// The round, counted from 1.
    pub(super) round: u32,
    /// Index into [`Comparison::sides`].
    pub(super) side: usize,
    /// The measurements by number of clients, ascending, each on a new cluster.
    pub(super) steps: Vec<LoadStep>,
    pub(super) outage: Outage,
    /// The load again, after the outage and with the killed replica still dead; `None` if no write got a reply.
    pub(super) degraded: Option<LoadStep>,
}

/// The measurement with one number of clients.
#[derive(Clone, Debug, Serialize)]
pub(super) struct LoadStep {
    pub(super) clients: u32,
    pub(super) operations: u64,
    pub(super) errors: u64,
    pub(super) seconds: f64,
    pub(super) ops_per_second: f64,
    pub(super) p50_ms: f64,
    pub(super) p95_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) max_ms: f64,
    /// Pairs of percentile and milliseconds.
    pub(super) percentiles: Vec<[f64; 2]>,
    /// `None` if the counters of a replica could not be read.
    pub(super) per_operation: Option<PerOperation>,
    /// The decided batches that each replica proposed, by its number; empty if the counters could not be read.
    pub(super) proposals: Vec<f64>,
}

/// The cost of one decision in a cluster of one side's protocol.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Decision {
    /// Index into [`Comparison::sides`].
    pub(super) side: usize,
    pub(super) replicas: usize,
    /// The messages between replicas that follow each other. The client's request and the replies add two.
    pub(super) message_delays: f64,
    /// Proposals and votes, one for each receiver.
    pub(super) messages: Option<f64>,
}

/// The writes before and after the leader is killed.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Outage {
    /// The longest time without an answer that ended after the kill.
    pub(super) pause_ms: f64,
    /// Writers that gave up.
    pub(super) failed: usize,
    /// The length of each interval in `writes`.
    pub(super) interval_ms: f64,
    /// The start of the first interval in `writes`; the kill is at 0.
    pub(super) first_ms: f64,
    /// Answered writes in each interval.
    pub(super) writes: Vec<usize>,
}

impl Comparison {
    /// The turns of one side, by round.
    pub(super) fn turns_of(&self, side: usize) -> impl Iterator<Item = &SideRound> + Clone {
        self.turns.iter().filter(move |turn| turn.side == side)
    }
}

impl SideRound {
    /// The measurement with this number of clients.
    pub(super) fn step(&self, clients: u32) -> Option<&LoadStep> {
        self.steps.iter().find(|step| step.clients == clients)
    }
}
