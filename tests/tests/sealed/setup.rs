//! `conclave sealed setup`, beside seals, keys and owners that it has not made itself.

use super::sh;
use conclave_tests::{Cluster, Setup};

fn start() -> Cluster {
    let cluster = Cluster::start_with(&Setup { clients: 4, ..Setup::default() });
    cluster.wait_owned();
    cluster
}

/// The exit code of an owner's setup, and the state of each partner.
fn setup(cluster: &Cluster, owner: usize, more: &str) -> (i32, String) {
    let done =
        sh(cluster, &format!("owner {owner} sealed setup --out net/client{owner} -w json {more}"));
    let json: serde_json::Value =
        done.stdout.lines().next().unwrap_or_default().parse().expect(&done.stderr);
    let partners = json["partners"].as_array().expect("a list").iter();
    (done.code, Vec::from_iter(partners.filter_map(|it| it["state"].as_str())).join(" "))
}

#[test]
fn a_repeated_setup_changes_nothing_and_a_removed_partner_stays_removed() {
    let cluster = start();
    let seals =
        || sh(&cluster, "client 3 sealed list; client 3 sealed list -w json").succeeds().stdout;
    assert_eq!(setup(&cluster, 1, "--dry-run"), (0, "unpublished unpublished unpublished".into()));
    assert_eq!(setup(&cluster, 0, "").1, "unpublished unpublished unpublished");
    assert_eq!(setup(&cluster, 1, "--dry-run").1, "would_be_sealed unpublished unpublished");
    sh(&cluster, "test ! -e net/client1/encryption-key.1; owner 0 sealed create x/ --for globex")
        .exits(3)
        .says(&["has not published its key yet"]);
    assert_eq!(setup(&cluster, 1, "").1, "sealed unpublished unpublished");
    let before = seals();
    assert_eq!(setup(&cluster, 1, "").1, "sealed unpublished unpublished");
    assert_eq!(seals(), before);

    sh(&cluster, "owner 1 sealed remove globex/acme/ acme").succeeds();
    let before = seals();
    assert_eq!(setup(&cluster, 1, ""), (3, "failed unpublished unpublished".into()));
    assert_eq!(seals(), before);
}

#[test]
fn a_key_that_a_seal_has_used_is_found_and_one_taken_prefix_does_not_stop_the_others() {
    let cluster = start();
    // After that, globex cannot publish its first key any more.
    sh(&cluster, "owner 1 sealed create own/; owner 2 sealed create acme/umbrella/; client 0 put acme/initech/x 1")
        .succeeds();
    setup(&cluster, 3, "");
    let (code, states) = setup(&cluster, 0, "");
    assert!(code != 0 && states == "sealed failed failed", "{states}");
    setup(&cluster, 1, "");
    let script = "client 0 put acme/globex/7 410 --sealed-for globex; client 1 get acme/globex/7";
    assert_eq!(sh(&cluster, script).succeeds().stdout, "OK\nacme/globex/7\n410\n");
}

#[test]
fn the_key_of_a_replaced_owner_needs_a_file() {
    let cluster = start();
    let script = "join next globex; pass owner 1 next/client.join
        conclave --home next sealed setup --out net/client1; conclave --home next sealed recipient >file";
    let table = sh(&cluster, script).succeeds().stdout;
    assert_eq!(table.matches("needs the partner's recipient file").count(), 3, "{table}");
    assert_eq!(setup(&cluster, 0, ""), (0, "needs_file unpublished unpublished".into()));
    sh(&cluster, "owner 0 sealed create acme/globex/ file").succeeds();
    assert_eq!(setup(&cluster, 0, "").1, "sealed unpublished unpublished");
}
