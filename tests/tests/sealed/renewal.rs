//! A replaced key reaches the partners through the ledger, and no restore brings the old one back.

use conclave_tests::Setup;

use super::{deals, sh, start};

#[test]
fn a_published_key_replaces_the_old_one_in_all_seals() {
    let cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    sh("client 0 put deals/1 one; owner 0 sealed create rates/ --for globex; owner 1 sealed recipient --next").succeeds();
    sh("owner 0 sealed create later/ 1.recipient").exits(3).says(&["has replaced this key"]);
    assert!(sh("owner 1 doctor").exits(5).stdout.contains("sealed renew"));
    assert_eq!(sh("owner 0 sealed renew").succeeds().stdout.matches("key 2 of globex").count(), 2);
    assert_eq!(sh("owner 0 sealed renew -w json").succeeds().stdout.trim(), "[]");
    sh("client 0 put deals/2 two").succeeds();
    assert_eq!(deals(&cluster, 1), "one (sealed)");

    // Publishing alone introduces nobody to a home that does not know the founders.
    sh("jq 'del(.founders)' net/node0/owner/seals.json >file; mv file net/node0/owner/seals.json
        owner 2 sealed recipient --next; owner 0 sealed add deals/ --for initech")
    .exits(3)
    .says(&["no current recipient file"]);
    // The owner's key is the backup of all earlier keys.
    sh("owner 0 sealed remove deals/ globex; owner 1 sealed recipient --next; owner 0 sealed renew
        rm net/client1/encryption-key.*; owner 1 sealed key --out net/client1")
    .succeeds();
    assert_eq!(deals(&cluster, 1), "one two");
}

#[test]
fn a_new_key_renews_its_owners_seals_and_names_the_partners_that_still_have_to() {
    let cluster = start(Setup::raft());
    let sh = |script: &str| sh(&cluster, script);
    sh("owner 1 sealed create own/; owner 1 sealed recipient --next >next").succeeds().says(&[
        "\"own/\" is sealed for key 2 of globex",
        "an owner of acme still has to run `conclave sealed renew`",
        "[\"deals/\"]",
    ]);
    sh("owner 0 sealed add deals/ next").succeeds();
    let next = sh("owner 1 sealed recipient --next -w json").succeeds().json();
    assert_eq!(next["renewed"][0]["recipients"][0]["key_number"], 3);
    assert_eq!(next["waiting"], serde_json::json!({"acme": ["deals/"]}));
}

#[test]
fn after_a_restore_neither_sealed_key_nor_a_new_seal_goes_back() {
    let mut cluster = start(Setup::raft());
    let copies = Vec::from_iter((0..3).map(|id| cluster.scratch(&format!("copy{id}"))));
    sh(&cluster, "owner 2 sealed recipient >file; owner 0 sealed add deals/ file; owner 2 sealed key --out net/client2").succeeds();
    cluster.stop_all();
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.save(copy));
    cluster.start_all();
    sh(&cluster, "owner 1 sealed recipient --next; owner 0 sealed renew; client 2 put deals/1 one")
        .succeeds();
    cluster.stop_all();
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.restore(copy));
    cluster.accept_loss();
    cluster.start_all();
    cluster.wait_ready();

    let sh = |script: &str| sh(&cluster, script);
    sh("owner 2 sealed key --out net/client2").succeeds().says(&["remembers other recipients"]);
    sh("client 2 put deals/2 two").exits(3);
    assert!(sh("owner 1 doctor").exits(5).stdout.contains("lacks key 2 of globex"));
    assert!(
        sh("owner 0 sealed create rates/ --for globex")
            .succeeds()
            .stdout
            .contains("key 2 of globex")
    );
    let fingerprint =
        || sh("owner 0 sealed list -w json").succeeds().json()[0]["fingerprint"].take();
    sh(&format!("owner 0 sealed accept deals/ {}; owner 0 sealed renew", fingerprint())).succeeds();
    sh(&format!("owner 2 sealed accept deals/ {}; owner 2 sealed key --out net/client2; client 2 put deals/2 two", fingerprint())).succeeds();
    assert_eq!([0, 1].map(|it| deals(&cluster, it)), ["two", "(sealed)"]);
}

#[test]
fn after_a_restore_no_client_is_told_to_trust_a_recipient_that_its_owner_has_removed() {
    let mut cluster = start(Setup::raft());
    let copies = Vec::from_iter((0..3).map(|id| cluster.scratch(&format!("copy{id}"))));
    cluster.stop_all();
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.save(copy));
    cluster.start_all();
    sh(&cluster, "owner 0 sealed remove deals/ globex; client 0 put deals/1 one").succeeds();
    cluster.stop_all();
    cluster.nodes.iter().zip(&copies).for_each(|(node, copy)| node.restore(copy));
    cluster.accept_loss();
    cluster.start_all();
    cluster.wait_ready();

    let sh = |script: &str| sh(&cluster, script);
    let fingerprint = sh("owner 0 sealed list -w json").succeeds().json()[0]["fingerprint"].take();
    sh(&format!("owner 0 sealed accept deals/ {fingerprint}")).succeeds().says(&["globex"]);
    let hand_out = "owner 0 sealed key --out net/client0";
    sh(hand_out).exits(3).says(&["has removed \"globex\"", "sealed remove"]);
    sh(&format!("owner 0 sealed remove deals/ globex; {hand_out}; client 0 put deals/2 two"))
        .succeeds();
    assert_eq!([0, 1].map(|it| deals(&cluster, it)), ["two", "(sealed)"]);
    sh(&format!("owner 0 sealed add deals/ --for globex; {hand_out}")).succeeds();
}
