//! Headers that present and former members sign.

use super::*;
use crate::fixture::growing::*;
use crate::types::{Sequence, Timestamp};

#[test]
fn a_header_lies_between_the_changes_of_members_around_its_epoch() {
    let chain = grown();
    for header in [early(1, 0), early(49, 500), growth().header, late(51, 500), late(99, 900)] {
        assert!(chain.signers(&header).is_ok(), "{header:?}");
    }
    for header in [early(50, 500), early(60, 400), early(30, 501), late(50, 600), late(60, 499)] {
        let (height, epoch) = (header.height, header.epoch);
        assert_eq!(chain.signers(&header).err(), Some(ChainError::OutsideEpoch { height, epoch }));
    }
}

#[test]
fn a_header_names_the_members_of_its_epoch_unless_it_is_its_last() {
    let (chain, membership) = (grown(), Digest::ZERO);
    let refusal = |header| chain.signers(&header).err();
    let unknown = Some(ChainError::UnknownMembers(Epoch(1)));
    assert_eq!(refusal(BlockHeader { membership, ..late(60, 600) }), unknown);
    assert_eq!(refusal(BlockHeader { next_epoch: Epoch(3), ..late(60, 600) }), unknown);
    assert_eq!(refusal(BlockHeader { membership, next_epoch: Epoch(2), ..late(60, 600) }), None);
}

#[test]
fn a_former_quorum_cannot_sign_another_end_of_its_epoch() {
    let (chain, end) = (grown(), growth().header);
    let other_end = Some(ChainError::OtherEnd(Epoch(0)));
    for height in [40, 50, 60].map(Sequence) {
        let other = BlockHeader { height, batch: ROOT, ..end.clone() };
        assert_eq!(chain.signers(&other).err(), other_end);
    }
    let certified = |root| chain.signers(&end).unwrap().certified_by(&certificate(&end, root, 3));
    assert_eq!(certified(ROOT).unwrap().state_root(), Some(ROOT));
    assert_eq!(certified(Digest::ZERO).err(), other_end);
}

#[test]
fn a_change_of_members_comes_after_the_one_before_it() {
    let header = BlockHeader { next_epoch: Epoch(2), ..late(40, 600) };
    let link = EpochLink { certificate: certificate(&header, ROOT, 5), header, ..growth() };
    assert!(matches!(grown().extend(link), Err(ChainError::OutsideEpoch { .. })));
}

#[test]
fn f_plus_one_distinct_members_of_its_epoch_attest_a_header() {
    let header = late(60, 600);
    let mut signers = grown().signers(&header).unwrap();
    let mut attest = |id, by| signers.attest(ReplicaId(id), attestation(&header, by));
    assert_eq!(attest(7, 7), Err(AttestationError::Stranger(ReplicaId(7))));
    assert_eq!(attest(2, 3), Err(AttestationError::Signature(ReplicaId(2))));
    assert_eq!([attest(6, 6), attest(6, 6), attest(0, 0)], [Ok(()); 3]);
    assert_eq!((signers.attested(), signers.attestations()), (None, Vec::new()));
    for id in [3, 4] {
        signers.attest(ReplicaId(id), attestation(&header, id)).unwrap();
    }
    let proven = signers.attested().unwrap();
    assert_eq!((proven.header(), proven.state_root()), (&header, None));
    assert_eq!(signers.attested_by(&signers.attestations()), Ok(proven));
}

#[test]
fn a_proven_header_proves_its_ancestors_across_a_change_but_none_of_a_later_time() {
    let end = growth().header;
    let above = |parent: &BlockHeader| BlockHeader { parent: parent.hash(), ..late(52, 600) };
    let proven = |top: &BlockHeader| {
        grown().signers(top).unwrap().certified_by(&certificate(top, ROOT, 5)).unwrap()
    };
    let first = BlockHeader { parent: end.hash(), ..late(51, 550) };
    let top = proven(&above(&first));
    assert_eq!(top.ancestor(&[]), Ok(top.clone()));
    let lowest = top.ancestor(&[end.clone(), first.clone()]).unwrap();
    assert_eq!((lowest.header(), lowest.state_root()), (&end, None));
    let altered = BlockHeader { batch: ROOT, ..end.clone() };
    assert_eq!(top.ancestor(&[altered, first.clone()]), Err(ChainError::Parent(Sequence(51))));
    assert_eq!(top.ancestor(&[end]), Err(ChainError::Parent(Sequence(52))));
    let postdated = BlockHeader { timestamp: Timestamp(601), ..first.clone() };
    for parent in [postdated, BlockHeader { height: Sequence(99), ..first }] {
        let refusal = proven(&above(&parent)).ancestor(&[parent]);
        assert_eq!(refusal, Err(ChainError::Parent(Sequence(52))));
    }
}

#[test]
fn a_tally_keeps_attestations_while_the_members_stay_and_confirmations_while_the_voters_stay() {
    let kept = |header: &BlockHeader, later: EpochChain| {
        let mut earlier = founded().signers(header).unwrap();
        earlier.attest(ReplicaId(0), attestation(header, 0)).unwrap();
        earlier.confirm(ReplicaId(1));
        let mut signers = later.signers(header).unwrap();
        signers.take_over(earlier);
        [0, 1].map(|id| signers.counts(ReplicaId(id)))
    };
    assert_eq!(kept(&early(10, 100), founded()), [true, true]);
    assert_eq!(kept(&early(10, 100), grown()), [true, false]);
    // The last header of an epoch may name any members, so a client that has missed the growth tallies it among the first four.
    let last = BlockHeader { next_epoch: Epoch(2), ..late(60, 600) };
    assert_eq!(kept(&last, grown()), [false, false]);
}
