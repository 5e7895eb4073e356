//! Queries about the past, and their replies.

use super::corpus::{Maker, NOW};
use conclave_ledger::past::changes_in;
use conclave_protocol::frames::past_wire::{Query, Reply};
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::past::{ChangePlace, Cursor, Page, Selection};
use conclave_protocol::types::Sequence;

pub(super) fn queries() -> Vec<Query> {
    let (keys, at) = (KeyRange::prefix("key"), Sequence(7));
    let period =
        Selection::Period { keys: keys.clone(), from: ChangePlace::start_of(at), through: at };
    vec![
        Query::Page { selection: Selection::Rows { keys, at }, limit: 9 },
        Query::Page { selection: period, limit: 9 },
        Query::Before { time: NOW, later: at },
    ]
}

pub(super) fn replies(maker: &Maker) -> Vec<Reply> {
    let (blocks, keys, mut page) = (maker.blocks(), KeyRange::prefix([]), Page::default());
    page.changes = changes_in(&blocks[0], &keys, |_| true).flat_map(|it| it.changes).collect();
    page.next = Some(Cursor::Place(ChangePlace::default()));
    vec![Reply::Page(page), Reply::Indexing { through: Sequence(7), is_paused: true }]
}
