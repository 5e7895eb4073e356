//! The limits on the store's requests and answers, and the refusals that name them.

use super::transaction::Answer;
use crate::outcome::Refusal;

/// The most bytes that one Range returns: keys, values and their envelope. The first entry is returned whatever its
/// size, so that every page makes progress.
pub const RANGE_BYTES_MAX: usize = 1 << 20;

/// The most bytes that one transaction may read into its answer. Below the largest frame with room to spare.
pub const ANSWER_BYTES_MAX: usize = 4 << 20;

/// Compares and operations in one transaction, both branches together.
pub const OPERATIONS_MAX: usize = 16_384;

/// Refuses bytes that are longer than the limit.
pub fn sized(what: &str, bytes: &[u8], limit: u32) -> Result<(), Refusal> {
    too_large(what, bytes.len(), limit as usize)
}

/// Refuses a size above the limit.
pub fn too_large(what: &str, bytes: usize, limit: usize) -> Result<(), Refusal> {
    if bytes <= limit {
        return Ok(());
    }
    Err(Refusal::TooLarge { what: what.to_owned(), bytes: bytes as u64, limit: limit as u64 })
}

/// The most bytes that the reads of one block may add to its answers; a transaction that reads more is refused. Answers
/// are held in memory and stored.
pub const BLOCK_ANSWER_BYTES_MAX: usize = 64 << 20;

/// What [`Refusal::TooLarge`] names if earlier requests have used up the budget of the block. The same transaction may
/// succeed in a later one.
pub const EXAMINED_IN_FULL_BLOCK: &str = "data that the transaction examines in a full block";

/// Whether this answer refuses a transaction because earlier requests have used up the budget of its block.
#[must_use]
pub fn is_refused_by_full_block(answer: &[u8]) -> bool {
    // Decoding a long answer would copy it, and such a refusal has its text and little else.
    answer.len() < 2 * EXAMINED_IN_FULL_BLOCK.len()
        && matches!(
            Answer::decode(answer),
            Ok(Answer::Refused(Refusal::TooLarge { what, .. })) if what == EXAMINED_IN_FULL_BLOCK
        )
}

/// The most leases that one call renews.
pub const RENEWALS_MAX: usize = 4_096;
