//! Tests of who may send a request, and of how many replicas can stop a quorum.

use crate::common::fixture::{client_key, genesis, limits, request};
use conclave_protocol::authorize::{is_own_request, is_registered};
use conclave_protocol::quorum::Faults;

#[test]
fn a_registered_client_may_send_only_its_own_requests() {
    let genesis = genesis(4, limits());
    let registered = genesis.clients.iter().map(|client| client.key).collect();
    assert_eq!(
        [1, 99_999].map(|id| is_registered(&registered, &client_key(id).public())),
        [true, false]
    );
    let request = request(&genesis.cluster(), 1, 1);
    assert_eq!([1, 2].map(|id| is_own_request(&client_key(id).public(), &request)), [true, false]);
}

#[test]
fn a_blocking_set_leaves_one_replica_too_few_for_a_quorum() {
    assert_eq!([4, 5, 6, 7, 10].map(|n| Faults::Byzantine.of(n).blocking()), [2, 2, 3, 3, 4]);
}
