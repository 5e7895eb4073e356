//! Connects the ledger to the node: executes, attests and answers, in order. The executor's own thread does that, except for
//! small blocks that are decided while it sleeps (see `cells`).

use super::clocks::ClockRules;
use super::feeds::FeedQueue;
use super::home_queue::{HomeEvent, HomeHandle};
use super::inbox::{Inbox, InboxSource, Portion};
use super::read_share::ReadShare;
use super::scans::ScanQueue;
use super::transfer_queue::TransferHandle;
use super::waiting_reads::WaitingReads;
use super::{Failure, NodeState};
use crate::machine::Machine;
use crate::metrics::gauge;
use crate::storage::RocksStorage;
use crate::transport::{ClientEndpointHandle, ConnectionId, PeerMeshHandle, client_frame_max};
use bytes::Bytes;
use conclave_consensus::host::{
    BackgroundTask, IngressHost, LedgerHost, LedgerNews, LedgerOutput, LedgerTask, Offence,
    ReadOutput, ReadPermission, Recorded, ReplicaEvent, TransferTask,
};
use conclave_consensus::server::reads::QueuedRead;
use conclave_crypto::cpu_time::Purpose;
use conclave_engines::engine::Input;
use conclave_ledger::executor::Executed;
use conclave_protocol::decision::Checkpointed;
use conclave_protocol::frames::client_wire::NodeFrame;
use conclave_protocol::frames::read_wire::{self, ReadAnswer};
use conclave_protocol::message::{BlockHeader, BlockReplies, Checkpoint, SignedRequest};
use conclave_protocol::outcome::{Outcome, ReadOutcome};
use conclave_protocol::roster::Roster;
use conclave_protocol::rules::Rules;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Sequence;
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::{tagged, wire};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

/// A task of the executor thread. Tasks are done in the order in which they were queued, except that all others
/// overtake look-ups.
pub(crate) enum Task {
    /// A task for the [`LedgerHost`].
    Ledger(LedgerTask),
    /// Answer a request that was sent before, or hand it to ordering.
    Lookup(ConnectionId, Box<SignedRequest>),
    /// Answer more of the reads that may run, and of those that wait for room in their connections.
    ReadMore,
    /// Stop, after executing the batches that were decided before.
    Stop,
}

impl From<LedgerTask> for Task {
    fn from(task: LedgerTask) -> Self {
        Self::Ledger(task)
    }
}

pub(crate) struct ExecutorThread<M> {
    pub ledger: LedgerHost<RocksStorage, Machine, ConnectionId>,
    pub inbox: Arc<Inbox<Task>>,
    pub replica: Arc<Inbox<ReplicaEvent<M>>>,
    pub background: Arc<Inbox<BackgroundTask>>,
    pub ingress: Arc<IngressHost<ConnectionId>>,
    pub clients: ClientEndpointHandle,
    pub mesh: PeerMeshHandle,
    pub home: HomeHandle,
    pub waiting_reads: WaitingReads,
    pub feeds: Arc<FeedQueue>,
    pub scans: Arc<ScanQueue>,
    /// Passes on a request to which the ledger has no answer at this height; false when there is no room for it.
    pub requests: Box<dyn Fn(SignedRequest, Sequence) -> bool + Send>,
    pub shared: Arc<NodeState>,
    pub failure: Arc<Failure>,
    pub transfer: TransferHandle,
    /// When the replica was last told how far the ledger is, or this thread last had nothing to do.
    pub reported: Instant,
    pub read_share: ReadShare,
}

/// The replica hears at least this often how far the ledger is while blocks are executed. Otherwise it would take a
/// ledger with many blocks to execute for one that stands still, and a leader would step down.
const REPORT: Duration = Duration::from_millis(50);

/// Tasks that are taken at once. A look-up may read a whole block, so only one is taken: a commit waits for one at
/// most.
const PORTION: Portion = Portion { internal: 64, others: 1, bytes: usize::MAX };

/// The requests and bytes of the largest block that another thread may execute while the executor's own thread sleeps.
const SMALL: (usize, usize) = (8, 16 << 10);

