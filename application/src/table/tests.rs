//! A table agrees with a plain map, whatever changes and versions come between the steps of a migration.

use crate::host::{Environment, Fault, metered};
use crate::sandbox::Memory;
use crate::{Index, Page, Refused, State, Table};
use std::collections::BTreeMap;

/// An owner and an amount.
type Row = (String, u64);

const OWNERS: [&str; 5] = ["Mill", "Mill/2", "Mill%2F2", "Mill2", ""];

const OWNER: Index<Row> = ("owner", |it| Some((&it.0).into()));
const AMOUNT: Index<Row> = ("amount", |it| (it.1 > 0).then(|| it.1.into()));
const BY_OWNER: Table<Row> = Table::new("t", &[OWNER]);
const BY_AMOUNT: Table<Row> = Table::new("t", &[AMOUNT]);
const BY_BOTH: Table<Row> = Table::new("t", &[OWNER, AMOUNT]);

fn with_state(test: impl FnOnce(&mut State<'_>) -> Result<(), Refused>) {
    let (key_bytes_max, value_bytes_max) = (usize::MAX, usize::MAX);
    let environment =
        Environment { height: 0, time_ms: 0, key_bytes_max, value_bytes_max, fuel: u64::MAX };
    let run = metered(&Memory::default(), environment, "", |state| {
        test(state).map(|()| String::new()).map_err(Fault::from)
    });
    assert_eq!(run.reply, Ok(String::new()));
}

/// Reads all pages.
fn all(
    page: impl Fn(Option<&str>) -> Result<Page<Row>, Refused>,
) -> Result<Vec<(String, Row)>, Refused> {
    let (mut found, mut after) = (Vec::new(), None);
    loop {
        let page = page(after.as_deref())?;
        found.extend(page.rows()?.into_iter().map(|(id, row)| (id.to_owned(), row)));
        after = page.next().map(str::to_owned);
        if after.is_none() {
            return Ok(found);
        }
    }
}

#[test]
fn pages_have_exactly_the_rows_of_their_value_or_are_refused() {
    let mut compared = 0;
    for mut seed in 0..200_u64 {
        let mut below = move |bound: u64| {
            seed = seed
                .wrapping_mul(6_364_136_223_846_793_005)
                .wrapping_add(1_442_695_040_888_963_407);
            (seed >> 33) % bound
        };
        with_state(|state| {
            let (mut table, mut model) = (&BY_BOTH, BTreeMap::<String, Row>::new());
            table.reindex(state, 0)?;
            for _ in 0..150 {
                let id = format!("a/{}", below(12));
                let row =
                    (OWNERS[below(5) as usize].to_owned(), [0, 9, 10, u64::MAX][below(4) as usize]);
                match below(12) {
                    0 => {
                        table = [&BY_OWNER, &BY_AMOUNT, &BY_BOTH][below(3) as usize];
                        table.reindex(state, below(3) as usize)?;
                    }
                    1..=3 => _ = table.reindex(state, 3)?,
                    4 => assert_eq!(table.remove(state, &id)?, model.remove(&id)),
                    _ if model.insert(id.clone(), row.clone()).is_none() => {
                        table.insert(state, &id, &row)?
                    }
                    _ => {
                        _ = table.update(state, &id, |it| {
                            it.clone_from(&row);
                            Ok(())
                        })?
                    }
                }
                let mut expected = Vec::from_iter(model.clone());
                if let Ok(found) = all(|after| table.page(state, "owner", &row.0, after, 2)) {
                    assert!(found.iter().eq(expected.iter().filter(|it| it.1.0 == row.0)));
                    compared += 1;
                }
                expected.retain(|it| (1..=row.1).contains(&it.1.1));
                expected.sort_by_key(|it| it.1.1);
                if let Ok(found) =
                    all(|after| table.page_between(state, "amount", 0..=row.1, after, 2))
                {
                    assert_eq!(found, expected);
                    compared += 1;
                }
            }
            Ok(())
        });
    }
    assert!(compared > 10_000, "most pages were refused: {compared}");
}

#[test]
fn each_mistake_has_its_sentence_and_no_cursor_leaves_its_value() {
    with_state(|state| {
        let reason = |state: &State<'_>, index, limit| {
            BY_OWNER.page(state, index, "b", None, limit).unwrap_err().to_string()
        };
        for owner in ["a", "b"] {
            BY_OWNER.insert(state, owner, &(owner.to_owned(), 1))?;
        }
        assert!(!BY_OWNER.reindex(state, 1)?);
        assert!(reason(state, "owner", 1).contains("not built yet"));
        assert!(BY_OWNER.reindex(state, 1)?);
        assert_eq!(reason(state, "amount", 1), "t has no index amount");
        assert_eq!(reason(state, "owner", 0), "a page has at least one row");
        assert_eq!(BY_OWNER.insert(state, "a", &Row::default()), Err("a is in t already".into()));
        assert_eq!(BY_OWNER.update(state, "c", |_| Ok(())), Err("c is not in t".into()));
        let json =
            serde_json::to_string(&BY_OWNER.page(state, "owner", "b", Some(""), 9)?).unwrap();
        assert_eq!(json, r#"{"rows":[{"id":"b","row":["b",1]}],"next":null}"#);
        assert!(serde_json::from_str::<Page<Row>>(&json).unwrap().ids().eq(["b"]));
        Ok(())
    });
}

#[test]
fn a_foreign_cursor_or_the_wrong_kind_of_value_gives_no_page() {
    with_state(|state| {
        BY_BOTH.reindex(state, 0)?;
        BY_BOTH.insert(state, "acme/7", &("2026".into(), 2026))?;
        for (page, words) in [
            (BY_BOTH.page(state, "owner", "2026", Some("acme/7"), 9), "not the `next`"),
            (
                BY_BOTH.page_between(state, "amount", 0..=9, Some("2026/acme/7"), 9),
                "not the `next`",
            ),
            (BY_BOTH.page(state, "amount", "2026", None, 9), "has numbers, not texts"),
            (BY_BOTH.page_between(state, "owner", 0..=3000, None, 9), "has texts, not numbers"),
        ] {
            assert!(page.unwrap_err().reason().contains(words), "{words}");
        }
        assert_eq!(BY_BOTH.page(state, "owner", "2027", None, 9)?.ids().count(), 0);
        Ok(())
    });
}

#[test]
fn a_long_text_that_was_stored_before_its_index_does_not_stop_the_migration() {
    let long = "x".repeat(5_000);
    let environment = Environment {
        height: 0,
        time_ms: 0,
        key_bytes_max: 4_096,
        value_bytes_max: 9_000,
        fuel: u64::MAX,
    };
    let run = metered(&Memory::default(), environment, "", |state| {
        BY_AMOUNT.insert(state, "a", &(long.clone(), 1))?;
        assert!(BY_AMOUNT.insert(state, &long[..257], &Row::default()).is_err());
        assert!(BY_OWNER.reindex(state, 9)?);
        BY_OWNER.page(state, "owner", &long, None, 1).map(|_| String::new()).map_err(Fault::from)
    });
    assert_eq!(run.reply, Err(Refused::new("an index has no text of more than 256 bytes").into()));
}
