//! Tests of a proposer whose window is full.

use crate::common::cluster::Cluster;
use crate::common::fixture::limits;
use conclave_engines::byzantine::message::SharedMessage;
use conclave_engines::tendermint::Tendermint;
use conclave_engines::tendermint::message::Message;
use conclave_protocol::membership::Limits;

/// A replica signs no CHECKPOINT that is stable already. So a liar that withholds its own can leave the next proposer without a quorum.
#[test]
fn a_proposer_with_a_full_window_asks_for_the_stable_checkpoint_before_its_turn_ends() {
    // Shorter than the usual pause between two STATUS.
    let timeout_ms = 200;
    // The first height above the window is the turn of only one of them.
    for victim in 0..4 {
        let limits = Limits { view_change_timeout_ms: timeout_ms, ..limits() };
        let mut network = Cluster::<Tendermint>::with_limits(4, 12, limits);
        network.run_ms(300);
        network.filter = Some(Box::new(move |_, _, to, message| {
            to != victim || !matches!(message, Message::Shared(SharedMessage::Checkpoint(_)))
        }));
        for number in 1..=3 * network.genesis.limits.window {
            let asked = network.now;
            network.ask_all(1, number);
            network.run_until("every replica executes the request", |network| {
                (0..4).all(|id| network.node(id).requests_executed() >= number as usize)
            });
            let waited_ms = network.now - asked;
            assert!(waited_ms < timeout_ms / 2, "r{victim}: request {number} took {waited_ms} ms");
        }
    }
}
