//! The numbers that `/metrics` shows, in the text format of OpenMetrics.

mod agreement;
mod archive;
mod disk;
mod endpoints;
mod governance;
mod labels;
mod ordered;
mod peers;
mod pruning;

use crate::journal::JournalMetrics;
use crate::log;
use crate::process::{self, ProcessUse};
use crate::storage::LedgerDisk;
use conclave_crypto::cpu_time::Purpose;
use conclave_crypto::signature;
use conclave_engines::engine::Reject;
use conclave_protocol::engine_status::Reason;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::types::ReplicaId;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::metrics::info::Info;
use prometheus_client::registry::{Registry, Unit};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use agreement::StepMetrics;
use archive::ArchiveMetrics;
pub use disk::DiskMetrics;
pub use endpoints::EndpointMetrics;
use governance::GovernanceMetrics;
use ordered::OrderedBytes;
pub use peers::PeerMetrics;
use pruning::PruningMetrics;

/// Labels of the counters of refused messages.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct PeerReason {
    peer: u32,
    reason: &'static str,
}

/// Labels of the counters of suspicions.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
pub(crate) struct SuspicionReason {
    reason: &'static str,
}

/// Labels of the counters of reads.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct ReadKind {
    consistency: &'static str,
}

/// Labels of the CPU time.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PurposeName {
    purpose: &'static str,
}

/// Labels of the requests that the ledger answered.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct OutcomeName {
    outcome: &'static str,
}

/// A part of a block's way through this replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum BlockPhase {
    /// From its proposal until it is decided.
    Agreement,
    /// From its decision until it is executed.
    Execution,
}

impl BlockPhase {
    const fn name(self) -> &'static str {
        match self {
            Self::Agreement => "agreement",
            Self::Execution => "execution",
        }
    }
}

/// Labels of the times of blocks.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct PhaseName {
    phase: &'static str,
}

/// The bytes and frames that the transport sent to peers and clients.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SentTraffic {
    /// Bytes of frames.
    pub bytes: u64,
    /// Frames, each a message to one receiver.
    pub frames: u64,
}

/// Every number of this process.
pub struct Metrics {
    registry: Registry,
    rejected: Family<PeerReason, Counter>,
    suspicions: Family<SuspicionReason, Counter>,
    reads: Family<ReadKind, Counter>,
    outcomes: Family<OutcomeName, Counter>,
    phases: Family<PhaseName, Histogram>,
    /// The other replicas.
    pub peers: PeerMetrics,
    /// The connections that the transport refuses, and the frames that it drops.
    pub endpoints: EndpointMetrics,
    /// The disk that holds ledger and journal.
    pub disk: DiskMetrics,
    /// The cluster's version, replicas and open decisions.
    pub(crate) governance: GovernanceMetrics,
    /// The ledger's floor and the replica's own snapshot.
    pub(crate) pruning: PruningMetrics,
    pub(crate) archive: ArchiveMetrics,
    pub(crate) ordered: OrderedBytes,
    /// This replica's messages and proposals.
    pub(crate) steps: StepMetrics,
    /// The size of a quorum.
    pub quorum: Gauge,
    /// Whether the ledger differs from the certified state.
    pub differs: Gauge,
    /// How often the ledger was found to differ from the certified state.
    pub differences: Counter,
    /// Whether the ledger is disputed.
    pub(crate) disputed: Gauge,
    /// The last block in the index of the past.
    pub(crate) indexed: Gauge,
    /// Requests refused before ordering, for example because their signature failed or a queue was full.
    pub requests_refused: Counter,
    /// Batches whose clients' signatures this replica checked late: it had left them to others, who did not vouch for
    /// them in time.
    pub checked_late: Counter,
    /// Batches executed.
    pub blocks: Counter,
    /// Requests executed, refusals included.
    pub requests: Counter,
    /// Bytes of the executed batches.
    pub(crate) executed_bytes: Counter,
    /// The metrics of the journal's writes.
    pub journal: JournalMetrics,
    /// The writes of the ledger that are in flight.
    pub ledger_disk: LedgerDisk,
    /// Protocol messages handed to the transport, a broadcast counting once.
    pub messages_sent: Counter,
    /// Pieces of evidence held.
    pub evidence: Gauge,
    /// Feeds that are open for watching clients.
    pub(crate) feeds: Gauge,
    /// Executed height.
    pub height: Gauge,
    /// View in force.
    pub view: Gauge,
    /// Stable checkpoint.
    pub stable: Gauge,
    /// Requests waiting to be ordered.
    pub pending: Gauge,
    /// Seconds for which requests have waited while none was executed; 0 unless that is too long.
    pub(crate) stalled: Gauge,
    /// The learned timeout, as a multiple of the cluster's.
    pub(crate) timeout_factor: Gauge,
    /// Other voters with a live connection.
    pub peers_up: Gauge,
    /// The voters that this replica reaches and that have their journals, itself included.
    pub(crate) voters_with_journals: Gauge,
    /// Those of them that keep up. Readiness does not use it, because a client's load can lower it.
    pub(crate) voters_available: Gauge,
    /// Whether `/readyz` answers 200.
    pub ready: Gauge,
    /// View changes since start.
    pub view_changes: Counter,
    cpu_seconds: Counter<f64, AtomicU64>,
    resident: Gauge,
    open_files: Gauge,
    open_files_max: Gauge,
    log_lines_lost: Counter,
    bytes_sent: Counter,
    frames_sent: Counter,
    purposes: Family<PurposeName, Counter<f64, AtomicU64>>,
    signatures_made: Counter,
    signatures_checked: Counter,
}

