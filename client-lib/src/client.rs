//! The client: its connection, its settings, and the ways in which its other files reach the driver.

use conclave_client_core::announced_seals::AnnouncedSeals;
use conclave_client_core::client_core::{Proven, RequestToOrder, Signing};
use conclave_config::home::client_config::ClientHome;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::membership::{ClientEntry, Genesis, Limits, Member};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::{Refusal, State};
use conclave_protocol::sealing::Readers;
use conclave_protocol::types::ClientId;
use conclave_protocol::version::ClusterVersion;
use std::panic::{AssertUnwindSafe, RefUnwindSafe, UnwindSafe};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot, watch};

use crate::driver::{
    Browse, ClusterKnowledge, Command, Driver, OrderCaller, ReadCall, WatchCommand,
};
use crate::error::{ClientError, LedgerWentBack};
use crate::gathering::Gathering;
use crate::range_counts::RangeCounts;
use crate::renewal::WaitingRenewal;
use crate::screening::{InputPolicy, SampleMemory};
use crate::seal_state::SealState;
use crate::shared_home::SharedHome;
use crate::status::ReplicaStatus;
use crate::text::DURATION_MAX;

/// Commands queued for the task that serves this client; more callers wait in line.
const COMMANDS_MAX: usize = 1024;

/// The longest wait for the replicas to announce their members and limits. A liar may announce members that it never
/// proves.
const CATCH_UP_TIME: Duration = Duration::from_secs(1);

/// A process's connection to a cluster: one session and one connection per replica, shared by all clones and by any number of
/// concurrent callers. At most 1,024 requests are in flight at once, and further ones wait.
///
/// Once the cluster has version 2, the requests of concurrent callers share signatures, and their receipts have version 2.
#[derive(Debug, Clone)]
pub struct Client {
    commands: mpsc::Sender<Command>,
    /// Questions about the replicas and the command to close. They bypass the queue of transactions.
    urgent: mpsc::Sender<Command>,
    about: Arc<ClientInfo>,
    timeout: Duration,
    consistency: Consistency,
    quorum_reads: bool,
    /// Whether sealed values are read and written as the ledger holds them.
    pub(crate) keeps_envelopes: bool,
    /// The other organizations that may read what it writes, if it has named them.
    pub(crate) sealed_for: Option<Arc<Readers>>,
    /// The prefixes for plain values that the caller has added to those of the home.
    pub(crate) public_prefixes: Arc<[Vec<u8>]>,
    pub(crate) policy: InputPolicy,
}

#[derive(Debug)]
struct ClientInfo {
    home: SharedHome,
    key: ClientId,
    /// The entry that the cluster has reported, which replaces the one in the genesis.
    entry: OnceLock<ClientEntry>,
    receipts: bool,
    known: watch::Receiver<ClusterKnowledge>,
    went_back: Arc<OnceLock<LedgerWentBack>>,
    /// Whether the only replica is an observer.
    observes: bool,
    /// A permit for each read of a page in flight.
    page_permits: Arc<Semaphore>,
    range_counts: RangeCounts,
    watch_commands: mpsc::UnboundedSender<WatchCommand>,
    renewals: Gathering<WaitingRenewal>,
    /// Whether an ordered request has failed for a reason of this client's own, and none has succeeded since.
    has_failed: AtomicBool,
    /// The wrapper keeps [`Client`] unwind safe, which the locks inside are not.
    seals: AssertUnwindSafe<Arc<SealState>>,
    samples: AssertUnwindSafe<SampleMemory>,
}

// A private field can silently take these traits away from the programs that rely on them.
const _: fn() = || {
    fn has_auto_traits<T: Send + Sync + Unpin + UnwindSafe + RefUnwindSafe>() {}
    has_auto_traits::<Client>();
};

/// # Connect
///
/// A client and its clones share one session. The `with_` methods change only the clone that they are called on.
impl Client {
    /// Starts to connect to all replicas of the home's cluster, and returns at once; the first
    /// transaction opens the session and waits for it. Must be called within a tokio runtime, which
    /// then also runs the task that serves this client.
    ///
    /// If the home has a file `own-replicas`, the client accepts a result, page or change
    /// only if one of the listed replicas confirms it.
    ///
    /// # Errors
    /// When the home's key or that file cannot be used.
    pub fn connect(home: ClientHome) -> Result<Self, ClientError> {
        Self::start(home.into(), true, None)
    }

