//! Recognizes a transaction that was refused because of the requests before it in its block.
//!
//! The results of a block share [`BLOCK_ANSWER_BYTES_MAX`]. Once large reads have used that up, every further read in
//! the block is refused as too large. The same holds for the rows that an organization's requests
//! examine. A refused transaction has no effect, so it is safe to submit it again.

use conclave_client_core::client_session::Completion;
use conclave_protocol::kv::Answer;
use conclave_protocol::kv::limits::{
    ANSWER_BYTES_MAX, BLOCK_ANSWER_BYTES_MAX, is_refused_by_full_block,
};
use conclave_protocol::outcome::{Outcome, Refusal};

/// How often a transaction is submitted at most. A refusal does not say whose reads used up the capacity, so one that
/// reads too much by itself may be repeated too.
pub(crate) const ATTEMPTS_MAX: usize = 16;

/// Fewer transactions than this leave the next one its whole share of a block, even with the overhead of their encoding.
const CROWD_MIN: usize = BLOCK_ANSWER_BYTES_MAX / ANSWER_BYTES_MAX - 2;

/// Such a refusal has a shorter encoding than this, so longer results need not be decoded.
const REFUSAL_BYTES_MAX: usize = 256;

/// Whether this transaction may succeed in another block.
pub(crate) fn may_be_crowded_out(completion: &Completion) -> bool {
    let Outcome::Executed(result) = &completion.outcome else { return false };
    if is_refused_by_full_block(result) {
        return true;
    }
    completion.proof.path.index as usize >= CROWD_MIN
        && result.len() <= REFUSAL_BYTES_MAX
        && matches!(
            Answer::decode(result),
            Ok(Answer::Refused(Refusal::TooLarge { what, .. })) if what == "answer"
        )
}
