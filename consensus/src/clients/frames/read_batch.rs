//! Several reads in one [`Question`], and their results with the epoch in which they were read.
//!
//! A batch waits for its height like a single read. Its
//! reads are numbered from the question's token on. A replica may reply in several parts, each at its own height and
//! with the number of its first read as the token.
//!
//! | field                    | bytes                                                                       |
//! |--------------------------|-----------------------------------------------------------------------------|
//! | [`Question::operations`] | the nine bytes of the tag [`READS`], and a [`ReadBatch`] in canonical encoding |
//! | [`State::answer`]        | [`Results`] in canonical encoding                                           |

use crate::clients::frames::read_wire::{Consistency, Question};
use crate::common::outcome::{Found, State};
use crate::common::tagged::{self, READS};
use crate::common::types::{ClientId, Epoch};
use crate::common::wire::{self, FRAME_BYTES_MAX};
use crate::execution::executor::Executor;
use crate::execution::state_machine::StateMachine;
use crate::execution::storage::{Storage, StorageError};
use conclave_crypto::digest::{Digest, digest};
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

/// The most reads that a replica accepts in one batch.
const READS_MAX: usize = 256;

/// A part ends once its results have this many bytes, so that it fits into a frame and blocks do not wait long for it.
const PART_BYTES: usize = 256 << 10;

/// A part also ends once its queries of applications have used this much fuel, about a millisecond.
const PART_FUEL: u64 = 1_000_000;

/// The reads of one question.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ReadBatch<'a> {
    /// Whether the client wants only the digests of the results.
    pub digests: bool,
    /// Transactions that change nothing, in the state machine's encoding.
    #[serde(borrow)]
    pub transactions: Vec<&'a Bytes>,
}

/// The results of consecutive reads of a batch, all from one state.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Results {
    /// The epoch that decides the block after that state.
    pub epoch: Epoch,
    /// The digest by which the headers of that epoch name its voters.
    pub members: Digest,
    /// One result for each read.
    pub results: Vec<ReadResult>,
}

/// The result of one read.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReadResult {
    /// The state machine's result, in its encoding.
    Whole(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The [digest](Self::digest) of that result.
    Digest(Digest),
}

/// The reply to the first reads of a batch.
#[derive(Debug)]
pub struct Part {
    /// The reply. One read that cannot run refuses the whole batch.
    pub found: Found,
    /// The number of reads that it answers.
    pub reads: usize,
    /// The bytes of the results that were read, even if the reply has only their digests.
    pub bytes: usize,
    /// The fuel that queries of applications used.
    pub fuel: u64,
    /// If reads are left: the question that this part answers, and the question for the rest.
    pub split: Option<(Question, Question)>,
}

impl<'a> ReadBatch<'a> {
    /// Whether a question holds a batch.
    #[must_use]
    pub fn is_in(question: &Question) -> bool {
        tagged::body(READS, &question.operations).is_some()
    }

    /// The batch in a question's operations; `None` if there is none, or if it has too many reads.
    #[must_use]
    pub fn decode(operations: &'a [u8]) -> Option<Self> {
        let batch = wire::decode_borrowed(tagged::body(READS, operations)?, FRAME_BYTES_MAX).ok();
        batch.filter(|batch: &Self| batch.transactions.len() <= READS_MAX)
    }

    /// The linearizable question for these reads, the first of which has the number `token`.
    #[must_use]
    pub fn question(&self, token: u64) -> Question {
        let operations = tagged::join(READS, &wire::encode(self));
        Question { token, consistency: Consistency::Linearizable, operations }
    }
}

impl ReadResult {
    /// The digest by which a client compares results.
    #[must_use]
    pub fn digest(&self) -> Digest {
        match self {
            Self::Whole(result) => digest("read-result", &[result]),
            Self::Digest(digest) => *digest,
        }
    }
}

impl Part {
    /// Runs the first reads of a client's batch at the ledger's tip.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn run<S: Storage, M: StateMachine>(
        executor: &Executor<S, M>,
        client: &ClientId,
        question: &Question,
    ) -> Result<Self, StorageError> {
        let refusal = |found, bytes, fuel| Ok(Self { found, reads: 0, bytes, fuel, split: None });
        let Some(mut batch) = ReadBatch::decode(&question.operations) else {
            return refusal(Found::NotReadOnly, 0, 0);
        };
        let (mut results, mut bytes) = (Vec::with_capacity(batch.transactions.len()), 0);
        let mut fuel = 0;
        for transaction in &batch.transactions {
            let result = match executor.read_metered(client, transaction, &mut fuel)? {
                Found::State(state) => state.answer,
                found @ (Found::Elsewhere { .. } | Found::NotReadOnly) => {
                    return refusal(found, bytes, fuel);
                }
            };
            bytes += result.len();
            let whole = ReadResult::Whole(result);
            results.push(if batch.digests { ReadResult::Digest(whole.digest()) } else { whole });
            if bytes >= PART_BYTES || fuel >= PART_FUEL {
                break;
            }
        }
        let reads = results.len();
        let rest = ReadBatch { transactions: batch.transactions.split_off(reads), ..batch };
        let split = (!rest.transactions.is_empty()).then(|| {
            let next = question.token.wrapping_add(reads as u64);
            (batch.question(question.token), rest.question(next))
        });
        let epoch = executor.registry().membership().epoch;
        let members = executor.configuration().members_digest;
        let answer = wire::encode(&Results { epoch, members, results });
        let state = State { height: executor.height(), timestamp: executor.timestamp(), answer };
        Ok(Self { found: Found::State(state), reads, bytes, fuel, split })
    }
}
