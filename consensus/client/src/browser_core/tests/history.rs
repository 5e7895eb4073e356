//! The history of a key, from replicas whose links may say anything.

use super::{KEY, block, byzantine, independent, marked, trusting, wrong};
use crate::browser_core::BrowserCore;
use crate::browser_core::history::{ChangeBatch, EarlierWalk, LifeWalk, ProvenChange};
use crate::browser_core::no_reply::NoReply;
use crate::header_claims::Mark;
use conclave_protocol::fixture::growing::member;
use conclave_protocol::frames::browse_wire::{BlockEntry, PageEnd, Query, Reply, Unavailable};
use conclave_protocol::key_changes::KeyChange;
use conclave_protocol::kv::KeyValue;
use conclave_protocol::types::Sequence;

/// The key's present life begins in the middle of block 63, after two lives with the same versions.
const BLOCKS: [(u64, &str); 6] =
    [(60, "1 2"), (61, "3 x"), (63, "1 2 x1 2"), (64, "3 -"), (65, "45"), (67, "6")];

const FLOOR: PageEnd = PageEnd::Unavailable(Unavailable::Pruned(Sequence(61)));

/// A client that knows the headers of [`BLOCKS`] with this mark.
fn knowing(mut core: BrowserCore, mark: Mark) -> BrowserCore {
    BLOCKS.iter().for_each(|(height, words)| core.keep(marked(block(*height, words).0, mark)));
    core
}

fn proven() -> BrowserCore {
    knowing(byzantine(), Mark::Proven)
}

fn entries_of(height: u64) -> Vec<BlockEntry> {
    block(height, BLOCKS.iter().find(|it| it.0 == height).unwrap().1).1
}

/// The true entries at these heights and indexes.
fn entries(positions: &[(u64, usize)]) -> Vec<BlockEntry> {
    positions.iter().map(|(height, index)| entries_of(*height).remove(*index)).collect()
}

fn changes(entries: &[BlockEntry]) -> Vec<ProvenChange> {
    entries.iter().rev().flat_map(|it| ProvenChange::in_entry(KEY, it)).collect()
}

fn changes_in(height: u64) -> Vec<ProvenChange> {
    changes(&entries_of(height))
}

/// The walk after a read in this block has found this version, and the heights that created and modified it.
fn read(height: u64, version: u64, (created, modified): (u64, u64)) -> LifeWalk<'static> {
    let (create_revision, mod_revision) = (Sequence(created), Sequence(modified));
    let row =
        KeyValue { key: KEY.into(), value: Vec::new(), create_revision, mod_revision, version };
    LifeWalk::new(KEY, Some(row), Sequence(height))
}

fn walk() -> LifeWalk<'static> {
    read(70, 6, (63, 67))
}

fn offer(walk: &mut LifeWalk<'_>, entries: Vec<BlockEntry>, end: PageEnd) -> Result<bool, NoReply> {
    let page = walk.page_of(Reply::Changes { entries, end })?;
    walk.take_page(&proven(), page)
}

/// A walk for which only the creating block is left.
fn at_creating_block() -> LifeWalk<'static> {
    let mut walk = walk();
    let all = entries(&[(67, 0), (65, 0), (64, 0), (63, 3)]);
    assert_eq!(offer(&mut walk, all, PageEnd::More), Ok(false));
    walk
}

fn earlier(core: &BrowserCore, changes_max: usize) -> EarlierWalk<'static> {
    let mut walk = at_creating_block();
    assert_eq!(walk.take_creating(core, &changes_in(63), Ok(())), None);
    walk.earlier(core, (changes_max, usize::MAX)).unwrap()
}

/// The changes in the notation of [`block`].
fn text(batch: &ChangeBatch) -> String {
    let letter = |it: &ProvenChange| it.change.version().map_or("x".into(), |it| it.to_string());
    batch.changes.iter().map(letter).collect()
}

#[test]
fn a_correct_replica_and_the_creating_block_give_exactly_the_present_life() {
    let mut walk = at_creating_block();
    assert_eq!(text(&walk.found), "6543");
    assert_eq!(walk.take_creating(&proven(), &changes_in(63), Ok(())), None);
    assert_eq!((text(&walk.found).as_str(), walk.is_done()), ("654321", true));
}

#[test]
fn a_replica_that_skips_repeats_or_pads_versions_is_caught_and_another_one_goes_on() {
    for lie in [(64, 0), (67, 0), (64, 1)] {
        let mut walk = walk();
        let offered = offer(&mut walk, entries(&[(67, 0), lie]), PageEnd::Complete);
        assert_eq!(offered, Err(wrong("left out version 5")), "{lie:?}");
        assert_eq!(offer(&mut walk, entries(&[(65, 0)]), PageEnd::More), Ok(true));
        assert_eq!(text(&walk.found), "654");
    }
}

