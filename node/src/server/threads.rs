//! The threads of one run: how they are tied together, started and stopped.

use super::endpoints::{HandleCell, start_clients, start_mesh};
use super::queues::{Queues, VERIFY_QUOTA};
use super::startup::Ports;
use super::thread::Thread;
use super::wiring::{
    LedgerFacts, background, browse_thread, executor_thread, home_thread, ingress, past_thread,
    replica_host, replica_thread, resume, share, start_journal, start_transfer, status_thread,
};
use super::{Node, NodeError};
use crate::journal::{Journal, JournalThread};
use crate::machine::Machine;
use crate::runtime::cells::{ExecutorCell, ReplicaCell};
use crate::runtime::executor_thread::Task;
use crate::runtime::feeds::FeedThread;
use crate::runtime::home::KnownMembers;
use crate::runtime::home_queue::HomeHandle;
use crate::runtime::inbox::InboxSource;
use crate::runtime::leadership::{HandOverCause, Leadership};
use crate::runtime::peer_directory::PeerDirectory;
use crate::runtime::scans::ScanThread;
use crate::runtime::status_queue::StatusQueue;
use crate::runtime::transfer::Transfer;
use crate::runtime::verify::Verify;
use crate::runtime::{Failure, NodeState};
use crate::storage::RocksStorage;
use crate::transport::{
    AbuseBudget, ClientEndpointHandle, PeerMeshHandle, TransportError, TransportThread,
};
use conclave_archive::Flush;
use conclave_consensus::host::ReplicaEvent;
use conclave_engines::engine::{DecodeContext, Effect, Engine};
use conclave_ledger::blocks::LedgerHandle;
use conclave_ledger::executor::Executor;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

/// Verifying threads; the transport's thread verifies small votes itself while they are idle. Keep this at 1:
/// an `Inbox` wakes only one sleeping consumer.
const VERIFY_THREADS: usize = 1;

/// The longest wait for outstanding replies after another replica has taken over the leadership.
const REPLIES_MAX: Duration = Duration::from_millis(50);

/// The threads of one run, with their queues and handles.
pub(super) struct Threads<M> {
    transport: TransportThread,
    mesh: PeerMeshHandle,
    clients: ClientEndpointHandle,
    release_handles: Box<dyn Fn()>,
    transfer: Transfer,
    verify: Vec<Thread<()>>,
    queues: Queues<M>,
    pub(super) shared: Arc<NodeState>,
    replica: Thread<JournalThread>,
    executor: Thread<()>,
    background: Thread<()>,
    status_queue: Thread<()>,
    browse: Thread<()>,
    past: Thread<()>,
    scans: Thread<()>,
    feeds: Thread<()>,
    home: Thread<()>,
    archive: Option<(Thread<()>, Flush<RocksStorage>)>,
}

/// Creates the pool that verifies for this replica; it has no threads yet.
fn verify<E: Engine + 'static>(
    node: &Node,
    decode_context: DecodeContext<E::Progress>,
    replica_cell: &Arc<ReplicaCell<E>>,
    queues: &Queues<E::Message>,
    clients: &Arc<AbuseBudget>,
) -> Verify<E> {
    let (replica_cell, proofs) = (replica_cell.clone(), queues.background.clone());
    let (metrics, clients) = (node.metrics.clone(), clients.clone());
    Verify::new(decode_context, replica_cell, proofs, VERIFY_QUOTA, metrics, clients)
}

/// Returns a function that asks the replica's thread to end at once.
fn stop_replica<M: Send + 'static>(queues: &Queues<M>) -> impl Fn() + Send + 'static {
    let inbox = queues.replica.clone();
    move || drop(inbox.push(InboxSource::Internal, 0, ReplicaEvent::Stop { clean: false }))
}

/// Returns a function that asks the executor's thread to end.
fn stop_executor<M>(queues: &Queues<M>) -> impl Fn() + Send + use<M> {
    let inbox = queues.executor.clone();
    move || drop(inbox.push(InboxSource::Internal, 0, Task::Stop))
}

/// The parts from which one run is started.
pub(super) struct RunParts<E: Engine> {
    pub(super) ports: Ports,
    pub(super) engine: E,
    pub(super) recovered: Vec<Effect<E::Message>>,
    pub(super) executor: Executor<RocksStorage, Machine>,
    pub(super) ledger: Arc<RocksStorage>,
    pub(super) journal: Journal,
    /// The RocksDB instances of the journal and the ledger.
    pub(super) instances: Vec<Arc<RocksStorage>>,
    pub(super) known: KnownMembers,
    pub(super) hands_over: bool,
}

