//! Headers, and the contents of blocks.

use super::{block, byzantine, independent, marked, missing, observing, trusting, visit, wrong};
use crate::browser_core::BrowserCore;
use crate::browser_core::headers::{NoHeader, extend_headers};
use crate::browser_core::no_reply::NoReply;
use crate::header_chain::HeaderChain;
use crate::header_claims::Mark;
use conclave_protocol::fixture::growing::{ROOT, certificate, early, founded, grown, late, member};
use conclave_protocol::frames::browse_wire::{BlockEntry, Reply, Unavailable};
use conclave_protocol::message::BlockHeader;
use conclave_protocol::state_proof::StateProof;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, Sequence};

/// The verdict on block 70, which is known with this mark, after some replicas have named their last blocks.
fn verdict(
    mut core: BrowserCore,
    mark: Option<Mark>,
    tips: &[(u16, u64)],
) -> Result<Mark, NoHeader> {
    mark.into_iter().for_each(|mark| core.keep(marked(late(70, 600), mark)));
    for (id, tip) in tips {
        core.pass_over(&member(*id), NoReply::Unavailable(Unavailable::Behind(Sequence(*tip))));
    }
    core.header(Sequence(70), &Vec::from_iter((0..7).map(member))).map(|it| it.mark)
}

/// Checks a page of a block whose header has this mark.
fn check(
    header: &BlockHeader,
    mark: Mark,
    index: u32,
    entries: &[BlockEntry],
) -> Result<(), NoReply> {
    let mut core = byzantine();
    core.keep(marked(header.clone(), mark));
    core.check_page(header, index, entries)
}

/// The headers from 64 down to 60, and an empty chain from a checkpoint of the first.
fn ancestry() -> (Vec<BlockHeader>, HeaderChain) {
    let mut headers = vec![late(60, 600)];
    for height in 61..=64 {
        headers.insert(0, BlockHeader { parent: headers[0].hash(), ..late(height, 600) });
    }
    let (header, certificate) = (headers[0].clone(), certificate(&headers[0], ROOT, 5));
    let proof = StateProof { checkpoint: TransferTarget { header, certificate }, rows: Vec::new() };
    let state = proof.verify(&grown(), &[], Sequence(0)).unwrap();
    (headers, HeaderChain::above(Sequence(60), &state))
}

#[test]
fn one_replicas_header_never_replaces_an_agreed_one() {
    let (mut core, truth, lie) = (byzantine(), late(70, 600), late(70, 601));
    core.keep(marked(lie.clone(), Mark::Reported));
    core.keep(marked(truth.clone(), Mark::Agreed));
    core.keep(marked(lie, Mark::Reported));
    assert_eq!(core.header(Sequence(70), &[]).unwrap().header, truth);
}

#[test]
fn a_block_that_one_replica_names_does_not_exist_if_a_correct_voter_is_below_it() {
    let (tips, ends) =
        ([(0, 69), (1, 60), (2, 65), (3, 1)], Err(NoHeader::LedgerEnds(Sequence(60))));
    assert_eq!(verdict(byzantine(), Some(Mark::Reported), &tips), ends);
    assert_eq!(verdict(byzantine(), None, &tips), ends);
    assert_eq!(verdict(byzantine(), Some(Mark::Agreed), &tips), Ok(Mark::Agreed));
    assert_eq!(verdict(trusting(), Some(Mark::Reported), &tips), Ok(Mark::Reported));
}

#[test]
fn liars_and_an_observer_cannot_deny_a_block() {
    let tips = [(0, 60), (1, 60), (7, 60)];
    assert_eq!(verdict(byzantine(), Some(Mark::Reported), &tips), Ok(Mark::Reported));
    assert_eq!(verdict(byzantine(), None, &tips), Err(NoHeader::Unavailable));
}

#[test]
fn replicas_that_have_reached_a_block_do_not_deny_it() {
    assert_eq!(
        verdict(byzantine(), None, &[(0, 70), (1, 70), (2, 70)]),
        Err(NoHeader::Unavailable)
    );
}

#[test]
fn only_its_own_replica_tells_a_client_where_the_ledger_ends() {
    let tips = [(0, 61), (1, 61), (2, 61), (3, 61), (6, 60)];
    assert_eq!(verdict(independent(), None, &tips[..4]), Err(NoHeader::Unavailable));
    assert_eq!(verdict(independent(), None, &tips), Err(NoHeader::LedgerEnds(Sequence(60))));
    assert_eq!(
        verdict(independent(), None, &tips[1..]),
        Err(NoHeader::OwnReplicaEnds(Sequence(60)))
    );
}