#[test]
fn an_invented_version_is_not_taken() {
    let (mut walk, invented) = (walk(), block(66, "6").1);
    assert!(offer(&mut walk, invented.clone(), PageEnd::More).is_err());
    let moved = vec![BlockEntry { height: Sequence(65), ..invented[0].clone() }];
    let offered = offer(&mut walk, moved, PageEnd::More);
    assert_eq!(offered, Err(wrong("invented a transaction of block 65")));
    assert_eq!(text(&walk.found), "");
}

#[test]
fn the_same_version_of_an_earlier_life_is_not_taken() {
    let mut walk = read(70, 3, (63, 64));
    assert_eq!(offer(&mut walk, entries(&[(61, 0)]), PageEnd::More), Ok(false));
    assert_eq!(offer(&mut walk, entries(&[(64, 0), (63, 1)]), PageEnd::More), Ok(false));
    assert_eq!(text(&walk.found), "3");
}

#[test]
fn the_same_version_of_a_later_life_is_not_taken() {
    let mut walk = read(62, 3, (60, 61));
    let offered = offer(&mut walk, entries(&[(64, 0)]), PageEnd::More);
    assert_eq!(offered, Err(wrong("left out version 3")));
}

#[test]
fn a_liar_cannot_keep_a_walk_going_with_empty_pages() {
    assert_eq!(offer(&mut walk(), Vec::new(), PageEnd::More), Ok(false));
}

#[test]
fn a_replica_that_ends_early_is_accused_only_by_a_certain_creating_block() {
    let blame = |core, block: &[ProvenChange]| walk().take_creating(&core, block, Ok(()));
    let left_out = Some(wrong("left out version 6"));
    assert_eq!(blame(proven(), &changes_in(63)), left_out);
    assert_eq!(blame(knowing(trusting(), Mark::Reported), &changes_in(63)), left_out);
    assert_eq!(blame(knowing(byzantine(), Mark::Reported), &changes_in(63)), None);
    assert_eq!(blame(proven(), &[]), None);
}

#[test]
fn a_replica_that_has_pruned_is_passed_over_without_blame_and_leaves_a_gap() {
    let (mut walk, pruned) = (walk(), NoReply::Unavailable(Unavailable::Pruned(Sequence(61))));
    assert_eq!(offer(&mut walk, entries(&[(67, 0)]), FLOOR), Err(pruned.clone()));
    assert_eq!(walk.take_creating(&proven(), &changes_in(63), Err(pruned.clone())), Some(pruned));
    assert_eq!((walk.next, walk.is_done()), (5, false));
    assert!(walk.earlier(&proven(), (9, 9)).is_none());
}

#[test]
fn a_walk_asks_for_its_remaining_versions_until_only_the_creating_block_is_left() {
    let mut walk = walk();
    walk.take(changes_in(67));
    walk.take(changes_in(64));
    let (key, before) = (KEY.to_vec().into(), entries_of(67)[0].position());
    assert_eq!(walk.query(), Some(Query::Changes { key, before, limit: 5, earlier_lives: false }));
    let mut walk = read(70, 2, (63, 63));
    walk.take(changes(&entries(&[(63, 3)])));
    assert_eq!((walk.query(), walk.is_done()), (None, false));
}

#[test]
fn a_walk_pauses_until_its_caller_has_emptied_a_full_batch() {
    let (mut walk, mut large) = (walk(), changes_in(67));
    large[0].change = KeyChange::Put { version: 6, value: vec![0; 4 << 20] };
    walk.take(large);
    assert_eq!((walk.query(), walk.is_done()), (None, false));
    walk.found = ChangeBatch::default();
    assert!(walk.query().is_some());
}

#[test]
fn a_walk_ends_at_the_first_of_its_limits() {
    let taken = |oldest, versions_max, bytes_max| {
        let mut walk = walk();
        walk.limit(oldest, versions_max, bytes_max);
        offer(&mut walk, entries(&[(67, 0), (65, 0), (64, 0)]), PageEnd::More).unwrap();
        assert_eq!(walk.query(), None);
        text(&walk.found)
    };
    assert_eq!([taken(4, 9, 99), taken(0, 2, 99), taken(1, 9, 5)], ["654", "65", "6"]);
}

#[test]
fn a_walk_begins_after_the_block_of_its_read_if_that_changes_the_key_again() {
    assert!(!walk().needs_block(Sequence(69)) && walk().needs_block(Sequence(68)));
    let mut walk = read(63, 1, (62, 62));
    walk.begin_after(&changes_in(63));
    assert_eq!((walk.next, walk.created), (2, Sequence(63)));
    let mut walk = read(61, 3, (60, 60));
    walk.begin_after(&changes_in(61));
    assert_eq!((walk.next, walk.created), (0, Sequence(60)));
}