impl<M: Clone + Send + Sync + std::fmt::Debug + 'static> Threads<M> {
    pub(super) fn start<E: Engine<Message = M> + 'static>(
        node: &Node,
        start: RunParts<E>,
        failure: &Arc<Failure>,
    ) -> Result<Self, NodeError> {
        let RunParts { ports, engine, recovered, executor, ledger, journal, known, .. } = start;
        let (home, events) = HomeHandle::new();
        let queues: Queues<M> = Queues::new(home);
        let status = Arc::new(Mutex::new(engine.status()));
        let (replica_cell, executor_cell) = create_cells::<E>(&queues);
        let budget = Arc::new(AbuseBudget::default());
        let verify = verify(node, engine.decode_context(), &replica_cell, &queues, &budget);
        let facts = LedgerFacts::read(node, &executor, &known)?;
        let transport = start_transport(&replica_cell, failure)?;
        let peers = (failure, &verify.peer_abuse_budget());
        let transfer = start_transfer(node, &ledger, &executor, &queues, peers)?;
        let sources = node.peer_sources(&known, engine.peers());
        let port = (ports.peers, &sources);
        let mesh = start_mesh(node, &transport, port, &verify, &queues.replica, &transfer)?;
        let directory = Arc::new(PeerDirectory::new(sources, mesh.clone()));
        transfer.attach(mesh.clone());
        let (endpoint, traffic) = (HandleCell::new(), HandleCell::new());
        let leadership = start.hands_over.then(Leadership::new);
        let shared = share(node, leadership, facts, &status, &traffic, failure, budget);
        let status_queue = Arc::new(StatusQueue::default());
        let ingress = ingress(&verify, &replica_cell, &queues, &status_queue, &shared);
        let ingress_host = ingress.host.clone();
        let clients = start_clients(node, &transport, ports.clients, ingress, &endpoint)?;
        traffic.set(Some((mesh.clone(), clients.clone())));
        let journal = start_journal(node, journal, &replica_cell, failure)?;
        let past = past_thread(&queues, &ledger, &executor, &clients, &shared)?;
        let background = background::<E>(node, &queues, ledger, &executor, &mesh, &shared)?;
        resume(&executor, &queues, failure)?;
        let status_thread = status_thread(&status_queue, &executor, &clients, &shared);
        let browse = browse_thread(node, &queues, &executor, &clients, &shared)?;
        let feeds = start_feeds(&queues, executor.reader(), &clients, &shared)?;
        let archive = super::archiving::start(node, executor.reader(), failure)?;
        let ends = (&mesh, &clients);
        let mut executor =
            executor_thread(executor, &verify, &queues, ingress_host, ends, &shared, &transfer);
        if node.is_independent {
            executor.ledger.make_independent(engine.decode_context().verifier, node.cluster);
        }
        let host = replica_host(node, (engine, recovered), &executor);
        let replica =
            replica_thread(host, &verify, (&mesh, &directory), journal, &queues, &executor);
        let home = home_thread(node, (known, events), start.instances, directory, &executor);
        node.current_run.show(Some(&shared));
        // If one of these threads cannot be started, dropping the handles ends those before it, the transport's last.
        let verify = verify_threads(&verify, failure)?;
        let run = move || replica_cell.run(replica);
        let replica = Thread::spawn("replica", failure, stop_replica(&queues), run)?;
        let run = move || executor_cell.run(executor);
        let executor = Thread::spawn("executor", failure, stop_executor(&queues), run)?;
        let background = {
            let inbox = queues.background.clone();
            Thread::spawn("background", failure, move || inbox.close(), move || background.run())?
        };
        let status_queue = Thread::spawn(
            "status",
            failure,
            move || status_queue.close(),
            move || status_thread.run(),
        )?;
        let queue = queues.browse.clone();
        let browse = Thread::spawn("browse", failure, move || queue.close(), move || browse.run())?;
        let queue = queues.past.clone();
        let past = Thread::spawn("past", failure, move || queue.close(), move || past.run())?;
        let scans = start_scans(&queues, &clients, &shared)?;
        let handle = queues.home.clone();
        let home = Thread::spawn("home", failure, move || handle.stop(), move || home.run())?;
        let release_handles = Box::new(move || {
            endpoint.set(None);
            traffic.set(None);
        });
        Ok(Self {
            transport,
            mesh,
            clients,
            release_handles,
            transfer,
            verify,
            queues,
            shared,
            replica,
            executor,
            background,
            status_queue,
            browse,
            past,
            scans,
            feeds,
            home,
            archive,
        })
    }

    /// Hands over, so that no client has to wait for a timeout. A leader then waits a moment for the replies to earlier requests.
    fn hand_over(&self, node: &Node) {
        let Some(leadership) = &self.shared.leadership else { return };
        let has_leader = !node.protocol.rotates();
        // A backup leaves at once. Otherwise replicas that stop together would pass the lead around until too few are left.
        if has_leader && self.shared.successor().is_some() {
            return;
        }
        let leads =
            has_leader && self.shared.leader() == Some(node.id) && self.shared.members.voters() > 1;
        let outcome = leadership.hand_over(HandOverCause::Stop);
        // If this replica stopped at once, the others would replace it after about this time.
        let limits = &self.shared.members.roster().configuration.limits;
        wait_until(Duration::from_millis(limits.view_change_timeout_ms), || !outcome.is_empty());
        match self.shared.successor() {
            _ if !leads => {}
            Some(leader) => {
                wait_until(REPLIES_MAX, || self.shared.pending() == 0);
                tracing::info!(%leader, "another replica leads");
            }
            None => tracing::warn!("no other replica took over the leadership"),
        }
    }

    /// Lets the archive take the last writes, while the replica still votes for their checkpoint.
    pub(super) fn flush_archive(&self) {
        self.archive.iter().for_each(|(_, flush)| flush.wait());
    }

    /// Stops the threads in the order in which work passes through them: first nothing new comes in, then the decided
    /// batches are executed.
    pub(super) fn stop(mut self, node: &Node, clean: bool) -> Result<(), NodeError> {
        self.shared.snapshots.close();
        // This may take long, and after the hand-over the peers wait for the connections to close.
        let (archiver, flush) = self.archive.take().unzip();
        archiver.map(Thread::end).transpose()?;
        if clean {
            self.hand_over(node);
        }
        self.home.end()?;
        self.mesh.shutdown();
        self.clients.shutdown();
        self.transfer.stop().map_err(|_| NodeError::Panicked("transfer".to_owned()))?;
        for thread in self.verify {
            thread.end()?;
        }
        let _ = self.queues.replica.push(InboxSource::Internal, 0, ReplicaEvent::Stop { clean });
        let journal = self.replica.end()?;
        drop(journal.stop()?);
        self.executor.end()?;
        flush.inspect(Flush::report);
        self.background.end()?;
        self.status_queue.end()?;
        self.browse.end()?;
        self.past.end()?;
        self.scans.end()?;
        self.feeds.end()?;
        self.transport.stop();
        (self.release_handles)();
        Ok(())
    }
}

