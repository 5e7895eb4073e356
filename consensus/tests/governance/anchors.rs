//! The anchors that execution writes, and those that an owner submits.

use super::*;
use conclave_ledger::storage::TableReader as _;
use conclave_protocol::anchors::{Anchor, SUBMITTED_MAX};
use conclave_protocol::fixture::ADMIN;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::table::Table;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::ops::RangeInclusive;

impl Consortium {
    /// A cluster that switches to version 3 in the block after this one.
    fn third_after(height: u64) -> Self {
        let mut cluster = Self::new();
        cluster.idle_until(height);
        assert_eq!(cluster.anchors(), [0; 0], "version 2 writes none");
        cluster.upgrade();
        cluster
    }

    fn idle_until(&mut self, height: u64) {
        while self.ledger.height().0 < height {
            self.ledger.execute(self.committed(None, Vec::new())).unwrap();
        }
    }

    fn headers(&self, heights: RangeInclusive<u64>) -> Vec<BlockHeader> {
        heights.map(|it| self.ledger.reader().header(Sequence(it)).unwrap().unwrap()).collect()
    }

    /// The heights of the lowest anchor and of the regular ones, each of which has to be true.
    fn anchors(&self) -> Vec<u64> {
        let rows = self.storage.scan(Table::Coordination, b"a", Some(b"b"), usize::MAX).unwrap();
        let checked = |(_, row): &(_, Vec<u8>)| {
            let anchor: Anchor = wire::decode_stored(row).unwrap();
            let height = anchor.height.0;
            assert_eq!(anchor, Anchor::of(&self.headers(height..=height)[0]));
            height
        };
        rows.iter().map(checked).collect()
    }
}

#[test]
fn the_switch_anchors_its_parent_and_each_256th_block_is_anchored_by_its_child() {
    let mut cluster = Consortium::third_after(300);
    cluster.idle_until(512);
    assert_eq!(cluster.anchors(), [300]);
    cluster.idle_until(513);
    assert_eq!(cluster.anchors(), [300, 512]);
    assert_eq!(Consortium::third_after(256).anchors(), [256, 256]);
}

#[test]
fn an_owner_anchors_the_past_in_steps() {
    let mut cluster = Consortium::third_after(600);
    let step = Operation::Anchor(cluster.headers(400..=600));
    assert_eq!(cluster.denial(ADMIN, &step), Denial::NotAuthorized);
    assert_eq!(cluster.send(OWNER, &step), Reply::Done);
    assert_eq!(cluster.anchors(), [400, 512]);
    assert_eq!(cluster.denial(OWNER, &step), Denial::Unanchored);
    assert_eq!(cluster.send(OWNER + 1, &Operation::Anchor(cluster.headers(1..=400))), Reply::Done);
    assert_eq!(cluster.anchors(), [1, 256, 512]);
}

#[test]
fn an_owner_cannot_anchor_an_invented_past() {
    let mut cluster = Consortium::third_after(20);
    let truth = cluster.headers(17..=20);
    for first in 0..truth.len() {
        let mut forged = truth.clone();
        forged[first].results_root = Digest::ZERO;
        assert_eq!(cluster.denial(OWNER, &Operation::Anchor(forged.clone())), Denial::Unanchored);
        (1..forged.len()).for_each(|at| forged[at].parent = forged[at - 1].hash());
        assert_eq!(cluster.denial(OWNER, &Operation::Anchor(forged)), Denial::Unanchored);
    }
    for count in [0, 1, SUBMITTED_MAX + 1] {
        let operation = Operation::Anchor(vec![truth[3].clone(); count]);
        assert_eq!(cluster.denial(OWNER, &operation), Denial::Malformed);
    }
    assert_eq!(cluster.anchors(), [20]);
}

#[test]
fn version_2_denies_anchors_as_released_replicas_do() {
    let mut cluster = Consortium::new();
    let operation = Operation::Anchor(cluster.headers(1..=2));
    assert_eq!(operation.encode()[9..13], 13u32.to_le_bytes());
    assert_eq!(cluster.denial(OWNER, &operation), Denial::Malformed);
}
