//! Proves old headers by their hashes, downwards from a certified state. Any replica may supply them, even an observer.

use conclave_protocol::anchors::Anchor;
use conclave_protocol::frames::browse_wire::{HEADERS_PER_PAGE, Query};
use conclave_protocol::message::BlockHeader;
use conclave_protocol::proven_header::ProvenHeader;
use conclave_protocol::state_proof::ProvenState;
use conclave_protocol::types::Sequence;

/// Consecutive proven headers, which end at an anchor or a checkpoint.
///
/// Memory: the headers down to the lowest one that the caller asks for.
#[derive(Debug)]
pub struct HeaderChain {
    checkpoint: ProvenHeader,
    top: Anchor,
    /// The headers, the highest first.
    proven: Vec<ProvenHeader>,
}

impl HeaderChain {
    /// An empty chain from the state's [nearest anchor](ProvenState::anchor_above), or else from its checkpoint.
    #[must_use]
    pub fn above(height: Sequence, state: &ProvenState) -> Self {
        let checkpoint = state.header().clone();
        let anchor = state.anchor_above(height).map(|(_, anchor)| anchor);
        let top = anchor.unwrap_or_else(|| Anchor::of(checkpoint.header()));
        Self { checkpoint, top, proven: Vec::new() }
    }

    /// The height at which it ends.
    #[must_use]
    pub fn top(&self) -> Sequence {
        self.top.height
    }

    /// The query for the next headers on the way down to this height; `None` once they are all proven.
    #[must_use]
    pub fn query(&self, lowest: Sequence) -> Option<Query> {
        let highest = self.top.height.minus(self.proven.len() as u64);
        let missing = highest.0.checked_sub(lowest.0.max(1))? + 1;
        Some(Query::Headers { highest, limit: missing.min(HEADERS_PER_PAGE.into()) as u32 })
    }

    /// Takes the next header downwards, and returns whether it is the true one.
    pub fn push(&mut self, header: &BlockHeader) -> bool {
        let proven = match self.proven.last() {
            Some(child) => child.ancestor(std::slice::from_ref(header)).ok(),
            None => self.checkpoint.anchored(header, self.top.hash),
        };
        proven.map(|it| self.proven.push(it)).is_some()
    }

    /// Takes over the headers of another chain, if that ends just below the lowest header of this one.
    pub fn append(&mut self, lower: Self) {
        let mut lower = lower.proven.into_iter();
        if lower.next().is_some_and(|top| self.push(top.header())) {
            self.proven.extend(lower);
        }
    }

    /// The header at this height, if the chain has reached it.
    #[must_use]
    pub fn get(&self, height: Sequence) -> Option<&ProvenHeader> {
        self.proven.get(usize::try_from(self.top.height.0.checked_sub(height.0)?).ok()?)
    }

    /// Its headers above this height, the lowest first.
    #[must_use]
    pub fn headers_above(&self, height: Sequence) -> Vec<BlockHeader> {
        let headers = self.proven.iter().rev().map(ProvenHeader::header);
        headers.filter(|header| header.height > height).cloned().collect()
    }
}
