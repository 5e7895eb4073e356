//! Founds the cluster with the commands of `docs/start/tutorial.md`.

use super::member::{Member, Role};
use super::world::{FOUNDERS, HARBOR, World, concurrently};
use crate::siege::SiegePlan;
use rand::seq::SliceRandom as _;
use std::time::Duration;

/// Returns four organizations whose replicas and gateways run, and whose clients have their encryption keys.
pub(super) fn found(order: &SiegePlan, slack: Duration) -> World {
    let mut world = World::new(order, slack);
    // Raft has no independent replicas.
    let (wary, confirmation) = if world.faults.replicas_may_lie() {
        (Role::Independent, "")
    } else {
        (Role::Plain, "--new-cluster")
    };
    let mut roles = [Role::Plain, wary, Role::Pruning, Role::SlowLink];
    roles.shuffle(&mut world.random);
    for (name, role) in FOUNDERS.into_iter().zip(roles) {
        let id = world.next_id();
        world.members.push(world.next_member(name, id, role));
    }
    if order.progress {
        eprintln!("{}", world.title());
    }
    concurrently(&world.members, |Member { server, organization, id, .. }| {
        server.run(&format!(
            "conclave-node join-file --make-key --key replica/key --organization $ORG --id {id} --host $HOST \
             >exchange/$ORG.join"
        ));
        organization.workstation.run("conclave join-file exchange/$ORG.join --prefix $ORG/");
    });
    // Here a replica may lose its disk twice within the default interval of ten minutes.
    let genesis = format!(
        "exchange/*.join --name trade-ledger --protocol {} --limit rejoin_interval_ms=1000",
        order.protocol
    );
    concurrently(&mut world.members, |member| {
        member
            .organization
            .workstation
            .run(&format!("conclave genesis assemble {genesis} --homes owner,client"));
        member
            .server
            .run(&format!("conclave-node init {confirmation} --founders {genesis} --home replica"));
        member.configure();
        member.node.start();
    });
    concurrently(&mut world.members, open_for_business);
    world.organization(HARBOR).workstation.run("cp genesis.toml exchange");
    world
}

fn open_for_business(member: &mut Member) {
    member.wait_ready();
    let organization = &member.organization;
    organization.owner("sealed setup --out client --wait");
    organization.add_client("gateway", "$ORG/");
    // Only a newcomer needs this file.
    organization.owner("sealed recipient >exchange/$ORG.recipient");
    organization.owner("sealed key --out gateway");
    member.start_gateway();
}