#[test]
fn a_later_page_begins_inside_the_block_in_which_the_last_one_ended() {
    let mut walk = walk();
    let rest = walk.resume(changes_in(65), 1).unwrap();
    walk.take(rest);
    assert_eq!(offer(&mut walk, entries(&[(64, 0)]), PageEnd::Complete), Ok(false));
    assert_eq!(text(&walk.found), "43");
}

#[test]
fn a_cursor_behind_a_delete_does_not_pass_an_earlier_life_off_as_the_present_one() {
    for (height, listed, rest) in [(63, 4, "1"), (60, 1, "1"), (63, 2, "x21")] {
        let mut walk = walk();
        assert!(walk.resume(changes_in(height), listed).unwrap().is_empty());
        assert_eq!(text(&walk.earlier(&proven(), (9, 99)).unwrap().found), rest);
    }
}

#[test]
fn a_cursor_at_which_no_page_can_end_is_refused() {
    assert!(walk().resume(changes_in(65), 3).is_none());
    assert!(walk().resume(changes_in(65), 0).is_none());
    assert!(read(70, 3, (63, 64)).resume(changes_in(65), 1).is_none());
}

#[test]
fn earlier_lives_begin_at_the_last_delete_even_in_the_request_that_created_the_key() {
    let (core, mut walk) = (proven(), earlier(&proven(), 9));
    let Some(Query::Changes { before, .. }) = walk.query() else { panic!("it asks for nothing") };
    assert_eq!((before.height, before.index), (Sequence(63), 3));
    let page = entries(&[(63, 2), (63, 1), (63, 0)]);
    assert_eq!(walk.take_page(&core, (page, PageEnd::More, Mark::Reported)), Ok(()));
    let page = entries(&[(61, 1), (61, 0), (60, 1), (60, 0)]);
    assert_eq!(walk.take_page(&core, (page, PageEnd::Complete, Mark::Agreed)), Ok(()));
    assert_eq!((text(&walk.found).as_str(), walk.query()), ("x21x321", None));
    assert_eq!((walk.mark, walk.more), (Mark::Reported, false));
}

#[test]
fn a_page_of_earlier_lives_that_is_invented_unordered_padded_or_stuck_is_refused() {
    let padding = vec![BlockEntry { height: Sequence(62), ..entries_of(64).remove(1) }];
    let mut core = proven();
    core.keep(marked(block(62, "3 -").0, Mark::Proven));
    let unordered = entries(&[(61, 1), (63, 2)]);
    for lie in [block(61, "x").1, unordered, entries(&[(64, 0)]), padding, Vec::new()] {
        let taken = earlier(&core, 9).take_page(&core, (lie, PageEnd::More, Mark::Reported));
        assert_eq!(taken, Err("the replicas do not agree on them".to_owned()));
    }
}

#[test]
fn earlier_lives_name_the_floor_only_if_the_list_ends_there() {
    let after = |changes_max, positions: &[_]| {
        let mut walk = earlier(&proven(), changes_max);
        walk.take_page(&proven(), (entries(positions), FLOOR, Mark::Agreed))?;
        Ok::<_, String>((text(&walk.found), walk.more, walk.pruned_below))
    };
    let page = [(63, 2), (63, 1), (63, 0)];
    assert_eq!(after(3, &page), Ok(("x21".into(), false, Some(Sequence(61)))));
    assert_eq!(after(2, &page), Ok(("x2".into(), true, None)));
    assert_eq!(
        after(2, &[]),
        Err("each replica that replied has pruned the blocks below 61".into())
    );
}

#[test]
fn where_replicas_do_not_lie_a_page_that_needs_no_query_is_only_reported_too() {
    let (core, mut walk) = (knowing(trusting(), Mark::Reported), walk());
    walk.resume(changes_in(63), 3).unwrap();
    let walk = walk.earlier(&core, (1, 99)).unwrap();
    assert_eq!((walk.query(), walk.mark), (None, Mark::Reported));
}

#[test]
fn an_observer_may_only_add_older_changes_of_the_key_to_the_page_of_the_voters() {
    let (known, walk) = (entries(&[(63, 2)]), earlier(&proven(), 2));
    let is_longer =
        |core, page: Vec<BlockEntry>, end| walk.is_longer(&core, (&member(7), &page, end), &known);
    let longer = entries(&[(63, 2), (63, 1)]);
    assert!(is_longer(byzantine(), longer.clone(), FLOOR));
    assert!(is_longer(byzantine(), known.clone(), PageEnd::Complete));
    assert!(!is_longer(independent(), longer, FLOOR));
    for lie in [
        known.clone(),
        entries(&[(63, 1), (63, 0)]),
        entries(&[(63, 2), (63, 0), (63, 1)]),
        entries(&[(63, 2), (63, 1), (63, 0), (61, 1)]),
        [known.clone(), block(62, "-").1].concat(),
    ] {
        assert!(!is_longer(byzantine(), lie, PageEnd::More));
    }
}