/// The most blocks that another thread executes at once.
const HELP_MAX: usize = 4;

impl Task {
    /// Whether the task takes less time than waking a thread for it.
    fn is_small(&self) -> bool {
        let Self::Ledger(LedgerTask::Commit(committed)) = self else { return false };
        // A vote may deploy an application, whose code takes as long as it likes, and a change of the seals is synced.
        let may_take_long = |request: &Arc<SignedRequest>| {
            request.has_tag(tagged::APPLICATION)
                || request.operations().is_some_and(|it| Rules::NEWEST.governs(it))
        };
        let batch = &committed.batch;
        batch.requests.len() <= SMALL.0
            && batch.bytes().len() <= SMALL.1
            && !batch.requests.iter().any(may_take_long)
    }
}

impl<M: Send + 'static> ExecutorThread<M> {
    /// Publishes the ledger's height, and begins to ask for blocks that it lacks and to serve its state. False after a
    /// failure, which is reported.
    pub(crate) fn begin(&mut self) -> bool {
        // Otherwise metrics and status would show height 0 until the first block is executed.
        self.show();
        let begun = self.show_ledger().and_then(|()| self.ledger.begin());
        let begun = begun.and_then(|()| self.carry_out_outputs());
        if let Err(error) = &begun {
            self.failure.storage(error);
        }
        begun.is_ok()
    }

    /// One turn of the executor's own thread: a portion of what waits, then reads. False after the last one.
    pub(crate) fn step(&mut self, taken: &mut Vec<Task>) -> bool {
        let _ = self.inbox.drain_portion(Duration::ZERO, PORTION, taken);
        let carried_out = self.carry_out_all(taken).filter(|_| self.reads_what_is_due());
        if let Some(Some(height)) = carried_out {
            self.tell(executed(height));
        }
        carried_out.is_some()
    }

    /// Executes small blocks on the thread that delivered them, while the executor's own thread sleeps. Returns whether
    /// there were any, or `None` after a failure.
    pub(crate) fn help(&mut self) -> Option<bool> {
        // The thread that helps has votes to send, and must not wait for the ledger's disk.
        if self.shared.metrics.ledger_disk.is_busy() {
            return Some(false);
        }
        let mut taken = Vec::new();
        while taken.len() < HELP_MAX
            && let Some(task) = self.inbox.take_if(Task::is_small)
        {
            taken.push(task);
        }
        let reached = self.carry_out_all(&mut taken)?;
        // A read may take long, and the thread that helps may be the journal's.
        if self.ledger.has_reads() {
            let _ = self.inbox.push_silently(InboxSource::Internal, 0, Task::ReadMore);
        }
        if let Some(height) = reached {
            // Queued silently, because the thread that helps here runs the replica's next step as well.
            let _ = self.replica.push_silently(InboxSource::Internal, 0, executed(height));
        }
        Some(reached.is_some())
    }

    /// Carries out these tasks. Returns `Some(Some(_))` with the new height if the height changed, `Some(None)` if it
    /// did not, and `None` if the executor has to stop.
    fn carry_out_all(&mut self, tasks: &mut Vec<Task>) -> Option<Option<Sequence>> {
        let _time = Purpose::Execution.begin_long();
        let before = self.ledger.executor().height();
        self.reported = Instant::now();
        for task in tasks.drain(..) {
            match self.carry_out(task) {
                Ok(true) => {}
                Ok(false) => return None,
                Err(error) => {
                    self.failure.storage(&error);
                    return None;
                }
            }
        }
        let height = self.ledger.executor().height();
        Some((height != before).then_some(height))
    }

    /// Names the cause of a divergence, if that is a damaged row, before a certified state replaces it.
    fn log_damage(&self) {
        if let Ok(Some((table, key))) = self.ledger.executor().reader().damaged_row() {
            let key = String::from_utf8_lossy(&key);
            tracing::error!(table = table.name(), %key, "this row is damaged: no block wrote its value; test memory and disk");
        }
    }

    fn carry_out(&mut self, task: Task) -> Result<bool, StorageError> {
        match task {
            Task::Ledger(task) => {
                let ends_epoch = matches!(task, LedgerTask::Stable(_) | LedgerTask::EpochEnds(_));
                let prunes = matches!(task, LedgerTask::Prune(_));
                let is_commit = matches!(task, LedgerTask::Commit(_));
                if matches!(task, LedgerTask::Diverged(_)) && !self.shared.is_independent {
                    self.log_damage();
                }
                self.ledger.handle(task)?;
                if !is_commit {
                    self.shared.ledger.set_dispute(self.ledger.executor().dispute());
                }
                if prunes {
                    self.show_floor()?;
                }
                self.carry_out_outputs()?;
                if ends_epoch {
                    self.home.send(HomeEvent::Changed);
                }
            }
            Task::Lookup(connection, request) => self.lookup(connection, *request)?,
            Task::ReadMore => {}
            Task::Stop => return Ok(false),
        }
        Ok(true)
    }

    fn carry_out_outputs(&mut self) -> Result<(), StorageError> {
        while let Some(output) = self.ledger.poll()? {
            match output {
                LedgerOutput::Executed(block) => {
                    self.announce()?;
                    self.executed(&block);
                    if self.reported.elapsed() >= REPORT {
                        self.reported = Instant::now();
                        self.tell(executed(self.ledger.executor().height()));
                    }
                }
                LedgerOutput::Checkpoint(job) => {
                    let _ = self.background.push(
                        InboxSource::Internal,
                        0,
                        BackgroundTask::Checkpoint(job),
                    );
                }
                LedgerOutput::News(news) => self.tell_news(news)?,
                LedgerOutput::Transfer(task) => self.transfer_task(task),
                LedgerOutput::Elsewhere(read) => self.send_elsewhere(&read),
            }
        }
        self.announce()
    }

    /// Tells clients of a new epoch, and of new seals.
    fn announce(&self) -> Result<(), StorageError> {
        let rejoining = self.shared.rejoining();
        for announce in self.ingress.announce_seals(self.ledger.executor(), rejoining) {
            let frame = Bytes::from(announce.frame);
            announce.to.into_iter().for_each(|to| self.clients.reply_or_close(to, frame.clone()));
        }
        if let Some(announce) = self.ingress.announce(self.ledger.executor())? {
            let frame = Bytes::from(announce.frame);
            self.clients.reply_many(announce.to.into_iter().map(|to| (to, frame.clone())));
        }
        Ok(())
    }

    fn transfer_task(&self, task: TransferTask) {
        match &task {
            TransferTask::EndFetch => {
                tracing::info!("no peer serves a certified state; fetching blocks instead");
            }
            TransferTask::Missing { highest, .. } => {
                let first = highest.map_or(self.shared.metrics.pruning.floor(), Sequence::next);
                self.shared.progress.first_block.store(first.0, Ordering::Relaxed);
            }
            TransferTask::Serve(_) | TransferTask::Fetch(..) => {}
        }
        self.transfer.task(task);
    }

    /// Passes news of the ledger on to the parts of the node that it concerns, other than the replica.
    pub(crate) fn share_news(&self, news: &LedgerNews) {
        if let LedgerNews::Roster(roster) = news {
            self.publish(roster);
        } else if let LedgerNews::Consented(consent) = news {
            self.shared.metrics.governance.consented.set(consent.value.version.0.into());
        }
    }

    fn tell_news(&self, news: LedgerNews) -> Result<(), StorageError> {
        self.share_news(&news);
        if let LedgerNews::Installed { target, .. } = &news {
            tracing::info!(height = target.height().0, "the certified state is in place");
            self.show_ledger()?;
            self.failure.recovered();
            self.feeds.installed();
            self.show();
        } else if let LedgerNews::Checkpointed(done) = &news
            && let Some(BlockHeader { epoch, .. }) =
                self.ledger.executor().reader().header(done.height)?
        {
            let Checkpointed { height, header, state_root, .. } = **done;
            self.shared.ledger.add_checkpoint(Checkpoint { epoch, height, header, state_root });
        }
        self.tell(news.into());
        Ok(())
    }

    /// Brings the endpoints, the clocks and the metrics in line with a roster.
    fn publish(&self, roster: &Arc<Roster>) {
        let NodeState { members, metrics, clocks, .. } = &*self.shared;
        let (before, configuration) = (members.roster(), &roster.configuration);
        let registry = self.ledger.executor().registry();
        *members.version_3_height.lock() = registry.switch_height(ClusterVersion::THIRD);
        members.set_roster(Arc::clone(roster));
        *clocks.rules.lock() = ClockRules::new(&configuration.limits, members.quorum());
        self.mesh.set_clock_window_ms(configuration.limits.clock_window_ms);
        self.clients.set_frame_max(client_frame_max(configuration));
        let version = configuration.version;
        if let Some(capability) = version.capability() {
            let reason = format!(
                "the cluster has switched to version {version}, which the release of one side lacks; install a newer \
                 release there and run `conclave-node consent {version}`"
            );
            self.mesh.require_capability(capability, &reason);
        }
        if before.configuration != *configuration {
            let (epoch, voters) = (roster.epoch.0, configuration.members.len());
            tracing::info!(epoch, %version, voters, "the cluster has another configuration");
        }
        metrics.quorum.set(gauge(members.quorum() as u64));
        metrics.governance.show(roster, registry);
        let peers = roster.replicas().into_iter().filter(|peer| peer.id != self.shared.replica);
        peers.for_each(|peer| metrics.add_peer(peer.id));
        self.home.send(HomeEvent::Changed);
    }

    fn executed(&self, executed: &Executed) {
        self.shared.metrics.blocks.inc();
        self.shared.metrics.executed_bytes.inc_by(executed.batch.bytes().len() as u64);
        let results = &executed.results;
        let refused = results.iter().filter(|result| Outcome::is_refusal(&result.outcome)).count();
        self.shared.metrics.answered(results.len() as u64, refused as u64);
        self.shared.metrics.ordered.count(&executed.batch, self.ledger.executor().registry());
        self.shared.slots.count_writes(results.iter().map(|result| result.outcome.as_slice()));
        for (client, offence) in self.ingress.executed(executed) {
            self.shared.abuse_budget.spend(&client, offence);
        }
        self.answer(executed);
        self.feeds.executed(executed);
        self.show();
    }

    /// Sends the answers of this block to the connections that wait for them. A replica that lost its journal sends
    /// none until it has rejoined.
    fn answer(&self, executed: &Executed) {
        if self.shared.rejoining() {
            return;
        }
        for (connection, replies) in self.ingress.replies(self.ledger.executor(), executed) {
            self.reply(connection, replies);
        }
    }

    fn reply(&self, connection: ConnectionId, replies: BlockReplies) {
        let frame = NodeFrame::Replies(Box::new(replies));
        self.clients.reply(connection, Bytes::from(wire::encode(&frame)));
    }

    fn lookup(
        &mut self,
        connection: ConnectionId,
        request: SignedRequest,
    ) -> Result<(), StorageError> {
        let recorded = self.ledger.recorded(&request, self.shared.rejoining())?;
        if let Some(offence) = self.ingress.looked_up(&request, &recorded) {
            self.shared.abuse_budget.spend(&request.key().client, offence);
        }
        match recorded {
            Recorded::Answer(found) => self.reply(connection, found.replies),
            Recorded::NoAnswerThrough(height) => {
                // If the queue is full the request is dropped, and its client sends it again.
                let _ = (self.requests)(request, height);
            }
        }
        Ok(())
    }

    /// Answers reads as [`Self::read_what_is_due`] does, and reports a failure. Returns whether there was none.
    fn reads_what_is_due(&mut self) -> bool {
        let read = self.read_what_is_due();
        if let Err(error) = &read {
            self.failure.storage(error);
        }
        read.is_ok()
    }

    /// Answers reads for one turn, so that blocks do not wait for all of them.
    fn read_what_is_due(&mut self) -> Result<(), StorageError> {
        let began = Instant::now();
        if !self.read_share.has_turn(began, || !self.inbox.is_empty()) {
            let _ = self.inbox.push_silently(InboxSource::Internal, 0, Task::ReadMore);
            return Ok(());
        }
        let mut more = self.waiting_reads.resume(|connection| self.clients.has_room(connection));
        while let Some(output) = self.ledger.read(|| self.read_permission())? {
            match output {
                ReadOutput::Found(read, found) => {
                    let charge = Offence::of_read(&read.question, &found);
                    self.on_found(read, found, 1, charge);
                }
                ReadOutput::Batch { read, found, reads, charge } => {
                    self.on_found(read, found, reads, charge);
                }
                ReadOutput::Pages((served, scan)) => {
                    if let Some(served) = served {
                        self.on_found(served.read, served.found, served.queries, served.charge);
                    }
                    if let Some(scan) = scan {
                        self.scans.push(&self.clients, scan);
                    }
                }
                ReadOutput::Ask(token) => self.tell(ReplicaEvent::Input(Input::Read(token))),
                ReadOutput::Elsewhere(read) => self.send_elsewhere(&read),
            }
            if self.read_share.ends_turn(began, Instant::now()) {
                more = true;
                break;
            }
        }
        if more {
            let _ = self.inbox.push_silently(InboxSource::Internal, 0, Task::ReadMore);
        }
        Ok(())
    }

    fn read_permission(&self) -> ReadPermission {
        ReadPermission {
            rejoining: self.shared.rejoining(),
            holds_lease: self.shared.lease.holds(),
        }
    }

    /// Charges for reads that ran, and sends their answer. If the connection is full, they run again later.
    fn on_found(
        &mut self,
        read: QueuedRead<ConnectionId>,
        found: ReadOutcome,
        reads: usize,
        charge: Offence,
    ) {
        self.shared.abuse_budget.spend(&read.client, charge);
        if self.clients.has_room(read.connection) != Some(false) {
            self.shared.metrics.count_reads(read.question.consistency, reads as u64);
            self.reply_read(&read, found);
        } else if let Err(read) = self.waiting_reads.add(read, self.ledger.executor().height()) {
            self.send_elsewhere(&read);
        }
    }

    fn send_elsewhere(&self, read: &QueuedRead<ConnectionId>) {
        let leader = self.shared.leader().filter(|leader| *leader != self.shared.replica);
        self.reply_read(read, ReadOutcome::Elsewhere { leader });
    }

    fn reply_read(&self, read: &QueuedRead<ConnectionId>, found: ReadOutcome) {
        let answer = ReadAnswer { token: read.question.token, found };
        let frame = Bytes::from(read_wire::encode(&answer));
        self.clients.reply(read.connection, frame);
    }

    fn show(&self) {
        let height = self.ledger.executor().height().0;
        self.shared.clocks.executed(self.ledger.executor().timestamp());
        self.shared.progress.height.store(height, Ordering::Relaxed);
        self.shared.metrics.height.set(i64::try_from(height).unwrap_or(i64::MAX));
    }

    /// Publishes the soundness of a ledger that was opened or replaced. A replica that lacks an application in force must
    /// not be ready: an idle cluster would let a rolling restart pass, and all would halt at the next block.
    fn show_ledger(&self) -> Result<(), StorageError> {
        let executor = self.ledger.executor();
        let obstacle =
            executor.absent_version().map(|it| executor.why_lacking(&it, executor.height().next()));
        self.shared.ledger.reset(executor.reader().checkpoint()?, obstacle);
        self.shared.ledger.set_dispute(executor.dispute());
        Ok(())
    }

    fn show_floor(&self) -> Result<(), StorageError> {
        let floor = self.ledger.executor().reader().floor()?;
        tracing::debug!(floor = floor.0, "pruned the blocks below the floor");
        self.shared.metrics.pruning.show_floor(floor);
        self.shared.progress.first_block.fetch_max(floor.0, Ordering::Relaxed);
        Ok(())
    }

    fn tell(&self, event: ReplicaEvent<M>) {
        // The queue refuses this only when the process is stopping.
        let _ = self.replica.push(InboxSource::Internal, 0, event);
    }
}

/// Returns the event that tells the replica up to which height blocks are executed.
fn executed<M>(height: Sequence) -> ReplicaEvent<M> {
    ReplicaEvent::Input(Input::Executed(height))
}
