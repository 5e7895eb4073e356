//! Steps that concern clients and their keys, from `docs/operate/members.md` and `docs/use/sealed.md`.

use crate::siege::consortium::world::{FOUNDERS, SEALED_MARKER, Seal, World, concurrently};
use rand::seq::IteratorRandom as _;

pub(super) fn kill_gateway(world: &mut World, index: usize) {
    world.members[index].restart_gateway();
}

/// Revokes the key of a gateway at work, and replaces the encryption key that it knew. Its callers settle their
/// unknown outcomes through a gateway with another key.
pub(super) fn revoke(world: &mut World, index: usize) {
    let organization = world.organization(index);
    let (name, workstation) = (&organization.name, &organization.workstation);
    organization.add_client("successor", "$ORG/");
    // The organization cannot write under a seal from the new key until that seal's renewal.
    organization.timeline.outage(name, || {
        organization.owner("clients remove $(cat gateway/public)");
        workstation.attempt("conclave --home gateway put $ORG/revoked never --public").exits(4);
        world.members[index].kill_gateway();
        // Its own seals are renewed at once, and refuse a client until that has the new key.
        organization.without_commands(|| {
            organization.owner("sealed recipient --next >exchange/$ORG.recipient");
            organization.owner("sealed key --out client");
        });
        organization.owner("sealed key --out successor");
        let partners =
            world.members[..FOUNDERS.len()].iter().filter(|it| it.organization.name != *name);
        concurrently(partners, |it| it.organization.owner("sealed renew"));
        workstation.run("mv gateway $(mktemp -dp . --suffix=.revoked); mv successor gateway");
        world.members[index].start_gateway();
    });
}

/// Adds or removes a recipient, and checks that it reads the next value, or no longer does.
pub(super) fn change_recipients(world: &mut World, index: usize) {
    let owner = world.organization(index);
    let own = world.seals.iter_mut().filter(|(seal, _)| seal.owner == index);
    let (&Seal { prefix, partner, .. }, readers) =
        own.choose(&mut world.random).expect("it has a seal");
    // Removing comes first, or few sieges would get to it.
    let present = readers.iter().copied().find(|it| *it != partner);
    let others = (0..FOUNDERS.len()).filter(|it| ![index, partner].contains(it));
    let other =
        present.or_else(|| others.choose(&mut world.random)).expect("there are four founders");
    let name = FOUNDERS[other];
    if readers.remove(&other) {
        owner.owner(&format!("sealed remove {prefix} {name}"));
    } else {
        readers.insert(other);
        owner.owner(&format!("sealed add {prefix} --for {name}"));
    }
    let put = |key: &str, more: &str| {
        owner.command(&format!(
            "put {key} {SEALED_MARKER} --sealed-for {} {more}",
            FOUNDERS[partner]
        ))
    };
    put("$ORG/mistyped", "").exits(3);
    put(&format!("{prefix}note"), "").exits(if present.is_some() { 0 } else { 3 });
    put(&format!("{prefix}note"), &format!("--sealed-for {name}")).succeeds();
    let read =
        world.organization(other).command(&format!("get {prefix}note --prefix --print-value-only"));
    let expected =
        if present.is_some() { "(sealed)".to_owned() } else { SEALED_MARKER.to_string() };
    assert_eq!(read.succeeds().stdout.trim(), expected, "as {name} reads {prefix}note");
}
