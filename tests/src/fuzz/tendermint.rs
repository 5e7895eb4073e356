//! The target for Tendermint's messages: its decoder, and an engine that keeps its state from one message to the next.

use super::corpus::{Maker, NOW, first_start};
use super::{FuzzTarget, FuzzVerdict};
use conclave_crypto::signature::Signature;
use conclave_engines::byzantine::initial_records;
use conclave_engines::byzantine::message::{Decided, SharedMessage};
use conclave_engines::engine::{Effect, Engine, Input, To};
use conclave_engines::tendermint::Tendermint;
use conclave_engines::tendermint::message::{
    Message, OwnVotes, PRECOMMIT, PREVOTE, PROPOSAL, Polka, Precommit, Proposal,
};
use conclave_protocol::statements::certificate::{CommitCertificate, Statement};
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use conclave_protocol::wire;
use std::sync::Arc;

/// Messages that an engine handles before a new one replaces it. Its first heights are those of the seeds.
const LIFE: u64 = 32;
/// The replicas beside replica 1, which receives the messages.
const PEERS: [u16; 3] = [0, 2, 3];

pub(super) fn target(maker: &Maker) -> FuzzTarget {
    let corpus = seeds(maker).into_iter().map(|seed| signed(maker, seed)).collect();
    let (mut engine, mut lived) = (voting_engine(), 0);
    let mut target = FuzzTarget::new("tendermint", corpus, move |input| {
        let context = engine.decode_context();
        let decoded = |from| Some((from, Tendermint::decode(&context, from, input).ok()?));
        let Some((from, message)) = PEERS.map(ReplicaId).into_iter().find_map(decoded) else {
            return FuzzVerdict::Refused;
        };
        drop(engine.handle(Input::Message { from, message }));
        lived += 1;
        drop(engine.handle(Input::Tick { monotonic_ms: lived * 100, wall: NOW }));
        if lived % LIFE == 0 {
            engine = voting_engine();
        }
        FuzzVerdict::Taken
    });
    // The engine leaves the heights of the seeds, and remembers verified signatures.
    (target.seeds_are_valid, target.allocates_freely) = (false, true);
    let signer = Maker { cluster: maker.cluster };
    target.sign = Some(Box::new(move |input| {
        Some(signed(&signer, wire::decode(input, wire::FRAME_BYTES_MAX).ok()?))
    }));
    target
}

/// A new replica whose peers have told it that they know no vote of it.
fn voting_engine() -> Tendermint {
    let records = initial_records().into_iter().map(|it| (it.key, it.bytes)).collect();
    let (config, tip) = first_start();
    let (mut engine, _) = Tendermint::recover(config, records, tip, NOW).expect("a new journal");
    for effect in engine.handle(Input::Tick { monotonic_ms: 0, wall: NOW }) {
        if let Effect::Send { to: To::One(from), message: Message::Shared(question), .. } = effect
            && let SharedMessage::OwnVotesQuery { token } = question
        {
            let own = Arc::new(OwnVotes { token, votes: Vec::new(), checkpoint: None });
            drop(engine.handle(Input::Message { from, message: Message::OwnVotes(own) }));
        }
    }
    assert!(engine.status().normal, "the replica may vote");
    engine
}

/// Messages of every kind for two rounds of two heights. Their signatures are made afterwards.
fn seeds(maker: &Maker) -> Vec<Message> {
    let requests = vec![Arc::new(maker.request(9))];
    let mut seeds = vec![Message::Forward { delivered: Sequence(0), requests }];
    let rounds = [(1, 1), (1, 2), (2, 0), (2, 1)];
    for ((height, round), batch) in rounds.into_iter().zip(maker.batches().into_iter().skip(1)) {
        let (view, sequence) = (View(round), Sequence(height));
        let statement = Statement { epoch: Epoch(0), view, sequence, digest: batch.digest() };
        let vote = maker.vote(0, PREVOTE, statement);
        let nil = maker.vote(0, PREVOTE, Statement { digest: Statement::NIL, ..statement });
        let polka = |statement| Arc::new(Polka { statement, prevotes: Vec::new() });
        let earlier = (round > 1).then(|| polka(Statement { view: View(0), ..statement }));
        let commits = quorum(maker, PRECOMMIT, statement);
        let certificate = CommitCertificate { statement, commits };
        let own = OwnVotes { token: 0, votes: vec![(PREVOTE, vote)], checkpoint: None };
        seeds.extend([
            Message::Proposal(Proposal {
                vote,
                polka: earlier,
                previous: None,
                batch: batch.clone(),
            }),
            Message::Prevote(vote),
            Message::Prevote(nil),
            Message::Precommit(Precommit { vote, polka: Some(polka(statement)) }),
            Message::Precommit(Precommit { vote: nil, polka: None }),
            Message::Polka(polka(statement)),
            Message::Certificate(Arc::new(certificate.clone())),
            Message::OwnVotes(Arc::new(own)),
            Message::Proposed(vote),
            SharedMessage::Body { sequence, batch: batch.clone() }.into(),
            SharedMessage::Decided(Arc::new(Decided { certificate, batch })).into(),
        ]);
    }
    seeds
}

/// The frame of a message whose votes are signed again: by the round's proposer, by any peer, or by all peers.
fn signed(maker: &Maker, mut message: Message) -> Vec<u8> {
    let proposer = |it: &Statement| (it.sequence.0 % 4 + it.view.0 % 4) as u16 % 4;
    let voter = |it: &Statement| PEERS[usize::from(it.digest.as_bytes()[0]) % PEERS.len()];
    let polka = |polka: &mut Arc<Polka>| {
        Arc::make_mut(polka).prevotes = quorum(maker, PREVOTE, polka.statement);
    };
    match &mut message {
        Message::Proposal(proposal) => {
            let statement =
                Statement { digest: proposal.batch.digest(), ..proposal.vote.statement };
            proposal.vote = maker.vote(proposer(&statement), PROPOSAL, statement);
            proposal.polka.iter_mut().for_each(polka);
        }
        Message::Prevote(vote) => {
            *vote = maker.vote(voter(&vote.statement), PREVOTE, vote.statement)
        }
        Message::Precommit(precommit) => {
            let statement = precommit.vote.statement;
            precommit.vote = maker.vote(voter(&statement), PRECOMMIT, statement);
            precommit.polka.iter_mut().for_each(polka);
        }
        Message::Polka(it) => polka(it),
        Message::Certificate(it) => {
            Arc::make_mut(it).commits = quorum(maker, PRECOMMIT, it.statement)
        }
        Message::Proposed(vote) => {
            *vote = maker.vote(proposer(&vote.statement), PROPOSAL, vote.statement);
        }
        Message::Forward { .. } | Message::OwnVotes(_) | Message::Shared(_) => {}
    }
    Tendermint::encode(&message)
}

fn quorum(maker: &Maker, kind: u8, statement: Statement) -> Vec<(ReplicaId, Signature)> {
    PEERS.map(|by| (ReplicaId(by), maker.vote(by, kind, statement).signature)).to_vec()
}
