//! The light load that runs while the page tells the story: shipments that pass from one organization to the next.

use conclave_client::client::Client;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

/// Shipments that are in flight at once, and the time between two writes about one of them.
const SHIPMENTS: u64 = 4;
const INTERVAL: Duration = Duration::from_millis(100);

/// The versions of each shipment's key, with the number of the organization that writes each.
const STAGES: [(usize, &str); 5] = [
    (0, "loaded in Felixstowe"),
    (3, "insured for €240,000"),
    (0, "arrived in Rotterdam"),
    (2, "customs cleared"),
    (1, "delivered"),
];

/// The load. It ends when this is dropped.
#[derive(Default)]
pub(super) struct Traffic {
    tasks: JoinSet<()>,
    /// Each write holds this for reading.
    gate: Arc<RwLock<()>>,
}

impl Traffic {
    /// Starts to write with the client of each organization.
    pub(super) fn start(&mut self, clients: &[Client]) {
        for first in 1..=SHIPMENTS {
            self.tasks.spawn(ship(clients.to_vec(), first, Arc::clone(&self.gate)));
        }
    }

    /// Waits for the writes in flight, and begins no others until the guard is dropped.
    pub(super) async fn pause(&self) -> OwnedRwLockWriteGuard<()> {
        Arc::clone(&self.gate).write_owned().await
    }
}

async fn ship(clients: Vec<Client>, first: u64, gate: Arc<RwLock<()>>) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for shipment in (0..).map(|round| first + round * SHIPMENTS) {
        let key = format!("shipment/{shipment}");
        for (organization, stage) in STAGES {
            ticks.tick().await;
            let _writing = gate.read().await;
            // The audience may have stopped the cluster, and the page shows that.
            let _ = clients[organization].put(key.as_bytes(), stage.as_bytes()).await;
        }
    }
}
