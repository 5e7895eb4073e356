//! Putting missing parts into a request.

use super::message::{ROWS_MAX, RowWant, TransferMessage, TransferRequest, WANTS_MAX};
use super::task::MissingPart;
use crate::staging::row_list::KEYS_BYTES_MAX;
use conclave_protocol::types::Sequence;
use serde_bytes::ByteBuf;

/// The subtrees of one request have at most this many rows together, unless there is only one. With short keys their
/// nodes fill half a reply.
const SUBTREE_ROWS_MAX: u64 = 4096;

/// Takes parts from the end of a queue that is not empty, and returns them with the request for them.
pub(super) fn next_request(
    queue: &mut Vec<MissingPart>,
    id: u64,
    height: Sequence,
) -> (Vec<MissingPart>, TransferMessage) {
    if let Some(request) = rows(queue, id, height).or_else(|| subtrees(queue, id, height)) {
        return request;
    }
    // A whole subtree waits for a request of its own, which brings more than its top.
    let is_plain = |part: &mut MissingPart| part.subtree_rows().is_none();
    let parts = Vec::from_iter(queue.extract_if(queue.len().saturating_sub(WANTS_MAX).., is_plain));
    let wants = parts.iter().map(MissingPart::want).collect();
    (parts, TransferMessage::Request(TransferRequest { id, height, wants }))
}

fn rows(
    queue: &mut Vec<MissingPart>,
    id: u64,
    height: Sequence,
) -> Option<(Vec<MissingPart>, TransferMessage)> {
    let table = queue.last()?.row()?.table;
    let (mut rows, mut bytes) = (Vec::new(), 0);
    while rows.len() < ROWS_MAX
        && bytes < KEYS_BYTES_MAX
        && let Some(MissingPart::Row(row)) =
            queue.pop_if(|part| part.row().is_some_and(|row| row.table == table))
    {
        bytes += row.key.len();
        rows.push(row);
    }
    // Rows that are asked for again are out of order.
    rows.sort_by(|one, other| one.key.cmp(&other.key));
    let wants =
        rows.iter().map(|row| RowWant { key: ByteBuf::from(row.key.clone()), leaf: row.digest });
    let message =
        TransferMessage::AskRows { id, height, table: table as u8, rows: wants.collect() };
    Some((rows.into_iter().map(MissingPart::Row).collect(), message))
}

fn subtrees(
    queue: &mut Vec<MissingPart>,
    id: u64,
    height: Sequence,
) -> Option<(Vec<MissingPart>, TransferMessage)> {
    let (mut parts, mut rows) = (Vec::new(), 0u64);
    while parts.len() < WANTS_MAX
        && let Some(more) = queue.last().and_then(MissingPart::subtree_rows)
        && (parts.is_empty() || rows.saturating_add(more) <= SUBTREE_ROWS_MAX)
    {
        rows += more;
        parts.extend(queue.pop());
    }
    let positions = parts.iter().map(|part| part.want().position).collect();
    (!parts.is_empty()).then_some((parts, TransferMessage::AskSubtrees { id, height, positions }))
}
