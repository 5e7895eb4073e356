//! Who may call an application, and what an old proposal can still do to it.

use conclave_client::Client;
use conclave_config::genesis::join_file;
use conclave_config::home::client_config::ClientHome;
use conclave_protocol::governance::Operation;
use conclave_protocol::membership::Role;
use conclave_protocol::version::ClusterVersion;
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
    add("heir", "--all-calls").succeeds().says(&["only bank, custody"]);
    add("heir", "--all-calls").says(&["already done"]);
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
    sh("owner 0 clients remove $(cat intern.key); owner 0 clients add intern/client.join --role writer --prefix acme/ --all-calls").succeeds().says(&["every application"]);
    call("intern", 1, "").succeeds();
}

#[test]
fn a_client_with_a_narrower_prefix_calls_only_what_it_is_granted() {
    let cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    sh("for home in shop whole trusted program; do join $home acme; done").succeeds();
    let add =
        |home, more| sh(&format!("owner 0 clients add {home}/client.join --role writer {more}"));
    let call = |home, number: u64| {
        sh(&format!(
            "conclave --home {home} call invoices '{}'",
            drafts(number..number + 1, 1 << 50)
        ))
    };
    add("shop", "--prefix acme/shop/").succeeds().says(&["may call no application", "--all-calls"]);
    add("shop", "--prefix acme/shop/").says(&["already done"]);
    call("shop", 0).exits(4).says(&["may call only the applications"]);
    add("whole", "--prefix ''").succeeds();
    call("whole", 0).succeeds();
    let doctor = |owner: usize| sh(&format!("owner {owner} doctor")).stdout;
    assert!(!doctor(0).contains("call every application"));
    add("trusted", "--prefix acme/desk/ --all-calls").succeeds();
    call("trusted", 1).succeeds();
    let key = sh("cut -c-16 trusted.key").stdout;
    let listed =
        format!("call every application in its name: {} (prefix 'acme/desk/').", key.trim());
    wait::until(&listed, || {
        Some(()).filter(|()| doctor(0).contains(&listed)).ok_or_else(|| doctor(0))
    });
    assert!(!doctor(1).contains("call every application"));

    let home = ClientHome::load(cluster.nodes[0].home.join("owner")).expect("a home");
    let join = join_file::load(cluster.scratch("program/client.join")).expect("a join file");
    let addition =
        Operation::AddClient { join, role: Role::Writer, prefix: b"acme/shop/".to_vec() };
    tokio::runtime::Runtime::new().expect("a runtime").block_on(async {
        let owner = Client::connect(home).expect("a client").with_timeout(wait::DEADLINE);
        for refused in [owner.govern(&addition).await, owner.inquire(&addition).await] {
            assert!(refused.is_err_and(|it| it.to_string().contains("add_limited_client")));
        }
        owner.govern_unchecked(&addition).await.expect("it is added");
        owner.close().await;
    });
}

#[test]
fn revoking_an_admin_needs_a_choice_about_the_clients_that_it_has_added() {
    let cluster = conclave_tests::Cluster::start_with(&Setup::raft());
    cluster.wait_owned();
    let sh = |script: &str| sh(&cluster, script);
    sh("for admin in stolen retired idle; do join $admin acme; owner 0 clients add $admin/client.join --role admin --prefix acme/; done
        for admin in stolen retired; do
            join of-$admin acme; conclave --home $admin clients add of-$admin/client.join --role writer --prefix acme/
        done")
    .succeeds();
    let remove = |admin, more| sh(&format!("owner 0 clients remove $(cat {admin}.key) {more}"));
    let put = |home| sh(&format!("conclave --home {home} put acme/x 1")).code;
    remove("stolen", "").exits(3).says(&["has added 1", "--with-added", "--keep-added"]);
    assert_eq!(put("stolen"), 0);
    for (admin, more) in [("stolen", "--with-added"), ("retired", "--keep-added"), ("idle", "")] {
        remove(admin, more).succeeds();
    }
    assert_eq!(["stolen", "of-stolen", "retired", "of-retired", "idle"].map(put), [4, 4, 4, 0, 4]);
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
    let sh = |script: &str| sh(&cluster, script);
    sh("owner 1 sealed key --out net/client1 --public load/").succeeds();
    let load = Workload::start(cluster.client_home(1), "load", 2);
    sh("client 0 put deals/1 one --sealed-for globex; join desk acme; owner 2 sealed recipient --next").succeeds().says(&["send this file", "consent 5"]);
    let add = || sh("owner 0 clients add desk/client.join --role writer --prefix acme/ --no-calls");
    add().exits(4).says(&["consent 5"]);
    sh("owner 0 clients add desk/client.join --role writer --prefix acme/")
        .exits(4)
        .says(&["--all-calls", "consent 5"]);
    sh("for home in net/node?; do conclave-node consent 5 --home $home; done").succeeds();
    wait::until("the switch to version 5", || {
        Some(add()).filter(|it| it.code == 0).ok_or_else(String::new)
    });
    assert_eq!(sh("client 1 get deals/1 --print-value-only").succeeds().stdout, "one\n");
    load.wait_for_more(20);
    let acknowledged = load.finish();
    audit::every_replica_has(&mut cluster, &acknowledged);
}