impl Default for Metrics {
    fn default() -> Self {
        let mut registry = Registry::default();
        let metrics = Self {
            rejected: Family::default(),
            suspicions: Family::default(),
            reads: Family::default(),
            outcomes: Family::default(),
            // 0.5 ms to 16 s.
            phases: Family::new_with_constructor(|| {
                Histogram::new(exponential_buckets(500e-6, 2.0, 16))
            }),
            peers: PeerMetrics::default(),
            endpoints: EndpointMetrics::default(),
            disk: DiskMetrics::default(),
            governance: GovernanceMetrics::default(),
            pruning: PruningMetrics::default(),
            archive: ArchiveMetrics::default(),
            ordered: OrderedBytes::default(),
            steps: StepMetrics::default(),
            quorum: Gauge::default(),
            differs: Gauge::default(),
            differences: Counter::default(),
            disputed: Gauge::default(),
            requests_refused: Counter::default(),
            checked_late: Counter::default(),
            blocks: Counter::default(),
            requests: Counter::default(),
            executed_bytes: Counter::default(),
            indexed: Gauge::default(),
            journal: JournalMetrics::default(),
            ledger_disk: LedgerDisk::default(),
            messages_sent: Counter::default(),
            evidence: Gauge::default(),
            feeds: Gauge::default(),
            height: Gauge::default(),
            view: Gauge::default(),
            stable: Gauge::default(),
            pending: Gauge::default(),
            stalled: Gauge::default(),
            timeout_factor: Gauge::default(),
            peers_up: Gauge::default(),
            voters_with_journals: Gauge::default(),
            voters_available: Gauge::default(),
            ready: Gauge::default(),
            view_changes: Counter::default(),
            cpu_seconds: Counter::default(),
            resident: Gauge::default(),
            open_files: Gauge::default(),
            open_files_max: Gauge::default(),
            log_lines_lost: Counter::default(),
            bytes_sent: Counter::default(),
            frames_sent: Counter::default(),
            purposes: Family::default(),
            signatures_made: Counter::default(),
            signatures_checked: Counter::default(),
            registry: Registry::default(),
        };
        let conclave = registry.sub_registry_with_prefix("conclave");
        metrics.register(conclave);
        metrics.register_costs(conclave);
        metrics.peers.register(conclave);
        metrics.endpoints.register(conclave);
        metrics.disk.register(conclave);
        metrics.governance.register(conclave);
        metrics.pruning.register(conclave);
        metrics.archive.register(conclave);
        metrics.ordered.register(conclave);
        metrics.steps.register(conclave);
        metrics.register_process(&mut registry);
        metrics.start_at_zero();
        Self { registry, ..metrics }
    }
}

