//! The state that the threads of a node publish, and the readiness, status and metrics that follow from it.

use super::clocks::Clocks;
use super::delays::Delays;
use super::echo_orders::EchoOrders;
use super::failure::Failure;
use super::home_report::HomeReport;
use super::leadership::Leadership;
use super::lease::Lease;
use super::ledger_report::LedgerReport;
use super::members::Members;
use super::slots::Slots;
use super::snapshot_source::SnapshotSource;
use super::view_changes::ViewChanges;
use super::watchdog::Watchdog;
use crate::metrics::{Metrics, ProgressGauges, SentTraffic, set_total};
use crate::process::ProcessUse;
use crate::transport::{AbuseBudget, ClientCounters, PeerCounters, RefusalCounters};
use conclave_crypto::{Digest, VerifyingKey};
use conclave_protocol::engine_status::EngineStatus;
use conclave_protocol::evidence::Accusation;
use conclave_protocol::frames::client_wire::{
    ACCUSATIONS_MAX, LastSuspicion, NodeStatus, StatusDetails,
};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::roster::LearnerStage;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::version::ClusterVersion;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The state of a running node that operators, metrics and clients can see.
pub struct NodeState {
    /// This replica.
    pub replica: ReplicaId,
    /// The organization that runs it.
    pub organization: String,
    /// Its key, with which its operator signs orders.
    pub(crate) key: VerifyingKey,
    /// The cluster id.
    pub(crate) cluster: Digest,
    /// Whether it takes no state from its peers.
    pub(crate) is_independent: bool,
    /// The protocol by which the cluster agrees.
    pub(crate) protocol: EngineKind,
    /// Counters and gauges.
    pub metrics: Arc<Metrics>,
    /// Executed height, without a lock.
    pub progress: ProgressGauges,
    /// The engine's status as of the last tick.
    pub status: Arc<Mutex<EngineStatus>>,
    /// The accusations that are proven by the evidence kept here.
    pub accusations: Mutex<Vec<Accusation>>,
    /// The replicas and clients of the cluster.
    pub(crate) members: Arc<Members>,
    /// The explanation that this replica gives while it rejoins.
    pub why_rejoining: String,
    /// Reads each peer's traffic and connection from the transport.
    pub(crate) peers: Box<dyn Fn() -> BTreeMap<ReplicaId, PeerCounters> + Send + Sync>,
    /// Reads the counters of the mesh and of the endpoint for clients; `None` while they do not run.
    pub(crate) endpoints: Box<dyn Fn() -> Option<(RefusalCounters, ClientCounters)> + Send + Sync>,
    /// Size of a socket's buffers, bytes, if the kernel gives less than half of what the node asks for.
    pub(crate) small_socket_buffers: Option<u64>,
    /// Reads from the transport how much was sent.
    pub sent: Box<dyn Fn() -> SentTraffic + Send + Sync>,
    /// The budgets that limit how much useless work each client can cause.
    pub abuse_budget: Arc<AbuseBudget>,
    /// The last reading of the process's CPU time and memory, and its time.
    pub(crate) used: Mutex<Option<(Instant, ProcessUse)>>,
    /// The reason for which the run ends, and faults that hamper it.
    pub failure: Arc<Failure>,
    /// The means to transfer the leadership; `None` if the protocol has none.
    pub leadership: Option<Leadership>,
    pub(crate) echo_orders: Arc<EchoOrders>,
    /// The newest certified state.
    pub(crate) snapshots: SnapshotSource,
    /// The soundness of the ledger.
    pub(crate) ledger: LedgerReport,
    /// The state of the home.
    pub(crate) home: parking_lot::Mutex<HomeReport>,
    /// The lease under which this replica leads.
    pub(crate) lease: Arc<Lease>,
    /// The history of the latest slots.
    pub(crate) slots: Arc<Slots>,
    /// The history of the last change of view.
    pub(crate) view_changes: Arc<ViewChanges>,
    /// Names an application that does not return.
    pub(crate) watchdog: Arc<Watchdog>,
    pub(crate) delays: Arc<parking_lot::Mutex<Delays>>,
    /// The comparison of clocks.
    pub(crate) clocks: Arc<Clocks>,
    /// The peers that had less than they acknowledged, as of the last tick.
    pub(crate) lost_entries: Arc<Mutex<BTreeSet<ReplicaId>>>,
}