    /// As [`Self::connect`], for a program that needs no receipts. A result is still accepted only when f+1 replicas give the
    /// same reply, but the replicas need not sign their replies, which saves them work. Its linearizable reads are
    /// [quorum reads](Self::with_quorum_reads).
    ///
    /// # Errors
    /// As [`Self::connect`].
    pub fn connect_without_receipts(home: ClientHome) -> Result<Self, ClientError> {
        Self::start(home.into(), false, None)
    }

    /// Starts to connect to one observer, and to no voter. Every read is [stale](Consistency::Stale), and no other replica
    /// confirms its result. Requests that have to be ordered fail. [`Self::overview`] lists the observers.
    ///
    /// # Errors
    /// As [`Self::connect`], and if the home has a file `own-replicas` that does not list the observer.
    #[doc(hidden)]
    pub fn connect_to_observer(home: ClientHome, observer: Member) -> Result<Self, ClientError> {
        let own = crate::own_replicas::load(&home.config, &home.genesis)?;
        if !own.is_empty() && !own.contains(&observer.key) {
            return Err(ClientError::Invalid(format!(
                "this home accepts only what its own replicas say, and own-replicas does not list observer {}",
                observer.id
            )));
        }
        Self::connect_for_status_of(home, observer)
    }

    /// As [`Self::connect_to_observer`], for a caller that only asks for the status.
    #[doc(hidden)]
    pub fn connect_for_status_of(home: ClientHome, observer: Member) -> Result<Self, ClientError> {
        Ok(Self::start(home.into(), false, Some(observer))?.with_consistency(Consistency::Stale))
    }

    /// Another client of the same home, which connects to this observer alone.
    pub(crate) fn of_observer(&self, observer: Member) -> Result<Self, ClientError> {
        Self::start(self.about.home.clone(), false, Some(observer))
    }

    fn start(
        home: SharedHome,
        receipts: bool,
        observer: Option<Member>,
    ) -> Result<Self, ClientError> {
        let (commands, receiver) = mpsc::channel(COMMANDS_MAX);
        let (urgent, urgent_receiver) = mpsc::channel(COMMANDS_MAX);
        let timeout = home.config.timeout;
        let key = home.key.public();
        let observes = observer.is_some();
        let seals = Arc::new(SealState::load(&home, observes)?);
        let driver = Driver::new(home.clone(), receipts, observer)?;
        let about = ClientInfo {
            known: driver.known(),
            samples: AssertUnwindSafe(SampleMemory::new(&home, observes)),
            receipts: receipts && home.genesis.faults().replicas_may_lie(),
            home,
            key,
            entry: OnceLock::new(),
            went_back: driver.went_back(),
            watch_commands: driver.watch_commands(),
            observes,
            renewals: Gathering::new(),
            has_failed: AtomicBool::new(false),
            seals: AssertUnwindSafe(seals),
            range_counts: RangeCounts::default(),
            page_permits: Arc::new(Semaphore::new(COMMANDS_MAX)),
        };
        tokio::spawn(driver.run(receiver, urgent_receiver));
        let (about, consistency) = (Arc::new(about), Consistency::default());
        let (quorum_reads, keeps_envelopes) = (!receipts, false);
        Ok(Self {
            commands,
            urgent,
            about,
            timeout,
            consistency,
            quorum_reads,
            keeps_envelopes,
            sealed_for: None,
            public_prefixes: Arc::default(),
            policy: InputPolicy::default(),
        })
    }

    /// The key with which this client signs its fencing tokens.
    pub(crate) fn secret_key(&self) -> &SecretKey {
        &self.about.home.key
    }

    /// The same client, with another limit on how long a call waits for its answer; a year at most.
    #[must_use]
    pub fn with_timeout(mut self, timeout: Duration) -> Self {
        self.timeout = timeout.min(DURATION_MAX);
        self
    }

    /// The same client, with another consistency for its reads. Writes are always linearizable.
    #[must_use]
    pub fn with_consistency(mut self, consistency: Consistency) -> Self {
        self.consistency = consistency;
        self
    }

    /// The same client, for a process that may wait a long time for a lock. Such processes queue separately to open their
    /// sessions, so that many waiters do not delay the commands of the lock's holder.
    #[doc(hidden)]
    pub fn for_waiter(self) -> Self {
        let _ = self.commands.try_send(Command::TakeWaitersTurns);
        self
    }

    /// The same client, for a process that runs only a few transactions; call this before the first one. From cluster
    /// version 2 on, the client then continues the session that the home's last process left, and leaves it to the next
    /// process when it is [closed](Self::close). That saves each process the block that opens a session.
    #[doc(hidden)]
    #[must_use]
    pub fn with_session_handover(self) -> Self {
        // The queue has capacity before the first transaction.
        let _ = self.commands.try_send(Command::HandOnSession);
        self
    }

