//! The one task that owns a client's session and serves all its callers.
//!
//! Callers and connections reach the driver through channels. It processes many commands or received frames before it
//! sends anything, so that the requests of many callers share packets and one wake-up of a connection's writer. It also
//! signs the requests, as one bundle where the cluster has bundles. Elsewhere a signature is most of what an operation
//! costs the client, so the driver lets the writers run after every few signatures.

mod browsing;
mod bundling;
mod continuity;
mod epochs;
mod overdue;
mod pages;
mod quorum_reads;
mod reads;
mod replicas;
mod surveys;
mod watching;

use conclave_config::Addresses;
use conclave_consensus::clients::client::client_session::{
    ClientConfig, ClientSession, Completion, Destination, Event, RejectedSubmit, SessionState,
    SigningFailure, SubmitError, Ticket,
};
use conclave_consensus::clients::client::continuity::Continuity;
use conclave_consensus::clients::client::direct_reader::DirectReader;
use conclave_consensus::clients::client::epoch_follower::EpochFollower;
use conclave_consensus::clients::client::page_reader::PageReader;
use conclave_consensus::clients::client::quorum_reader::QuorumReader;
use conclave_consensus::clients::frames::client_wire::{ClientFrame, NodeFrame, StatusDetails};
use conclave_consensus::clients::frames::{browse_wire, epoch_wire, feed_wire, read_wire};
use conclave_consensus::common::bundle::BUNDLE_MAX;
use conclave_consensus::common::epoch_chain::EpochLink;
use conclave_consensus::common::membership::{Member, Membership};
use conclave_consensus::common::outcome::{Outcome, Refusal};
use conclave_consensus::common::quorum::Faults;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::common::wire::{self, FRAME_BYTES_MAX};
use conclave_crypto::digest::Digest;
use conclave_crypto::framing::CloseCode;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::versions::Feature;
use rand::Rng as _;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};
use tokio::sync::{mpsc, oneshot, watch};
use tracing::{debug, warn};

use crate::connection::{Down, Inbound};
use crate::error::ClientError;
use crate::home::{Earlier, SessionFile, Turn};
use crate::proven_height::{LedgerWentBack, ProvenHeight};
use crate::request_size::request_overhead;
use crate::shared_home::SharedHome;
use crate::socket::Sockets;
use crate::status::DetailedStatus;
use crate::stored_members::StoredMembers;
use browsing::Queries;
pub(crate) use browsing::{Browse, NotAsked};
pub use bundling::Signing;
pub(crate) use epochs::Known;
use overdue::{Kind, Unanswered};
pub(crate) use pages::PageRead;
pub(crate) use reads::Read;
use reads::{READS_MAX, ReadCaller, ReadReply};
use replicas::{PendingStatus, Replica};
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

/// Transactions that wait for room in the session's window; further ones wait in the channel of commands.
const WAITING_MAX: usize = 1024;

/// Bytes of those transactions together.
const WAITING_BYTES_MAX: usize = 64 << 20;

/// Time for the close frames to be sent. A replica that misses its frame closes the connection after its idle timeout.
const CLOSE_TIME: Duration = Duration::from_millis(20);

/// The first wait between two attempts to open a session while other processes hold all slots of the home, or the turn
/// to open one. It grows with the time waited, so that a crowd leaves the processor to the one that has the turn.
const HOME_RETRY: Duration = Duration::from_millis(10);
const HOME_RETRY_MAX: Duration = Duration::from_millis(250);

/// The longest time for which a process keeps the turn to open a session; after that, others may try.
const TURN_MAX: Duration = Duration::from_secs(1);

/// The driver's longest sleep: whatever has no timer of its own is checked this often.
const SLEEP_MAX: Duration = Duration::from_millis(500);

/// A caller's message to the driver.
#[derive(Debug)]
pub(crate) enum Command {
    Transact(Transact),
    /// A transaction that takes the next free place in the session's window, so that others cannot hold it up.
    TransactFirst(Transact),
    Read(Read),
    Survey(Survey),
    Page(PageRead),
    Browse(Browse),
    HandOnSession,
    /// See [`crate::Client::for_waiter`].
    TakeWaitersTurns,
    /// See [`crate::Client::halt`].
    Halt(LedgerWentBack),
    /// See [`crate::Client::read_height`].
    ReadHeight,
    Status {
        deadline: Instant,
        reply: oneshot::Sender<Vec<DetailedStatus>>,
    },
    Close {
        done: oneshot::Sender<()>,
    },
}

