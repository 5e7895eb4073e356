//! The changes of a call that its request does not spell out.
//!
//! Histories and audits read a block without the state, and must still tell which keys it changed. So the result of a
//! call begins with the keys that it removed and the values that its puts kept.

use super::{CallError, Reply};
use crate::tagged;
use crate::wire::{self, WireError};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;

/// The first part of a call's result.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Implied {
    /// The keys that were removed, in that order. A vote lists them only as far as its result has capacity.
    pub removed: Vec<ByteBuf>,
    /// The value of each put that ran and named none, in order. From cluster version 3 on, the stamp of a claim on a
    /// lock may follow them (`stamp.rs`).
    pub kept: Vec<ByteBuf>,
}

impl Implied {
    /// The bytes of a result that begins with these changes.
    #[must_use]
    pub fn result(&self, result: &Result<Reply, CallError>) -> Vec<u8> {
        tagged::join(tagged::CALL, &wire::encode(&(self, result)))
    }

    /// The changes with which a result begins; `None` if it is not the result of a call.
    #[must_use]
    pub fn of(result: &[u8]) -> Option<Self> {
        Some(Self::split(result)?.ok()?.0)
    }

    /// The first part of a call's result, and the bytes after it; `None` for any other result.
    pub(super) fn split(result: &[u8]) -> Option<Result<(Self, &[u8]), WireError>> {
        tagged::body(tagged::CALL, result).map(|it| wire::decode_first(it, wire::FRAME_BYTES_MAX))
    }
}