    /// The same client, with or without quorum reads. They matter only where replicas may lie.
    ///
    /// A quorum read is linearizable, takes one round trip and adds no block, but has no receipt. If no quorum of the replicas
    /// returns the same result in time, the client falls back to an ordered read. [`Self::connect`] orders every linearizable
    /// read; [`Self::connect_without_receipts`] uses quorum reads.
    #[must_use]
    pub fn with_quorum_reads(mut self, quorum_reads: bool) -> Self {
        self.quorum_reads = quorum_reads;
        self
    }

    pub(crate) fn sealed_for(&self) -> Option<&Readers> {
        self.sealed_for.as_deref()
    }

    pub(crate) fn keeps_envelopes(&self) -> bool {
        self.keeps_envelopes
    }

    pub(crate) fn seal_state(&self) -> &Arc<SealState> {
        &self.about.seals
    }

    pub(crate) fn sample_memory(&self) -> &SampleMemory {
        &self.about.samples
    }

    /// The replicas' announcements of the seals.
    pub(crate) fn announced_seals<T>(&self, judge: impl FnOnce(&AnnouncedSeals) -> T) -> T {
        judge(&self.about.known.borrow().seals)
    }

    /// The genesis of the home.
    #[must_use]
    pub fn genesis(&self) -> &Genesis {
        &self.about.home.genesis
    }

    /// The voters of each epoch, as far as they are proven to this client. It follows changes by itself.
    #[doc(hidden)]
    #[must_use]
    pub fn epochs(&self) -> EpochChain {
        self.about.known.borrow().chain.clone()
    }

    /// The limits that the replicas have last announced; those of the genesis until they have.
    #[doc(hidden)]
    #[must_use]
    pub fn limits(&self) -> Arc<Limits> {
        Arc::clone(&self.about.known.borrow().limits)
    }

    /// The version of the cluster that the replicas have last announced; the first one until they have.
    #[doc(hidden)]
    #[must_use]
    pub fn cluster_version(&self) -> ClusterVersion {
        self.about.known.borrow().version
    }

    /// Waits until [`Self::epochs`], [`Self::limits`] and [`Self::cluster_version`] are as new as those of the replicas that can be reached, but
    /// no longer than a second. Transactions need no such call.
    #[doc(hidden)]
    pub async fn catch_up(&self) {
        let mut known = self.about.known.clone();
        let current = async { drop(known.wait_for(|known| known.is_current).await) };
        let _ = tokio::time::timeout(
            self.timeout,
            self.wait_briefly(Instant::now() + CATCH_UP_TIME, current),
        )
        .await;
    }

    /// Waits for something that near replicas would have done by this time. Distant ones get longer.
    pub(crate) async fn wait_briefly(&self, until: Instant, done: impl Future) {
        let late = async {
            tokio::time::sleep_until(until.into()).await;
            // A new client learns the distance only meanwhile.
            let distance = self.about.known.borrow().distance;
            tokio::time::sleep_until((until + distance).into()).await;
        };
        tokio::select! {
            _ = done => {}
            () = late => {}
        }
    }

    /// Lets a new client open its session while its first write still waits for the announcements of the seals.
    pub(crate) fn expect_write(&self) {
        if !self.about.known.borrow().has_version {
            // If the queue is full, other calls open the session.
            let _ = self.commands.try_send(Command::ExpectWrite);
        }
    }

    /// The maximum size of an encoded transaction, in bytes.
    #[doc(hidden)]
    pub fn transaction_bytes_max(&self) -> usize {
        transaction_bytes_max(&self.about.known.borrow().limits)
    }

    #[doc(hidden)]
    pub fn signing(&self) -> Signing {
        self.about.known.borrow().signing
    }

    #[doc(hidden)]
    pub fn key(&self) -> ClientId {
        self.about.key
    }

    pub(crate) fn renewals(&self) -> &Gathering<WaitingRenewal> {
        &self.about.renewals
    }

    #[doc(hidden)]
    pub fn has_receipts(&self) -> bool {
        self.about.receipts
    }

    #[doc(hidden)]
    pub fn observes(&self) -> bool {
        self.about.observes
    }

    /// The driver's knowledge of the cluster, as it changes.
    pub(crate) fn known(&self) -> watch::Receiver<ClusterKnowledge> {
        self.about.known.clone()
    }

    /// Waits until few enough pages are being read. They do not queue behind transactions.
    pub(crate) async fn page_permit(&self) -> Result<OwnedSemaphorePermit, ClientError> {
        Arc::clone(&self.about.page_permits).acquire_owned().await.map_err(|_| ClientError::Stopped)
    }

