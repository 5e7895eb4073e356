//! Runs the commands of "Back up and restore" in `docs/operate/routine.md`.

use super::{page, sections};
use crate::archive::{name_archive, wait_archived};
use crate::pruning::{prune_through, pruning_after};
use crate::sealed::sh;
use conclave_tests::bucket::{Bucket, URL};
use conclave_tests::shell::{Shell, blocks, matches};
use conclave_tests::{Cluster, Setup, wait};

/// Runs the blocks of a section beside the cluster's directory `net`, and compares their output with the page. Returns the last output.
fn follow(cluster: &Cluster, exports: &str, heading: &str) -> String {
    let page = page("operate/routine.md");
    let (_, section) = sections(&page).find(|(it, _)| *it == heading).expect("a section");
    let (shell, mut output) = (Shell::new(cluster.scratch(""), ""), String::new());
    for (language, text) in blocks(section) {
        match language {
            "text" => {
                assert!(matches(text, &output), "the page shows:\n{text}\nprinted was:\n{output}")
            }
            "sh" => output = shell.run(&format!("{exports}\n{text}")).stdout,
            _ => {}
        }
    }
    assert!(!output.is_empty(), "{heading} has no commands");
    output
}

/// A client that the genesis does not list makes the first write. Then come a module and a seal.
const HISTORY: &str = r#"join shop acme; owner 0 clients add shop/client.join --role writer --prefix '' >&2
    conclave --home shop put shipment/1 'in transit' -w json
    { id=$(owner 0 propose deploy bank 1 --module bank.wasm --setup '{"acme":100}'); for i in 1 2 3; do owner $i approve $id --module bank.wasm; done
    client 0 call bank '{"transfer":{"from":"acme","to":"globex","amount":30}}'
    owner 0 sealed create deals/; owner 0 sealed key --out net/client0; client 0 put deals/1 secret; } >&2"#;

#[test]
fn a_bucket_and_the_genesis_give_back_the_state_the_audit_and_the_first_receipt() {
    let Some(bucket) = Bucket::start() else { return };
    let mut first = 0;
    let mut old = pruning_after(Setup::default(), |cluster| {
        std::fs::copy("../examples/modules/bank.wasm", cluster.scratch("bank.wasm"))
            .expect("the example");
        first = sh(cluster, HISTORY).succeeds().json()["height"].as_u64().expect("a height");
    });
    let exports = format!("{}; HEIGHT={first}", bucket.exports());
    name_archive(&old, 1, URL);
    follow(&old, &exports, "Begin an archive");
    old.nodes[1].start_from_shell(&exports);
    old.start_all();
    old.wait_ready();
    old.rotate(3, &[]);
    old.wait_rotated(3);
    let before_ballast = old.height();
    // A snapshot is due once the blocks outweigh the last one, which holds the module. Distant writers would take many minutes for that.
    sh(&old, "head -c 400000 /dev/urandom | client 1 put ballast --stdin; client 1 del ballast")
        .succeeds();
    prune_through(&old, "load", before_ballast);
    wait_archived(&old.nodes[1], old.wait_settled(old.height()));
    sh(&old, "conclave-node ledger export --state --home net/node1 >state").succeeds();
    old.stop_all();
    sh(&old, "for n in 0 1 2 3; do mv net/node$n/data data$n; done").succeeds();

    follow(&old, &exports, "Verify the archive");
    let audit = follow(&old, &exports, "Replay the archive");
    assert!(["bank", "deals/", "replica 3"].iter().all(|it| audit.contains(it)), "{audit}");
    sh(&old, "conclave-node snapshot export backup.snapshot --genesis net/genesis.toml --out - | cmp - state").succeeds();
    let proven = follow(&old, &exports, "Get a receipt from the archive");
    assert!(
        proven.contains(&format!(
            "proves that acme wrote version 1 of 'shipment/1' in block {first}"
        )),
        "{proven}"
    );

    sh(&old, "for n in 0 1 2 3; do mv data$n net/node$n/data; done").succeeds();
    follow(&old, &exports, "Restore one replica");
    old.nodes[1].start_from_shell(&exports);
    old.start_all();
    wait::until("the restored replica to be ready", || old.nodes[1].ready());

    let kept = [old.scratch("backup.snapshot"), old.genesis(), old.scratch("net/node0/owner/key")]
        .map(|it| std::fs::read(it).expect("a file"));
    drop(old);
    let new = Cluster::start_with(&Setup::tendermint());
    for (name, bytes) in ["backup.snapshot", "old-genesis.toml", "old.key"].into_iter().zip(kept) {
        std::fs::write(new.scratch(name), bytes).expect("our own directory");
    }
    let seal = "chmod 600 old.key; conclave-node snapshot export backup.snapshot --genesis old-genesis.toml --out seals.jsonl
        owner 0 sealed create deals/ --continue seals.jsonl --earlier-key old.key; owner 0 sealed key --out net/client0";
    new.wait_owned();
    sh(&new, seal).succeeds();
    follow(&new, &exports, "Start a new cluster from the archive");
    let found = sh(&new, "client 0 get shipment/1; client 0 get deals/1").succeeds().stdout;
    assert_eq!(found, "shipment/1\nin transit\ndeals/1\nsecret\n");
}
