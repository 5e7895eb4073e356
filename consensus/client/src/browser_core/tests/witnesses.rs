//! Whose word counts, and whom a browser asks next.

use super::{byzantine, independent, missing, observing, trusting, wrong};
use crate::browser_core::BrowserCore;
use crate::browser_core::no_reply::NoReply;
use crate::browser_core::state_tally::StateTally;
use crate::header_claims::Mark;
use crate::past_tally::PastTally;
use conclave_protocol::fixture::growing::{ROOT, certificate, early, grown, growth, late, member};
use conclave_protocol::frames::browse_wire::{Reply, Unavailable};
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::membership::Member;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::past::{Cursor, Page, Selection};
use conclave_protocol::state_proof::{ProvenState, RowName, StateProof};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};

const PRUNED: NoReply = NoReply::Unavailable(Unavailable::Pruned(Sequence(9)));

fn agreement(core: &BrowserCore, ids: &[u16]) -> Option<Mark> {
    core.agreement(Vec::from_iter(ids.iter().copied().map(member)).iter())
}

fn name(organization: &str) -> Reply {
    Reply::Organizations(vec![Some(organization.to_owned())])
}

fn heard(replies: &[(u16, &str)]) -> Vec<(Member, Reply)> {
    replies.iter().map(|(id, organization)| (member(*id), name(organization))).collect()
}

fn proof(header: BlockHeader, signers: u16) -> StateProof {
    let certificate = certificate(&header, ROOT, signers);
    StateProof { checkpoint: TransferTarget { header, certificate }, rows: Vec::new() }
}

/// A certified state. The first four have certified those up to block 50.
fn state(height: u64) -> ProvenState {
    let proof = match height {
        ..50 => proof(early(height, 300), 3),
        50 => proof(growth().header, 3),
        _ => proof(late(height, 600), 5),
    };
    proof.verify(&grown(), &[], Sequence(0)).unwrap()
}

/// The height of the state that is chosen among these replies, and how many replies that takes.
fn choose(core: &BrowserCore, replies: &[(u16, u64)], sufficient: u64) -> Option<(u64, usize)> {
    let mut tally = StateTally::default();
    let suffices = |it: &ProvenState| it.checkpoint().height().0 >= sufficient;
    replies.iter().zip(1..).find_map(|((id, height), count)| {
        let chosen = tally.count(core, (member(*id), state(*height)), suffices)?;
        Some((chosen.checkpoint().height().0, count))
    })
}

/// The key at which the agreed page ends, if replicas send empty pages that end at these keys.
fn agreed_end(core: &BrowserCore, ends: &[(u16, u8)], is_final: bool) -> Option<Cursor> {
    let selection = Selection::Rows { keys: KeyRange::prefix([]), at: Sequence(1) };
    let mut tally = PastTally::new(&selection);
    for (id, end) in ends {
        let page = Page { next: cursor(*end), ..Page::default() };
        assert!(tally.count(member(*id), page));
    }
    core.agreed_page(&mut tally, is_final)?.page.next
}

fn cursor(key: u8) -> Option<Cursor> {
    Some(Cursor::Key(vec![key].into()))
}

#[test]
fn a_fact_is_agreed_by_one_voter_more_than_may_lie() {
    assert_eq!(agreement(&byzantine(), &[0, 1]), None);
    assert_eq!(agreement(&byzantine(), &[0, 1, 5]), Some(Mark::Agreed));
}

#[test]
fn neither_an_observer_nor_another_key_under_a_voters_id_completes_an_agreement() {
    assert_eq!(agreement(&byzantine(), &[0, 1, 7]), None);
    let former_key = Member { id: ReplicaId(2), ..member(8) };
    assert_eq!(byzantine().agreement([member(0), member(1), former_key].iter()), None);
}

#[test]
fn a_client_with_an_own_replica_needs_its_word_and_the_usual_number() {
    assert_eq!(agreement(&independent(), &[0, 1, 2, 3, 4, 5]), None);
    assert_eq!(agreement(&independent(), &[6]), None);
    assert_eq!(agreement(&independent(), &[0, 1, 6]), Some(Mark::Agreed));
}

#[test]
fn where_replicas_do_not_lie_one_word_suffices_and_everything_is_only_reported() {
    assert_eq!(agreement(&trusting(), &[]), None);
    assert_eq!(agreement(&trusting(), &[2]), Some(Mark::Reported));
    assert_eq!(trusting().at_best(Mark::Proven), Mark::Reported);
    assert_eq!(byzantine().at_best(Mark::Proven), Mark::Proven);
}

#[test]
fn liars_who_reply_first_do_not_decide_a_query() {
    let replies = heard(&[(0, "lie"), (1, "lie"), (2, "acme"), (3, "acme"), (4, "acme")]);
    for count in 0..replies.len() {
        assert_eq!(byzantine().agreed(&replies[..count], false), None);
    }
    assert_eq!(byzantine().agreed(&replies, false), Some((name("acme"), Mark::Agreed)));
}

