//! Opens the core's sessions. Each needs a session file of the home, and the processes of a home open theirs in turn.

use conclave_client_core::client_session::{ClientSession, SessionState};
use conclave_protocol::rules::Rules;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use tracing::{debug, warn};

use super::{Driver, OrderCaller};
use crate::error::ClientError;
use crate::session_file::{SessionFile, SessionTurn};

/// The first wait between two attempts to open a session while other processes hold all session files of the home, or the
/// turn. It grows with the time waited, so that a crowd leaves the processor to the one that has the turn.
const RETRY: Duration = Duration::from_millis(10);
const RETRY_MAX: Duration = Duration::from_millis(250);

/// The longest time for which a process keeps the turn to open a session with near replicas; after that, others may try.
const TURN_MAX: Duration = Duration::from_secs(1);

/// This process's share of the session files of its home.
pub(super) struct SessionFiles {
    /// The path from which their names follow.
    base: PathBuf,
    /// The one that this process holds, from its first transaction until the client is closed.
    own: Option<SessionFile>,
    /// Whether this process inherits the session of the one before it, and leaves it to the next one.
    pub(super) hands_on: bool,
    /// Whether a write is about to come, so that the first connection should open the session.
    pub(super) expects_write: bool,
    /// Whether this process takes turns with those that wait for locks.
    pub(super) is_waiter: bool,
    /// The turn to open a session, while this process has it, and when it was taken.
    turn: Option<(SessionTurn, Instant)>,
    /// Whether the last attempt to open a session failed because this process got no file, or no turn.
    is_waiting: bool,
    /// Whether that attempt failed because other processes held the files or the turn, and not for lack of a connection.
    is_contended: bool,
}

impl SessionFiles {
    pub(super) fn new(base: PathBuf) -> Self {
        Self {
            base,
            own: None,
            hands_on: false,
            expects_write: false,
            is_waiter: false,
            turn: None,
            is_waiting: false,
            is_contended: false,
        }
    }

    /// Whether other processes keep this one from opening a session.
    pub(super) fn is_crowded(&self) -> bool {
        self.is_waiting && self.is_contended
    }

    /// Records the session that was opened, and passes the turn on.
    pub(super) fn record(&mut self, state: SessionState) {
        if let (Some(file), Some(session)) = (&mut self.own, state.session)
            && let Err(error) = file.record(session)
        {
            // No later process can close a session that is not recorded. The cluster closes it once it is the one idle
            // longest.
            warn!(%error, "the session is not recorded");
        }
        self.turn = None;
    }
}

impl Driver {
    pub(super) fn open_session_if_wanted(&mut self) {
        if self.core.connected().next().is_some()
            && std::mem::take(&mut self.files.expects_write)
            && self.files.own.is_none()
            && self.halted.is_none()
        {
            // After an error the write tries again, and reports it.
            let _ = self.open_session();
        }
        let has_no_use = self.core.session().is_none() && !self.core.wants_session();
        if self
            .files
            .turn
            .as_ref()
            .is_some_and(|(_, since)| has_no_use || since.elapsed() >= TURN_MAX + self.distance())
        {
            self.files.turn = None;
        }
        // Each iteration opens a session, answers a caller with an error, or returns.
        while self.core.wants_session() {
            let opened = self.open_session();
            self.files.is_waiting = matches!(opened, Err(ClientError::HomeBusy(_)));
            match opened {
                Ok(()) => {}
                // Another process may end, or give up the turn, before these callers stop waiting.
                Err(ClientError::HomeBusy(_)) => return,
                Err(error) => {
                    if let Some(caller) = self.core.take_first_waiting() {
                        let _ = caller.reply.send(Err(error));
                    }
                }
            }
        }
    }

    /// The time until the next attempt to open a session, if the last one had to wait.
    pub(super) fn opening_retry(&self) -> Option<Duration> {
        let first = self.core.waiting().next().filter(|_| self.files.is_waiting)?;
        Some((first.called.elapsed() / 2).clamp(RETRY, RETRY_MAX))
    }

    /// The processes that may use the home at once.
    pub(super) fn sessions_max(&self) -> usize {
        Rules::of(self.core.settings().version).sessions_max
    }

    pub(super) fn hand_on_session(&self) {
        let session = self.core.session().filter(|_| self.files.hands_on && self.halted.is_none());
        if let (Some(file), Some(handover)) =
            (&self.files.own, session.and_then(ClientSession::handover))
            && let Err(error) = file.hand_on(&handover)
        {
            debug!(%error, "the session is not handed on");
        }
    }

    fn open_session(&mut self) -> Result<(), ClientError> {
        let most = self.sessions_max();
        if !self.takes_turn() {
            return Err(ClientError::HomeBusy(most));
        }
        let (mut state, mut handover) = (None, None);
        if self.files.own.is_none() {
            let taken = SessionFile::take(most, &self.files.base, self.cluster, self.key.public());
            self.files.is_contended = taken.is_err();
            let (file, earlier) = taken?;
            let inherited = earlier.close.filter(|_| self.files.hands_on);
            handover = inherited.and_then(|session| file.take_handover(session));
            state = Some(SessionState { opened: earlier.opened, session: earlier.close });
            self.files.own = Some(file);
        }
        self.core.open_session(state, handover, rand::random(), self.now_ms());
        Ok(())
    }

    /// Whether this process may open a session now. It waits for its turn, unless another process has kept the turn
    /// for half of any caller's timeout.
    fn takes_turn(&mut self) -> bool {
        let files = &mut self.files;
        let timeout = |it: &OrderCaller| it.deadline.saturating_duration_since(it.called);
        // Without a connection this process could not use the turn, and would only hold up the others.
        let is_connected = self.core.connected().next().is_some();
        // A request sent just before its deadline would time out with an unknown outcome. It is better to fail it unsent.
        let is_late = files.is_contended
            && self.core.waiting().all(|it| it.called.elapsed() >= timeout(it) / 10 * 9);
        let base =
            if files.is_waiter { &files.base.with_extension("waiters") } else { &files.base };
        if files.turn.is_none() && is_connected && !is_late {
            files.turn = SessionTurn::take(base).map(|turn| (turn, Instant::now()));
        }
        files.is_contended = files.turn.is_none() && is_connected;
        let halves = self.core.waiting().map(|it| (it.called.elapsed(), timeout(it) / 2));
        let least = halves.filter_map(|(waited, half)| (waited >= half).then_some(half)).min();
        files.turn.is_some() || least.is_some_and(|half| SessionTurn::is_stalled(base, half))
    }
}
