//! Steps that take one replica down, from `docs/operate/routine.md` and `docs/operate/incidents.md`.

use super::members;
use crate::siege::consortium::member::{Member, Role};
use crate::siege::consortium::organization::DEADLINE;
use crate::siege::consortium::timeline::EVERYBODY;
use crate::siege::consortium::world::{NEWCOMER, World};
use crate::wait;
use rand::RngExt as _;
use std::sync::Arc;
use std::time::Duration;

/// The longest time for which a killed replica stays down. The others replace a leader in less.
const DOWN_MS_MAX: u64 = 3_000;

/// The old files are kept for the search for sealed values.
const LOSE: &str = "cp -p replica/key backup.key; mv replica $(mktemp -dp . --suffix=.lost)";

pub(super) fn restart(world: &mut World, index: usize) {
    world.members[index].restart_after(|member| member.node.stop());
}

/// The index of the member whose replica leads, if one does.
pub(super) fn leader(world: &World) -> Option<usize> {
    let leads = |role: &str| ["primary", "leader"].contains(&role);
    world
        .members
        .iter()
        .position(|it| it.node.status().is_ok_and(|it| it["role"].as_str().is_some_and(leads)))
}

/// The leader's operator names this member. That is refused if the member lags, or if the lead has moved meanwhile.
pub(super) fn take_lead(world: &mut World, index: usize) {
    let Some(leader) = leader(world) else { return };
    let order = format!(
        "conclave-node transfer-leadership --home replica --to {}",
        world.members[index].id
    );
    let outcome = world.members[leader].server.attempt(&order);
    assert!([0, 4].contains(&outcome.code), "{}", outcome.stderr);
}

pub(super) fn kill(world: &mut World, index: usize) {
    let down = Duration::from_millis(world.random.random_range(0..DOWN_MS_MAX));
    world.members[index].restart_after(|member| {
        member.node.kill();
        std::thread::sleep(down);
    });
}

/// Loses the whole home, and makes it again from the backup of its key. A Raft replica has to be replaced instead.
pub(super) fn lose_disk(world: &mut World, index: usize) {
    members::publish(world, index);
    if !world.faults.replicas_may_lie() {
        world.members[index].node.kill();
        world.members[index].server.run(LOSE);
        return members::replace(world, index);
    }
    world.members[index].restart_after(|member| {
        member.node.kill();
        remake_home(member);
    });
}

/// Loses two homes at once, so that no quorum is left to order a Rejoin. The last ledger with all old blocks survives its journal.
pub(super) fn lose_two_disks(world: &mut World, index: usize) {
    let count = world.members.len();
    let losers = [index, (index + world.random.random_range(1..count)) % count];
    let (keeper, survivors_restart) = (last_archive(world, &losers), world.random.random());
    members::publish(world, index);
    Arc::clone(&world.timeline).outage(EVERYBODY, || {
        losers.iter().for_each(|loser| world.members[*loser].node.kill());
        for (at, member) in world.members.iter_mut().enumerate() {
            if keeper == Some(at) {
                member.server.run("mv replica/data/journal $(mktemp -dp . --suffix=.lost)");
            } else if losers.contains(&at) {
                remake_home(member);
            } else if survivors_restart {
                member.node.kill();
            } else {
                continue;
            }
            member.node.start();
        }
        let [one, other] = losers.map(|loser| world.members[loser].id);
        let command =
            format!("timeout 60 conclave-node rejoin --lost {one},{other} --yes --home replica");
        // It is refused until the replicas have learned of all changes of members.
        wait::until_within(DEADLINE, "the ledger to continue", || {
            let outcome = world.members[index].server.attempt(&command);
            if outcome.code == 0 { Ok(()) } else { Err(outcome.stderr) }
        });
        losers.iter().for_each(|loser| world.members[*loser].wait_ready());
    });
}

fn remake_home(member: &Member) {
    member.server.run(&format!(
        "{LOSE}; mkdir replica; cp -p backup.key replica/key; cp exchange/genesis.toml replica
        conclave-node init --restore --cluster-version {} --key replica/key --genesis replica/genesis.toml \
         --members exchange/members.json --home replica",
        members::VERSION
    ));
    member.configure();
}

/// Replaces the ledger by a snapshot of any replica. An independent replica trusts only its own.
pub(super) fn restore_snapshot(world: &mut World, index: usize) {
    let any = world.random.random_range(0..world.members.len());
    let source = if world.members[index].role == Role::Independent { index } else { any };
    world.members[source].server.run(
        "conclave-node snapshot save exchange/snapshot --home replica --wait 60
        conclave-node snapshot verify exchange/snapshot --genesis exchange/genesis.toml",
    );
    world.members[index].restart_after(|member| {
        member.node.stop();
        member.server.run(
            "old=$(mktemp -dp . --suffix=.old); mv replica/data/ledger exchange/snapshot $old
            conclave-node snapshot restore $old/snapshot --home replica",
        );
    });
}

/// Whether the old blocks are left if this member's ledger goes. No repair could bring back their last copy.
pub(super) fn may_lose_ledger(world: &World, index: usize) -> bool {
    last_archive(world, &[index]).is_none()
}

/// One of these members that has all old blocks, if no other founder keeps them.
fn last_archive(world: &World, losers: &[usize]) -> Option<usize> {
    let is_archive = |at: &usize| {
        let member = &world.members[*at];
        member.role != Role::Pruning && member.has_blocks_up_to(1).is_ok()
    };
    let archives = Vec::from_iter((0..NEWCOMER).filter(is_archive));
    archives.first().copied().filter(|_| archives.iter().all(|at| losers.contains(at)))
}
