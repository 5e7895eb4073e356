//! The final checks that belong to no load.

use super::member::{Member, Role};
use super::verdict::{Verdict, require, run_at_length, succeeded};
use super::world::{FOUNDERS, HARBOR, SEALED_MARKER, World, concurrently};
use crate::shell::Shell;
use crate::wait;
use std::collections::BTreeSet;
use std::time::Duration;

/// A value that is not sealed, and that a working search for markers therefore finds.
const PUBLIC_MARKER: &str = "marker-that-is-plain";

/// Waits until all replicas have the whole ledger, and exports it on each server to the files `blocks` and `state`.
pub(super) fn prepare(world: &World) {
    world
        .organization(HARBOR)
        .command(&format!("put $ORG/end {PUBLIC_MARKER} --public"))
        .succeeds();
    let heights = world.members.iter().map(|it| it.node.status_number("height").expect("it runs"));
    let height = heights.max().expect("there are members");
    concurrently(&world.members, |member| {
        wait::until_within(world.ledger_deadline(), "a replica to have all blocks", || {
            member.has_blocks_up_to(height)
        });
        member.server.run(
            "conclave-node ledger export --home replica >blocks
            conclave-node ledger export --home replica --state >state",
        );
    });
}

pub(super) fn all(world: &World) -> [(&'static str, Verdict); 8] {
    [
        ("seals", markers(world)),
        ("logs", panics(world)),
        ("receipts", receipts(world)),
        ("audit", audit(world)),
        ("archive", archive(world)),
        ("past", super::past::check(world)),
        // `doctor` rightly reports the changes of the leader for a minute after the steps have caused them.
        ("doctor", doctor(world, wait::DEADLINE)),
        ("waits", world.timeline.check()),
    ]
}

/// No file of any machine holds a sealed value. That includes lost disks, snapshots and former members. RocksDB
/// compresses its tables, so the exports stand in for those.
pub(super) fn markers(world: &World) -> Verdict {
    let public = search(world, PUBLIC_MARKER);
    require(public.lines().count() >= world.members.len(), || {
        format!("the search finds a plain value only in: {public}")
    })?;
    let leaks = search(world, &SEALED_MARKER.to_string());
    require(leaks.is_empty(), || format!("a sealed value is in {leaks}"))?;
    Ok("no disk, log or export holds a sealed value".to_owned())
}

/// No thread of a replica or a gateway has panicked, even if the process has lived on.
pub(super) fn panics(world: &World) -> Verdict {
    let logs = Shell::new(world.path(""), "").attempt("grep panicked ./*/*.log");
    require(logs.code == 1, || logs.stdout + &logs.stderr)?;
    Ok("no replica or gateway has panicked".to_owned())
}

/// Each saved receipt verifies with nothing but the genesis, whatever keys and members have changed since.
pub(super) fn receipts(world: &World) -> Verdict {
    if !world.faults.replicas_may_lie() {
        return Ok("this protocol has none".to_owned());
    }
    let script = "for file in ../receipts/*; do
        conclave receipt verify $file --genesis genesis.toml >/dev/null; echo
    done";
    let verified = run_at_length(world, &world.organization(HARBOR).workstation, script)?;
    Ok(format!("{} verified", verified.stdout.lines().count()))
}

/// Each ledger verifies, each export passes the audit, and all replicas have the same keys.
pub(super) fn audit(world: &World) -> Verdict {
    let states = concurrently(&world.members, |Member { server, role, .. }| {
        let start = if *role == Role::Pruning { "--home replica" } else { "" };
        let script = format!(
            "conclave-node ledger audit blocks --genesis exchange/genesis.toml {start}
            conclave-node ledger verify --home replica"
        );
        run_at_length(world, server, &script).map(|_| server.run("sha256sum state").stdout)
    });
    let states = states.into_iter().collect::<Result<BTreeSet<_>, _>>()?;
    require(states.len() == 1, || "the replicas have different keys".to_owned())?;
    let mut ranges = Vec::new();
    for Member { node, .. } in &world.members {
        ranges.push(format!(
            "{}–{}",
            node.status_number("first_block")?,
            node.status_number("height")?
        ));
    }
    Ok(format!("passed for the blocks {}", ranges.join(", ")))
}

/// The archive of the member that prunes has every block, and they lead from the genesis to the keys of its replica.
fn archive(world: &World) -> Verdict {
    let Member { server, node, .. } =
        world.members.iter().find(|it| it.role == Role::Pruning).ok_or("no member prunes")?;
    let height = node.status_number("height")?;
    wait::within(world.ledger_deadline(), || {
        let archive = node.status()?["archive"].take();
        require(archive["height"].as_u64() >= Some(height), || {
            format!("the archive lacks block {height}: {archive}")
        })
    })?;
    let script = "conclave-node archive verify archive --genesis exchange/genesis.toml >&2
        conclave-node archive replay archive --genesis exchange/genesis.toml --from-genesis --out replayed -w json
        conclave-node snapshot export replayed --genesis exchange/genesis.toml --out replayed-state >&2
        cmp state replayed-state >&2
        conclave-node archive replay archive --genesis exchange/genesis.toml --until now --out - | cmp state - >&2";
    let replayed = run_at_length(world, server, script)?.json();
    Ok(format!("its {} blocks give the state of the replicas", replayed["executed_blocks"]))
}

/// `doctor` tells each founder within `limit` that nothing is wrong.
pub(super) fn doctor(world: &World, limit: Duration) -> Verdict {
    for member in &world.members[..FOUNDERS.len()] {
        wait::within(limit, || {
            let report = member
                .organization
                .workstation
                .attempt("conclave --home client --timeout 3s doctor");
            succeeded(report).inspect_err(|_| std::thread::sleep(limit / 100))
        })?;
    }
    Ok("finds nothing wrong".to_owned())
}

/// Lists the files that hold this text. The exit code says nothing, since a running replica may delete a file meanwhile.
fn search(world: &World, text: &str) -> String {
    Shell::new(world.path(""), "")
        .attempt(&format!("LC_ALL=C grep -rlF --exclude-dir=private {text} ."))
        .stdout
}