impl Metrics {
    /// Registers the metrics of this replica.
    fn register(&self, conclave: &mut Registry) {
        let m = self;
        conclave.register(
            "peer_messages_refused",
            "Messages refused, by peer and reason",
            m.rejected.clone(),
        );
        conclave.register(
            "suspicions",
            "Times that this replica wanted to leave a view or round, by reason",
            m.suspicions.clone(),
        );
        conclave.register(
            "reads",
            "Reads served without ordering, by consistency level",
            m.reads.clone(),
        );
        conclave.register(
            "requests_refused",
            "Requests refused before ordering",
            m.requests_refused.clone(),
        );
        conclave.register(
            "batches_checked_late",
            "Batches whose signatures were first left to other replicas and then verified here",
            m.checked_late.clone(),
        );
        conclave.register("blocks", "Blocks executed", m.blocks.clone());
        conclave.register(
            "indexed_height",
            "Last block in the index of the past",
            m.indexed.clone(),
        );
        conclave.register("requests", "Requests executed, refusals included", m.requests.clone());
        conclave.register(
            "executed_bytes",
            "Bytes of the executed batches",
            m.executed_bytes.clone(),
        );
        m.journal.register(conclave);
        conclave.register(
            "messages_sent",
            "Messages sent to peers, a broadcast counting once",
            m.messages_sent.clone(),
        );
        conclave.register("evidence", "Proofs of misbehaviour held", m.evidence.clone());
        conclave.register("feeds", "Feeds that are open for watching clients", m.feeds.clone());
        conclave.register("height", "Executed height", m.height.clone());
        conclave.register("view", "Current view, term or round", m.view.clone());
        conclave.register("stable_checkpoint", "Height of the stable checkpoint", m.stable.clone());
        conclave.register("pending_requests", "Requests waiting to be ordered", m.pending.clone());
        conclave.register(
            "stalled_seconds",
            "Time for which requests have waited while none was executed; 0 unless that is too long",
            m.stalled.clone(),
        );
        conclave.register(
            "timeout_factor",
            "The learned view-change timeout, as a multiple of the configured one",
            m.timeout_factor.clone(),
        );
        conclave.register("peers_up", "Other voters with a live connection", m.peers_up.clone());
        let help =
            "Voters that are connected, have their journals and keep up, this replica included";
        conclave.register("voters_available", help, m.voters_available.clone());
        conclave.register("quorum", "Replicas in a quorum", m.quorum.clone());
        conclave.register(
            "ledger_differs",
            "1 while this ledger differs from the certified state, else 0",
            m.differs.clone(),
        );
        let help = "Times that this ledger was found to differ from the certified state";
        conclave.register("ledger_differences", help, m.differences.clone());
        let help = "1 while f+1 voters have signed other checkpoints than this replica, else 0";
        conclave.register("ledger_disputed", help, m.disputed.clone());
        conclave.register(
            "request_outcomes",
            "Requests that the ledger processed, by outcome",
            m.outcomes.clone(),
        );
        register_identity(conclave, m.ready.clone());
        let help = "View changes or failed rounds since start";
        conclave.register("view_changes", help, m.view_changes.clone());
        conclave.register("bytes_sent", "Bytes sent to peers and clients", m.bytes_sent.clone());
        conclave.register(
            "log_lines_lost",
            "Log lines dropped because standard error was blocked",
            m.log_lines_lost.clone(),
        );
    }

    /// Registers the metrics of what its work costs.
    fn register_costs(&self, conclave: &mut Registry) {
        let m = self;
        conclave.register_with_unit(
            "block_phase",
            "Latency of blocks at this replica: from proposal to decision, and from decision to execution",
            Unit::Seconds,
            m.phases.clone(),
        );
        conclave.register(
            "frames_sent",
            "Messages sent to peers and clients, one for each receiver",
            m.frames_sent.clone(),
        );
        conclave.register_with_unit(
            "cpu",
            "CPU time by purpose, estimated from sections that were timed; the rest is transport",
            Unit::Seconds,
            m.purposes.clone(),
        );
        conclave.register(
            "signatures_made",
            "Signatures made, excluding TLS handshakes",
            m.signatures_made.clone(),
        );
        conclave.register(
            "signatures_checked",
            "Signatures checked, excluding TLS handshakes",
            m.signatures_checked.clone(),
        );
    }

