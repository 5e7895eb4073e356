//! Writes the [anchors](conclave_protocol::anchors) of new blocks, and of the old ones that an owner submits.

use super::Executor;
use crate::rows::parse;
use crate::state_machine::{StateMachine, StateView};
use crate::storage::Storage;
use conclave_crypto::mistake;
use conclave_protocol::anchors::{self, Anchor, INTERVAL, LOWEST_KEY, SUBMITTED_MAX};
use conclave_protocol::governance::{Denial, Reply};
use conclave_protocol::message::BlockHeader;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::wire;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// The anchor of the last executed block, if this cluster keeps anchors.
    pub(super) fn anchor_of_tip(&self) -> Option<Anchor> {
        (self.rules().has_anchors && self.reader.faults().replicas_may_lie())
            .then_some(Anchor { height: self.tip.height, hash: self.tip.header })
    }
}

/// Anchors consecutive headers, the lowest first, of which the last is that of the lowest anchor.
pub(super) fn extend(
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
    anchors.iter().for_each(|anchor| store_if_due(view, anchor));
    store_as_lowest(view, &anchors[0]);
    Ok(Reply::Done)
}

/// Stores an anchor if its height is a multiple of [`INTERVAL`].
pub(super) fn store_if_due(view: &mut dyn StateView, anchor: &Anchor) {
    if anchor.height.0 > 0 && anchor.height.0.is_multiple_of(INTERVAL) {
        view.set(Table::Coordination, anchors::key(anchor.height), Some(wire::encode(anchor)));
    }
}

pub(super) fn store_as_lowest(view: &mut dyn StateView, anchor: &Anchor) {
    view.set(Table::Coordination, LOWEST_KEY.to_vec(), Some(wire::encode(anchor)));
}
