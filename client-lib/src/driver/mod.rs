//! The one task that runs a client's [`ClientCore`], and gives it what it lacks: connections, the files of the home, the
//! clock and randomness.
//!
//! Callers and connections reach the driver through channels. It processes many commands or received frames before it
//! sends anything, so that the requests of many callers share packets and one wake-up of a connection's writer. Where
//! requests cannot share a signature, that is most of what an operation costs the client, so the driver lets the writers
//! run after every few signatures.

mod browsing;
mod calls;
mod known;
mod replicas;
mod session_opening;
mod status;
mod surveys;
mod watching;

use crate::own_replicas;
use conclave_client_core::client_core::{ClientCore, CoreConfig, Effect, RequestToOrder};
use conclave_client_core::client_session::{ClientConfig, ClientSession};
use conclave_config::Addresses;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::quic::framing::CloseCode;
use conclave_protocol::bundle::BUNDLE_MAX;
use conclave_protocol::epoch_chain::{EpochChain, MemberKeys};
use conclave_protocol::frames::feed_wire::HEARTBEAT_MS;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::warn;

use crate::connection::Inbound;
use crate::error::{ClientError, LedgerWentBack};
use crate::proven_height::ProvenHeight;
use crate::shared_home::SharedHome;
use crate::socket::Sockets;
use crate::status::ReplicaStatus;
use crate::stored_members::StoredMembers;
use browsing::Queries;
pub(crate) use browsing::{AnyQuery, AnyReply, Browse, NotAsked};
use calls::Channels;
pub(crate) use calls::{OrderCaller, PageRead, ReadCall};
pub(crate) use known::ClusterKnowledge;
use replicas::{Rejection, Replica};
use session_opening::SessionFiles;
use status::PendingStatus;
pub(crate) use surveys::Survey;
use surveys::Surveys;
use watching::Watching;
pub(crate) use watching::{Queued, WatchCommand};

/// Events queued between the connections and the driver. When the queue is full, the connections stop reading, and
/// QUIC's flow control slows the replicas down.
const INBOUND_MAX: usize = 256;

/// Commands taken before their requests are sent, if each needs its own signature; signing that many takes about a third
/// of a millisecond.
const SIGN_RUN: usize = 16;

/// Time for the connections' tasks to send their close frames; every command waits for all of it.
/// A replica that misses its frame closes the connection after its idle timeout.
const CLOSE_TIME: Duration = Duration::from_millis(2);

/// The driver's longest sleep: whatever has no timer of its own is checked this often.
const SLEEP_MAX: Duration = Duration::from_millis(500);

/// A caller's message to the driver.
#[derive(Debug)]
pub(crate) enum Command {
    Order(RequestToOrder, OrderCaller),
    Read(ReadCall),
    Survey(Survey),
    Page(PageRead),
    Browse(Browse),
    HandOnSession,
    /// See [`crate::Client::expect_write`].
    ExpectWrite,
    /// See [`crate::Client::for_waiter`].
    TakeWaitersTurns,
    /// See [`crate::Client::halt`].
    Halt(LedgerWentBack),
    /// See [`crate::Client::read_height`].
    ReadHeight,
    Status {
        /// The deadline for near replicas, and the latest one for distant ones.
        deadline: RangeInclusive<Instant>,
        reply: oneshot::Sender<Vec<ReplicaStatus>>,
    },
    Close {
        done: oneshot::Sender<()>,
    },
}

pub(crate) struct Driver {
    core: ClientCore<Channels>,
    /// The zero of the core's clock.
    start: Instant,
    genesis: Genesis,
    cluster: Digest,
    key: Arc<SecretKey>,
    faults: Faults,
    /// Whether the only replica is an observer, which the caller trusts.
    observes: bool,
    stored: StoredMembers,
    known: watch::Sender<ClusterKnowledge>,
    files: SessionFiles,
    /// The highest block that was proven to this home.
    proven: ProvenHeight,
    /// Set once the ledger went back.
    halted: Option<LedgerWentBack>,
    /// Why calls were last aborted, unless the client is halted or closed.
    rejection: Option<Rejection>,
    replicas: BTreeMap<ReplicaId, Replica>,
    /// Addresses from `client.toml`, which take precedence over those in the membership.
    addresses: Addresses,
    sockets: Arc<Sockets>,
    inbound_sender: mpsc::Sender<(u64, Inbound)>,
    inbound: mpsc::Receiver<(u64, Inbound)>,
    pending_status: BTreeMap<u64, PendingStatus>,
    queries: Queries,
    surveys: Surveys,
    watching: Watching,
    next_token: u64,
    /// Whether something was queued since the last flush.
    dirty: bool,
}