/// Starts the thread that reads long pages.
fn start_scans<M>(
    queues: &Queues<M>,
    clients: &ClientEndpointHandle,
    shared: &Arc<NodeState>,
) -> std::io::Result<Thread<()>> {
    let queue = queues.scans.clone();
    let scans =
        ScanThread { queue: queue.clone(), shared: shared.clone(), clients: clients.clone() };
    Thread::spawn("scans", &shared.failure, move || queue.close(), move || scans.run())
}

/// Starts the thread that pushes changes to watching clients.
fn start_feeds<M>(
    queues: &Queues<M>,
    ledger: LedgerHandle<RocksStorage>,
    clients: &ClientEndpointHandle,
    shared: &Arc<NodeState>,
) -> std::io::Result<Thread<()>> {
    let (queue, clients) = (queues.feeds.clone(), clients.clone());
    let feeds = FeedThread { queue: queue.clone(), ledger, clients, shared: shared.clone() };
    Thread::spawn("feeds", &shared.failure, move || queue.close(), move || feeds.run())
}

/// Creates the cells through which other threads reach the replica and the executor.
fn create_cells<E: Engine + 'static>(
    queues: &Queues<E::Message>,
) -> (Arc<ReplicaCell<E>>, Arc<ExecutorCell<E::Message>>) {
    let executor_cell = Arc::new(ExecutorCell::new(queues.executor.clone()));
    (Arc::new(ReplicaCell::new(queues.replica.clone(), executor_cell.clone())), executor_cell)
}

/// Checks a condition every 2 milliseconds, for at most `patience`. Returns whether it came true.
fn wait_until(patience: Duration, is_so: impl Fn() -> bool) -> bool {
    let start = Instant::now();
    while !is_so() {
        if start.elapsed() >= patience {
            return false;
        }
        std::thread::sleep(Duration::from_millis(2));
    }
    true
}

/// Starts the transport's thread. Before it sleeps it makes small journal writes itself, if the journal's thread
/// sleeps.
fn start_transport<E: Engine + 'static>(
    replica_cell: &Arc<ReplicaCell<E>>,
    failure: &Arc<Failure>,
) -> Result<TransportThread, TransportError> {
    let replica_cell = replica_cell.clone();
    TransportThread::start("transport", failure.watch("transport"), move || {
        replica_cell.before_sleep()
    })
}

fn verify_threads<E: Engine + 'static>(
    verify: &Verify<E>,
    failure: &Arc<Failure>,
) -> Result<Vec<Thread<()>>, NodeError> {
    let threads = verify.spawn(VERIFY_THREADS, failure)?.into_iter();
    let ask = || {
        let verify = verify.clone();
        move || verify.close()
    };
    Ok(threads.map(|handle| Thread::adopt(handle, ask())).collect())
}
