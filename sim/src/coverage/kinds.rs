//! The kinds of frames, requests and refusals that occur in runs. No property says anything about a kind that never occurs.
//!
//! A kind is a variant of an enum on the wire. The variants come from each enum's `Deserialize`, so a new one is missed at once.
//! In requests, every enum at any depth counts.

use super::variants::{Kind, of, within};
use crate::check::Fact;
use crate::engine::AnyMessage;
use crate::structure::{Structure, decode, type_of};
use crate::to_client::ToClient;
use conclave_engines::raft::family::message::Succession;
use conclave_engines::{byzantine, pbft, raft, tendermint};
use conclave_ledger::state_sync::TransferMessage;
use conclave_protocol::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_protocol::frames::{browse_wire, feed_wire, page_wire, read_wire};
use conclave_protocol::governance::{self, extended};
use conclave_protocol::kv;
use conclave_protocol::kv::call::{self, Call, LeaseCall, Op};
use conclave_protocol::message::{BatchChange, RequestBody, SignedRequest};
use conclave_protocol::outcome::{Outcome, ReadOutcome, Refusal};
use conclave_protocol::state_proof::RowName;
use conclave_protocol::{applications, tagged};
use serde::Serialize;
use std::cell::RefCell;
use std::collections::BTreeSet;

thread_local! {
    static SEEN: RefCell<Option<BTreeSet<Kind>>> = const { RefCell::new(None) };
}

/// The kinds of an enum without `Deserialize`. It does not compile unless it names all.
macro_rules! listed {
    ($enum:ident: $($variant:ident),+) => {
        || {
            let _ = |value: $enum| match value { $($enum::$variant { .. })|+ => () };
            vec![$((type_of::<$enum>(), stringify!($variant))),+]
        }
    };
}

/// All kinds of frames and requests.
#[must_use]
pub fn all() -> BTreeSet<Kind> {
    let enums = [
        of::<pbft::message::Message>,
        of::<tendermint::message::Message>,
        of::<byzantine::message::SharedMessage>,
        of::<raft::message::Message>,
        of::<Succession>,
        of::<TransferMessage>,
        of::<BatchChange>,
        of::<ClientFrame>,
        of::<ToClient>,
        of::<NodeFrame>,
        of::<read_wire::Consistency>,
        of::<ReadOutcome>,
        of::<page_wire::PageResult>,
        of::<feed_wire::FeedDemand>,
        of::<browse_wire::Query>,
        of::<RowName>,
    ];
    enums.into_iter().flat_map(|variants| variants()).chain(requests()).collect()
}

/// The kinds of ordered requests.
#[must_use]
pub fn requests() -> BTreeSet<Kind> {
    let enums = [
        within::<RequestBody>,
        within::<kv::Transaction>,
        listed!(Call: Barrier, Op, Compact, Lease),
        listed!(Op: Range, Put, Delete, Txn),
        within::<(call::Range, call::Put, call::Delete, call::Compare, LeaseCall)>,
        within::<applications::Request<'static>>,
        within::<governance::Operation>,
        within::<extended::Operation>,
    ];
    enums.into_iter().flat_map(|variants| variants()).collect()
}

/// The reasons for which execution refuses a request.
#[must_use]
pub fn refusals() -> BTreeSet<Kind> {
    let enums = [
        of::<Refusal>,
        of::<call::CallError>,
        of::<call::Renewal>,
        of::<applications::Failure>,
        within::<governance::Denial>,
        of::<extended::Denial>,
    ];
    enums.into_iter().flat_map(|variants| variants()).collect()
}

/// The kinds of questions about applications.
#[must_use]
pub fn inquiries() -> BTreeSet<Kind> {
    within::<applications::Inquiry>().into_iter().collect()
}

/// Returns the kinds that occur in the runs which `act` makes on this thread.
pub fn record(act: impl FnOnce()) -> BTreeSet<Kind> {
    SEEN.set(Some(BTreeSet::new()));
    act();
    SEEN.take().unwrap_or_default()
}

/// Notes the variants in a value, which is made only while they are recorded.
pub(crate) fn note<T: Serialize>(value: impl FnOnce() -> T) {
    SEEN.with_borrow_mut(|seen| {
        if let Some(seen) = seen {
            let fields = Structure::of(&value()).fields;
            seen.extend(fields.iter().filter_map(|it| Some((it.kind, it.variant?))));
        }
    });
}

/// Notes a frame that a replica gets from a client, unless it is a query about blocks.
pub(crate) fn note_from_client(frame: &[u8]) {
    note(|| {
        let question = read_wire::decode::<read_wire::Question>(frame, frame.len()).ok();
        (decode::<ClientFrame>(frame), question, feed_wire::Request::decode(frame).ok())
    });
}

/// Notes the messages that correct replicas send, and the requests that they execute.
pub(crate) fn see(fact: &Fact<'_>) {
    match *fact {
        Fact::Sent { message: AnyMessage::Pbft(message), .. } => note(|| message),
        Fact::Sent { message: AnyMessage::Tendermint(message), .. } => note(|| message),
        Fact::Sent { message: AnyMessage::Raft(message), .. } => note(|| message),
        Fact::Sent { message: AnyMessage::Succession(message), .. } => note(|| message),
        Fact::Advised { inquiry, .. } => note(|| inquiry),
        Fact::ServedPages { reply, .. } => note(|| reply),
        Fact::Executed { executed, .. } if SEEN.with_borrow(Option::is_some) => {
            note(|| &executed.batch.change);
            executed
                .batch
                .requests
                .iter()
                .zip(&executed.results)
                .for_each(|(request, it)| note_request(request, &it.outcome));
        }
        _ => {}
    }
}

/// Notes a result, and the form of its request unless that was refused. The cluster repeats a tag that it knows in the result, so a new
/// tag cannot be overlooked here.
fn note_request(request: &SignedRequest, outcome: &[u8]) {
    note(|| (request.request(), decode::<Outcome>(outcome)));
    let Some((operations, Outcome::Executed(result))) = request.operations().zip(decode(outcome))
    else {
        return;
    };
    let replies = (
        kv::Answer::decode(&result).ok(),
        call::Reply::decode(&result).ok().filter(|_| Call::is_in(operations)),
        applications::Answer::decode(&result),
        governance::Reply::decode(&result),
        extended::Reply::decode(&result),
    );
    note(|| &replies);
    if matches!(
        replies,
        (Some(kv::Answer::Refused(_)), ..)
            | (_, Some(Err(_)), ..)
            | (_, _, Some(applications::Answer { reply: Err(_), .. }), ..)
            | (.., Some(governance::Reply::Denied(_)), _)
            | (.., Some(extended::Reply::Denied(_)))
    ) {
        return;
    }
    match tagged::split(&result).and(tagged::split(operations)) {
        None => note(|| decode::<kv::Transaction>(operations)),
        Some((tagged::CALL, _)) => note(|| Call::decode(operations).ok()),
        Some((tagged::APPLICATION, _)) => note(|| applications::Request::decode(operations)),
        Some((tagged::GOVERNANCE, _)) => note(|| governance::Operation::decode(operations)),
        Some((tagged::EXTENDED_GOVERNANCE, _)) => note(|| extended::Operation::decode(operations)),
        // A vote has no variants.
        Some((tagged::LEASES, _)) => {}
        Some((tag, _)) => panic!("the kinds of requests lack the type of tag {tag}"),
    }
}
