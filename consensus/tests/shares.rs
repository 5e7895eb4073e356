//! Tests that both Byzantine engines fit the clients' shares of a batch to the size of the cluster.

use crate::common::cluster::{Cluster, Clustered};
use crate::common::fixture::{client_key, limits};
use conclave_consensus::agreement::engine::Input;
use conclave_consensus::agreement::pbft::Pbft;
use conclave_consensus::agreement::tendermint::Tendermint;
use conclave_consensus::common::membership::Limits;
use conclave_consensus::common::message::{Request, RequestBody, SignedRequest};
use conclave_consensus::common::types::{RequestNumber, SessionId};
use std::sync::Arc;

/// The requests in the first block, when one client has sent one request and another forty.
fn first_block<E: Clustered>(replicas: u16) -> usize {
    let limits = Limits { batch_requests_max: 64, ..limits() };
    let mut network = Cluster::<E>::with_limits(replicas, 1, limits);
    network.run_ms(300);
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
    let requests: Vec<_> = (1..=40).map(|number| (2, number)).chain([(1, 1)]).map(sign).collect();
    for id in network.up() {
        network.input(id, Input::Requests(requests.clone()));
    }
    network.run_until("a request is executed", |network| network.executed(0) > 0);
    let sizes = network.node(0).ledger.blocks.values().map(|(_, it)| it.batch.requests.len());
    sizes.into_iter().find(|size| *size > 0).expect("a block with requests")
}

#[test]
fn a_busy_client_gets_a_larger_share_in_a_large_cluster() {
    assert_eq!([4, 31].map(first_block::<Pbft>), [9, 41]);
    assert_eq!([4, 31].map(first_block::<Tendermint>), [9, 41]);
}
