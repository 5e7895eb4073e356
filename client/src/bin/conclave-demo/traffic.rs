//! The light load that runs while the page tells the story: reports on the way of other shipments.

use conclave_client::Client;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

/// The number of the first shipment, which is above that of the one that the story follows.
const FIRST: u64 = 100;

/// Shipments that are in flight at once, and the time between two writes about one of them.
const SHIPMENTS: u64 = 4;
const INTERVAL: Duration = Duration::from_millis(100);

/// The time after which a write is given up, so that [`Traffic::pause`] returns although the cluster is stopped.
const TIMEOUT: Duration = Duration::from_secs(10);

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
    /// The client of each organization. Each write holds the lock for reading.
    clients: Arc<RwLock<Vec<Client>>>,
}

impl Traffic {
    /// Starts to write with the client of each organization.
    pub(super) fn start(&mut self, clients: &[Client]) {
        self.clients = Arc::new(RwLock::new(clients.to_vec()));
        for first in FIRST..FIRST + SHIPMENTS {
            self.tasks.spawn(ship(Arc::clone(&self.clients), first));
        }
    }

    /// Waits for the writes in flight, and begins no others until the guard is dropped.
    pub(super) async fn pause(&self) -> OwnedRwLockWriteGuard<Vec<Client>> {
        Arc::clone(&self.clients).write_owned().await
    }

    /// Lets another client take over the writes of an organization, if the load runs.
    pub(super) async fn replace(&self, organization: usize, successor: &Client) {
        if let Some(client) = self.pause().await.get_mut(organization) {
            *client = successor.clone();
        }
    }
}

async fn ship(clients: Arc<RwLock<Vec<Client>>>, first: u64) {
    let mut ticks = tokio::time::interval(INTERVAL);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
    for shipment in (0..).map(|round| first + round * SHIPMENTS) {
        let key = format!("tracking/SH{shipment:06}");
        for (organization, stage) in STAGES {
            ticks.tick().await;
            let clients = clients.read().await;
            let client = clients[organization].clone().with_timeout(TIMEOUT);
            // The audience may have stopped the cluster, and the page shows that.
            let _ = client.put(key.as_bytes(), stage.as_bytes()).await;
        }
    }
}
