//! Tests that proposers do not run ahead of a slow ledger.

use crate::common::cluster::Cluster;
use conclave_engines::engine::Engine;
use conclave_engines::tendermint::Tendermint;

#[test]
fn requests_gather_while_a_block_waits_for_the_ledger() {
    let mut network = Cluster::<Tendermint>::new(4, 1);
    network.run_ms(300);
    network.wires.execute_ms = 100;
    for number in 1..=100 {
        network.ask_all(1, number);
        network.run_ms(20);
        let status = network.engine(0).status();
        let executed = network.node(0).ledger.blocks.len() as u64;
        assert!(status.decided.0 <= executed + 3, "{status:?}");
    }
    network.run_until("all requests are executed", |it| it.executed(0) == 100);
}
