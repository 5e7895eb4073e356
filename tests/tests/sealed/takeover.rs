//! The seal of an expelled guest or of a replaced owner is taken over, and its past stays with its earlier recipients.

use conclave_tests::{Cluster, Setup};

use super::{deals, sh, start, text};

#[test]
fn a_recipient_takes_over_from_an_expelled_guest_and_a_recovery_keeps_both_parts() {
    let mut cluster = Cluster::start_with(&Setup { clients: 3, ..Setup::default() });
    cluster.wait_owned();
    let run = |script: &str| sh(&cluster, script);
    run("join guest Guest; pass organization Guest --prefix deals/ --owner guest/client.join --force
        for id in 0 1; do owner $id sealed recipient >$id.recipient; done; conclave --home guest sealed recipient >guest.recipient
        conclave --home guest sealed create deals/ 0.recipient; owner 0 sealed create rates/ guest.recipient
        owner 0 sealed key --out net/client0; client 0 put deals/1 one").succeeds();
    run("owner 0 sealed create deals/ --take-over").exits(4).says(&["belongs to \"Guest\""]);
    run("pass remove-organization Guest")
        .succeeds()
        .says(&["[\"deals/\"], which it has sealed", "[\"rates/\"], until an owner of \"acme\""]);
    assert!(run("client 0 doctor").exits(5).stdout.contains("Guest was expelled"));
    assert!(
        run("owner 0 sealed renew")
            .succeeds()
            .stdout
            .contains("\"rates/\" is sealed for key 1 of acme\n")
    );
    run("owner 1 sealed create deals/ --take-over").exits(4).says(&["\"acme\" is a recipient"]);
    let fingerprint =
        run("owner 0 sealed create deals/ --take-over --for globex 1.recipient -w json")
            .succeeds()
            .json()["fingerprint"]
            .take();

    // Neither the owner of globex nor its client has read a generation of this prefix.
    run("rm net/node1/owner/seals.json; owner 1 sealed key --out net/client1").succeeds();
    for client in 0..2 {
        run(&format!("client {client} put deals/2 two")).exits(3).says(&["taken over"]);
    }
    run(&format!("owner 1 sealed accept deals/ {fingerprint}; owner 0 sealed add deals/ --for globex
        for id in 0 1; do owner $id sealed key --out net/client$id; client $id put deals/2 two; done")).succeeds();
    assert_eq!([0, 1].map(|it| deals(&cluster, it)), ["one two", "(sealed) two"]);

    run("conclave-node snapshot save snapshot --home net/node0 --wait 60
        conclave-node snapshot export snapshot --genesis net/genesis.toml --out state")
    .succeeds();
    cluster.stop_all();
    let kept = tempfile::tempdir().expect("a directory");
    let old = text(kept.path());
    sh(&cluster, &format!("conclave-node ledger export --state --home net/node0 | cmp - state; cp state net/node0/owner/key {old}")).succeeds();
    drop(cluster);
    let new = Cluster::start();
    new.wait_owned();
    let create = format!("owner 0 sealed create --continue {old}/state --earlier-key {old}/key");
    sh(&new, &format!("{create} deals/")).exits(3).says(&["--before-takeover"]);
    sh(&new, &format!("{create} deals/ --before-takeover share; {create} rates/; id=$(owner 0 propose recover {old}/state)
        for voter in 1 2; do owner $voter approve $id --state {old}/state; done
        owner 0 recover {old}/state; owner 0 sealed key --out net/client0")).succeeds();
    assert_eq!(deals(&new, 0), "one two");
}

#[test]
fn a_new_owner_takes_over_without_its_predecessors_keys_and_needs_an_introduction() {
    let cluster = start(Setup::default());
    let sh = |script: &str| sh(&cluster, script);
    sh("client 0 put deals/1 one; owner 0 sealed recipient >old; owner 1 sealed create rates/ old
        join heir acme; pass owner 0 heir/client.join")
    .succeeds();
    sh("owner 1 sealed create deals/ --take-over").exits(4);
    sh("owner 1 sealed renew").exits(3).says(&["key 1 of acme, although"]);
    assert!(sh("owner 1 doctor").exits(5).stdout.contains("acme has replaced the owner"));
    sh("conclave --home heir sealed create deals/ --take-over; conclave --home heir sealed key --out net/client0
        client 0 put deals/2 two; conclave --home heir sealed recipient --next >new").succeeds();
    assert_eq!([0, 1].map(|it| deals(&cluster, it)), ["one two", "one (sealed)"]);
    sh("owner 1 sealed renew").exits(3).says(&["ask for the new recipient file"]);
    sh("owner 1 sealed add rates/ --for acme new; owner 1 sealed renew").succeeds();
}