    /// Registers the metrics that every process has, under the names that monitoring expects.
    fn register_process(&self, registry: &mut Registry) {
        let m = self;
        registry.register_with_unit(
            "process_cpu",
            "CPU time of the process, all threads",
            Unit::Seconds,
            m.cpu_seconds.clone(),
        );
        registry.register_with_unit(
            "process_resident_memory",
            "Resident memory",
            Unit::Bytes,
            m.resident.clone(),
        );
        registry.register("process_open_fds", "Open file descriptors", m.open_files.clone());
        registry.register(
            "process_max_fds",
            "File descriptors that the process may open",
            m.open_files_max.clone(),
        );
        if let Some(started) = process::started_at() {
            let seconds = Gauge::<f64, AtomicU64>::default();
            seconds.set(started);
            registry.register_with_unit(
                "process_start_time",
                "When the process was started, in Unix time",
                Unit::Seconds,
                seconds,
            );
        }
    }

    /// Creates each labelled series at 0. Prometheus computes increases between samples, so it would miss the event with
    /// which a series appears.
    fn start_at_zero(&self) {
        for reason in labels::SUSPICIONS {
            drop(self.suspicions.get_or_create(&SuspicionReason { reason: reason.name() }));
        }
        for consistency in labels::CONSISTENCIES.map(labels::consistency) {
            drop(self.reads.get_or_create(&ReadKind { consistency }));
        }
        for phase in [BlockPhase::Agreement, BlockPhase::Execution] {
            drop(self.phases.get_or_create(&PhaseName { phase: phase.name() }));
        }
        self.answered(0, 0);
    }

    /// Creates the counters of this peer's refused messages at 0, so that Prometheus sees their first increase.
    pub(crate) fn add_peer(&self, peer: ReplicaId) {
        for reason in labels::REFUSALS {
            drop(self.rejected.get_or_create(&PeerReason { peer: u32::from(peer.0), reason }));
        }
    }

    /// Counts a refused message of this peer.
    pub(crate) fn peer_rejected(&self, from: ReplicaId, reason: &Reject) {
        let reason = labels::refusal(reason);
        self.rejected.get_or_create(&PeerReason { peer: u32::from(from.0), reason }).inc();
    }

    /// Counts that this replica wants to leave its view.
    pub fn suspected(&self, reason: Reason) {
        self.suspicions.get_or_create(&SuspicionReason { reason: reason.name() }).inc();
    }

    /// Counts an answered read. One that found no lease counts as linearizable, because the other replicas were asked.
    pub fn read(&self, consistency: Consistency) {
        self.count_reads(consistency, 1);
    }

    /// Counts several such reads.
    pub(crate) fn count_reads(&self, consistency: Consistency, reads: u64) {
        let consistency = labels::consistency(consistency);
        self.reads.get_or_create(&ReadKind { consistency }).inc_by(reads);
    }

    /// Counts the requests that the ledger answered, and those of them that it refused.
    pub fn answered(&self, requests: u64, refused: u64) {
        self.requests.inc_by(requests);
        for (outcome, count) in [("executed", requests - refused), ("refused", refused)] {
            self.outcomes.get_or_create(&OutcomeName { outcome }).inc_by(count);
        }
    }

    /// Counts the time that a block took in one phase.
    pub fn took(&self, phase: BlockPhase, time: Duration) {
        let phase = phase.name();
        self.phases.get_or_create(&PhaseName { phase }).observe(time.as_secs_f64());
    }

    /// Counts a message of this peer that found the peer's share of a queue full.
    pub(crate) fn peer_dropped(&self, from: ReplicaId) {
        self.rejected
            .get_or_create(&PeerReason { peer: u32::from(from.0), reason: labels::QUEUE })
            .inc();
    }

