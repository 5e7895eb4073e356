//! Queries about the past, their replies, and extracts.

use super::corpus::{Maker, NOW};
use super::{FuzzTarget, FuzzVerdict};
use conclave_crypto::Digest;
use conclave_ledger::past::changes_in;
use conclave_protocol::frames::past_wire::{Query, Reply, SignedQuery};
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::membership::Genesis;
use conclave_protocol::past::{ChangePlace, Cursor, Page, Selection};
use conclave_protocol::receipt::Demand;
use conclave_protocol::receipt::extract::ExtractReader;
use conclave_protocol::types::Sequence;
use conclave_verdict::ExtractRows;
use std::path::Path;

const EXTRACTS: [&[u8]; 4] = [
    include_bytes!("../../vectors/extracts/bid.extract"),
    include_bytes!("../../vectors/extracts/disclosed.extract"),
    include_bytes!("../../vectors/extracts/empty.extract"),
    include_bytes!("../../vectors/extracts/rotated.extract"),
];

/// Signatures and commitments cover all of an extract, so a changed one that verifies is a fault, unless it only discloses less.
pub(super) fn extracts() -> FuzzTarget {
    let genesis = genesis();
    let facts = move |file: &[u8]| {
        let verified = ExtractRows::open(file, &genesis, &[], &Demand::default())
            .and_then(ExtractRows::finish)
            .ok()?;
        Some((verified.verdict(), verified.disclosed))
    };
    let known = EXTRACTS.map(|it| (facts(it).expect("a valid vector"), it));
    let target = FuzzTarget::new("extract", EXTRACTS.map(Vec::from).into(), move |input| {
        let Some((verdict, disclosed)) = facts(input) else { return FuzzVerdict::Refused };
        match known.iter().find(|((it, _), _)| *it == verdict) {
            Some(((_, all), _)) if disclosed < *all => FuzzVerdict::Taken,
            found => {
                FuzzVerdict::Accepted(found.map(|(_, seed)| seed.to_vec()).unwrap_or_default())
            }
        }
    });
    FuzzTarget { allocates_freely: true, ..target }
}

fn genesis() -> Genesis {
    let text = include_str!("../../vectors/extracts/genesis.toml");
    conclave_config::genesis::parse(Path::new("genesis.toml"), text).expect("it is valid")
}

pub(super) fn queries() -> Vec<Query> {
    let extract = ExtractReader::open(EXTRACTS[3], &genesis(), &[], &Demand::default());
    let (scope, start) = (
        extract.expect("a valid vector").scope().clone(),
        Some(Cursor::Key(Vec::from("key").into())),
    );
    let (keys, at) = (KeyRange::prefix("key"), Sequence(7));
    let period =
        Selection::Period { keys: keys.clone(), from: ChangePlace::start_of(at), through: at };
    vec![
        Query::Page { selection: Selection::Rows { keys, at }, limit: 9 },
        Query::Page { selection: period, limit: 9 },
        Query::Signed(Box::new(SignedQuery {
            voters: Digest::ZERO,
            scope,
            start,
            end: None,
            limit: 9,
        })),
        Query::Before { time: NOW, later: at },
    ]
}

pub(super) fn replies(maker: &Maker) -> Vec<Reply> {
    let (blocks, keys, mut page) = (maker.blocks(), KeyRange::prefix([]), Page::default());
    page.changes = changes_in(&blocks[0], &keys, |_| true).flat_map(|it| it.changes).collect();
    page.next = Some(Cursor::Place(ChangePlace::default()));
    vec![
        Reply::Signed(page.clone(), [0; 64].into()),
        Reply::Page(page),
        Reply::Indexing { through: Sequence(7), is_paused: true },
    ]
}
