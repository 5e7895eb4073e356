//! Anchors: hashes of earlier headers in the replicated state, from cluster version 3 on.
//!
//! Replicas cannot attest a block that they have pruned, or that is older than their keys. But each checkpoint certifies
//! the anchors again, and an anchor proves the headers below it by their hashes. So a block can be proven for as long as
//! anybody holds it. Where replicas do not lie nothing is proven, and there are no anchors.
//!
//! | key in [`Table::Coordination`] | [`Anchor`], wire encoding |
//! |---|---|
//! | `a` | the lowest one: the parent of the switch, until an owner submits older headers |
//! | `a`, height (8, big endian) | that of each multiple of [`INTERVAL`] from the lowest one on |

use crate::common::message::BlockHeader;
use crate::common::types::Sequence;
use crate::common::wire;
use crate::execution::governance::{Denial, Reply};
use crate::execution::ledger::parse;
use crate::execution::state_machine::StateView;
use crate::execution::storage::{StorageError, Table};
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, simulation};
use serde::{Deserialize, Serialize};

/// The distance between two anchors, in blocks. A simulated ledger is short, and still needs several.
pub const INTERVAL: u64 = if simulation::ENABLED { 8 } else { 256 };

/// The most headers that one operation submits.
pub const SUBMITTED_MAX: usize = 8192;

pub(crate) const LOWEST_KEY: &[u8] = b"a";

/// The hash of the header at one height.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Anchor {
    /// The height.
    pub height: Sequence,
    /// The header's hash; the cluster id at height 0.
    pub hash: Digest,
}

impl Anchor {
    /// The anchor that would prove this header.
    #[must_use]
    pub fn of(header: &BlockHeader) -> Self {
        Self { height: header.height, hash: header.hash() }
    }

    /// Stores it if its height is a multiple of [`INTERVAL`].
    pub(crate) fn store_if_due(self, view: &mut dyn StateView) {
        if self.height.0 > 0 && self.height.0.is_multiple_of(INTERVAL) {
            view.set(Table::Coordination, key(self.height), Some(wire::encode(&self)));
        }
    }

    pub(crate) fn store_as_lowest(self, view: &mut dyn StateView) {
        view.set(Table::Coordination, LOWEST_KEY.to_vec(), Some(wire::encode(&self)));
    }
}

/// Anchors consecutive headers, the lowest first, of which the last is that of the lowest anchor.
pub(crate) fn extend(
    view: &mut dyn StateView,
    headers: &[BlockHeader],
) -> Result<Reply, StorageError> {
    if !(2..=SUBMITTED_MAX).contains(&headers.len()) {
        return Ok(Reply::Denied(Denial::Malformed));
    }
    let row = view.get(Table::Coordination, LOWEST_KEY)?;
    let lowest = row.map(|row| parse(Table::Coordination, LOWEST_KEY, &row)).transpose()?;
    let anchors: Vec<Anchor> = headers.iter().map(Anchor::of).collect();
    let is_chain = anchors.iter().zip(&headers[1..]).all(|(it, child)| it.hash == child.parent);
    let is_anchored = is_chain && anchors.last() == lowest.as_ref();
    if !is_anchored && !mistake!("invented-past-anchored") {
        return Ok(Reply::Denied(Denial::Unanchored));
    }
    anchors.iter().for_each(|anchor| anchor.store_if_due(view));
    anchors[0].store_as_lowest(view);
    Ok(Reply::Done)
}

pub(crate) fn key(height: Sequence) -> Vec<u8> {
    [LOWEST_KEY, &height.0.to_be_bytes()].concat()
}
