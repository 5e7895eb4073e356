//! Several reads in one [`Question`], and their results with the epoch in which they were read.
//!
//! A batch waits for its height like a single read. Its
//! reads are numbered from the question's token on. A replica may reply in several parts, each at its own height and
//! with the number of its first read as the token.
//!
//! | field                    | bytes                                                                       |
//! |--------------------------|-----------------------------------------------------------------------------|
//! | [`Question::operations`] | the nine bytes of the tag [`READS`], and a [`ReadBatch`] in canonical encoding |
//! | [`State::answer`](crate::outcome::State::answer)        | [`Results`] in canonical encoding                                           |

use super::read_wire::{Consistency, Question};
use crate::tagged::{self, READS};
use crate::types::Epoch;
use crate::wire::{self, FRAME_BYTES_MAX};
use conclave_crypto::digest::{Digest, digest};
use serde::{Deserialize, Serialize};
use serde_bytes::Bytes;

/// The most reads that a replica accepts in one batch.
const READS_MAX: usize = 256;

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