#[test]
fn a_reported_header_is_certain_only_for_a_client_that_takes_one_word() {
    let is_certain = |core: BrowserCore, mark| core.is_certain(&marked(late(70, 600), mark));
    assert!(!is_certain(byzantine(), Mark::Reported) && is_certain(byzantine(), Mark::Agreed));
    assert!(is_certain(observing(), Mark::Reported) && is_certain(trusting(), Mark::Reported));
}

#[test]
fn the_members_of_a_block_are_those_of_its_epoch_if_that_is_proven() {
    let count = |core: BrowserCore, header| core.members_at(&header).map(|it| it.len());
    assert_eq!(count(byzantine(), early(30, 300)), Some(4));
    assert_eq!(count(byzantine(), late(70, 600)), Some(7));
    assert_eq!(count(visit(founded()), late(70, 600)), None);
}

#[test]
fn a_block_of_an_unproven_epoch_has_the_known_members_only_if_it_names_them() {
    let inside = BlockHeader { epoch: Epoch(2), next_epoch: Epoch(2), ..late(70, 600) };
    assert_eq!(byzantine().members_at(&inside).map(|it| it.len()), Some(7));
    let last = BlockHeader { next_epoch: Epoch(3), membership: ROOT, ..inside };
    assert_eq!(byzantine().members_at(&last), None);
}

#[test]
fn other_sources_are_tried_if_the_voters_have_pruned_a_block_but_not_while_they_are_down() {
    let after = |why: NoReply| {
        let mut core = byzantine();
        (0..5).for_each(|id| core.pass_over(&member(id), why.clone()));
        core.voters_have_replied()
    };
    assert!(after(NoReply::Unavailable(Unavailable::Pruned(Sequence(9)))));
    assert!(!after(NoReply::Down(None)));
}

#[test]
fn a_page_that_skips_repeats_or_reorders_requests_is_a_lie() {
    let (header, entries) = block(70, "1 2 3");
    assert_eq!(check(&header, Mark::Proven, 1, &entries[1..]), Ok(()));
    for lie in [[0, 2], [1, 2], [0, 0], [1, 0]] {
        let checked = check(&header, Mark::Proven, 0, &lie.map(|index| entries[index].clone()));
        assert_eq!(checked, Err(wrong("left out a transaction of block 70")), "{lie:?}");
    }
}

#[test]
fn a_request_of_another_block_does_not_pass_for_one_of_this_block() {
    let (mut core, (header, _), (other, entries)) = (byzantine(), block(70, "2"), block(69, "1"));
    core.keep(marked(other, Mark::Proven));
    assert_eq!(core.check(&entries[0]), Ok(()));
    assert_eq!(
        core.check_page(&header, 0, &entries),
        Err(wrong("left out a transaction of block 70"))
    );
}

#[test]
fn an_invented_result_accuses_its_sender_unless_the_header_may_be_the_lie() {
    let (header, mut entries) = block(70, "1 2");
    entries[1].result = block(70, "3").1.remove(0).result;
    let invented = Err(wrong("invented a transaction of block 70"));
    assert_eq!(check(&header, Mark::Agreed, 0, &entries), invented);
    assert_eq!(check(&header, Mark::Reported, 0, &entries), Err(missing(70)));
}

#[test]
fn no_entry_holds_without_a_header() {
    assert_eq!(byzantine().check(&block(70, "1").1[0]), Err(missing(70)));
}

#[test]
fn only_an_empty_block_has_an_empty_page() {
    assert_eq!(check(&block(70, "").0, Mark::Proven, 0, &[]), Ok(()));
    assert_eq!(check(&block(70, "1").0, Mark::Proven, 0, &[]), Err(missing(70)));
}

#[test]
fn a_chain_keeps_the_headers_before_a_forged_one_and_goes_on_with_another_replica() {
    let (headers, mut chain) = ancestry();
    let mut forged = headers.clone();
    forged[2].results_root = ROOT;
    let lie = Err(wrong("sent a header that is not in the chain"));
    assert_eq!(extend_headers(&mut chain, 5, Reply::Headers(forged[2..].to_vec())), lie);
    assert_eq!(extend_headers(&mut chain, 5, Reply::Headers(forged)), lie);
    assert!(chain.get(Sequence(63)).is_some() && chain.get(Sequence(62)).is_none());
    assert_eq!(extend_headers(&mut chain, 3, Reply::Headers(headers[2..].to_vec())), Ok(()));
    assert_eq!(chain.query(Sequence(60)), None);
}

#[test]
fn a_page_of_headers_is_neither_empty_nor_longer_than_asked() {
    let (headers, mut chain) = ancestry();
    for reply in [Reply::Headers(Vec::new()), Reply::Headers(headers), Reply::Attest(Vec::new())] {
        assert_eq!(extend_headers(&mut chain, 4, reply), Err(NoReply::unfitting()));
    }
}
