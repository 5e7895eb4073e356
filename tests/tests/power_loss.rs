//! A power loss takes from a real ledger all that it has not synced. A lone Raft replica has no peer that could make up for it.

use conclave_tests::machine::Machine;
use conclave_tests::{Cluster, Setup, wait};
use std::fs;

#[test]
fn acknowledged_writes_outlast_a_power_loss_with_the_log_on_and_off() {
    let mut cluster = Cluster::generate(&Setup { replicas: 1, ..Setup::raft() });
    let (machine, input) =
        (Machine { notes_syncs: true, ..Machine::default() }, cluster.scratch("input.jsonl"));
    machine.start(&mut cluster.nodes[0]);
    cluster.wait_ready();
    for bytes in [10, 900_000, 20] {
        let value = "v".repeat(bytes);
        let line = |key| format!("{{\"key\":\"{bytes}/{key}\",\"value\":\"{value}\"}}\n");
        fs::write(&input, (0..60).map(line).collect::<String>()).expect("our own file");
        cluster.conclave(0, &["import", &input.to_string_lossy()]).succeeds();
        // From then on the journal no longer answers for these writes.
        let (node, height) =
            (&cluster.nodes[0], cluster.nodes[0].metric("conclave_height").expect("it runs"));
        wait::until("a checkpoint", || {
            let stable = node.metric("conclave_stable_checkpoint")?;
            if stable >= height { Ok(()) } else { Err(stable.to_string()) }
        });
        cluster.conclave(0, &["put", &format!("{bytes}/last"), "v"]).succeeds();

        Machine::cut_power(&mut cluster.nodes[0]);
        machine.start(&mut cluster.nodes[0]);
        cluster.wait_ready();
        let count = cluster.conclave(0, &["get", "--prefix", &format!("{bytes}/"), "--count-only"]);
        assert_eq!(count.succeeds().stdout, "61\n");
    }
}
