//! The log that replicas adopt when a majority has lost its journals.

use super::lone::{Lone, append, at};
use crate::common::fixture::{genesis, limits};
use conclave_engines::raft::{Adopted, Raft};
use conclave_protocol::types::{Sequence, Term, Timestamp};
use conclave_protocol::wire;

fn adopt(survivors: &[Lone]) -> Adopted {
    let journals = survivors.iter().map(|it| Vec::from_iter(it.journal.clone())).collect();
    Raft::adopt(&genesis(5, limits()), journals, Timestamp(0)).unwrap()
}

#[test]
fn the_log_with_the_latest_term_is_adopted_and_the_old_leader_is_refused() {
    let adopted = adopt(&[Lone::with_log(5, 7, &[1, 1, 1], 0), Lone::with_log(5, 2, &[1, 2], 0)]);
    assert_eq!((adopted.source, adopted.last), (1, Sequence(2)));

    let mut heir = Lone::new(5);
    heir.journal = adopted.records.into_iter().map(|it| (it.key, it.bytes)).collect();
    heir.restart();
    heir.hear(1, append(1_000_000, at(1, 1), &[9], 0));
    assert_eq!((heir.terms(), heir.term()), (vec![1, 2], 7 + (1 << 32)));
}

#[test]
fn a_block_is_included_only_at_its_index_and_with_its_term() {
    let adopted = adopt(&[Lone::with_log(5, 2, &[1, 2], 0)]);
    let includes = |height, term| adopted.includes(Sequence(height), &wire::encode(&Term(term)));
    assert!(includes(0, 0) && includes(1, 1) && includes(2, 2));
    assert!(!includes(2, 1) && !includes(3, 2));
}
