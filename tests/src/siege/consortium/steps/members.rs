//! Steps that change the voters, from `docs/operate/members.md`.

use crate::siege::consortium::member::{Member, Role};
use crate::siege::consortium::world::{NEWCOMER, SEALED_MARKER, World};
use crate::wait;
use conclave_protocol::version::ClusterVersion;

/// The version to which a new cluster switches.
pub(super) const VERSION: ClusterVersion = ClusterVersion::NEWEST;

pub(super) fn rotate_key(world: &mut World, index: usize) {
    wake_idle_clients(world);
    let member = &mut world.members[index];
    member.server.run("conclave-node next-key --home replica; cp replica/next-key.join exchange");
    update_own_replicas(member);
    member.organization.owner(&format!("replica {} --key exchange/next-key.join", member.id));
    world.wait_for_changes(index);
    let member = &mut world.members[index];
    wait::until("the next key to replace the old one", || {
        if member.server.path("replica/next-key").exists() {
            Err("it has not".to_owned())
        } else {
            Ok(())
        }
    });
    update_own_replicas(member);
    member.has_rotated = true;
}

pub(super) fn admit(world: &mut World, sponsor: usize) {
    publish(world, sponsor);
    let id = world.next_id();
    let mut newcomer = world.next_member(&format!("Bank{id}"), id, Role::Plain);
    start_joiner(&mut newcomer, "--no-owner");
    newcomer.organization.workstation.run(
        "cp exchange/new.join exchange/$ORG.join
        conclave join-file exchange/$ORG.join --prefix $ORG/ --genesis exchange/genesis.toml --members exchange/members.json",
    );
    newcomer
        .server
        .run(&format!("conclave-node consent {VERSION} --owner exchange/$ORG.join --home replica"));
    world.pass(sponsor, &format!("add-replica exchange/Bank{id}.join"));
    newcomer.organization.long_command("client", "put $ORG/opens 9:00").succeeds();
    world.members.push(newcomer);
}

/// The founders remove the newcomer's replica, and then its organization. It leaves a lease, and a seal that the proposer takes over.
pub(super) fn expel(world: &mut World, proposer: usize) {
    let (heir, leaver) = (world.organization(proposer), world.organization(NEWCOMER));
    let (name, shared) = (&heir.name, format!("{}/{}/", heir.name, leaver.name));
    world.pass(proposer, &format!("organization {0} --prefix {0}/ --prefix {shared}", leaver.name));
    leaver.owner(&format!("sealed create {shared} --for {name} exchange/{name}.recipient"));
    leaver.long_command("client", "lease grant 30").succeeds();
    heir.command(&format!("put {shared}1 {SEALED_MARKER}")).succeeds();
    heir.command(&format!("put {}1 {SEALED_MARKER}", shared.trim_end_matches('/'))).exits(3);
    world.pass(proposer, &format!("remove-replica {}", world.members[NEWCOMER].id));
    let status = world.members[NEWCOMER].node.wait_for_exit();
    assert!(status.success(), "a removed replica ended with {status}");
    let expelled = world.members.remove(NEWCOMER).organization;
    world.pass(proposer, &format!("remove-organization {}", expelled.name));
    expelled.long_command("client", "put $ORG/opens never").exits(4);
    heir.command(&format!("put {shared}2 {SEALED_MARKER}")).exits(3).says(&["was expelled"]);
    heir.owner(&format!("sealed create {shared} --take-over"));
    heir.owner("sealed key --out client");
    heir.command(&format!("put {shared}2 {SEALED_MARKER} --sealed-for $ORG")).succeeds();
    assert_eq!(Vec::from_iter(heir.entries(&shared).iter().map(|it| &it["readable"])), [true; 2]);
}

/// Replaces a replica whose home is gone by a new one at the same address.
pub(super) fn replace(world: &mut World, index: usize) {
    wake_idle_clients(world);
    let id = world.next_id();
    let member = &mut world.members[index];
    let old = std::mem::replace(&mut member.id, id);
    member.has_rotated = false;
    start_joiner(member, "--owner exchange/$ORG.join");
    world.pass(index, &format!("add-replica exchange/new.join --replaces {old}"));
}

/// Saves the members file from which a new home is made.
pub(super) fn publish(world: &World, index: usize) {
    world.organization(index).owner("members --save exchange/members.json");
}

/// Lets the homes that no load uses learn the present members. With Raft, a client that is idle while every replica gets
/// another key can trust none of them (`docs/operate/members.md`).
fn wake_idle_clients(world: &World) {
    if !world.faults.replicas_may_lie() {
        for member in &world.members {
            member.organization.owner("members --current");
            member.organization.long_command("client", "members --current").succeeds();
        }
    }
}

fn start_joiner(member: &mut Member, owner: &str) {
    member.server.run(&format!(
        "conclave-node init --join --genesis exchange/genesis.toml --members exchange/members.json \
         --organization $ORG --id {} --host $HOST {owner} --home replica
        cp replica/replica.join exchange/new.join",
        member.id
    ));
    member.configure();
    member.node.start();
}

/// The clients of an independent replica have to start again with its present keys (`docs/operate/collusion.md`).
fn update_own_replicas(member: &mut Member) {
    if member.role == Role::Independent {
        member.hand_out_own_replicas();
        member.restart_gateway();
        member.organization.wait_for_commands();
    }
}
