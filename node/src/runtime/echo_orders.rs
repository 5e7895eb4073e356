//! Passes the operator's orders to echo the survivors from the HTTP thread to the replica thread, which looks for one at each tick.

use conclave_engines::lost_journals::{EchoOrder, EchoRefusal, EchoState};
use parking_lot::Mutex;
use tokio::sync::oneshot;

type Reply = Result<EchoState, EchoRefusal>;

/// The orders that wait. Each has a connection, so the limit on those bounds them.
#[derive(Default)]
pub(crate) struct EchoOrders(Mutex<Vec<(EchoOrder, oneshot::Sender<Reply>)>>);

impl EchoOrders {
    /// Waits for the engine's reply; `None` if the run has ended.
    pub(crate) async fn give(&self, order: EchoOrder) -> Option<Reply> {
        let (sender, reply) = oneshot::channel();
        self.0.lock().retain(|(_, sender)| !sender.is_closed());
        self.0.lock().push((order, sender));
        reply.await.ok()
    }

    /// Hands the engine the orders whose operators still wait.
    pub(crate) fn serve(&self, mut engine: impl FnMut(&EchoOrder) -> Reply) {
        for (order, sender) in self.0.lock().drain(..).filter(|(_, sender)| !sender.is_closed()) {
            let _ = sender.send(engine(&order));
        }
    }
}
