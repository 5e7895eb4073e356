//! Crash points: the power fails at every boundary between effects, for one replica or for all, and of the write under
//! way to a disk all, nothing or a part is there.
//!
//! A scene is a fixed small run without any other fault than its own. It is run once for each boundary until a run ends
//! before it reaches the boundary, and every property of the simulator has to hold in each run.

use crate::client::Habit;
use crate::engine::Simulated;
use crate::fabric::Conditions;
use crate::node::{Fate, Speed};
use crate::plan::members::Changes;
use crate::plan::{Attackers, Fault, Options, Plan};
use crate::world::{Outcome, World};
use conclave_config::Protocol;
use conclave_consensus::agreement::pbft::Pbft;
use conclave_consensus::agreement::raft::Raft;
use conclave_consensus::agreement::tendermint::Tendermint;
use conclave_crypto::simulation;

/// The events during which the power fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CrashScene {
    /// Requests are ordered and executed.
    Normal,
    /// The first primary or proposer dies for a while.
    ViewChange,
    /// A checkpoint every other block.
    Checkpoint,
    /// A replica that lost both disks rejoins and fetches state; the power fails at that replica.
    StateTransfer,
}

/// The replicas whose power fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Victim {
    /// One replica, at a boundary between its own effects.
    One(u16),
    /// All replicas, at a boundary between the effects of any.
    All,
}

/// The replica that loses its disks in [`CrashScene::StateTransfer`].
const LOSER: u16 = 3;

fn plan(protocol: Protocol, scene: CrashScene) -> Plan {
    let options = Options {
        protocol,
        replicas: Some(4),
        attackers: Attackers::None,
        calm: true,
        changes: Changes::Never,
        ..Options::default()
    };
    let mut plan = Plan::new(7, &options);
    let requests = if scene == CrashScene::StateTransfer { 14 } else { 5 };
    plan.clients = vec![Habit {
        requests,
        outstanding: 2,
        pause: (1_000, 4_000),
        keys: 2,
        life: u64::MAX,
        quorum_reads: false,
        stale_reads: false,
    }];
    (plan.far, plan.rests) = (Vec::new(), false);
    plan.limits.checkpoint_interval = if scene == CrashScene::Normal { 16 } else { 2 };
    plan.limits.window = plan.limits.checkpoint_interval * 2;
    plan.limits.batch_requests_max = 1;
    plan.limits.view_change_timeout_ms = 100;
    plan.tick = 10_000;
    plan.speeds =
        vec![Speed { sync: (200, 900), wake: 50, ledger: (200, 1_500), checkpoint: 0 }; 4];
    plan.conditions = Conditions::GOOD;
    plan.heal_at = if scene == CrashScene::StateTransfer { 900_000 } else { 300_000 };
    plan.faults = match scene {
        CrashScene::Normal | CrashScene::Checkpoint => Vec::new(),
        CrashScene::ViewChange => {
            vec![(12_000, Fault::Crash { id: 0, boundary: None, down: 180_000 })]
        }
        CrashScene::StateTransfer => vec![(90_000, Fault::LoseBoth { id: LOSER })],
    };
    plan
}

/// Runs a scene in which the power fails at this boundary. Returns the outcome, and whether the boundary was reached.
fn run<E: Simulated>(
    scene: CrashScene,
    victim: Victim,
    boundary: u64,
    fate: Fate,
) -> (Outcome, bool) {
    simulation::simulate_cryptography(true);
    let _ = simulation::take_marks();
    let mut plan = plan(E::PROTOCOL, scene);
    if scene == CrashScene::StateTransfer {
        // Boundaries are counted from the loss on, since other scenes cover what comes before.
        let crash = Fault::Crash { id: LOSER, boundary: Some(boundary), down: 10_000 };
        plan.faults.push((90_001, crash));
    }
    let mut world = World::<E>::new(plan);
    for node in &mut world.nodes {
        node.fate = Some(fate);
    }
    match victim {
        Victim::One(id) if scene != CrashScene::StateTransfer => {
            world.nodes[usize::from(id)].power = Some(boundary);
        }
        Victim::One(_) => {}
        Victim::All => world.fabric.blackout_at = Some(boundary),
    }
    world.run();
    simulation::simulate_cryptography(false);
    let went = world.fabric.power_went;
    (world.outcome(), went)
}

/// Runs a scene with a power failure at every `stride`-th boundary, with every fate. Returns the number of runs.
///
/// # Errors
/// The first run in which a property does not hold.
pub fn every(
    protocol: Protocol,
    scene: CrashScene,
    victim: Victim,
    stride: u64,
) -> Result<u64, String> {
    let run = match protocol {
        Protocol::Pbft => run::<Pbft>,
        Protocol::Tendermint => run::<Tendermint>,
        Protocol::Raft => run::<Raft>,
    };
    let mut runs = 0;
    let mut boundary = 0;
    loop {
        for fate in [Fate::Before, Fate::Torn, Fate::After] {
            let (outcome, went) = run(scene, victim, boundary, fate);
            runs += 1;
            if let Some(violation) = outcome.violation {
                return Err(format!(
                    "{scene:?} {victim:?} boundary {boundary} {fate:?}: {violation}\n{}",
                    outcome.state
                ));
            }
            if !went {
                return Ok(runs);
            }
        }
        boundary += stride;
    }
}
