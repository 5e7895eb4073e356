//! Makes the receipt of an archived request.

use crate::reader::Archive;
use crate::segment::{ProvenSegment, top_above};
use conclave_protocol::message::results_tree;
use conclave_protocol::receipt::{AnyReceipt, CertifiedReceipt, Receipt};
use conclave_protocol::types::RequestPosition;

impl Archive {
    /// The receipt of a request of this segment; `None` if it has no such request. It has the headers up to an anchor or a checkpoint.
    #[must_use]
    pub fn receipt(
        &self,
        segment: &ProvenSegment,
        position: RequestPosition,
    ) -> Option<AnyReceipt> {
        let (block, index) = (segment.block(position.height)?, position.index as usize);
        let receipt = Receipt {
            request: block.batch.requests.get(index)?.as_ref().clone(),
            result: block.results.get(index)?.outcome.clone(),
            path: results_tree(&block.results).path(index),
            header: block.header.clone(),
            attestations: Vec::new(),
            epochs: Vec::new(),
        };
        let above = position.height.next()..=top_above(&segment.state, position.height).height;
        let all = segment.blocks().iter().map(|it| &it.header).chain(&segment.headers);
        let headers = all.filter(|it| above.contains(&it.height)).cloned().collect();
        Some(AnyReceipt::Certified(CertifiedReceipt::chained(
            receipt,
            headers,
            &segment.state,
            self.members(),
        )))
    }
}
