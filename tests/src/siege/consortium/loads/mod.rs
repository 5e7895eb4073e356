//! The organizations' daily work. A new kind of it is a file that implements [`Load`], and a field of [`Loads`].

mod counter;
mod events;
mod imports;
pub(super) mod invoices;
mod locks;
mod mirror;
mod payments;
mod workers;

pub(super) use workers::Workers;

use super::verdict::Verdict;
use super::world::World;
use std::sync::Arc;

/// One kind of work, with its record of what the cluster has acknowledged.
pub(super) trait Load {
    /// Deploys, seals and registers what the work needs, before any load starts.
    fn prepare(&self, _: &mut World) {}

    /// Starts the work. A worker panics at any result that the manual does not allow.
    fn start(self: Arc<Self>, world: &World, workers: &mut Workers);

    /// Compares the record with the idle cluster, and returns the name and the verdict of each check.
    fn check(&self, world: &World) -> Vec<(&'static str, Verdict)>;
}

/// All loads. They have names so that the tests can falsify their records.
#[derive(Default)]
pub(super) struct Loads {
    pub(super) payments: Arc<payments::Payments>,
    pub(super) invoices: Arc<invoices::Invoices>,
    pub(super) events: Arc<events::Followers>,
    pub(super) imports: Arc<imports::Imports>,
    pub(super) counter: Arc<counter::Counter>,
    pub(super) locks: Arc<locks::Locks>,
    pub(super) mirror: Arc<mirror::Mirror>,
}

impl Loads {
    pub(super) fn all(&self) -> Vec<Arc<dyn Load>> {
        let Self { payments, invoices, events, imports, counter, locks, mirror } = self;
        vec![
            payments.clone(),
            invoices.clone(),
            events.clone(),
            imports.clone(),
            counter.clone(),
            locks.clone(),
            mirror.clone(),
        ]
    }
}
