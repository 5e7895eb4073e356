//! The whole client as one state machine without IO. The library runs it on sockets, and the simulator on its links.
//!
//! A [`ClientCore`] takes calls, frames, changes of connections and the time. Its *driver* then calls
//! [`ClientCore::flush`], and carries out the [`Effect`]s of [`ClientCore::poll`]. Sockets, files, the clock and randomness
//! stay with the driver. It is therefore the driver that opens a session, when the core [wants one](ClientCore::wants_session).
//!
//! | file              | job                                                                     |
//! |-------------------|-------------------------------------------------------------------------|
//! | `connections`     | what each replica can be sent, and where each of its frames belongs     |
//! | `epochs`          | tells all parts of other members and limits                             |
//! | `waiting`         | the calls that have no number yet                                       |
//! | `ordering`        | moves those calls into the session, and answers them                    |
//! | `unordered_reads` | reads that are not ordered, watches, and the check of continuity        |
//! | `seals`           | what the replicas have announced of the sealed prefixes                 |

mod connections;
mod epochs;
mod interface;
mod ordering;
mod seals;
#[cfg(test)]
mod tests;
mod unordered_reads;
mod waiting;

pub use interface::{
    CallTime, Callers, CoreConfig, Effect, Failure, Fault, Outgoing, Proven, RequestToOrder,
    Signing,
};

use super::client_session::{ClientConfig, ClientSession, SessionState, Ticket};
use super::continuity::Continuity;
use super::direct_reader::DirectReader;
use super::epoch_follower::EpochFollower;
use super::page_reader::{Freshness, PageReader};
use super::quorum_reader::QuorumReader;
use super::watch::Watches;
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::epoch_wire::Settings;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::types::{Epoch, ReplicaId};
use conclave_protocol::version::ClusterVersion;
use connections::Replica;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use waiting::WaitingCalls;

/// Calls that wait for a number, and reads in flight. A driver takes no more calls beyond either.
const CALLS_MAX: usize = 1024;

/// One client process. `C` names the types by which the driver knows its callers.
///
/// Memory: that of its parts, and the calls that it has taken while it [had capacity](Self::has_capacity).
pub struct ClientCore<C: Callers> {
    config: ClientConfig,
    epochs: EpochFollower,
    /// The newest announced version and limits, or else those of the genesis.
    settings: Settings,
    /// The voters, or else the observer that the client trusts.
    members: Arc<MemberKeys>,
    observes: bool,
    replicas: BTreeMap<ReplicaId, Replica>,
    round_trip_ms: u64,
    /// When replicas are next asked again for ends of epochs.
    ask_ends_ms: u64,
    /// When the copies of requests that wait in `replicas` have to leave.
    copies_ms: Option<u64>,
    session: Option<ClientSession>,
    /// The start of the next session.
    state: SessionState,
    waiting: WaitingCalls<C::Order>,
    sent: BTreeMap<Ticket, SentCall<C::Order>>,
    deadlines: BTreeSet<(u64, Ticket)>,
    signing: Signing,
    /// No caller waits for the reads by which the core checks continuity.
    direct_reader: DirectReader<UnorderedRead<Option<C::Read>, Consistency>>,
    quorum_reader: QuorumReader<UnorderedRead<Option<C::Read>, ()>>,
    page_reader: PageReader<UnorderedRead<C::Page, Freshness>>,
    watches: Watches,
    continuity: Continuity,
    is_halted: bool,
    effects: VecDeque<Effect<C>>,
}

/// A call whose request the session has numbered.
struct SentCall<T> {
    caller: T,
    writes: bool,
    is_renewal: bool,
    time: CallTime,
}

/// A read in flight.
struct UnorderedRead<T, Kind> {
    caller: T,
    kind: Kind,
    called_ms: u64,
}

