//! The home of a simulated client: the files that its processes leave to each other, and a backup of them that is
//! restored now and then.

use crate::random::Random;
use conclave_consensus::clients::client::client_session::{Handover, SessionState};
use conclave_consensus::common::message::RequestKey;
use std::collections::BTreeSet;

/// How often a home is restored from its backup between two processes, in a thousand.
const RESTORE_PERMILLE: u64 = 300;

/// How often a new backup replaces the last one, in a thousand.
const BACKUP_PERMILLE: u64 = 300;

/// A client's home.
pub(crate) struct ClientHome {
    /// The content of the session file.
    pub(crate) state: SessionState,
    /// Whether its processes hand on their sessions, as short commands do.
    hands_on: bool,
    backup: Option<(SessionState, Handover)>,
    /// The requests of all its processes.
    requests: BTreeSet<RequestKey>,
    random: Random,
}

impl ClientHome {
    /// A new home, whose choices leave the client's other draws as they are.
    pub(crate) fn new(client: &Random) -> Self {
        let mut random = Random::new(client.clone().draw() ^ u64::from_le_bytes(*b"handover"));
        let (state, hands_on) = (SessionState::default(), random.chance(700));
        Self { state, hands_on, backup: None, requests: BTreeSet::new(), random }
    }

    /// Takes the handover of a process that ends, and returns the one that the next process finds.
    pub(crate) fn pass_on(&mut self, left: Option<Handover>) -> Option<Handover> {
        if !self.hands_on {
            return None;
        }
        if let Some((state, handover)) = self.backup
            && self.random.chance(RESTORE_PERMILLE)
        {
            self.state = state;
            return Some(handover);
        }
        if self.backup.is_none() || self.random.chance(BACKUP_PERMILLE) {
            self.backup = left.map(|handover| (self.state, handover)).or(self.backup);
        }
        left
    }

    /// Notes a request, and returns whether its key differs from those of all earlier ones. If not, an equal transaction
    /// would get the earlier reply and never execute.
    pub(crate) fn is_new(&mut self, request: RequestKey) -> bool {
        self.requests.insert(request)
    }
}
