//! The order in which a leader serves clients.

use super::lane::{Class, Lane};
use conclave_protocol::types::ClientId;
use std::collections::BTreeMap;

/// The clients that may have something to propose, each at most once for each class. With one order for all classes, a
/// client's small requests would keep putting its large ones behind those of others.
#[derive(Default)]
pub(super) struct Turns {
    orders: [BTreeMap<u64, ClientId>; Class::ALL.len()],
    given: u64,
}

impl Turns {
    /// Puts the client last, unless it has a turn.
    pub(super) fn give(&mut self, class: Class, client: ClientId, lane: &mut Lane) {
        if lane.queues[class as usize].turn.is_none() {
            self.given += 1;
            self.give_back(class, (self.given, client), lane);
        }
    }

    /// Takes out the first turn. The caller has to clear it in its lane, or give it back.
    pub(super) fn take(&mut self, class: Class) -> Option<(u64, ClientId)> {
        self.orders[class as usize].pop_first()
    }

    /// Returns a turn that was not used to its place.
    pub(super) fn give_back(
        &mut self,
        class: Class,
        (turn, client): (u64, ClientId),
        lane: &mut Lane,
    ) {
        lane.queues[class as usize].turn = Some(turn);
        self.orders[class as usize].insert(turn, client);
    }

    /// Takes out the turns of a lane that is removed.
    pub(super) fn withdraw(&mut self, lane: &Lane) {
        for (order, queues) in self.orders.iter_mut().zip(&lane.queues) {
            if let Some(turn) = queues.turn {
                order.remove(&turn);
            }
        }
    }

    pub(super) fn is_empty(&self, class: Class) -> bool {
        self.orders[class as usize].is_empty()
    }
}
