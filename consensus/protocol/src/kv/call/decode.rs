//! Decodes calls and replies. A derived decoder would follow nested transactions until the stack overflows, so the types
//! that nest are decoded here, with bounds on their depth and on the number of their parts.

use super::implied::Implied;
use super::{Call, CallError, NESTING_MAX, Op, OpResult, Put, Reply, Response, Txn, TxnResult};
use crate::kv::limits::OPERATIONS_MAX;
use crate::kv::transaction::Answer;
use crate::outcome::Refusal;
use crate::tagged;
use crate::wire::{self, FRAME_BYTES_MAX, WireError};
use serde::de::DeserializeOwned;

impl Call {
    /// Whether these operations have the tag of a call.
    #[must_use]
    pub fn is_in(operations: &[u8]) -> bool {
        tagged::body(tagged::CALL, operations).is_some()
    }

    /// Decodes the operations of a request.
    ///
    /// # Errors
    /// [`Refusal::Malformed`] unless they are a call with at most [`OPERATIONS_MAX`] compares and operations in at most
    /// [`NESTING_MAX`] levels.
    pub fn decode(operations: &[u8]) -> Result<Self, CallError> {
        Self::decode_with_offsets(operations).map(|(call, _)| call)
    }

    /// As [`Self::decode`], and returns for each put, in the order of the encoding, the offset of its value.
    pub fn decode_with_offsets(operations: &[u8]) -> Result<(Self, Vec<usize>), CallError> {
        let decoded = tagged::body(tagged::CALL, operations).and_then(|body| {
            let mut decoder = Decoder::new(body, operations.len());
            let call = decoder.call().and_then(|call| decoder.end(call)).ok()?;
            Some((call, decoder.offsets))
        });
        // The refusal is replicated, and the decoder's own message may differ between releases.
        decoded.ok_or_else(|| {
            CallError::Refused(Refusal::Malformed(format!(
                "expected a call with at most {OPERATIONS_MAX} compares and operations in at most {NESTING_MAX} levels"
            )))
        })
    }
}

impl Reply {
    /// Decodes the result of a call.
    ///
    /// # Errors
    /// [`WireError`] when the bytes are no such result.
    pub fn decode(result: &[u8]) -> Result<Result<Self, CallError>, WireError> {
        if let Some(split) = Implied::split(result) {
            let (_, body) = split?;
            let mut decoder = Decoder::new(body, result.len());
            let reply = decoder.reply()?;
            return decoder.end(reply);
        }
        // A cluster that does not know calls takes one for a malformed transaction.
        match Answer::decode(result)? {
            Answer::Refused(Refusal::Malformed(_)) => Ok(Err(CallError::NotSwitched)),
            Answer::Refused(refusal) => Ok(Err(refusal.into())),
            Answer::Done { .. } => Err(malformed("the result of a transaction")),
        }
    }
}

struct Decoder<'a> {
    rest: &'a [u8],
    /// The length of all bytes, from whose beginning offsets count.
    length: usize,
    offsets: Vec<usize>,
    depth: usize,
    /// The compares, operations and results so far.
    parts: usize,
}

impl<'a> Decoder<'a> {
    fn new(rest: &'a [u8], length: usize) -> Self {
        Self { rest, length, offsets: Vec::new(), depth: 0, parts: 0 }
    }

    fn call(&mut self) -> Result<Call, WireError> {
        Ok(match self.variant(4)? {
            0 => Call::Barrier,
            1 => Call::Op(self.op()?),
            2 => Call::Compact(self.value()?),
            _ => Call::Lease(self.value()?),
        })
    }

    fn op(&mut self) -> Result<Op, WireError> {
        Ok(match self.variant(4)? {
            0 => Op::Range(self.value()?),
            1 => Op::Put(self.put()?),
            2 => Op::Delete(self.value()?),
            _ => Op::Txn(Txn {
                compares: self.list(Self::value)?,
                then: self.list(Self::op)?,
                otherwise: self.list(Self::op)?,
            }),
        })
    }

    fn put(&mut self) -> Result<Put, WireError> {
        let start = self.length - self.rest.len();
        let put: Put = self.value()?;
        // The key with its length, the byte of the option, and the value's length come first.
        self.offsets.push(start + 8 + put.key.len() + 1 + 8);
        Ok(put)
    }

    fn reply(&mut self) -> Result<Result<Reply, CallError>, WireError> {
        if self.variant(2)? == 1 {
            return self.value().map(Err);
        }
        let revision = self.value()?;
        let response = match self.variant(4)? {
            0 => Response::Barrier { compacted: self.value()? },
            1 => Response::Op(self.op_result()?),
            2 => Response::Compacted,
            _ => Response::Lease(self.value()?),
        };
        Ok(Ok(Reply { revision, response }))
    }

    fn op_result(&mut self) -> Result<OpResult, WireError> {
        Ok(match self.variant(4)? {
            0 => OpResult::Range(self.value()?),
            1 => OpResult::Put(self.value()?),
            2 => OpResult::Delete(self.value()?),
            _ => OpResult::Txn(TxnResult {
                succeeded: self.value()?,
                results: self.list(Self::op_result)?,
            }),
        })
    }

    /// Decodes one of the lists of a transaction or of its result.
    fn list<T>(
        &mut self,
        part: fn(&mut Self) -> Result<T, WireError>,
    ) -> Result<Vec<T>, WireError> {
        let length = usize::try_from(self.value::<u64>()?).unwrap_or(usize::MAX);
        self.parts = self.parts.saturating_add(length);
        if self.parts > OPERATIONS_MAX || self.depth == NESTING_MAX {
            return Err(malformed("too many operations or levels"));
        }
        self.depth += 1;
        let list = (0..length).map(|_| part(self)).collect();
        self.depth -= 1;
        list
    }

    /// The index of one of so many variants.
    fn variant(&mut self, count: u32) -> Result<u32, WireError> {
        let index: u32 = self.value()?;
        if index < count { Ok(index) } else { Err(malformed("an unknown variant")) }
    }

    fn value<T: DeserializeOwned>(&mut self) -> Result<T, WireError> {
        let (value, rest) = wire::decode_first(self.rest, FRAME_BYTES_MAX)?;
        self.rest = rest;
        Ok(value)
    }

    fn end<T>(&self, value: T) -> Result<T, WireError> {
        if self.rest.is_empty() { Ok(value) } else { Err(WireError::Trailing(self.rest.len())) }
    }
}

fn malformed(found: &str) -> WireError {
    WireError::Malformed(found.to_owned())
}
