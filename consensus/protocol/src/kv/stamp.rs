//! The stamp on the result of a call that could prove a fencing token, from cluster version 3 on.
//!
//! No header names the cluster's version, and whoever presents a receipt can leave out anything that stands beside it.
//! So the result itself tells a fence that the holder's signature is required. The stamp is the height of the block that
//! created the claim's key, which also tells the fence whose attestations prove that creation.
//!
//! It follows the last of the [kept values](Implied::kept). Earlier releases take one of those for each put that names no
//! value, and ignore the rest. No client can add or remove a stamp, since its request fixes the number of such puts.
//!
//! | bytes | content                                                              |
//! |-------|----------------------------------------------------------------------|
//! | 8     | the height, least significant byte first; 0 if the key does not exist |

use super::call::{Implied, Op, OpResult};
use crate::types::Sequence;

/// The height in the stamp of a result, if it has one.
pub(crate) fn read(implied: &Implied, op: &Op, result: &OpResult) -> Option<Sequence> {
    let ran = op.ran(result);
    let keeping = ran.iter().filter(|(op, _)| matches!(op, Op::Put(put) if put.value.is_none()));
    let stamp = implied.kept.get(keeping.count())?;
    // Bytes of another length still count as a stamp, which no block matches.
    Some(Sequence(stamp.as_slice().try_into().map_or(0, u64::from_le_bytes)))
}