impl Driver {
    /// Starts to connect to the voters, or else to this observer. Must be called within a tokio runtime.
    pub(crate) fn new(
        home: SharedHome,
        receipts: bool,
        observer: Option<Member>,
    ) -> Result<Self, ClientError> {
        let (inbound_sender, inbound) = mpsc::channel(INBOUND_MAX);
        let (stored, chain) = StoredMembers::load_with_chain(&home.config, &home.genesis)?;
        let chain = chain.map_or_else(|| EpochChain::new(&home.genesis), Ok).map_err(|error| {
            ClientError::Invalid(format!("the genesis cannot be used: {error}"))
        })?;
        let own = own_replicas::load(&home.config, &home.genesis)?;
        // Whoever connects to an observer has decided whether to trust it.
        let chain = if observer.is_some() { chain } else { chain.with_own_replicas(own) };
        let (faults, observes) = (home.genesis.faults(), observer.is_some());
        let observer = observer.map(|observer| keys_of(observer, faults)).transpose()?;
        let session = ClientConfig {
            cluster: home.cluster,
            membership: home.genesis.membership.clone(),
            faults,
            receipts,
            key: Arc::clone(&home.key),
            view_change_timeout_ms: home.genesis.limits.view_change_timeout_ms,
        };
        let core = ClientCore::new(CoreConfig {
            session,
            limits: Arc::new(home.genesis.limits.clone()),
            chain,
            observer,
            heartbeat_ms: HEARTBEAT_MS,
            spread: rand::random::<u16>().into(),
        });
        let mut driver = Self {
            known: watch::Sender::new(ClusterKnowledge::of(&core)),
            core,
            start: Instant::now(),
            genesis: home.genesis,
            cluster: home.cluster,
            key: home.key,
            faults,
            observes,
            stored,
            proven: ProvenHeight::load(&home.config.session, home.cluster),
            files: SessionFiles::new(home.config.session),
            halted: None,
            rejection: None,
            replicas: BTreeMap::new(),
            addresses: home.config.addresses,
            sockets: Arc::default(),
            inbound_sender,
            inbound,
            pending_status: BTreeMap::new(),
            queries: Queries::new(),
            surveys: Surveys::new(),
            watching: Watching::new(),
            next_token: 0,
            dirty: false,
        };
        driver.connect_to_members()?;
        driver.halt_after_loss();
        Ok(driver)
    }

    /// Serves callers until one of them closes the client, or until all have dropped it. While too many requests wait,
    /// only `urgent` commands are taken.
    pub(crate) async fn run(
        mut self,
        mut commands: mpsc::Receiver<Command>,
        mut urgent: mpsc::Receiver<Command>,
    ) {
        let mut inbound = Vec::with_capacity(64);
        let mut asked = Vec::with_capacity(BUNDLE_MAX);
        let sleep = tokio::time::sleep(SLEEP_MAX);
        tokio::pin!(sleep);
        loop {
            let wake = self.next_wake();
            if sleep.is_elapsed() || sleep.deadline().into_std() > wake {
                sleep.as_mut().reset(wake.into());
            }
            let bundles = self.core.session().is_some_and(ClientSession::makes_bundles);
            let run = if bundles { BUNDLE_MAX } else { SIGN_RUN };
            tokio::select! {
                _ = self.inbound.recv_many(&mut inbound, 64) => {
                    for (link, event) in inbound.drain(..) {
                        self.on_inbound(link, event);
                    }
                }
                count = commands.recv_many(&mut asked, run), if self.core.has_capacity() => {
                    if count == 0 {
                        return self.shut_down().await;
                    }
                }
                Some(command) = urgent.recv() => asked.push(command),
                Some(command) = self.watching.commands.recv() => self.on_watch_command(command),
                () = &mut sleep => self.on_time(),
            }
            let now_ms = self.now_ms();
            for command in asked.drain(..) {
                if let Some(done) = self.on_command(command, now_ms) {
                    self.shut_down().await;
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                    return;
                }
            }
            // A replica that has rejected this client is dialled again only after seconds.
            self.abort_if_rejected();
            let more_reads = !commands.is_empty() && !self.dirty && self.core.has_capacity();
            self.core.flush(more_reads, !urgent.is_empty(), now_ms);
            self.open_session_if_wanted();
            self.carry_out();
            self.share_signing();
            if std::mem::take(&mut self.dirty) {
                self.replicas.values().for_each(|replica| replica.link.flush());
                // Let the writers run before the next signatures.
                tokio::task::yield_now().await;
            }
        }
    }

    /// The cell that is set when an answer shows that the ledger is shorter than it was.
    pub(crate) fn went_back(&self) -> Arc<OnceLock<LedgerWentBack>> {
        self.proven.went_back()
    }