/// Blocks that a replica may be behind and still call itself ready.
const READY_LAG_MAX: u64 = 64;

/// A reading of the process's CPU time and memory is used again up to this age.
const USE_AGE_MAX: Duration = Duration::from_millis(100);

impl NodeState {
    fn engine(&self) -> EngineStatus {
        self.status.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Whether this replica lost its votes and may sign nothing but its Rejoin.
    #[must_use]
    pub fn rejoining(&self) -> bool {
        self.failure.rolled_back.load(Ordering::Relaxed)
            || self.status.lock().unwrap_or_else(PoisonError::into_inner).is_rejoining()
    }

    /// The replica that leads, as far as this one knows.
    #[must_use]
    pub fn leader(&self) -> Option<ReplicaId> {
        self.status.lock().unwrap_or_else(PoisonError::into_inner).primary
    }

    /// The other replica that leads, once it has begun its view or term.
    pub(crate) fn successor(&self) -> Option<ReplicaId> {
        let EngineStatus { primary, normal, .. } = self.engine();
        primary.filter(|leader| normal && *leader != self.replica)
    }

    /// The highest block that this replica knows to be decided.
    pub(crate) fn decided_height(&self) -> Sequence {
        let EngineStatus { decided, proven, .. } = self.engine();
        Sequence(self.progress.height()).max(decided).max(proven)
    }

    /// Requests that wait to be ordered.
    #[must_use]
    pub fn pending(&self) -> usize {
        self.status.lock().unwrap_or_else(PoisonError::into_inner).pending
    }

    /// Why this node is not ready, in words; `None` when it is: it votes, knows what was decided, and reaches enough
    /// others to decide more.
    #[must_use]
    pub fn not_ready(&self) -> Option<String> {
        if let Some(ended) = self.failure.ended() {
            return Some(format!("this replica is stopping: {ended}"));
        }
        let disks = [self.metrics.journal.disk.trouble(), self.metrics.ledger_disk.trouble()];
        if let Some(trouble) =
            disks.into_iter().flatten().next().or_else(|| self.watchdog.trouble())
        {
            return Some(trouble);
        }
        let engine = self.engine();
        let diverged = self.failure.diverged.load(Ordering::Relaxed);
        if diverged > 0 {
            return Some(format!(
                "this ledger differs from the certified state at height {diverged}; fetching the certified state"
            ));
        }
        if let Some(trouble) = self.ledger.trouble() {
            return Some(trouble);
        }
        if let Some(trouble) = self.home.lock().key_trouble() {
            return Some(trouble);
        }
        if self.rejoining() {
            let waits = self.clocks.rejoin_waits().unwrap_or_default();
            let (why, quorum) = (&self.why_rejoining, self.members.quorum());
            return Some(format!("{why}, which they do as soon as {quorum} of them vote{waits}"));
        }
        if let Some(reason) = self.members.why_no_vote() {
            return Some(reason.to_owned());
        }
        let observes = self.members.stage() == Some(LearnerStage::Observing);
        let (connected, quorum) = (self.voters_up(), self.members.quorum());
        if connected < quorum {
            let included = if observes { "" } else { ", this one included" };
            return Some(format!(
                "{connected} of {} replicas are connected{included}, and {quorum} are needed",
                self.members.voters()
            ));
        }
        let available = self.metrics.voters_with_journals.get();
        if usize::try_from(available).is_ok_and(|available| available < quorum) {
            return Some(format!(
                "{connected} replicas are connected, but only {available} of them have their journals, and {quorum} are needed"
            ));
        }
        if let Some(trouble) = self.clocks.trouble(connected, quorum) {
            return Some(trouble);
        }
        if !engine.normal && !observes {
            return Some(format!("the replica is {} and casts no votes yet", engine.role));
        }
        let height = self.progress.height();
        if engine.proven.0 > height + READY_LAG_MAX {
            return Some(format!("catching up: at height {height} of {}", engine.proven));
        }
        self.delays.lock().trouble()
    }

    /// The voters that this replica reaches, itself included if it is one.
    pub(crate) fn voters_up(&self) -> usize {
        self.peers_up() + usize::from(self.members.has_vote())
    }

    fn peers_up(&self) -> usize {
        usize::try_from(self.metrics.peers_up.get()).unwrap_or(0)
    }

    /// The accusations that are proven by the evidence kept here.
    #[must_use]
    pub fn accusations(&self) -> Vec<Accusation> {
        self.accusations.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Adds the accusation of a new proof.
    pub fn accuse(&self, accusation: Accusation) {
        let mut held = self.accusations.lock().unwrap_or_else(PoisonError::into_inner);
        held.push(accusation);
        self.metrics.evidence.set(i64::try_from(held.len()).unwrap_or(i64::MAX));
    }

    /// The text of `/metrics`.
    #[must_use]
    pub(crate) fn metrics_text(&self) -> String {
        self.metrics.ready.set(i64::from(self.not_ready().is_none()));
        let diverged = self.failure.diverged.load(Ordering::Relaxed);
        self.metrics.differs.set(i64::from(diverged > 0));
        self.metrics.disputed.set(i64::from(self.ledger.disputed_height().is_some()));
        set_total(&self.metrics.differences, self.failure.divergences.load(Ordering::Relaxed));
        let peers = (self.peers)();
        self.metrics.peers.show(&peers);
        if let Some((mesh, clients)) = (self.endpoints)() {
            self.metrics.endpoints.show(&mesh, &peers, &clients);
        }
        self.metrics.text((self.sent)())
    }

    /// Returns the CPU time and memory of the process, up to [`USE_AGE_MAX`] old: reading them costs more than all the
    /// rest of a status.
    fn process_use(&self) -> ProcessUse {
        let mut used = self.used.lock().unwrap_or_else(PoisonError::into_inner);
        match &*used {
            Some((at, process)) if at.elapsed() < USE_AGE_MAX => *process,
            _ => used.insert((Instant::now(), ProcessUse::now())).1,
        }
    }

    /// The answer to a client that asks for this node's status.
    #[must_use]
    pub fn node_status(&self) -> NodeStatus {
        let process = self.process_use();
        let accusations = self.accusations();
        NodeStatus {
            replica: self.replica,
            organization: self.organization.clone(),
            engine: self.engine(),
            height: Sequence(self.progress.height()),
            peers_up: u32::try_from(self.peers_up()).unwrap_or(u32::MAX),
            version: env!("CARGO_PKG_VERSION").into(),
            cpu_us: process.cpu_us,
            rss_bytes: process.rss_bytes,
            fsyncs: self.metrics.journal.syncs.get(),
            bytes_sent: (self.sent)().bytes,
            evidence: accusations.len() as u64,
            accusations: accusations.into_iter().take(ACCUSATIONS_MAX).collect(),
        }
    }

    /// Further details for a client that asks for the status.
    #[must_use]
    pub(crate) fn status_details(&self) -> StatusDetails {
        let roster = self.members.roster();
        let is_member = |id| self.members.is_voter(id) || roster.learner(id).is_some();
        let connections = (self.peers)().into_iter().filter(|(id, _)| is_member(*id));
        let (up, down): (Vec<_>, Vec<_>) = connections.partition(|(_, it)| it.up);
        let home = self.home.lock().clone();
        let lost_entries = self.lost_entries.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let version_3_height = *self.members.version_3_height.lock();
        let consents = self.members.consents.lock().clone();
        let delays = self.delays.lock().clone();
        StatusDetails {
            not_ready: self.not_ready(),
            disconnected: Some(down.into_iter().map(|(id, _)| id).collect()),
            round_trip_us: up.into_iter().map(|(id, it)| (id, it.round_trip_us)).collect(),
            lost_entries,
            cluster_version: Some(roster.configuration.version),
            version_3_height,
            newest_cluster_version: Some(ClusterVersion::NEWEST),
            consents,
            learners: roster.learners.clone(),
            applications: crate::machine::versions(),
            builds: crate::machine::builds(),
            checkpoints: self.ledger.checkpoints(),
            dispute: self.ledger.dispute(),
            disk_low: self.metrics.disk.is_low(),
            ledger_differences: self.failure.divergences.load(Ordering::Relaxed),
            ledger_ahead_ms: self.clocks.ledger_ahead_ms(),
            snapshot_lacks_space: self.metrics.pruning.lacks_space(),
            archive: self.metrics.archive.status(),
            floor: Some(self.metrics.pruning.floor()),
            first_block: Some(Sequence(self.progress.first_block.load(Ordering::Relaxed))),
            recent_view_changes: Some(self.view_changes.recent()),
            home: Some(home.status),
            twins: home.twins,
            left_behind: home.survey.left_behind,
            unfinished_recovery: home.survey.unfinished_recovery,
            long_key_bytes: home.survey.long_key_bytes,
            independent: self.is_independent,
            small_socket_buffers: self.small_socket_buffers,
            requests: Some(self.metrics.requests.get()),
            slots: self.slots.ask(),
            writes: Some(self.slots.writes()),
            view_change: self.view_changes.last(),
            clocks_apart: self.clocks.trouble(self.voters_up(), self.members.quorum()),
            clock_ahead_ms: (self.clocks.peers)(),
            stalled_ms: delays.stalled.map(|it| u64::try_from(it.as_millis()).unwrap_or(u64::MAX)),
            learned_timeout_ms: delays.learned_timeout_ms,
            last_suspicion: self.engine().suspicion.map(|suspicion| LastSuspicion {
                reason: suspicion.reason.name().to_owned(),
                epoch: suspicion.epoch.0,
                view: suspicion.view,
                time_ms: suspicion.at.0,
            }),
            slow_transfers: delays.slow_transfers,
            saturated_links: delays.saturated_links,
            shortest_round_trip_ms: delays.shortest_round_trip_ms,
        }
    }

    /// The content of `/status`.
    #[must_use]
    pub(crate) fn status_json(&self) -> serde_json::Value {
        let status = self.node_status();
        let lag = status.engine.proven.0.saturating_sub(status.height.0);
        let accused: Vec<_> = status
            .accusations
            .iter()
            .map(|accusation| {
                serde_json::json!({
                    "replica": accusation.culprit.0,
                    "organization": self.members.organization(accusation.culprit),
                    "statement": self.protocol.statement(accusation),
                    "file": accusation.file_name(),
                })
            })
            .collect();
        let suspicion = status.engine.suspicion.map(|suspicion| {
            serde_json::json!({
                "reason": suspicion.reason.name(),
                "epoch": suspicion.epoch.0,
                "view": suspicion.view,
                "time_ms": suspicion.at.0,
            })
        });
        serde_json::json!({
            "replica": status.replica.0,
            "organization": status.organization,
            "role": status.engine.role,
            "epoch": status.engine.epoch.0,
            "cluster_version": self.members.roster().configuration.version.0,
            "view": status.engine.view,
            "primary": status.engine.primary.map(|p| p.0),
            "round": status.engine.round(),
            "proposer": status.engine.proposer().map(|p| p.0),
            "height": status.height.0,
            "first_block": self.progress.first_block.load(Ordering::Relaxed),
            "floor": self.metrics.pruning.floor().0,
            "archive": self.metrics.archive.status(),
            "decided": status.engine.decided.0,
            "checkpoint": status.engine.stable.0,
            "disputed_height": self.ledger.disputed_height(),
            "lag": lag,
            "pending": status.engine.pending,
            "peers_up": status.peers_up,
            "view_changes": status.engine.view_changes,
            "last_suspicion": suspicion,
            "clock_ahead_ms": (self.clocks.peers)(),
            "ledger_time_ms": self.clocks.ledger.load(Ordering::Relaxed),
            "evidence": status.evidence,
            "accused": accused,
            "fsyncs": status.fsyncs,
            "cpu_us": status.cpu_us,
            "rss_bytes": status.rss_bytes,
            "bytes_sent": status.bytes_sent,
            "version": status.version,
            "ready": self.not_ready().is_none(),
            "not_ready": self.not_ready(),
        })
    }
}
