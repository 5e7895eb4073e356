//! Passes the orders to hand over to the replica thread, which looks for them at each tick, and replies when the hand-over has ended.

use conclave_consensus::host::{ReplicaEvent, ReplicaHost};
use conclave_engines::engine::{Engine, Input};
use conclave_protocol::candidacy::{Candidacy, Nomination, TransferRefusal};
use conclave_protocol::types::ReplicaId;
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::oneshot;

/// The reply to an order. If it was not refused, the published status tells who leads now.
pub(crate) type Outcome = Result<(), TransferRefusal>;

/// The reason for a hand-over.
#[derive(Clone, Copy)]
pub(crate) enum HandOverCause {
    Stop,
    /// The operator wants this replica to lead, or any other.
    Transfer(Option<ReplicaId>),
}

/// The means to make a running replica transfer its leadership.
#[derive(Clone)]
pub struct Leadership {
    orders: Arc<Mutex<Vec<LeadershipOrder>>>,
    /// The last hand-over that the log has explained.
    explained: Arc<Mutex<Option<Nomination>>>,
}

/// Each order but that to stop has a connection, so the limit on those bounds them.
struct LeadershipOrder {
    /// `None` once the engine has taken the order.
    cause: Option<HandOverCause>,
    reply: oneshot::Sender<Outcome>,
}

impl Leadership {
    pub(crate) fn new() -> Self {
        Self { orders: Arc::default(), explained: Arc::default() }
    }

    /// Orders a hand-over, and returns the receiver of its outcome.
    pub(crate) fn hand_over(&self, cause: HandOverCause) -> oneshot::Receiver<Outcome> {
        let (reply, outcome) = oneshot::channel();
        let mut orders = self.orders.lock();
        orders.retain(|order| !order.reply.is_closed());
        orders.push(LeadershipOrder { cause: Some(cause), reply });
        outcome
    }

    /// Replies to the orders that have ended, and gives the host the new ones. A step has to follow.
    pub(crate) fn serve<E: Engine>(&self, host: &mut ReplicaHost<E>) {
        let mut orders = self.orders.lock();
        for LeadershipOrder { cause, reply } in std::mem::take(&mut *orders) {
            let outcome = match cause {
                _ if reply.is_closed() => continue,
                Some(HandOverCause::Stop) => {
                    host.handle(ReplicaEvent::Input(Input::TransferLeadership));
                    None
                }
                Some(HandOverCause::Transfer(to)) => host.order_transfer(to).err().map(Err),
                None => (!host.engine().is_handing_over()).then_some(Ok(())),
            };
            match outcome {
                Some(outcome) => _ = reply.send(outcome),
                None => orders.push(LeadershipOrder { cause: None, reply }),
            }
        }
    }

    /// Logs a hand-over that has just begun, with its reason.
    pub(crate) fn explain(&self, candidacy: Option<Candidacy>) {
        let Some(Candidacy { nomination: Some(nomination), declines, .. }) = candidacy else {
            return;
        };
        if self.explained.lock().replace(nomination) == Some(nomination) {
            return;
        }
        let successor = nomination.successor.0;
        if declines && self.orders.lock().is_empty() {
            tracing::info!(
                successor,
                "yielding the lead, because this replica is far from the others"
            );
        } else {
            tracing::info!(successor, "handing over the lead");
        }
    }
}