/// One transaction, with the channel to the caller that waits for it.
#[derive(Debug)]
pub(crate) struct Transact {
    pub(crate) operations: Vec<u8>,
    /// Whether the transaction can write. Only then is its outcome unknown if no answer comes.
    pub(crate) writes: bool,
    pub(crate) called: Instant,
    pub(crate) deadline: Instant,
    pub(crate) reply: oneshot::Sender<Result<Proven, ClientError>>,
}

/// A completed request, and the changes of members before its epoch.
#[derive(Debug)]
pub(crate) struct Proven {
    pub(crate) completion: Completion,
    pub(crate) links: Vec<EpochLink>,
}

/// A caller whose request the session has sent.
struct Caller {
    writes: bool,
    called: Instant,
    deadline: Instant,
    reply: oneshot::Sender<Result<Proven, ClientError>>,
}

impl Caller {
    /// Gives up on the request, which the replicas may still execute.
    fn fail(self, error: ClientError) {
        // A caller that gave up has dropped its end.
        let _ = self.reply.send(Err(if self.writes { error.in_flight() } else { error }));
    }
}

pub(crate) struct Driver {
    start: Instant,
    cluster: Digest,
    key: Arc<SecretKey>,
    genesis_members: Membership,
    epochs: EpochFollower,
    stored: StoredMembers,
    known: watch::Sender<Known>,
    /// When replicas are next asked again for ends of epochs.
    ask_ends_at: Instant,
    /// Whether the only replica is an observer, which the caller trusts.
    observes: bool,
    /// The bytes of a request without its operations.
    request_overhead: usize,
    view_change_timeout_ms: u64,
    session_file: PathBuf,
    /// The home's slot that this client holds, from its first transaction until it is closed.
    slot: Option<SessionFile>,
    /// The client's sessions before the next one. The next one closes that of a dead process, however often the cluster
    /// refuses to open it.
    earlier: Earlier,
    /// Whether this process inherits the session of the one before it, and leaves it to the next one.
    hands_on: bool,
    /// Whether this process takes turns with those that wait for locks.
    is_waiter: bool,
    /// The turn to open a session, while this process has it, and when it was taken.
    turn: Option<(Turn, Instant)>,
    /// Whether the last attempt to open a session failed because this process got no slot of the home, or no turn.
    home_busy: bool,
    /// Whether another process had what this one lacked then. Otherwise no replica was connected.
    contended: bool,
    /// The highest block that was proven to this home.
    proven: ProvenHeight,
    continuity: Continuity,
    /// Set once the ledger went back while this client ran.
    halted: Option<LedgerWentBack>,
    session: Option<ClientSession>,
    faults: Faults,
    /// Whether callers may want receipts.
    receipts: bool,
    /// The number of equal answers that are needed to believe a result: f+1 of the newest members, or 1 if replicas do
    /// not lie.
    needed: usize,
    replicas: BTreeMap<ReplicaId, Replica>,
    /// Addresses from `client.toml`, which take precedence over those in the membership.
    addresses: Addresses,
    sockets: Arc<Sockets>,
    inbound_sender: mpsc::Sender<(u64, Inbound)>,
    inbound: mpsc::Receiver<(u64, Inbound)>,
    waiting: VecDeque<Transact>,
    waiting_bytes: usize,
    callers: BTreeMap<Ticket, Caller>,
    unanswered: Unanswered,
    deadlines: BTreeSet<(Instant, Ticket)>,
    pending_status: BTreeMap<u64, PendingStatus>,
    direct_reader: DirectReader<ReadCaller>,
    quorum_reader: QuorumReader<(Instant, ReadReply)>,
    page_reader: PageReader<PageRead>,
    queries: Queries,
    surveys: Surveys,
    watching: Watching,
    next_token: u64,
    /// Whether something was queued since the last flush.
    dirty: bool,
    /// The time by which queued copies of requests have to be sent.
    copies_due: Option<Instant>,
}

