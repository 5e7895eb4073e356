//! The home of a simulated client: the files that its processes leave to each other, and a backup of them that is
//! restored now and then.

use crate::random::Random;
use conclave_client_core::client_session::{Handover, SessionState};
use conclave_protocol::types::Epoch;

/// How often a home is restored from its backup between two processes, in a thousand.
const RESTORE_PERMILLE: u64 = 300;

/// How often a new backup replaces the last one, in a thousand.
const BACKUP_PERMILLE: u64 = 300;

/// How often a handover names a later epoch than the replicas' records, in a thousand of those that can.
const REORDERED_PERMILLE: u64 = 100;

/// A client's home.
pub(crate) struct ClientHome {
    /// The content of the session file.
    pub(crate) state: SessionState,
    /// Whether its processes hand on their sessions, as short commands do.
    hands_on: bool,
    backup: Option<(SessionState, Handover)>,
    random: Random,
    /// Decides which handovers name a later epoch.
    reordering: Random,
}

impl ClientHome {
    /// A new home, whose choices leave the client's other draws as they are.
    pub(crate) fn new(client: &Random) -> Self {
        let mut random = Random::new(client.clone().draw() ^ u64::from_le_bytes(*b"handover"));
        let (state, hands_on) = (SessionState::default(), random.chance(700));
        let reordering = random.clone().fork();
        Self { state, hands_on, backup: None, random, reordering }
    }

    /// Takes the handover of a process that ends in this epoch, and returns the one that the next process finds.
    pub(crate) fn pass_on(&mut self, left: Option<Handover>, epoch: Epoch) -> Option<Handover> {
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
        left.map(|left| {
            if self.reordering.chance(REORDERED_PERMILLE) { reordered(left, epoch) } else { left }
        })
    }
}

/// The file that a process leaves if its OpenSession was ordered again in this epoch and it missed the first reply.
/// Faults alone bring that about once in thousands of runs.
fn reordered(handover: Handover, epoch: Epoch) -> Handover {
    let mut file = serde_json::to_value(handover).expect("a handover is JSON");
    file["epoch"] = file["epoch"].as_u64().max(Some(epoch.0)).into();
    serde_json::from_value(file).expect("only a number has changed")
}
