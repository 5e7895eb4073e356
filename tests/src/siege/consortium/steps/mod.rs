//! The steps that operators and owners take under load. A new step is a function and an entry of [`STEPS`].
//!
//! Steps follow each other, as the manual demands: the next begins when all replicas are ready again. A replica's
//! background work, such as fetching old blocks, goes on into the next steps.

mod clients;
mod members;
mod replicas;
mod settings;

use super::member::Member;
use super::world::{NEWCOMER, World};
use rand::seq::IndexedRandom as _;
use std::sync::Arc;
use std::time::Duration;

/// A step that leaves the replicas alone explains no wait.
const NOTHING: Duration = Duration::ZERO;
/// The time to replace a leader or to begin an epoch: two timeouts, of which the second is doubled, and a resend.
const NEW_LEADER: Duration = Duration::from_secs(4);
/// A module may cross the slow link once for each replica, and its leader may be replaced for that.
const MODULE_TRANSFER: Duration = Duration::from_secs(8);

static STEPS: [OperatorStep; 15] = [
    OperatorStep::new("restarts its replica", replicas::restart, NEW_LEADER),
    OperatorStep::new("is given the lead", replicas::take_lead, NEW_LEADER)
        .when(|world, index| replicas::leader(world).is_some_and(|it| it != index)),
    OperatorStep::new("kills its replica", replicas::kill, NEW_LEADER),
    OperatorStep::new("loses its disk", replicas::lose_disk, NEW_LEADER)
        .when(replicas::may_lose_ledger),
    OperatorStep::new("and another member lose their disks", replicas::lose_two_disks, NEW_LEADER)
        .when(|world, _| world.faults.replicas_may_lie()),
    OperatorStep::new("restores a snapshot", replicas::restore_snapshot, NEW_LEADER)
        .when(replicas::may_lose_ledger),
    OperatorStep::new("rotates its replica's key", members::rotate_key, NEW_LEADER)
        .when(|world, index| !world.members[index].has_rotated),
    OperatorStep::new("has a member admitted", members::admit, NEW_LEADER)
        .when(|world, _| world.members.len() == NEWCOMER),
    OperatorStep::new("has a member expelled", members::expel, NEW_LEADER)
        .when(|world, index| world.members.len() > NEWCOMER && is_founder(world, index)),
    OperatorStep::new("kills its gateway", clients::kill_gateway, NOTHING).when(is_founder),
    OperatorStep::new("revokes a client", clients::revoke, NOTHING).when(is_founder),
    OperatorStep::new("changes recipients", clients::change_recipients, NOTHING)
        .when(|world, index| world.seals.keys().any(|seal| seal.owner == index)),
    OperatorStep::new("has the invoices configured", settings::configure, NOTHING),
    OperatorStep::new("has the invoices upgraded", settings::upgrade, MODULE_TRANSFER)
        .when(|world, _| !world.is_upgraded),
    OperatorStep::new("has a limit changed", settings::change_limit, NEW_LEADER),
];

/// A procedure of the manual. Its functions get the index of the member that takes it.
struct OperatorStep {
    text: &'static str,
    take: fn(&mut World, usize),
    /// How much longer than usual a request may take meanwhile.
    explains: Duration,
    is_possible: fn(&World, usize) -> bool,
}

/// Chooses the steps in rounds, each of which has every possible step once, so that a short siege repeats none.
#[derive(Default)]
pub(super) struct Schedule {
    left: Vec<&'static OperatorStep>,
}

impl Schedule {
    pub(super) fn take_next(&mut self, world: &mut World) {
        if self.choices(world).is_empty() {
            self.left = STEPS.iter().collect();
        }
        let (at, index) =
            *self.choices(world).choose(&mut world.random).expect("a restart is always possible");
        let step = self.left.remove(at);
        let text = format!("{} {}", world.members[index].organization.name, step.text);
        if world.order.progress {
            eprintln!("{:>9.1?}  {text}", world.timeline.now());
        }
        Arc::clone(&world.timeline).step(text, step.explains, || {
            (step.take)(world, index);
            world.members.iter_mut().for_each(Member::wait_ready);
        });
    }

    /// The positions of the steps that are left, each with every member that can take it now.
    fn choices(&self, world: &World) -> Vec<(usize, usize)> {
        let pairs = (0..self.left.len())
            .flat_map(|at| (0..world.members.len()).map(move |index| (at, index)));
        pairs.filter(|(at, index)| (self.left[*at].is_possible)(world, *index)).collect()
    }
}

impl OperatorStep {
    const fn new(text: &'static str, take: fn(&mut World, usize), explains: Duration) -> Self {
        Self { text, take, explains, is_possible: |_, _| true }
    }

    const fn when(self, is_possible: fn(&World, usize) -> bool) -> Self {
        Self { is_possible, ..self }
    }
}

/// Only the founders have gateways and seals.
fn is_founder(_: &World, index: usize) -> bool {
    index != NEWCOMER
}
