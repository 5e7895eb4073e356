//! Signed messages that no correct replica sends, and that few attacks of the simulator produce.

use crate::common::cluster::PbftCluster;
use crate::common::fixture::{client_key, limits, request};
use conclave_engines::byzantine::PastEpoch;
use conclave_engines::engine::{Engine, Input, Reject};
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_protocol::membership::Membership;
use conclave_protocol::message::{Batch, Request, RequestBody, SignedRequest};
use conclave_protocol::types::{Epoch, ReplicaId, RequestNumber, Sequence, SessionId};
use std::sync::Arc;

fn running() -> PbftCluster {
    let mut cluster = PbftCluster::new(4, 1);
    cluster.run_ms(300);
    cluster
}

fn refusal(cluster: &PbftCluster, (from, to): (u16, u16), message: &Message) -> Option<Reject> {
    let context = cluster.engine(to).decode_context();
    Pbft::decode(&context, ReplicaId(from), &Pbft::encode(message)).err()
}

/// The message has passed the decoder in another view or epoch.
fn hand_in(cluster: &mut PbftCluster, (from, to): (u16, u16), message: Message) {
    cluster.input(to, Input::Message { from: ReplicaId(from), message });
}

#[test]
fn a_change_stands_alone_in_a_batch_that_ends_with_a_checkpoint() {
    let cluster = running();
    let proposed = |checkpoint, requests| {
        let batch = Batch::new(cluster.wall(), checkpoint, Some(cluster.rejoin(3, 0, 1)), requests);
        refusal(&cluster, (0, 1), &cluster.forge().pre_prepare(0, 0, 1, &Arc::new(batch)))
    };
    let refused = Some(Reject::Protocol("a change stands alone in a marked batch"));
    assert_eq!(proposed(true, Vec::new()), None);
    assert_eq!(proposed(false, Vec::new()), refused);
    assert_eq!(proposed(true, vec![request(&cluster.cluster(), 0, 1)]), refused);
}

#[test]
fn forwarded_requests_are_limited_in_number_and_size() {
    let cluster = running();
    let forwarded = |requests| refusal(&cluster, (1, 0), &Message::Forward(requests));
    let many = |count| vec![request(&cluster.cluster(), 0, 1); count];
    assert_eq!(forwarded(many(1024)), None);
    assert_eq!(forwarded(many(1025)), Some(Reject::Cap("forwarded requests")));

    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(1),
        acknowledged: RequestNumber(0),
        operations: vec![0; limits().request_bytes_max as usize],
    };
    let (key, id) = (client_key(0), cluster.cluster());
    let large = SignedRequest::sign(&Request { client: key.public(), body }, &key, &id);
    let refused = Some(Reject::Protocol("a request larger than the limits allow"));
    assert_eq!(forwarded(vec![Arc::new(large)]), refused);
}

#[test]
fn the_engine_takes_no_vote_from_a_replica_that_may_not_cast_it() {
    let mut cluster = running();
    let (forge, batch) = (cluster.forge(), cluster.batch(0, 1));
    let votes = [
        (2, forge.pre_prepare(2, 0, 1, &batch)),
        (0, forge.prepare(0, 0, 1, batch.digest())),
        (4, forge.commit(4, 0, 1, batch.digest())),
        (4, Message::Forward(batch.requests.clone())),
    ];
    for (count, (from, vote)) in (1..).zip(votes) {
        let to = if matches!(vote, Message::Forward(_)) { 0 } else { 1 };
        hand_in(&mut cluster, (from, to), vote);
        let refused = |id| cluster.node(id).rejects.get(&Reject::Sender.to_string()).copied();
        assert_eq!((0..2).filter_map(refused).sum::<u64>(), count);
    }
}

#[test]
fn a_replica_halts_at_two_decisions_for_one_slot() {
    let mut cluster = running();
    for client in 0..2 {
        assert_eq!(cluster.node(3).halted, None);
        let decided = cluster.forge().decided(&[0, 1, 2], 0, 2, &cluster.batch(client, 1));
        hand_in(&mut cluster, (0, 3), decided);
    }
    assert!(cluster.node(3).halted.as_ref().is_some_and(|it| it.contains("two batches decided")));
}

#[test]
fn a_batch_that_an_epoch_decided_above_its_end_is_refused() {
    let cluster = running();
    let mut context = cluster.engine(1).decode_context();
    let (membership, keys) =
        (Arc::clone(&context.membership), Arc::clone(&context.progress.shared.keys));
    context.membership = Arc::new(Membership { epoch: Epoch(1), ..Membership::clone(&membership) });
    context.progress.shared.epoch = Epoch(1);
    context.progress.shared.earlier =
        Arc::new(vec![PastEpoch { membership, keys, end: Sequence(5) }]);
    let decided = |sequence| {
        let message = cluster.forge().decided(&[0, 1, 2], 0, sequence, &cluster.batch(0, 1));
        Pbft::decode(&context, ReplicaId(0), &Pbft::encode(&message)).err()
    };
    assert_eq!(decided(5), None);
    assert_eq!(decided(6), Some(Reject::Protocol("decided above its epoch's end")));
}
