//! The siege as CI and `make test-long` run it.

use super::loads::{Load, Loads};
use super::member::Role;
use super::verdict::Verdict;
use super::world::{CARRIER, HARBOR, INSURER, SEALED_MARKER, World};
use super::{SiegePlan, checks, consortium, judge, run};
use crate::seed;
use conclave_protocol::protocols::Protocol;
use std::time::Duration;

/// Other tests keep the processors and the disk busy.
const SLACK: Duration = Duration::from_secs(20);

/// The faults are planted in the consortium that has just passed, because founding another would take far longer.
#[test]
fn a_consortium_works_for_a_minute_and_each_check_notices_its_fault() {
    // The founding takes the rest of the minute.
    let (mut world, loads) = run(
        &SiegePlan { time: Duration::from_secs(45), seed: seed(), ..SiegePlan::default() },
        SLACK,
    );
    println!("{}\n{}", judge(&world, &loads), world.timeline);
    let pruning = world.members.iter().find(|it| it.role == Role::Pruning).expect("one prunes");
    assert!(pruning.node.status_number("first_block").expect("it runs") > 1);
    each_load_notices_its_fault(&world, &loads);
    each_other_check_notices_its_fault(&mut world);
}

#[test]
fn a_consortium_keeps_working_with_pbft() {
    keeps_working(Protocol::Pbft, 2);
}

#[test]
fn a_consortium_keeps_working_with_fast_pbft() {
    keeps_working(Protocol::FastPbft, 5);
}

#[test]
fn a_consortium_keeps_working_with_tendermint() {
    keeps_working(Protocol::Tendermint, 3);
}

#[test]
fn a_consortium_keeps_working_with_raft() {
    keeps_working(Protocol::Raft, 4);
}

fn keeps_working(protocol: Protocol, factor: u64) {
    let seed = seed().wrapping_mul(factor);
    let order =
        SiegePlan { protocol, seed, time: Duration::from_secs(200), ..SiegePlan::default() };
    println!("{}", consortium(&order, SLACK));
}

fn each_load_notices_its_fault(world: &World, loads: &Loads) {
    let Loads { payments, invoices, events, imports, counter, locks, mirror } = loads;
    let [harbor, carrier] = [HARBOR, CARRIER].map(|index| world.organization(index));
    let notices = |load: &dyn Load, fault| {
        let faults =
            String::from_iter(load.check(world).into_iter().filter_map(|(_, it)| it.err()));
        assert!(faults.contains(fault), "expected {fault:?} in {faults:?}");
    };

    *payments.issued.lock() += 1;
    notices(&**payments, "4000000001 were issued");
    payments.paid.lock().insert("Insurer/lost".to_owned());
    notices(&**payments, "Insurer/lost got 0");
    harbor
        .command(r#"call bank '{"transfer":{"from":"Harbor","to":"Carrier/0-0","amount":7}}'"#)
        .succeeds();
    notices(&**payments, "Carrier/0-0 got 14");
    payments.repeats.lock()[0][1]["position"] = "1/0".into();
    notices(&**payments, "was repeated as");
    payments.receipt_errors.lock().fill("none".into());
    notices(&**payments, "receipts are missing");

    invoices.expected.lock().pop();
    notices(&**invoices, "in place of null");

    let missed = events.0[CARRIER].lock().seen.remove(1);
    notices(&**events, "Carrier has the event");
    events.0[HARBOR].lock().seen.insert(1, missed);
    notices(&**events, "Harbor has the event");

    carrier.command("import ../private/0.jsonl --prefix Carrier/Customs/manifests/").succeeds();
    notices(&**imports, "record 00000000");

    counter.puts.fetch_add(1, std::sync::atomic::Ordering::SeqCst);
    notices(&**counter, "puts have made");

    // The first job now ends after the second has begun.
    harbor.workstation.run("sed -i '2{h;d};3G' exchange/crane");
    notices(&**locks, "ends after job");

    if let Some(postgres) = mirror.postgres.get() {
        postgres.sql("DELETE FROM ledger WHERE key = 'Harbor/end'");
        notices(&**mirror, "Harbor/end");
    }
}

fn each_other_check_notices_its_fault(world: &mut World) {
    let (harbor, server) = (world.organization(HARBOR), &world.members[HARBOR].server);

    harbor.command(&format!("put $ORG/mistyped {SEALED_MARKER} --public")).succeeds();
    server.run(&format!("echo panicked at {SEALED_MARKER} >>replica.log"));
    let leaks = checks::markers(world);
    fails(leaks.clone(), "replica/data/");
    fails(leaks, "Harbor-server/replica.log");
    fails(checks::panics(world), "Harbor-server/replica.log");

    server.run("sed s/Insurer/Customs/g ../receipts/command-0 >../receipts/0-forged");
    fails(checks::receipts(world), "exit code 1");

    server.run(r#"sed -i 's/"timestamp_ms":1/"timestamp_ms":2/' blocks"#);
    fails(checks::audit(world), "exit code 1");

    world.members[INSURER].node.kill();
    fails(checks::doctor(world, Duration::ZERO), "Insurer");
}

#[track_caller]
fn fails(verdict: Verdict, fault: &str) {
    assert!(
        verdict.as_ref().is_err_and(|it| it.contains(fault)),
        "expected {fault:?} in {verdict:?}"
    );
}