    pub(crate) fn watch_commands(&self) -> &mpsc::UnboundedSender<WatchCommand> {
        &self.about.watch_commands
    }

    /// The cluster id.
    #[doc(hidden)]
    #[must_use]
    pub fn cluster(&self) -> Digest {
        self.about.home.cluster
    }

    /// The loss, once a reply has shown that the ledger lacks blocks that were proven to this home, as after a restore from backups.
    ///
    /// The client's watches then end, and its reads and writes fail with
    /// [`ErrorKind::LedgerWentBack`](crate::ErrorKind::LedgerWentBack). So do those of every later client of the home, until
    /// [`LedgerWentBack::file`] is removed. Discard what was read before you connect again.
    #[must_use]
    pub fn ledger_went_back(&self) -> Option<&LedgerWentBack> {
        self.about.went_back.get()
    }

    /// The reason why the driver has dropped a request without a reply.
    pub(crate) fn why_stopped(&self) -> ClientError {
        self.about.known.borrow().halted.clone().map_or(ClientError::Stopped, ClientError::WentBack)
    }

    /// Waits until the ledger goes back under this client. Never returns if the client is closed first.
    #[doc(hidden)]
    pub async fn halted(&self) -> LedgerWentBack {
        let mut known = self.known();
        let why =
            known.wait_for(|it| it.halted.is_some()).await.ok().and_then(|it| it.halted.clone());
        match why {
            Some(why) => why,
            None => std::future::pending().await,
        }
    }

    /// Makes this client refuse all calls, because another client of the process has noticed that the ledger went back.
    #[doc(hidden)]
    pub async fn halt(&self, why: LedgerWentBack) {
        // A client that is closed refuses all calls anyway.
        let _ = self.send_urgent(Command::Halt(why)).await;
    }

    /// Reads the ledger's height, so that even a client that reads no keys notices if the ledger goes back.
    #[doc(hidden)]
    pub async fn read_height(&self) {
        // A client that is closed has nothing to notice.
        let _ = self.send_urgent(Command::ReadHeight).await;
    }

    /// The prefix of all keys that this client may write; empty if it may write any key. For a client that is not
    /// in the genesis it is known only after [`Self::learn_prefix`].
    #[doc(hidden)]
    #[must_use]
    pub fn prefix(&self) -> &[u8] {
        let (in_genesis, reported) = (&self.about.home.entry, &self.about.entry);
        reported.get().or(in_genesis.as_ref()).map_or(&[], |entry| &entry.prefix)
    }

    /// Asks the cluster for this client's [prefix](Self::prefix), if clients can be added to it. Also
    /// [catches up](Self::catch_up).
    ///
    /// # Errors
    /// As [`Self::transact`].
    #[doc(hidden)]
    pub async fn learn_prefix(&self) -> Result<(), ClientError> {
        self.catch_up().await;
        let (in_genesis, reported) = (&self.about.home.entry, &self.about.entry);
        if in_genesis.is_none() || self.cluster_version() >= ClusterVersion::GOVERNED {
            let entry = self.entry_of(self.about.key).await?;
            // An earlier call may have set it.
            let _ = entry.map(|entry| reported.set(entry));
        }
        Ok(())
    }

    /// Whether reads go through the log without an attempt to serve them at once.
    pub(crate) fn orders_reads(&self) -> bool {
        self.about.home.genesis.faults().replicas_may_lie()
            && self.consistency != Consistency::Stale
            && (!self.quorum_reads || self.about.observes)
    }

    /// Refuses operations that are too large for one request.
    pub(crate) async fn check_size(&self, operations: &[u8]) -> Result<(), Refusal> {
        if operations.len() > self.transaction_bytes_max() {
            // The limit may have been raised.
            self.catch_up().await;
        }
        let (bytes, limit) = (operations.len() as u64, self.transaction_bytes_max() as u64);
        if bytes > limit {
            return Err(Refusal::TooLarge { what: "request".to_owned(), bytes, limit });
        }
        Ok(())
    }

    /// Has the replicas order and execute a transaction.
    pub(crate) async fn order(
        &self,
        operations: Vec<u8>,
        writes: bool,
        called: Instant,
    ) -> Result<Proven, ClientError> {
        let (reply, answer) = oneshot::channel();
        let order = RequestToOrder { operations, writes, is_renewal: false };
        let caller = OrderCaller { writes, called, deadline: called + self.timeout, reply };
        self.enqueue(Command::Order(order, caller)).await?;
        self.outcome(answer).await
    }

