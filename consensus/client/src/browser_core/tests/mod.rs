//! A cluster whose four voters have grown to seven in block 50, so two of them may lie. Replica 7 is an observer.

mod headers;
mod history;
mod witnesses;

use super::{BrowserCore, NoReply};
use crate::header_claims::{Mark, MarkedHeader};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::merkle::MerkleTree;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::fixture::growing::{grown, late, member};
use conclave_protocol::frames::browse_wire::{BlockEntry, Unavailable};
use conclave_protocol::kv::{Answer, Operation, OperationResult, Transaction};
use conclave_protocol::membership::Membership;
use conclave_protocol::message::{BlockHeader, Request, RequestBody, SignedRequest, result_leaf};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::quorum::Faults;
use conclave_protocol::types::{Epoch, RequestNumber, Sequence, SessionId};
use conclave_protocol::wire;

const KEY: &[u8] = b"shipment/7";

fn visit(chain: EpochChain) -> BrowserCore {
    BrowserCore::new(chain, (0..8).map(member).collect(), false)
}

fn byzantine() -> BrowserCore {
    visit(grown())
}

/// A client whose own replica is the voter 6.
fn independent() -> BrowserCore {
    visit(grown().with_own_replicas(vec![member(6).key]))
}

/// A client of the observer.
fn observing() -> BrowserCore {
    BrowserCore::new(grown(), vec![member(7)], true)
}

/// A client of three replicas that do not lie.
fn trusting() -> BrowserCore {
    let members = Membership { epoch: Epoch(0), first: 0, members: (0..3).map(member).collect() };
    visit(EpochChain::of_members(Digest::ZERO, &members, Faults::Crash).unwrap())
}

fn marked(header: BlockHeader, mark: Mark) -> MarkedHeader {
    MarkedHeader { header, mark, attestations: Vec::new() }
}

fn wrong(fault: &str) -> NoReply {
    NoReply::Wrong(fault.to_owned())
}

fn missing(height: u64) -> NoReply {
    NoReply::Unavailable(Unavailable::Missing(Sequence(height)))
}

/// A block with one request for each word. In a word, a digit puts that version of [`KEY`], `x` deletes it, and `-` puts another key.
fn block(height: u64, words: &str) -> (BlockHeader, Vec<BlockEntry>) {
    let requests = Vec::from_iter((1..).zip(words.split_whitespace()).map(request));
    let leaves = requests.iter().map(|(request, result)| result_leaf(&request.digest(), result));
    let tree = MerkleTree::new(leaves.collect());
    let entry = |(index, (request, result))| BlockEntry {
        height: Sequence(height),
        request,
        result,
        path: tree.path(index),
    };
    let entries = requests.into_iter().enumerate().map(entry).collect();
    (BlockHeader { results_root: tree.root(), ..late(height, 600) }, entries)
}

fn request((number, word): (u64, &str)) -> (SignedRequest, Vec<u8>) {
    let put = |key: &[u8], version| {
        (
            Operation::Put { key: key.into(), value: b"value".into() },
            OperationResult::Put { version },
        )
    };
    let step = |letter: char| match letter {
        'x' => (Operation::Delete { key: KEY.into() }, OperationResult::Delete { deleted: true }),
        '-' => put(b"other", 1),
        digit => put(KEY, digit.to_digit(10).unwrap().into()),
    };
    let (then, results) = word.chars().map(step).unzip();
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(number),
        acknowledged: RequestNumber(0),
        operations: wire::encode(&Transaction { then, ..Transaction::default() }),
    };
    let key = SecretKey::from_seed([100; 32]);
    let request = SignedRequest::sign(&Request { client: key.public(), body }, &key, &Digest::ZERO);
    let answer = wire::encode(&Answer::Done { succeeded: true, results });
    (request, wire::encode(&Outcome::Executed(answer)))
}