    async fn shut_down(mut self) {
        self.carry_out();
        self.proven.save();
        self.hand_on_session();
        self.rejection = None;
        self.core.abort();
        self.carry_out();
        drop(self.replicas);
        for endpoint in self.sockets.opened() {
            endpoint.close(CloseCode::Shutdown.code(), b"the client is done");
            // Wait only until the close frames are sent; their acknowledgement is not needed.
            let _ = tokio::time::timeout(CLOSE_TIME, endpoint.wait_idle()).await;
        }
    }

    fn now_ms(&self) -> u64 {
        self.ms_at(Instant::now())
    }

    fn ms_at(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.start).as_millis()).unwrap_or(u64::MAX)
    }

    fn next_wake(&self) -> Instant {
        let tick = self.core.next_tick_ms().map(|ms| self.start + Duration::from_millis(ms));
        let question =
            self.pending_status.values().map(|question| self.deadline_of(question)).min();
        let nap = Instant::now() + self.opening_retry().unwrap_or(SLEEP_MAX);
        tick.into_iter().chain(question).fold(nap, Instant::min)
    }

    fn on_command(&mut self, command: Command, now_ms: u64) -> Option<oneshot::Sender<()>> {
        match command {
            Command::Order(order, caller) => self.order(order, caller, now_ms),
            Command::Read(read) => self.read(read, now_ms),
            Command::Survey(survey) => self.survey(survey),
            Command::Page(read) => self.read_page(read),
            Command::Browse(browse) => self.browse(browse),
            Command::HandOnSession => self.files.hands_on = true,
            Command::ExpectWrite => self.files.expects_write = !self.observes,
            Command::TakeWaitersTurns => self.files.is_waiter = true,
            Command::Halt(why) => self.halt(why),
            Command::ReadHeight => self.core.read_height(now_ms),
            Command::Status { deadline, reply } => self.ask_status(deadline, reply),
            Command::Close { done } => return Some(done),
        }
        None
    }

    fn on_time(&mut self) {
        let (now, now_ms) = (Instant::now(), self.now_ms());
        self.proven.save_if_due(now);
        for (id, replica) in &self.replicas {
            if let Some(at_ms) = replica.link.long_transfer_at().map(|at| self.ms_at(at)) {
                self.core.on_long_transfer(*id, at_ms);
            }
        }
        self.core.on_tick(now_ms);
        self.carry_out();
        self.answer_late_questions(now);
    }

    /// Carries out all effects of the core.
    fn carry_out(&mut self) {
        while let Some(effect) = self.core.poll() {
            match effect {
                Effect::Send(id, frame) => self.queue(id, &frame.bytes, frame.transmission),
                Effect::Reset(id, fault) => {
                    warn!(replica = id.0, %fault, "a replica misbehaves");
                    self.replicas.get(&id).inspect(|replica| replica.link.reset());
                }
                Effect::Members => self.on_other_members(),
                Effect::Learned => {
                    self.share_known();
                    self.answer_settled_questions();
                    self.abort_if_rejected();
                }
                Effect::Opened(state) => self.files.record(state),
                Effect::Ordered(caller, result) => self.on_ordered(caller, result),
                Effect::Read(caller, result) => self.on_read(caller, result),
                Effect::Page(read, result) => self.on_page(read, result),
                Effect::Watch(action) => self.on_watch_action(action),
                Effect::WentBack(loss) => self.halt(self.proven.describe(loss)),
                Effect::Status(id, token, status) => self.on_status(id, token, status),
                Effect::Details(id, details) => {
                    self.replicas.entry(id).and_modify(|it| it.details = Some(*details));
                }
                Effect::QueryReply(id, frame) => {
                    self.on_query_reply(id, frame.token, AnyReply::Browse(frame.body))
                }
                Effect::PastReply(id, frame) => {
                    self.on_query_reply(id, frame.token, AnyReply::Past(frame.body))
                }
                Effect::Answer(id, answer) => self.on_survey_reply(id, answer),
            }
        }
    }

    /// Halts if the home's record shows that the ledger went back.
    fn halt_after_loss(&mut self) {
        if let Some(loss) = self.proven.loss() {
            self.halt(loss.clone());
        }
    }

    /// Ends all watches, and has all calls fail from now on.
    fn halt(&mut self, why: LedgerWentBack) {
        if self.halted.is_none() {
            self.core.halt();
            self.proven.went_back().get_or_init(|| why.clone());
            self.proven.save();
            self.known.send_modify(|known| known.halted = Some(why.clone()));
            self.halted = Some(why);
            self.end_streams();
        }
    }

    fn take_token(&mut self) -> u64 {
        self.next_token += 1;
        self.next_token
    }
}

fn keys_of(observer: Member, faults: Faults) -> Result<Arc<MemberKeys>, ClientError> {
    let id = observer.id;
    MemberKeys::new(vec![observer], faults).map(Arc::new).map_err(|error| {
        ClientError::Invalid(format!("the key of replica {id} cannot be used: {error}"))
    })
}
