//! Bounds on the work of calls and transactions. A call of a few bytes can name every key, so it is charged for the
//! rows that it examines, and refused once they exceed its budget. All replicas count alike, so a refusal is part of the
//! ledger.
//!
//! From cluster version 3 on a transaction is charged too. Its request and its answer bound the number of its rows, so
//! it pays only for their bytes.

use conclave_protocol::kv::call::CallError;
use conclave_protocol::kv::limits::{ANSWER_BYTES_MAX, EXAMINED_IN_FULL_BLOCK};
use conclave_protocol::outcome::Refusal;
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;

/// What [`Refusal::TooLarge`] names if a transaction examines more than any may.
const EXAMINED: &str = "data that the transaction examines";

/// The most that one call examines.
const CALL_MAX: StoreWork = StoreWork { rows: 65_536, bytes: 64 << 20 };

/// The most that the calls of one block examine beyond what is free.
const BLOCK_MAX: StoreWork = StoreWork { rows: 4 * CALL_MAX.rows, bytes: 4 * CALL_MAX.bytes };

/// The part of each call that its block is not charged for, so that a few scans cannot starve the small calls.
const FREE: StoreWork = StoreWork { rows: 64, bytes: 64 << 10 };

/// The most that a call examines beyond what is free if it is not ordered. Blocks wait for such a read.
const READ_MAX: StoreWork = StoreWork { rows: 1_024, bytes: ANSWER_BYTES_MAX };

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct StoreWork {
    rows: usize,
    bytes: usize,
}

/// The work that is left for the calls of a block.
#[derive(Debug)]
pub(crate) struct BlockBudget {
    left: StoreWork,
}

/// The budgets of a block by organization, so that no client can starve those of the others.
#[derive(Debug, Default)]
pub(crate) struct BlockBudgets(BTreeMap<String, BlockBudget>);

/// The budget of one call.
#[derive(Debug)]
pub struct Budget {
    examined: StoreWork,
    /// The block's budget when the call began.
    block: StoreWork,
    answered_bytes: usize,
    /// The bytes that the block's answers could still take when the call began.
    block_answer_bytes: usize,
}

impl StoreWork {
    fn minus(self, other: Self) -> Self {
        Self {
            rows: self.rows.saturating_sub(other.rows),
            bytes: self.bytes.saturating_sub(other.bytes),
        }
    }

    fn exceeds(self, limit: Self) -> bool {
        self.rows > limit.rows || self.bytes > limit.bytes
    }
}

impl Default for BlockBudget {
    fn default() -> Self {
        Self { left: BLOCK_MAX }
    }
}

impl BlockBudget {
    /// The budget for one read that is not ordered.
    #[must_use]
    pub(crate) fn of_a_read() -> Self {
        Self { left: READ_MAX }
    }

    /// The budget of the next call, when the block's answers may still take so many bytes.
    #[must_use]
    pub(crate) fn begin(&self, answer_bytes_max: usize) -> Budget {
        Budget {
            examined: StoreWork::default(),
            block: self.left,
            answered_bytes: 0,
            block_answer_bytes: answer_bytes_max,
        }
    }

    /// Charges the block for a call, whether it was refused or not.
    pub(crate) fn end(&mut self, call: &Budget) {
        self.left = self.left.minus(call.examined.minus(FREE));
    }
}

impl BlockBudgets {
    /// The budget that is left for this organization.
    pub(crate) fn of(&mut self, organization: &str) -> &mut BlockBudget {
        if !self.0.contains_key(organization) {
            self.0.insert(organization.to_owned(), BlockBudget::default());
        }
        self.0.get_mut(organization).expect("the budget was just made")
    }
}

impl Budget {
    /// Counts one row that has so many bytes with its key. A look-up that finds none counts as a row of 0 bytes.
    ///
    /// # Errors
    /// [`CallError::TooMuchWork`] or [`CallError::BlockFull`].
    pub fn examine(&mut self, bytes: usize) -> Result<(), CallError> {
        self.examined.rows += 1;
        self.examine_bytes(bytes)
    }

    /// Counts bytes that a transaction examines.
    pub(crate) fn examine_in_transaction(&mut self, bytes: usize) -> Result<(), Refusal> {
        self.examine_bytes(bytes).map_err(|error| {
            let (what, limit) = if error == CallError::BlockFull {
                (EXAMINED_IN_FULL_BLOCK, FREE.bytes + self.block.bytes)
            } else {
                (EXAMINED, CALL_MAX.bytes)
            };
            let (bytes, limit) = (self.examined.bytes as u64, limit as u64);
            Refusal::TooLarge { what: what.to_owned(), bytes, limit }
        })
    }

    /// Whether so many more bytes can be examined without a refusal.
    pub(crate) fn suffices_for(&self, bytes: usize) -> bool {
        self.examined.bytes.saturating_add(bytes) <= CALL_MAX.bytes.min(self.block.bytes)
    }

    /// Counts the bytes of a row that was counted before it was read.
    pub(crate) fn examine_bytes(&mut self, bytes: usize) -> Result<(), CallError> {
        self.examined.bytes = self.examined.bytes.saturating_add(bytes);
        if self.examined.exceeds(CALL_MAX) {
            Err(CallError::TooMuchWork)
        } else if self.examined.minus(FREE).exceeds(self.block) {
            Err(CallError::BlockFull)
        } else {
            Ok(())
        }
    }

    /// Counts bytes that go into the call's result.
    ///
    /// # Errors
    /// [`Refusal::TooLarge`] or [`CallError::BlockFull`]; the bytes are not counted then.
    pub fn answer(&mut self, bytes: usize) -> Result<(), CallError> {
        let total = self.answered_bytes.saturating_add(bytes);
        if total > ANSWER_BYTES_MAX {
            let (bytes, limit) = (total as u64, ANSWER_BYTES_MAX as u64);
            return Err(Refusal::TooLarge { what: "answer".to_owned(), bytes, limit }.into());
        }
        if total > self.block_answer_bytes {
            return Err(CallError::BlockFull);
        }
        self.answered_bytes = total;
        Ok(())
    }
}

/// The bytes of a length in the encoding.
const LENGTH_BYTES: usize = 8;

/// Copies a key or value into a result, if the budget allows it.
pub(crate) fn charged(bytes: &[u8], budget: &mut Budget) -> Result<ByteBuf, CallError> {
    budget.answer(LENGTH_BYTES + bytes.len())?;
    Ok(ByteBuf::from(bytes))
}
