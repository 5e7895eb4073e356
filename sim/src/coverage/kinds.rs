//! The kinds of frames and requests that occur in runs. No property says anything about a kind that never occurs.
//!
//! A kind is a variant of an enum on the wire. The variants come from each enum's `Deserialize`, so a new one is missed at once.

use crate::check::Fact;
use crate::engine::AnyMessage;
use crate::fabric::ToClient;
use crate::structure::{Structure, decode, type_of};
use conclave_consensus::agreement::raft::family::message::Succession;
use conclave_consensus::agreement::{byzantine, pbft, raft, tendermint};
use conclave_consensus::clients::frames::client_wire::{ClientFrame, NodeFrame};
use conclave_consensus::clients::frames::{browse_wire, feed_wire, page_wire, read_wire};
use conclave_consensus::common::message::{Change, RequestBody, SignedRequest};
use conclave_consensus::common::outcome::Found;
use conclave_consensus::execution::kv::call::{Call, LeaseCall, Op};
use conclave_consensus::execution::state_proof::RowName;
use conclave_consensus::execution::{applications, governance, kv};
use conclave_consensus::state_sync::TransferMessage;
use serde::de::{self, DeserializeOwned, Visitor, value};
use serde::{Serialize, forward_to_deserialize_any};
use std::cell::RefCell;
use std::collections::BTreeSet;

/// The path of an enum, and the name of a variant.
pub type Kind = (&'static str, &'static str);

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
        of::<byzantine::message::Shared>,
        of::<raft::message::Message>,
        of::<Succession>,
        of::<TransferMessage>,
        of::<Change>,
        of::<ClientFrame>,
        of::<ToClient>,
        of::<NodeFrame>,
        of::<read_wire::Consistency>,
        of::<Found>,
        of::<page_wire::PageResult>,
        of::<feed_wire::Demand>,
        of::<browse_wire::Query>,
        of::<RowName>,
        of::<RequestBody>,
        of::<kv::Operation>,
        listed!(Call: Barrier, Op, Compact, Lease),
        listed!(Op: Range, Put, Delete, Txn),
        of::<LeaseCall>,
        of::<applications::Kind>,
        of::<governance::Operation>,
        of::<governance::Motion>,
        of::<governance::Notice>,
    ];
    enums.into_iter().flat_map(|variants| variants()).collect()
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
        Fact::ServedPages { reply, .. } => note(|| reply),
        Fact::Executed { executed, .. } => {
            note(|| &executed.batch.change);
            executed.batch.requests.iter().for_each(|request| note_request(request));
        }
        _ => {}
    }
}

fn note_request(request: &SignedRequest) {
    note(|| {
        let operations = request.operations().unwrap_or_default();
        (
            request.request(),
            decode::<kv::Transaction>(operations),
            Call::decode(operations).ok(),
            applications::Request::decode(operations),
            governance::Operation::decode(operations),
        )
    });
}

fn of<T: DeserializeOwned>() -> Vec<Kind> {
    let mut variants: &[&str] = &[];
    let _ = T::deserialize(Variants(&mut variants));
    assert!(!variants.is_empty(), "{} is an enum", type_of::<T>());
    variants.iter().map(|variant| (type_of::<T>(), *variant)).collect()
}

/// A deserializer that only learns the variants of an enum.
struct Variants<'a>(&'a mut &'static [&'static str]);

impl<'de> de::Deserializer<'de> for Variants<'_> {
    type Error = value::Error;

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(de::Error::custom("there is no value"))
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = variants;
        self.deserialize_any(visitor)
    }

    forward_to_deserialize_any! {
        bool i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char str string bytes byte_buf option unit unit_struct
        newtype_struct seq tuple tuple_struct map struct identifier ignored_any
    }
}
