//! Frames that the decoder has to refuse, and some that it has to let pass.

use crate::common::cluster::Cluster;
use crate::common::fixture::replica_key;
use conclave_crypto::digest::Digest;
use conclave_engines::byzantine::message::{Decided, SharedMessage};
use conclave_engines::engine::{DecodeContext, Engine, Reject};
use conclave_engines::tendermint::message::{
    Message, OwnVotes, PRECOMMIT, PREVOTE, Polka, verify_polka,
};
use conclave_engines::tendermint::{Progress, Tendermint};
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::{CommitCertificate, Statement, Vote};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp, View};
use conclave_protocol::wire;
use std::sync::Arc;

type Context = DecodeContext<Progress>;

/// That of replica 0 in round 2 of height 5.
fn context() -> Context {
    let mut network = Cluster::<Tendermint>::new(4, 1);
    network.run_ms(300);
    let mut context = network.engine(0).decode_context();
    (context.progress.height, context.progress.round) = (Sequence(5), View(2));
    context.progress.decided = Some(statement(4, 0));
    context
}

fn statement(height: u64, round: u64) -> Statement {
    Statement {
        epoch: Epoch(0),
        view: View(round),
        sequence: Sequence(height),
        digest: Digest::from_bytes([1; 32]),
    }
}

fn vote(context: &Context, by: u16, kind: u8, statement: Statement) -> Vote {
    Vote { statement, signature: replica_key(by).sign(&statement.covered(&context.cluster, kind)) }
}

/// Replica 1 sends the message.
fn refusal(context: &Context, message: &Message) -> Option<Reject> {
    Tendermint::decode(context, ReplicaId(1), &wire::encode(message)).err()
}

#[test]
fn a_prevote_passes_only_with_its_senders_signature_and_while_it_counts() {
    let mut context = context();
    let prevote = |context: &Context, by, height, round| {
        refusal(context, &Message::Prevote(vote(context, by, PREVOTE, statement(height, round))))
    };
    assert_eq!(prevote(&context, 1, 5, 2), None);
    assert_eq!(prevote(&context, 2, 5, 2), Some(Reject::Signature("PREVOTE")));
    assert_eq!(prevote(&context, 1, 5, 1), Some(Reject::Known));
    assert_eq!(prevote(&context, 1, 5_000, 0), None, "it says how far to catch up");
    context.progress.valid_round = Some(View(2));
    assert_eq!(prevote(&context, 1, 5, 2), Some(Reject::Known));
}

#[test]
fn the_certificate_of_the_last_decision_is_not_verified_again() {
    let certificate = CommitCertificate { statement: statement(4, 1), commits: Vec::new() };
    assert_eq!(
        refusal(&context(), &Message::Certificate(Arc::new(certificate))),
        Some(Reject::Known)
    );
}

#[test]
fn own_votes_are_at_most_three() {
    let context = context();
    let votes = vec![(PRECOMMIT, vote(&context, 0, PRECOMMIT, statement(5, 0))); 4];
    let own = Message::OwnVotes(Arc::new(OwnVotes { token: 0, votes, checkpoint: None }));
    assert!(matches!(refusal(&context, &own), Some(Reject::Protocol(_))));
}

#[test]
fn only_frames_with_a_batch_may_be_large() {
    let context = context();
    let is_too_large = |message: Message| {
        let frame = [wire::encode(&message), vec![0; wire::CONTROL_BYTES_MAX]].concat();
        Tendermint::decode(&context, ReplicaId(1), &frame).err()
            == Some(Reject::Malformed("larger than its kind allows"))
    };
    let (statement, batch) =
        (statement(5, 2), Arc::new(Batch::new(Timestamp(1), false, None, Vec::new())));
    assert!(is_too_large(Message::Prevote(vote(&context, 1, PREVOTE, statement))));
    assert!(!is_too_large(
        SharedMessage::Body { sequence: Sequence(5), batch: Arc::clone(&batch) }.into()
    ));
    let certificate = CommitCertificate { statement, commits: Vec::new() };
    assert!(!is_too_large(SharedMessage::Decided(Arc::new(Decided { certificate, batch })).into()));
}

#[test]
fn a_replica_that_never_proposes_drops_forwarded_requests() {
    let context = Context { me: ReplicaId(9), ..context() };
    let forward = Message::Forward { delivered: Sequence(0), requests: Vec::new() };
    assert_eq!(refusal(&context, &forward), Some(Reject::Known));
}

#[test]
fn a_stored_polka_needs_a_quorums_prevotes_for_its_height_and_batch() {
    let (context, statement) = (context(), statement(5, 2));
    let proves = |signers: &[u16], kind, height, batch| {
        let signed = |by: &u16| (ReplicaId(*by), vote(&context, *by, kind, statement).signature);
        let polka =
            wire::encode(&Polka { statement, prevotes: signers.iter().map(signed).collect() });
        verify_polka(&context.cluster, &context.membership, &polka, Sequence(height), &batch)
            .is_ok()
    };
    let (quorum, batch) = ([0, 1, 2], statement.digest);
    assert!(proves(&quorum, PREVOTE, 5, batch));
    assert!(!proves(&[0, 1], PREVOTE, 5, batch) && !proves(&[0, 1, 1], PREVOTE, 5, batch));
    assert!(!proves(&quorum, PRECOMMIT, 5, batch));
    assert!(!proves(&quorum, PREVOTE, 6, batch) && !proves(&quorum, PREVOTE, 5, Digest::ZERO));
}