    /// Updates the CPU time by purpose, and the numbers of signatures, which take a large part of it.
    fn show_purposes(&self) {
        for purpose in Purpose::ALL {
            let mut spent = purpose.spent();
            if purpose == Purpose::Storage {
                spent += rocksdb_time();
            }
            let shown = self.purposes.get_or_create(&PurposeName { purpose: purpose.name() });
            shown.inc_by((spent.as_secs_f64() - shown.get()).max(0.0));
        }
        for (shown, count) in [
            (&self.signatures_made, signature::made()),
            (&self.signatures_checked, signature::checked()),
        ] {
            shown.inc_by(count.saturating_sub(shown.get()));
        }
    }

    /// All metrics as text.
    #[must_use]
    pub fn text(&self, sent: SentTraffic) -> String {
        let process = ProcessUse::now();
        #[expect(clippy::cast_precision_loss, reason = "a metric; 2^53 µs are 285 years")]
        self.cpu_seconds.inc_by((process.cpu_us as f64 / 1e6 - self.cpu_seconds.get()).max(0.0));
        self.resident.set(gauge(process.rss_bytes));
        self.open_files.set(gauge(process::open_files()));
        self.open_files_max.set(gauge(process::open_files_max()));
        set_total(&self.bytes_sent, sent.bytes);
        set_total(&self.frames_sent, sent.frames);
        set_total(&self.log_lines_lost, log::lines_lost());
        self.show_purposes();
        encode(&self.registry)
    }
}

/// The metrics of a node that is still opening its ledger and journal. The others are left out, because a height or a
/// number of peers of 0 would be false.
pub(crate) fn text_while_starting() -> String {
    let mut registry = Registry::default();
    register_identity(registry.sub_registry_with_prefix("conclave"), Gauge::default());
    encode(&registry)
}

/// Registers the metrics that a node has from its first moment.
fn register_identity(conclave: &mut Registry, ready: Gauge) {
    conclave.register("ready", "1 while /readyz returns 200, else 0", ready);
    let build = Info::new([("version", env!("CARGO_PKG_VERSION"))]);
    conclave.register("build", "The running release", build);
}

fn encode(registry: &Registry) -> String {
    let mut text = String::new();
    // Writing to a String cannot fail.
    let _ = prometheus_client::encoding::text::encode(&mut text, registry);
    text
}

/// CPU time of RocksDB's own threads, which flush and compact; zero where there is no /proc.
fn rocksdb_time() -> Duration {
    let Ok(threads) = std::fs::read_dir("/proc/self/task") else { return Duration::ZERO };
    let time_of = |thread: std::fs::DirEntry| {
        let name = std::fs::read_to_string(thread.path().join("comm")).ok()?;
        let times = std::fs::read_to_string(thread.path().join("schedstat")).ok()?;
        let on_cpu_ns = times.split(' ').next()?.parse().ok()?;
        name.starts_with("rocksdb").then_some(Duration::from_nanos(on_cpu_ns))
    };
    threads.filter_map(|thread| time_of(thread.ok()?)).sum()
}

/// Converts a number to the type of a gauge.
#[must_use]
pub fn gauge(value: u64) -> i64 {
    i64::try_from(value).unwrap_or(i64::MAX)
}

/// Sets a counter to a total that is counted elsewhere. The total begins again when the replica does, as that of any
/// counter may.
pub(crate) fn set_total(counter: &Counter, total: u64) {
    counter.inner().store(total, Ordering::Relaxed);
}

/// Numbers that other threads read without a lock.
#[derive(Debug, Default)]
pub struct ProgressGauges {
    /// Executed height.
    pub height: AtomicU64,
    /// The height from which on the ledger has all blocks. It is 1, except after a state transfer or pruning.
    pub first_block: AtomicU64,
}

impl ProgressGauges {
    /// Executed height.
    pub fn height(&self) -> u64 {
        self.height.load(Ordering::Relaxed)
    }
}