impl Driver {
    /// Starts to connect to the voters, or else to this observer. Must be called within a tokio runtime.
    pub(crate) fn new(
        home: SharedHome,
        receipts: bool,
        observer: Option<Member>,
    ) -> Result<Self, ClientError> {
        let (inbound_sender, inbound) = mpsc::channel(INBOUND_MAX);
        let stored = StoredMembers::load(&home.config, &home.genesis)?;
        let chain = stored.chain().map_err(|error| {
            ClientError::Invalid(format!("the genesis cannot be used: {error}"))
        })?;
        let direct_reader = reads::reader(&home, &chain, observer.as_ref())?;
        let (faults, observes, voters) =
            (home.genesis.faults(), observer.is_some(), chain.members());
        let (members, needed) = match observer {
            Some(observer) => (vec![observer], 1),
            None => (voters.members().to_vec(), voters.sizes().f_plus_one()),
        };
        let (limits, version) = (Arc::new(home.genesis.limits.clone()), ClusterVersion::FIRST);
        let known = Known {
            chain: chain.clone(),
            limits,
            version,
            is_current: observes,
            has_version: observes,
            signing: Signing::default(),
            halted: None,
        };
        let quorum_reader = quorum_reads::reader(&home, &chain);
        let page_reader = pages::reader(&home, &chain);
        let membership = home.genesis.membership;
        let proven = ProvenHeight::load(&home.config.session, home.cluster);
        let mut driver = Self {
            start: Instant::now(),
            cluster: home.cluster,
            epochs: EpochFollower::new(chain),
            stored,
            known: watch::Sender::new(known),
            ask_ends_at: Instant::now(),
            observes,
            request_overhead: request_overhead(&home.key),
            key: home.key,
            view_change_timeout_ms: home.genesis.limits.view_change_timeout_ms,
            session_file: home.config.session,
            slot: None,
            earlier: Earlier::default(),
            hands_on: false,
            is_waiter: false,
            turn: None,
            home_busy: false,
            contended: false,
            proven,
            continuity: Continuity::new(needed),
            halted: None,
            session: None,
            faults,
            receipts,
            needed,
            replicas: BTreeMap::new(),
            addresses: home.config.addresses,
            sockets: Arc::default(),
            inbound_sender,
            inbound,
            waiting: VecDeque::new(),
            waiting_bytes: 0,
            callers: BTreeMap::new(),
            unanswered: Unanswered::default(),
            deadlines: BTreeSet::new(),
            pending_status: BTreeMap::new(),
            direct_reader,
            quorum_reader,
            page_reader,
            queries: Queries::new(),
            surveys: Surveys::new(),
            watching: Watching::new(),
            next_token: 0,
            dirty: false,
            copies_due: None,
            genesis_members: membership,
        };
        driver.try_connect_to(&members)?;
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
            let room = self.takes_commands();
            let bundles = self.session.as_ref().is_some_and(ClientSession::makes_bundles);
            let run = if bundles { BUNDLE_MAX } else { SIGN_RUN };
            tokio::select! {
                _ = self.inbound.recv_many(&mut inbound, 64) => {
                    for (link, event) in inbound.drain(..) {
                        self.on_inbound(link, event);
                    }
                }
                count = commands.recv_many(&mut asked, run), if room => {
                    if count == 0 {
                        return self.shut_down().await;
                    }
                }
                Some(command) = urgent.recv() => asked.push(command),
                Some(command) = self.watching.commands.recv() => self.on_watch_command(command),
                () = &mut sleep => self.on_time(),
            }
            for command in asked.drain(..) {
                if let Some(done) = self.on_command(command) {
                    self.shut_down().await;
                    // The caller may have stopped waiting.
                    let _ = done.send(());
                    return;
                }
            }
            self.serve_continuity();
            self.submit_waiting();
            self.send_gathered();
            self.serve_direct_reads();
            self.serve_quorum_reads(!commands.is_empty() && !self.dirty && self.takes_commands());
            self.serve_pages(!urgent.is_empty());
            self.serve_watches();
            if std::mem::take(&mut self.dirty) {
                self.flush();
                // Let the writers run before the next signatures.
                tokio::task::yield_now().await;
            }
        }
    }

    fn takes_commands(&self) -> bool {
        self.waiting.len() < WAITING_MAX
            && self.waiting_bytes < WAITING_BYTES_MAX
            && self.direct_reader.held() + self.quorum_reader.held() < READS_MAX
    }

    /// The cell that is set when an answer shows that the ledger is shorter than it was.
    pub(crate) fn went_back(&self) -> Arc<OnceLock<LedgerWentBack>> {
        self.proven.went_back()
    }

    async fn shut_down(mut self) {
        self.proven.save();
        self.hand_on_session();
        for caller in std::mem::take(&mut self.callers).into_values().filter(|it| it.writes) {
            let _ = caller.reply.send(Err(ClientError::Answer(
                "the client was closed before the reply arrived; the request may have taken effect or may still"
                    .to_owned(),
            )));
        }
        drop(self.replicas);
        for endpoint in self.sockets.opened() {
            endpoint.close(CloseCode::Shutdown.code(), b"the client is done");
            // Wait only until the close frames are sent; their acknowledgement is not needed.
            let _ = tokio::time::timeout(CLOSE_TIME, endpoint.wait_idle()).await;
        }
    }

    fn hand_on_session(&self) {
        let session = self.session.as_ref().filter(|_| self.hands_on && self.halted.is_none());
        if let (Some(slot), Some(handover)) =
            (&self.slot, session.and_then(ClientSession::handover))
            && let Err(error) = slot.hand_on(&handover)
        {
            debug!(%error, "the session is not handed on");
        }
    }

    fn now_ms(&self) -> u64 {
        u64::try_from(self.start.elapsed().as_millis()).unwrap_or(u64::MAX)
    }

    fn next_wake(&self) -> Instant {
        let session = self.session.as_ref().and_then(ClientSession::next_tick_ms);
        let readers = [
            self.direct_reader.next_tick_ms(),
            self.quorum_reader.next_tick_ms(),
            self.page_reader.next_tick_ms(),
        ];
        let tick = session.into_iter().chain(readers.into_iter().flatten()).min();
        let tick = tick.into_iter().chain(self.watching.watches.next_tick_ms()).min();
        let tick = tick.map(|ms| self.start + Duration::from_millis(ms));
        let caller = self.deadlines.first().map(|(deadline, _)| *deadline);
        let waiting = self.waiting.iter().map(|transact| transact.deadline).min();
        let question = self.pending_status.values().map(|question| question.deadline).min();
        let retry = || {
            let waited = self.waiting.front().map_or(Duration::ZERO, |it| it.called.elapsed());
            (waited / 2).clamp(HOME_RETRY, HOME_RETRY_MAX)
        };
        let nap = Instant::now() + if self.home_busy { retry() } else { SLEEP_MAX };
        [tick, caller, waiting, question, self.copies_due]
            .into_iter()
            .flatten()
            .fold(nap, Instant::min)
    }

    fn on_command(&mut self, command: Command) -> Option<oneshot::Sender<()>> {
        match command {
            Command::Transact(transact) | Command::TransactFirst(transact) if self.observes => {
                let text = "an observer only serves stale reads; send this request to the voters";
                let _ = transact.reply.send(Err(ClientError::Invalid(text.to_owned())));
            }
            Command::Transact(transact) => {
                self.waiting_bytes += transact.operations.len();
                self.waiting.push_back(transact);
            }
            Command::TransactFirst(transact) => {
                self.waiting_bytes += transact.operations.len();
                self.waiting.push_front(transact);
            }
            Command::Read(read) => self.read(read),
            Command::Survey(survey) => self.survey(survey),
            Command::Page(read) => self.read_page(read),
            Command::Browse(browse) => self.browse(browse),
            Command::HandOnSession => self.hands_on = true,
            Command::TakeWaitersTurns => self.is_waiter = true,
            Command::Halt(why) => self.halt(why),
            Command::ReadHeight => self.read_height(),
            Command::Status { deadline, reply } => {
                let token = self.next_token;
                self.next_token += 1;
                self.send(Destination::All, &ClientFrame::Status { token });
                let (failures, answers) = (BTreeMap::new(), BTreeMap::new());
                let question = PendingStatus { deadline, failures, answers, reply };
                self.pending_status.insert(token, question);
            }
            Command::Close { done } => return Some(done),
        }
        // A replica that has rejected this client is dialled again only after seconds.
        self.fail_if_rejected();
        None
    }

    /// Moves waiting requests into the session as far as it has room.
    fn submit_waiting(&mut self) {
        // Each iteration opens a session, answers a caller with an error, or sets `home_busy`.
        while !self.waiting.is_empty() && self.session.is_none() {
            self.open_session();
            if self.home_busy {
                return;
            }
        }
        let now = Instant::now();
        let hold = self.unanswered.hold(now, self.known.borrow().limits.request_bytes_max as usize);
        for _ in 0..WAITING_MAX {
            let Some(session) = &mut self.session else { return };
            let next = self.waiting.iter().position(|it| !hold.covers(&it.operations));
            let Some(transact) = next.and_then(|place| self.waiting.remove(place)) else { return };
            self.waiting_bytes -= transact.operations.len();
            let Transact { operations, writes, called, deadline, reply } = transact;
            if reply.is_closed() {
                // The caller gave up before anything was sent.
                continue;
            }
            // The caller's check may have used a limit that has fallen since. No replica would ever order the request.
            let limit = self.known.borrow().request_bytes_max(&operations);
            let (bytes, limit) = (operations.len(), limit.saturating_sub(self.request_overhead));
            if bytes > limit && session.session().is_some() {
                let text = format!("the request has {bytes} bytes; at most {limit} are allowed");
                let _ = reply.send(Err(ClientError::Invalid(text)));
                continue;
            }
            let kind = Kind::of(&operations);
            match session.gather(operations) {
                Ok(ticket) => {
                    self.unanswered.add(kind, bytes + self.request_overhead, now, deadline);
                    self.callers.insert(ticket, Caller { writes, called, deadline, reply });
                    self.deadlines.insert((deadline, ticket));
                }
                Err(RejectedSubmit { reason, operations }) => {
                    self.waiting_bytes += operations.len();
                    let transact = Transact { operations, writes, called, deadline, reply };
                    self.waiting.push_front(transact);
                    // The cluster closed the session, or its window is stuck behind a request that exceeds a lowered
                    // limit. Before another one is opened, the requests in flight in this one must be answered.
                    let limit = self.known.borrow().limits.request_bytes_max as usize;
                    let is_stuck = reason == SubmitError::WindowFull
                        && session.oldest_request_bytes().is_some_and(|bytes| bytes > limit);
                    if (is_stuck || matches!(reason, SubmitError::Closed(_)))
                        && self.callers.is_empty()
                    {
                        self.earlier.close = session.session();
                        self.session = None;
                        self.open_session();
                    }
                    return;
                }
            }
        }
    }

    fn open_session(&mut self) {
        let opened = self.try_open_session();
        self.home_busy = matches!(opened, Err(ClientError::HomeBusy(_)));
        match opened {
            Ok(events) => self.on_events(events),
            // Another process may end, or give up the turn, before these callers stop waiting.
            Err(ClientError::HomeBusy(_)) => {}
            // Only the first caller gets this error. `submit_waiting` makes another attempt for the others.
            Err(error) => {
                if let Some(transact) = self.waiting.pop_front() {
                    self.waiting_bytes -= transact.operations.len();
                    let _ = transact.reply.send(Err(error));
                }
            }
        }
    }

    /// Whether this process may open a session now. It waits for its turn, unless another process has kept the turn
    /// for half of any caller's timeout.
    fn takes_turn(&mut self) -> bool {
        // Without a connection this process could not use the turn, and would only hold up the others.
        let connected = self.replicas.values().any(|replica| replica.connected);
        // A request that left at the last moment would time out with an unknown outcome, instead of being unsent.
        let is_late = self.contended
            && self.waiting.iter().all(|it| {
                it.called.elapsed() >= it.deadline.saturating_duration_since(it.called) / 10 * 9
            });
        let base = if self.is_waiter {
            &self.session_file.with_extension("waiters")
        } else {
            &self.session_file
        };
        if self.turn.is_none() && connected && !is_late {
            self.turn = Turn::take(base).map(|turn| (turn, Instant::now()));
        }
        self.contended = self.turn.is_none() && connected;
        let spent_patience = |transact: &Transact| {
            let patience = transact.deadline.saturating_duration_since(transact.called) / 2;
            (transact.called.elapsed() >= patience).then_some(patience)
        };
        let least = self.waiting.iter().filter_map(spent_patience).min();
        self.turn.is_some() || least.is_some_and(|patience| Turn::is_stalled(base, patience))
    }

    /// The processes that may use the home at once.
    fn slots(&self) -> usize {
        conclave_consensus::execution::sessions::open_max(self.known.borrow().version)
    }

    fn try_open_session(&mut self) -> Result<Vec<Event>, ClientError> {
        if !self.takes_turn() {
            return Err(ClientError::HomeBusy(self.slots()));
        }
        let mut handover = None;
        if self.slot.is_none() {
            let taken = SessionFile::take_among(
                self.slots(),
                &self.session_file,
                self.cluster,
                self.key.public(),
            );
            self.contended = taken.is_err();
            let (slot, earlier) = taken?;
            handover =
                earlier.close.filter(|_| self.hands_on).and_then(|it| slot.take_handover(it));
            (self.slot, self.earlier) = (Some(slot), earlier);
        }
        let Earlier { opened, close } = self.earlier;
        let config = ClientConfig {
            cluster: self.cluster,
            membership: self.genesis_members.clone(),
            faults: self.faults,
            receipts: self.receipts,
            key: Arc::clone(&self.key),
            view_change_timeout_ms: self.view_change_timeout_ms,
        };
        let state = SessionState { opened, session: close };
        let mut nonce = [0; 16];
        rand::rng().fill_bytes(&mut nonce);
        let now_ms = self.now_ms();
        let (mut session, mut events) =
            ClientSession::inherit(config, self.epochs.clone(), state, handover, nonce, now_ms);
        let connected = self.replicas.iter().filter(|(_, replica)| replica.connected);
        for id in connected.map(|(id, _)| *id).collect::<Vec<_>>() {
            events.extend(session.on_connected(id));
        }
        self.session = Some(session);
        self.unanswered.clear();
        Ok(events)
    }

    fn on_inbound(&mut self, link: u64, event: Inbound) {
        // A frame of a replica's former key must not count as one of its present key.
        if !self.replicas.values().any(|replica| replica.link_number == link) {
            return;
        }
        let now_ms = self.now_ms();
        match event {
            Inbound::Connected(id, version) => {
                let Some(replica) = self.replicas.get_mut(&id) else { return };
                replica.connected = true;
                replica.version = Some(version);
                replica.details_expected = version.has(Feature::StatusDetails);
                replica.has_quorum_reads = version.has(Feature::QuorumReads);
                replica.decodes_bundles = version.has(Feature::Bundles);
                replica.coordinates = version.has(Feature::Coordination);
                replica.details = None;
                replica.down = None;
                replica.heard = Some(Instant::now());
                debug!(replica = id.0, "connected");
                self.continuity.on_connected(id);
                replica.will_announce = version.has(Feature::Epochs) && !self.observes;
                if replica.will_announce {
                    replica.link.queue(epoch_wire::FOLLOW);
                    (replica.urgent, self.dirty) = (true, true);
                }
                if !self.receipts && version.has(Feature::UnsignedAnswers) {
                    self.send(Destination::One(id), &ClientFrame::SkipSignatures);
                }
                let events = self.session.as_mut().map(|session| session.on_connected(id));
                self.on_events(events.unwrap_or_default());
                for token in self.pending_status.keys().copied().collect::<Vec<_>>() {
                    self.send(Destination::One(id), &ClientFrame::Status { token });
                }
                self.follow();
            }
            Inbound::Disconnected(id, down) => {
                let Some(replica) = self.replicas.get_mut(&id) else { return };
                debug!(replica = id.0, reason = down.reason(), "disconnected");
                let rejected = matches!(down, Down::Rejected { .. });
                replica.down = Some(down);
                replica.will_announce = false;
                self.epochs.on_disconnected(id);
                if replica.connected {
                    self.continuity.on_disconnected(id, self.watching.watches.newest(), now_ms);
                }
                if std::mem::take(&mut replica.connected)
                    && let Some(session) = &mut self.session
                {
                    let events = session.on_disconnected(id, now_ms);
                    self.on_events(events);
                }
                self.queries.retain(|(asked, _), _| *asked != id);
                self.follow();
                self.on_unreached(id, rejected);
                self.fail_if_rejected();
            }
            Inbound::Frames(id, frames) => {
                if let Some(replica) = self.replicas.get_mut(&id) {
                    replica.heard = Some(Instant::now());
                }
                for frame in frames {
                    // The frame before may have proven that this key has left.
                    if self.replicas.get(&id).is_some_and(|it| it.link_number == link) {
                        self.on_frame(id, &frame, now_ms);
                    }
                }
            }
            Inbound::Ends(id, ends) => self.on_epoch_ends(id, &ends),
        }
    }

    fn on_frame(&mut self, id: ReplicaId, bytes: &[u8], now_ms: u64) {
        if StatusDetails::is_in(bytes) {
            return self.on_details(id, bytes);
        }
        if browse_wire::is_in(bytes) {
            return self.on_browse_reply(id, bytes);
        }
        if feed_wire::is_in(bytes) {
            return self.on_feed_report(id, bytes, now_ms);
        }
        if epoch_wire::is_in(bytes) {
            return self.on_announcement(id, bytes);
        }
        if read_wire::is_in(bytes) {
            return self.on_read_answer(id, bytes);
        }
        let frame = match wire::decode::<NodeFrame>(bytes, FRAME_BYTES_MAX) {
            Ok(frame) => frame,
            Err(error) => {
                warn!(replica = id.0, %error, "sent a frame that cannot be decoded");
                return self.reset(id);
            }
        };
        match (&mut self.session, frame) {
            (_, NodeFrame::EpochEnds(ends)) => self.on_epoch_ends(id, &ends),
            (Some(session), frame) => {
                let events = session.on_frame(id, frame, now_ms);
                self.on_events(events);
            }
            (None, NodeFrame::Status { token, status }) => self.on_status(token, id, status),
            (None, _) => {}
        }
    }

    fn on_events(&mut self, events: Vec<Event>) {
        for event in events {
            match event {
                Event::Send { to, frame } => self.send(to, &frame),
                Event::Opened { session, state } => {
                    self.earlier = Earlier { opened: state.opened, close: None };
                    if let Some(slot) = &mut self.slot
                        && let Err(error) = slot.record(session)
                    {
                        // No later process can close a session that is not recorded. The cluster closes it once it is
                        // the one idle longest.
                        warn!(%error, "the session is not recorded");
                    }
                    self.turn = None;
                }
                Event::OpenRefused(refusal) => self.on_open_refused(&refusal),
                Event::Completed(completion) => self.on_completed(*completion),
                Event::Busy { replica, reason, .. } => {
                    debug!(replica = replica.0, reason, "did not take a request");
                }
                Event::Status { token, replica, status } => {
                    self.on_status(token, replica, status);
                }
                // The session has learned of them from the driver.
                Event::Members { .. } => {}
                Event::Misbehaved { replica, what } => {
                    warn!(replica = replica.0, %what, "a replica misbehaves");
                    self.reset(replica);
                }
            }
        }
        if let Some(failure) = self.session.as_mut().and_then(ClientSession::take_signing_failure) {
            self.on_signing_failure(failure);
        }
    }

    /// Fails the requests that were not signed. The next request asks the key again.
    fn on_signing_failure(&mut self, SigningFailure { error, tickets }: SigningFailure) {
        // They were never sent, so nothing may wait for their answers.
        self.unanswered.clear();
        if tickets.is_empty() {
            (self.session, self.turn, self.waiting_bytes) = (None, None, 0);
            for transact in self.waiting.drain(..) {
                let _ = transact.reply.send(Err(error.clone().into()));
            }
        }
        for ticket in tickets {
            let Some(caller) = self.callers.remove(&ticket) else { continue };
            self.deadlines.remove(&(caller.deadline, ticket));
            let _ = caller.reply.send(Err(error.clone().into()));
        }
    }

    fn on_completed(&mut self, completion: Completion) {
        self.unanswered.clear();
        let Some(caller) = self.callers.remove(&completion.ticket) else { return };
        self.deadlines.remove(&(caller.deadline, completion.ticket));
        self.continuity.on_block(self.ms_at(caller.called), &completion.proof.block.header);
        if let Err(error) = self.check_continuity() {
            caller.fail(error);
            return;
        }
        let is_inherited = completion.proof.request.key().number.is_salted();
        let height = completion.proof.block.header.height;
        if is_inherited {
            self.proven.inherited(height)
        } else {
            self.proven.ordered(height)
        }
        let epoch = completion.proof.block.header.epoch;
        let links = self.session.as_ref().map(|session| session.links_before(epoch).to_vec());
        // A session that is closed, or has dropped a record, cannot tell whether the request executed before. A conflict
        // proves that it did not: a copy of this home has used its number.
        let (closed, conflicts) = match completion.outcome {
            Outcome::Refused(Refusal::NotOpen(_)) => (true, false),
            Outcome::Refused(Refusal::Stale(_)) => (is_inherited, false),
            Outcome::Refused(Refusal::Conflict(_)) => (false, is_inherited),
            Outcome::Refused(_)
            | Outcome::Executed(_)
            | Outcome::Opened { .. }
            | Outcome::Duplicate { .. } => (false, false),
        };
        if (conflicts || (closed && !caller.writes))
            && let Some(operations) = completion.proof.request.operations()
        {
            // The request had no effect, so the next session can submit it again.
            let Caller { writes, called, deadline, reply } = caller;
            let operations = operations.to_vec();
            self.waiting_bytes += operations.len();
            self.waiting.push_back(Transact { operations, writes, called, deadline, reply });
            return;
        }
        let answer = if closed {
            Err(ClientError::SessionClosed)
        } else {
            Ok(Proven { completion, links: links.unwrap_or_default() })
        };
        // A caller that gave up has dropped its end.
        let _ = caller.reply.send(answer);
    }

    fn on_open_refused(&mut self, refusal: &Refusal) {
        self.session = None;
        // Other processes opened their sessions first at every attempt. The callers keep waiting until their deadlines.
        if matches!(refusal, Refusal::OpenCount { .. }) {
            return;
        }
        self.turn = None;
        self.waiting_bytes = 0;
        for transact in self.waiting.drain(..) {
            let _ = transact.reply.send(Err(ClientError::Refused(refusal.clone())));
        }
    }

    fn on_time(&mut self) {
        self.turn.take_if(|(_, since)| since.elapsed() >= TURN_MAX);
        self.proven.save_if_due(Instant::now());
        self.dirty |= self.copies_due.is_some();
        let now_ms = self.now_ms();
        if let Some(session) = &mut self.session {
            for (id, replica) in &self.replicas {
                if let Some(at) = replica.link.long_transfer_at() {
                    let at_ms = at.saturating_duration_since(self.start).as_millis();
                    session.on_long_transfer(*id, u64::try_from(at_ms).unwrap_or(u64::MAX));
                }
            }
            let events = session.on_tick(now_ms);
            self.on_events(events);
        }
        let now = Instant::now();
        while let Some((deadline, ticket)) = self.deadlines.first().copied() {
            if deadline > now {
                break;
            }
            self.deadlines.pop_first();
            // The session keeps sending the request again; only the caller stops waiting.
            if let Some(caller) = self.callers.remove(&ticket) {
                let error = self.unreachable(caller.called, caller.writes);
                let _ = caller.reply.send(Err(error));
            }
        }
        for transact in std::mem::take(&mut self.waiting) {
            if transact.reply.is_closed() {
                self.waiting_bytes -= transact.operations.len();
            } else if transact.deadline > now {
                self.waiting.push_back(transact);
            } else {
                self.waiting_bytes -= transact.operations.len();
                let error = if self.home_busy && self.contended {
                    ClientError::HomeBusy(self.slots())
                } else {
                    self.unreachable(transact.called, false)
                };
                let _ = transact.reply.send(Err(error));
            }
        }
        self.reads_on_time(now);
        self.epochs_on_time(now);
        self.watching.watches.on_tick(now_ms);
        if self.halted.is_none() {
            self.continuity.on_tick(self.watching.watches.newest(), now_ms);
        }
        let late = self.pending_status.iter().filter(|(_, question)| question.deadline <= now);
        for token in late.map(|(token, _)| *token).collect::<Vec<_>>() {
            self.answer_question(token);
        }
    }
}
