//! Tests that both Byzantine engines lower the share when their ledgers fall behind, and fit it to the size of the cluster.

use crate::common::cluster::{Cluster, Clustered};
use crate::common::fixture::{client_key, limits};
use conclave_engines::engine::Input;
use conclave_engines::pbft::Pbft;
use conclave_engines::tendermint::Tendermint;
use conclave_protocol::membership::Limits;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::types::{RequestNumber, SessionId};
use std::sync::Arc;

/// The requests in the block that follows when a client sends forty, after ten of it have shared a block with another client's.
fn next_block<E: Clustered>(replicas: u16, execute_ms: u64) -> usize {
    let limits = Limits { batch_requests_max: 64, ..limits() };
    let mut network = Cluster::<E>::with_limits(replicas, 1, limits);
    network.run_ms(300);
    // Each replica that proposes has to learn how long a decision takes.
    for number in 1..=replicas {
        order(&mut network, [(1, number.into())]);
    }
    network.wires.execute_ms = execute_ms;
    order(&mut network, (1..=10).map(|number| (2, number)).chain([(1, 100)]));
    order(&mut network, (11..=50).map(|number| (2, number)))
}

/// Sends requests by client and number to all replicas. Returns the size of their first block, once all have executed it.
fn order<E: Clustered>(
    network: &mut Cluster<E>,
    requests: impl IntoIterator<Item = (u64, u64)>,
) -> usize {
    let sign = |(client, number)| {
        let (key, number) = (client_key(client), RequestNumber(number));
        let body = RequestBody::Submit {
            session: SessionId(1),
            number,
            acknowledged: RequestNumber(0),
            operations: vec![1],
        };
        Arc::new(SignedRequest::sign(
            &Request { client: key.public(), body },
            &key,
            &network.cluster(),
        ))
    };
    let requests = Vec::from_iter(requests.into_iter().map(sign));
    for id in network.up() {
        network.input(id, Input::Requests(requests.clone()));
    }
    let first = requests[0].digest();
    network.run_until("a block is executed", |it| {
        it.up().into_iter().all(|id| it.has_executed(id, &[first]))
    });
    let mut blocks = network.node(0).ledger.blocks.values().map(|(_, it)| &it.batch.requests);
    blocks.find(|block| block.iter().any(|it| it.digest() == first)).expect("executed").len()
}

#[test]
fn a_busy_client_is_limited_only_after_a_late_block_and_less_in_a_large_cluster() {
    for (replicas, execute_ms, expected) in [(4, 0, 40), (4, 100, 8), (19, 100, 40)] {
        assert_eq!(next_block::<Pbft>(replicas, execute_ms), expected);
        assert_eq!(next_block::<Tendermint>(replicas, execute_ms), expected);
    }
}
