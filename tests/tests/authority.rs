//! Who may call an application, and what an old proposal can still do to it.

use conclave_consensus::common::version::ClusterVersion;
use conclave_tests::{Setup, Workload, audit, wait};
use serde_json::json;

use crate::invoices::{drafts, start};
use crate::modules::deploy;
use crate::sealed::sh;

const MODULES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/modules");

#[test]
fn a_limited_client_calls_only_its_applications_and_hands_on_no_others() {
    let mut cluster = start(Setup::raft());
    sh(
        &cluster,
        "for home in admin desk heir intern; do join $home acme; done
        owner 0 clients add admin/client.join --role admin --prefix acme/ --calls bank,custody
        owner 0 clients add desk/client.join --role writer --prefix acme/ --calls invoices",
    )
    .succeeds()
    .says(&["no application bank yet"]);
    cluster.stop_all();
    cluster.start_all();
    let sh = |script: &str| sh(&cluster, script);
    let add = |home, more| {
        sh(&format!(
            "conclave --home admin clients add {home}/client.join --role writer --prefix acme/ {more}"
        ))
    };
    add("heir", "--calls invoices").exits(4).says(&["may not call invoices"]);
    add("heir", "").succeeds().says(&["only bank, custody"]);
    add("heir", "").says(&["already done"]);
    add("intern", "--no-calls").succeeds();
    add("intern", "--calls bank").exits(4).says(&["may call no application", "remove it"]);
    let call = |home, number: u64, more| {
        sh(&format!(
            "conclave --home {home} call invoices '{}' {more}",
            drafts(number..number + 1, 1 << 50)
        ))
    };
    for (home, more) in [("admin", ""), ("heir", ""), ("intern", ""), ("intern", "--dry-run")] {
        call(home, 0, more).exits(4).says(&["may call only the applications"]);
    }
    call("desk", 0, "").succeeds();
    let listed = sh("client 1 clients list -w json").succeeds().json();
    let limits = Vec::from_iter(listed.as_array().expect("a list").iter().map(|it| &it["calls"]));
    assert!(
        [json!(null), json!([]), json!(["invoices"])].iter().all(|it| limits.contains(&it)),
        "{listed}"
    );
    sh("owner 0 clients remove $(cat intern.key); owner 0 clients add intern/client.join --role writer --prefix acme/").succeeds().says(&["every application"]);
    call("intern", 1, "").succeeds();
}

#[test]
fn a_configuration_voids_an_upgrade_and_a_second_reservation_closes_the_events() {
    let cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    let [old, same] = [r#"["initech"]"#, "[]"].map(|banks| {
        sh(&format!(r#"owner 0 propose upgrade invoices 2 --module '{MODULES}/invoices-2.wasm' --setup '{{"banks":{banks}}}'"#)).succeeds().stdout
    });
    sh(r#"pass configure invoices '{"banks":[]}'"#).succeeds().says(&[old.trim(), "becomes void"]);
    let open = sh("owner 1 proposals --ids").succeeds().stdout;
    assert!(!open.contains(old.trim()) && open.contains(same.trim()), "{open}");

    deploy(
        &cluster,
        &["bank", "1", "--setup", r#"{"acme":1}"#],
        &["--module", &format!("{MODULES}/bank.wasm")],
    )
    .succeeds();
    sh("client 0 put bank.events/stray 1; pass reserve bank bank/")
        .exits(4)
        .says(&["bank.events/, which has keys"]);
    sh("client 0 del bank.events/stray; pass reserve bank bank/").succeeds();
    sh("client 0 put bank.events/stray 1").exits(4);
    assert_eq!(sh("client 0 applications -w json").succeeds().json()[0]["version"], 1);
}

#[test]
fn a_cluster_with_seals_switches_to_version_5_under_load() {
    let mut cluster =
        crate::sealed::start(Setup { version: ClusterVersion::FOURTH, ..Setup::default() });
    let load = Workload::start(cluster.client_home(1), "load", 2);
    let sh = |script: &str| sh(&cluster, script);
    sh("client 0 put deals/1 one --sealed-for globex; join desk acme; owner 2 sealed recipient --next").succeeds().says(&["send this file", "consent 5"]);
    let add = || sh("owner 0 clients add desk/client.join --role writer --prefix acme/ --no-calls");
    add().exits(4).says(&["consent 5"]);
    sh("for home in net/node?; do conclave-node consent 5 --home $home; done").succeeds();
    wait::until("the switch to version 5", || {
        Some(add()).filter(|it| it.code == 0).ok_or_else(String::new)
    });
    assert_eq!(sh("client 1 get deals/1 --print-value-only").succeeds().stdout, "one\n");
    load.wait_for_more(20);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}