    /// Awaits the outcome of an ordered request, and notes what it says about this client.
    pub(crate) async fn outcome(
        &self,
        answer: oneshot::Receiver<Result<Proven, ClientError>>,
    ) -> Result<Proven, ClientError> {
        let outcome = answer.await.map_err(|_| ClientError::Stopped)?;
        if outcome.as_ref().err().is_none_or(ClientError::is_own) {
            self.about.has_failed.store(outcome.is_err(), Ordering::Relaxed);
        }
        outcome
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.about.has_failed.load(Ordering::Relaxed)
    }

    /// Reads without ordering; `None` if the replicas have to order the read after all.
    pub(crate) async fn read_unordered(
        &self,
        operations: Vec<u8>,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Option<State>, ClientError> {
        let (reply, answer) = oneshot::channel();
        let deadline = called + self.timeout;
        let command = Command::Read(ReadCall { consistency, operations, called, deadline, reply });
        self.enqueue(command).await?;
        answer.await.map_err(|_| ClientError::Stopped)?
    }

    /// Asks every replica for its status. Waits until each has answered, refused this client or failed three times to
    /// connect, but no longer than `patience`. Needs no session; the answers are unproven.
    ///
    /// # Errors
    /// [`ClientError::Stopped`] only: a replica that does not answer is a row of the result.
    #[doc(hidden)]
    pub async fn status(&self, patience: Duration) -> Result<Vec<ReplicaStatus>, ClientError> {
        self.clone().with_timeout(patience).status_from_afar(patience).await
    }

    /// As [`Self::status`], but distant replicas get a few round trips more, within the client's timeout.
    #[doc(hidden)]
    pub async fn status_from_afar(
        &self,
        patience: Duration,
    ) -> Result<Vec<ReplicaStatus>, ClientError> {
        let (reply, answer) = oneshot::channel();
        let near = Instant::now() + patience.min(DURATION_MAX);
        let deadline = near..=near + self.timeout.saturating_sub(patience);
        self.urgent
            .send(Command::Status { deadline, reply })
            .await
            .map_err(|_| ClientError::Stopped)?;
        answer.await.map_err(|_| ClientError::Stopped)
    }

    /// The status of a learner or observer, over a connection of its own.
    #[doc(hidden)]
    pub async fn status_of_learner(
        &self,
        learner: Member,
        patience: Duration,
    ) -> Result<Vec<ReplicaStatus>, ClientError> {
        self.of_observer(learner)?.into_status(patience).await
    }

    /// Asks for the status once, and closes the connections.
    pub(crate) async fn into_status(
        self,
        patience: Duration,
    ) -> Result<Vec<ReplicaStatus>, ClientError> {
        let rows = self.status(patience).await;
        self.close().await;
        rows
    }

    pub(crate) fn range_counts(&self) -> &RangeCounts {
        &self.about.range_counts
    }

    /// The consistency of its reads.
    pub(crate) fn consistency(&self) -> Consistency {
        self.consistency
    }

    /// How long a call waits for its reply.
    #[doc(hidden)]
    pub fn timeout(&self) -> Duration {
        self.timeout
    }

    /// Passes a message of a [`Browser`](crate::browse::Browser) to the task that serves this client.
    pub(crate) async fn browse(&self, browse: Browse) -> Result<(), ClientError> {
        self.send_urgent(Command::Browse(browse)).await
    }

    /// Passes a call to the task that serves this client. It takes many at once, to sign them together, and none while it is full.
    async fn enqueue(&self, command: Command) -> Result<(), ClientError> {
        self.commands.send(command).await.map_err(|_| ClientError::Stopped)
    }

    /// Passes a command to the task that serves this client, ahead of the transactions that wait.
    pub(crate) async fn send_urgent(&self, command: Command) -> Result<(), ClientError> {
        self.urgent.send(command).await.map_err(|_| ClientError::Stopped)
    }

    /// Closes the connections, so that the replicas need not wait for their idle timeout. The session stays open until
    /// a later process of this home closes it.
    pub async fn close(&self) {
        let (done, closed) = oneshot::channel();
        if self.urgent.send(Command::Close { done }).await.is_ok() {
            // An error means that the task has already ended.
            let _ = closed.await;
        }
    }
}

/// The maximum size of an encoded transaction, in bytes. The cluster's limit applies to the whole request.
pub fn transaction_bytes_max(limits: &Limits) -> usize {
    (limits.request_bytes_max as usize).saturating_sub(SignedRequest::OVERHEAD_BYTES)
}
