//! Compares the headers in a receipt with those in a pin, which is another receipt that the verifier trusts.

use super::ReceiptError;
use crate::epoch_chain::EpochLink;
use crate::membership::Genesis;
use crate::message::{BlockHeader, Checkpoint};
use conclave_crypto::{Digest, mistake};

/// All that a verified receipt says about the chain of blocks.
pub(super) struct Excerpt<'a> {
    /// The header that members have signed.
    signed: &'a BlockHeader,
    /// Every change of members below it.
    epochs: &'a [EpochLink],
    /// All headers, in the order of their heights.
    headers: Vec<&'a BlockHeader>,
    checkpoints: Vec<&'a Checkpoint>,
}

impl<'a> Excerpt<'a> {
    pub(super) fn new(signed: &'a BlockHeader, epochs: &'a [EpochLink]) -> Self {
        let headers = epochs.iter().map(|link| &link.header).chain([signed]).collect();
        let checkpoints = epochs.iter().map(|link| &link.certificate.checkpoint).collect();
        Self { signed, epochs, headers, checkpoints }
    }

    /// The same with a state root and further headers.
    pub(super) fn with(
        mut self,
        checkpoint: &'a Checkpoint,
        headers: impl IntoIterator<Item = &'a BlockHeader>,
    ) -> Self {
        self.checkpoints.push(checkpoint);
        self.headers.extend(headers);
        self.headers.sort_by_key(|header| header.height);
        self
    }

    /// Checks that this and a pin can both be true.
    pub(super) fn check_pin(
        &self,
        genesis: &Genesis,
        pin: &Excerpt<'_>,
    ) -> Result<(), ReceiptError> {
        pin.headers.iter().try_for_each(|header| self.check_header(genesis, header))?;
        let has_its_root = |own: &&Checkpoint| {
            pin.checkpoints.iter().all(|it| it.height != own.height || it == own)
        };
        let agrees = self.headers.iter().all(|own| pin.agrees_with(genesis, own))
            && self.checkpoints.iter().all(has_its_root);
        if agrees { Ok(()) } else { Err(self.contradicts(pin.signed)) }
    }

    /// Checks that this and a pinned header can both be true.
    pub(super) fn check_header(
        &self,
        genesis: &Genesis,
        pin: &BlockHeader,
    ) -> Result<(), ReceiptError> {
        if self.agrees_with(genesis, pin) { Ok(()) } else { Err(self.contradicts(pin)) }
    }

    /// Whether a file that lists these changes of members knows those of all blocks here.
    pub(super) fn has_members_of(&self, genesis: &Genesis, epochs: &[EpochLink]) -> bool {
        self.headers.iter().all(|it| it.membership == membership_after(genesis, epochs, it))
    }

    /// The last block of the members that signed, if it is among these changes.
    pub(super) fn signers_replaced_in<'b>(
        &self,
        changes: &'b [EpochLink],
    ) -> Option<&'b BlockHeader> {
        changes.iter().map(|link| &link.header).find(|end| end.epoch >= self.signed.epoch)
    }

    /// A receipt lists every change of members below its signed header, so it tells the members of each lower height,
    /// and a header of that height must name the same. Its own headers fit each other, so the nearest ones decide.
    pub(super) fn agrees_with(&self, genesis: &Genesis, other: &BlockHeader) -> bool {
        let members = membership_after(genesis, self.epochs, other);
        let has_its_changes =
            other.membership == members || mistake!("receipt-skips-pinned-changes");
        let above = self.headers.partition_point(|header| header.height < other.height);
        let mut nearest = self.headers[above.saturating_sub(1)..].iter().take(3);
        (other.height >= self.signed.height || has_its_changes)
            && nearest.all(|header| can_share_a_chain(header, other))
    }

    fn contradicts(&self, pin: &BlockHeader) -> ReceiptError {
        let BlockHeader { height, epoch, .. } = *self.signed;
        ReceiptError::Pin { height, epoch, pinned: pin.height }
    }
}

/// The digest of the members after a block, by these changes.
pub(super) fn membership_after(
    genesis: &Genesis,
    epochs: &[EpochLink],
    block: &BlockHeader,
) -> Digest {
    let last_change = epochs.iter().rfind(|link| link.header.height <= block.height);
    last_change.map_or_else(|| genesis.membership.digest(), |link| link.header.membership)
}

/// Whether two headers can be in one chain: it has one block at each height, its epochs and its time never go back,
/// and its members change only at the end of an epoch.
pub(super) fn can_share_a_chain(one: &BlockHeader, other: &BlockHeader) -> bool {
    if one.height == other.height {
        return one == other;
    }
    let (lower, higher) = if one.height < other.height { (one, other) } else { (other, one) };
    lower.cluster == higher.cluster
        && lower.next_epoch <= higher.epoch
        && (lower.timestamp <= higher.timestamp || mistake!("pin-ignores-time"))
        && (lower.next_epoch != higher.next_epoch || lower.membership == higher.membership)
        && (lower.height.next() != higher.height || lower.hash() == higher.parent)
}
