//! Drops the requests of a session whose connection has closed. On a slow link an abandoned burst would otherwise hold up all
//! other writes for minutes. A client that is still there sends its requests again when it reconnects.
//!
//! Three kinds of request are kept. A proposed request stays until its batch is given up. A request that a peer has also
//! forwarded stays, because that peer is waiting for it. And each client's oldest small request stays, because otherwise clients
//! that give up early would never depose a leader that proposes nothing.

use super::{Origin, RequestQueue};
use conclave_crypto::{mistake, reached};
use conclave_protocol::size::Size;
use conclave_protocol::types::{ClientId, RequestNumber, SessionId};

impl RequestQueue {
    /// Drops the requests that a session has sent to this replica, except for the three kinds that are kept.
    pub(crate) fn abandon(&mut self, client: ClientId, session: SessionId) {
        let Some(lane) = self.lanes.get_mut(&client) else { return };
        let numbers = (session, RequestNumber(0))..=(session, RequestNumber(u64::MAX));
        for (_, pending) in lane.pending.range_mut(numbers) {
            pending.abandoned =
                pending.origin == Origin::Direct && !mistake!("abandoned-requests-stay");
        }
        self.drop_abandoned(client);
    }

    /// Handles a failed round where every replica proposes. A large request stays only if it came from a client that is still
    /// connected. Forwarded large requests are dropped, since they could outlive their client. A client that is still connected
    /// resends them.
    pub(crate) fn on_round_failed(&mut self) {
        self.large_first = false;
        for client in self.clients() {
            self.drop_abandoned(client);
            self.drop_where(client, |it| {
                it.size() == Size::Large
                    && !it.proposed
                    && (it.abandoned || it.origin != Origin::Direct)
            });
        }
    }

    pub(super) fn drop_abandoned(&mut self, client: ClientId) {
        let Some(lane) = self.lanes.get(&client) else { return };
        let small = lane.pending.values().filter(|it| it.size() == Size::Small);
        let oldest = small.map(|it| it.arrival).min();
        if self.drop_where(client, |it| {
            it.abandoned && !it.proposed && !it.ahead && Some(it.arrival) != oldest
        }) {
            reached!("the requests of a closed connection are dropped");
        }
    }
}
