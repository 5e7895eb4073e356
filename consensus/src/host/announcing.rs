//! Knows the epoch that the ledger has reached, and the connections whose clients want to hear of the next one.

use conclave_ledger::executor::Executor;
use conclave_ledger::state_machine::StateMachine;
use conclave_ledger::storage::Storage;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::frames::epoch_wire::{Announcement, Settings};
use conclave_protocol::table::StorageError;
use conclave_protocol::types::Epoch;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// A frame that announces an epoch or the seals, and the connections to send it to.
#[derive(Debug)]
pub struct Announce<C> {
    /// The connections.
    pub to: Vec<C>,
    /// The frame.
    pub frame: Vec<u8>,
}

/// Shared by the thread that receives frames and the ledger's owner.
pub(super) struct Announcer<C>(Mutex<EpochAnnouncerState<C>>);

struct EpochAnnouncerState<C> {
    /// `None` until the ledger's owner has begun.
    current: Option<(Epoch, Arc<Configuration>)>,
    /// The last epoch that was announced with the end of the one before it.
    announced: Option<Epoch>,
    followers: BTreeSet<C>,
}

impl<C: Copy + Ord> Announcer<C> {
    pub(super) fn new() -> Self {
        Self(Mutex::new(EpochAnnouncerState {
            current: None,
            announced: None,
            followers: BTreeSet::new(),
        }))
    }

    /// The configuration at the ledger's tip.
    pub(super) fn configuration(&self) -> Option<Arc<Configuration>> {
        self.0.lock().current.as_ref().map(|(_, configuration)| Arc::clone(configuration))
    }

    /// Announces later epochs to this connection, and returns the frame that announces the present one.
    pub(super) fn follow(&self, connection: C) -> Option<Vec<u8>> {
        let mut state = self.0.lock();
        state.followers.insert(connection);
        state.current.as_ref().map(|(epoch, configuration)| frame(*epoch, configuration, None))
    }

    pub(super) fn down(&self, connection: C) {
        self.0.lock().followers.remove(&connection);
    }

    /// Notes the ledger's epoch. Returns its announcement once the ledger holds the end of the epoch before it.
    pub(super) fn update<S: Storage, M: StateMachine>(
        &self,
        executor: &Executor<S, M>,
    ) -> Result<Option<Announce<C>>, StorageError> {
        let (epoch, configuration) =
            (executor.registry().membership().epoch, executor.configuration());
        let mut state = self.0.lock();
        if state.announced == Some(epoch) {
            return Ok(None);
        }
        state.current = Some((epoch, Arc::clone(configuration)));
        // The thread that receives frames must not wait for the disk.
        drop(state);
        let end = match epoch.0.checked_sub(1) {
            Some(before) => match executor.reader().epoch_ends(before, 1)?.first() {
                Some(end) => Some(EpochLink::from(end)),
                None => return Ok(None),
            },
            None => None,
        };
        let mut state = self.0.lock();
        state.announced = Some(epoch);
        let to = state.followers.iter().copied().collect();
        Ok(Some(Announce { to, frame: frame(epoch, configuration, end) }))
    }
}

fn frame(epoch: Epoch, configuration: &Configuration, end: Option<EpochLink>) -> Vec<u8> {
    let Configuration { version, limits, members_digest, .. } = configuration;
    let settings = Settings { epoch, version: *version, limits: Arc::clone(limits) };
    Announcement { settings, members: *members_digest, end }.encode()
}