#[test]
fn without_agreement_a_reply_is_only_reported_and_has_to_be_that_of_the_own_replica() {
    let replies = heard(&[(0, "lie"), (1, "lie"), (6, "acme")]);
    assert_eq!(byzantine().agreed(&replies, true), Some((name("lie"), Mark::Reported)));
    assert_eq!(independent().agreed(&replies, true), Some((name("acme"), Mark::Reported)));
    assert_eq!(independent().agreed(&replies[..2], true), None);
}

#[test]
fn a_replica_that_was_of_no_use_is_asked_last() {
    let mut core = byzantine();
    core.pass_over(&member(1), NoReply::Silent);
    core.pass_over(&member(0), wrong("lied"));
    assert_eq!(Vec::from_iter(core.replicas.iter().map(|it| it.id.0)), [2, 3, 4, 5, 6, 7, 1, 0]);
}

#[test]
fn asking_again_is_hopeless_only_if_all_have_pruned_and_no_observer_may_be_missing() {
    let mut core = byzantine();
    core.pass_over(&member(0), missing(3));
    assert!(!core.is_hopeless());
    core.pass_over(&member(1), PRUNED);
    assert!(core.is_hopeless());
    core.may_miss_observers = true;
    assert!(!core.is_hopeless());
    core.may_miss_observers = false;
    core.pass_over(&member(2), NoReply::Silent);
    assert!(!core.is_hopeless());
}

#[test]
fn the_reasons_group_the_replicas_unless_the_own_one_has_failed() {
    let mut core = independent();
    core.pass_over(&member(0), PRUNED);
    core.pass_over(&member(1), PRUNED);
    core.pass_over(&member(2), NoReply::Indexing(Sequence(4), false));
    assert_eq!(
        core.reasons(),
        "replica 2 has indexed only 4 blocks so far; each of replicas 0, 1 has pruned the blocks below 9"
    );
    core.pass_over(&member(6), NoReply::Down(None));
    assert!(core.reasons().starts_with("your own replica 6 cannot be reached"));
}

#[test]
fn a_state_of_the_present_members_needs_only_its_certificate() {
    assert_eq!(choose(&byzantine(), &[(7, 60)], 0), Some((60, 1)));
}

#[test]
fn a_state_of_former_members_counts_only_if_the_present_voters_agree_on_it() {
    assert_eq!(choose(&byzantine(), &[(0, 50), (1, 50), (7, 50), (2, 40), (3, 30)], 0), None);
    assert_eq!(choose(&byzantine(), &[(0, 50), (1, 50), (5, 50)], 0), Some((50, 3)));
    assert_eq!(choose(&observing(), &[(7, 50)], 0), Some((50, 1)));
}

#[test]
fn a_colluding_quorum_cannot_show_a_state_to_a_client_with_an_own_replica() {
    let replies = [(0, 90), (1, 90), (2, 90), (3, 90), (4, 90), (6, 60)];
    assert_eq!(choose(&independent(), &replies, 0), Some((60, 6)));
}

#[test]
fn a_liar_that_replies_first_cannot_impose_an_old_state() {
    assert_eq!(choose(&byzantine(), &[(0, 60), (1, 80)], 80), Some((80, 2)));
    let replies = [(0, 60), (2, 70), (3, 70), (4, 70), (1, 60)];
    assert_eq!(choose(&byzantine(), &replies, 80), Some((70, 5)));
}

#[test]
fn a_false_proof_accuses_its_sender_but_a_checkpoint_that_may_be_of_later_members_does_not() {
    let why = |signers, names: &[RowName], least| {
        let verified = proof(late(60, 600), signers).verify(&grown(), names, Sequence(least));
        NoReply::from(verified.unwrap_err())
    };
    assert_eq!(why(4, &[], 0), NoReply::Unproven);
    assert!(matches!(why(5, &[], 61), NoReply::Wrong(_)));
    assert!(matches!(why(5, &[RowName::LowestAnchor], 0), NoReply::Wrong(_)));
}

#[test]
fn a_page_of_the_past_needs_the_voters_agreement_unless_one_word_is_enough() {
    assert_eq!(agreed_end(&byzantine(), &[(0, 9), (1, 9), (7, 9)], true), None);
    assert_eq!(agreed_end(&byzantine(), &[(0, 9), (1, 9), (2, 9)], false), cursor(9));
    assert_eq!(agreed_end(&independent(), &[(0, 9), (1, 9), (2, 9)], true), None);
    assert_eq!(agreed_end(&observing(), &[(7, 9)], false), cursor(9));
    assert_eq!(agreed_end(&trusting(), &[(0, 9)], false), cursor(9));
}

#[test]
fn a_short_page_of_the_past_is_taken_only_once_enough_correct_voters_have_replied() {
    let ends = [(0, 1), (1, 1), (2, 9), (7, 1), (3, 9), (4, 5)];
    assert_eq!(agreed_end(&byzantine(), &ends[..5], false), None);
    assert_eq!(agreed_end(&byzantine(), &ends[..5], true), cursor(1));
    assert_eq!(agreed_end(&byzantine(), &ends, false), cursor(5));
}