impl<C: Callers> ClientCore<C> {
    /// A client without connections and without a session. Its driver connects to the [members](Self::members).
    #[must_use]
    pub fn new(config: CoreConfig) -> Self {
        let CoreConfig { session: config, limits, chain, observer, heartbeat_ms, spread } = config;
        let (observes, timeout_ms) = (observer.is_some(), limits.view_change_timeout_ms);
        let voters = Arc::clone(chain.members());
        let members = observer.unwrap_or_else(|| Arc::clone(&voters));
        Self {
            config,
            epochs: EpochFollower::new(chain),
            settings: Settings { epoch: Epoch(0), version: ClusterVersion::FIRST, limits },
            replicas: members.members().iter().map(|it| (it.id, Replica::new(!observes))).collect(),
            observes,
            round_trip_ms: 0,
            ask_ends_ms: 0,
            copies_ms: None,
            session: None,
            state: SessionState::default(),
            waiting: WaitingCalls::default(),
            sent: BTreeMap::new(),
            deadlines: BTreeSet::new(),
            signing: Signing::default(),
            direct_reader: DirectReader::new(Arc::clone(&members), timeout_ms),
            quorum_reader: QuorumReader::new(Arc::clone(&voters), timeout_ms, spread),
            page_reader: PageReader::new(voters, timeout_ms, spread),
            watches: Watches::new(heartbeat_ms),
            continuity: Continuity::new(members.sizes().f_plus_one()),
            members,
            is_halted: false,
            effects: VecDeque::new(),
        }
    }

    /// Whether the driver may hand in further calls.
    #[must_use]
    pub fn has_capacity(&self) -> bool {
        self.waiting.len() < CALLS_MAX
            && self.direct_reader.held() + self.quorum_reader.held() < CALLS_MAX
    }

    /// Sends what has gathered since the last flush. The requests share one signature, and the reads share one frame. If the
    /// driver has more reads or pages to add, it can hold those back until the next flush.
    pub fn flush(&mut self, more_reads: bool, more_pages: bool, now_ms: u64) {
        self.serve_continuity(now_ms);
        if self.is_halted {
            // The session would go on sending its requests to the restored ledger.
            self.session = None;
            self.abort();
        }
        self.submit_waiting(now_ms);
        self.direct_reader.flush(self.leader(), now_ms);
        if !more_reads || !self.effects.is_empty() {
            self.quorum_reader.flush(now_ms);
        }
        if !more_pages || self.page_reader.has_batch() {
            self.page_reader.flush(now_ms);
        }
    }

    /// Returns the next effect.
    pub fn poll(&mut self) -> Option<Effect<C>> {
        if self.effects.is_empty() {
            self.serve_readers();
        }
        self.effects.pop_front().or_else(|| self.poll_watches().map(Effect::Watch))
    }

    /// When [`Self::on_tick`] next has something to do. The driver also calls that about twice a second.
    #[must_use]
    pub fn next_tick_ms(&self) -> Option<u64> {
        let times = [
            self.session.as_ref().and_then(ClientSession::next_tick_ms),
            self.deadlines.first().map(|(deadline_ms, _)| *deadline_ms),
            self.waiting.sweep_ms(),
            self.copies_ms,
            self.direct_reader.next_tick_ms(),
            self.quorum_reader.next_tick_ms(),
            self.page_reader.next_tick_ms(),
            self.watches.next_tick_ms(),
        ];
        times.into_iter().flatten().min()
    }

    /// Handles the passing of time.
    pub fn on_tick(&mut self, now_ms: u64) {
        self.send_due_copies(now_ms);
        self.with_session(now_ms, |session| session.on_tick(now_ms));
        self.expire_calls(now_ms);
        self.direct_reader.on_tick(now_ms);
        self.quorum_reader.on_tick(now_ms);
        self.page_reader.on_tick(now_ms);
        self.ask_for_ends_again(now_ms);
        self.watches.on_tick(now_ms);
        if !self.is_halted {
            self.continuity.on_tick(self.watches.newest(), now_ms);
        }
    }

    /// Fails all calls with [`Failure::Aborted`]. Quorum reads are handed back to be ordered.
    pub fn abort(&mut self) {
        self.fail_waiting(&Failure::Aborted { was_sent: false });
        self.deadlines.clear();
        for SentCall { caller, .. } in std::mem::take(&mut self.sent).into_values() {
            self.fail(caller, Failure::Aborted { was_sent: true });
        }
        self.abort_reads();
    }

    /// Aborts all calls from now on, because the ledger went back: the session, leases, locks and revisions are those of
    /// a history that is gone, and the restored cluster gives the same numbers to others.
    pub fn halt(&mut self) {
        self.is_halted = true;
    }

    /// Whether the ledger still has all blocks that this client has seen. Otherwise no result may reach a caller.
    fn is_continuous(&mut self) -> bool {
        if let Some(loss) = self.continuity.loss().filter(|_| !self.is_halted) {
            self.is_halted = true;
            self.effects.push_back(Effect::WentBack(loss));
        }
        !self.is_halted
    }
}
