//! Lets a new module read all stored rows of its tables before the vote, and compares what it would store with what is there.
//!
//! The module names the tables that its `deploy` reindexes. `conclave_application::Table` has the layout of their keys.

use conclave_application::host::Rows;
use conclave_protocol::kv::prefix_end;
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeSet;
use std::ops::ControlFlow;

/// A module frees little memory within a run, so each run gets about this many bytes of rows.
const BATCH_BYTES: usize = 128 << 10;

/// The trial gives up after so many keys of one listing.
const KEYS_MAX: usize = 2_000_000;

/// The most entries of an index that are looked at again, because they did not fit their rows.
const SUSPECTS_MAX: usize = 16;

/// A key and its value.
pub(super) type Row = (String, String);

/// A row's JSON as the module would write it, and the keys of its entries in the indexes.
type Rewritten = (String, Vec<String>);

/// Runs the module on some rows, as `Module::try_tables` does.
type Run<'a> = &'a dyn Fn(&[Row]) -> Option<Result<String, String>>;

/// The trial of one module.
pub(super) struct TableTrial<'a> {
    /// The rows as the module's `deploy` leaves them.
    pub(super) rows: &'a dyn Rows,
    pub(super) module: Run<'a>,
}

/// The result for a module that fits the rows.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    /// Words on a stored field that the module would erase, if there is one.
    pub(super) erased: Option<String>,
    pub(super) warnings: Vec<String>,
}

enum TrialStop {
    /// Calls would fail, or pages would be wrong.
    Fault(String),
    Incomplete,
}

/// The row `NAME/indexes`.
#[derive(Default, Deserialize)]
struct Indexes {
    built: Vec<String>,
    building: Vec<String>,
}

impl TableTrial<'_> {
    /// Fails with the reason why the module does not fit the rows. A module that knows no such trial passes.
    pub(super) fn run(&self) -> Result<Findings, String> {
        let mut found = Findings::default();
        let Ok((tables, _)) = self.rewrite(&[]) else { return Ok(found) };
        let tried = tables.iter().try_for_each(|it| self.try_table(it, &mut found));
        match tried.and_then(|()| self.find_abandoned(&tables, &mut found.warnings)) {
            Ok(()) => {}
            Err(TrialStop::Fault(why)) => return Err(why),
            Err(TrialStop::Incomplete) => found.warnings.push(
                "the module could not read all rows of its tables before the vote".to_owned(),
            ),
        }
        Ok(found)
    }

    fn try_table(&self, table: &str, found: &mut Findings) -> Result<(), TrialStop> {
        let Findings { erased, warnings } = found;
        let indexes =
            self.get(&format!("{table}/indexes"))?.and_then(|it| serde_json::from_str(&it).ok());
        let Indexes { built, building } = indexes.unwrap_or_default();
        // Each entry should turn up twice: once for its row, and once in its index.
        let (mut unmatched, mut added) = (BTreeSet::new(), None);
        self.batches(&format!("{table}/rows/"), |batch| {
            for ((key, stored), (written, entries)) in batch.iter().zip(self.rewrite(batch)?.1) {
                unmatched.extend(entries);
                if *stored == written {
                    continue;
                }
                let [stored, written] = [stored, &written].map(|it| it.parse().unwrap_or_default());
                if let Some(field) = field_only_in(&stored, &written) {
                    erased.get_or_insert_with(|| format!("the module ignores the field `{field}` of {key}, and erases it when it writes that row"));
                }
                if let Some(field) = field_only_in(&written, &stored).filter(|_| building.is_empty()) {
                    added.get_or_insert_with(|| format!("pages show {key} without the new field `{field}` until that row is written; building an index writes all rows"));
                }
            }
            Ok(())
        })?;
        warnings.extend(added);
        warnings.extend(building.iter().map(|index| format!("the index {index} of the table {table} cannot be queried until further calls of `reindex` have finished it")));
        built.iter().try_for_each(|index| self.try_index(table, index, &mut unmatched))
    }

    fn try_index(
        &self,
        table: &str,
        index: &str,
        unmatched: &mut BTreeSet<String>,
    ) -> Result<(), TrialStop> {
        let prefix = format!("{table}/by/{index}/");
        self.batches(&prefix, |batch| {
            for (key, _) in batch {
                if !unmatched.remove(key) {
                    unmatched.insert(key.clone());
                }
            }
            Ok(())
        })?;
        let suspects = unmatched
            .iter()
            .filter_map(|it| Some((it, it.strip_prefix(&prefix)?.split_once('/')?.1)));
        // Calls go on meanwhile, so a mismatch counts only if the row stays the same around a second look.
        for (entry, id) in suspects.take(SUSPECTS_MAX) {
            let key = format!("{table}/rows/{id}");
            let (before, is_stored, after) =
                (self.get(&key)?, self.get(entry)?.is_some(), self.get(&key)?);
            let row = before.clone().map(|json| (key.clone(), json));
            let is_expected =
                self.rewrite(row.as_slice())?.1.iter().any(|(_, entries)| entries.contains(entry));
            if before == after && is_stored != is_expected {
                return Err(TrialStop::Fault(format!(
                    "the stored index {index} has another value for {key} than the module computes; give the index a new name"
                )));
            }
        }
        Ok(())
    }

    /// Warns of stored tables that the module does not name. To a module that has renamed one, it looks empty.
    fn find_abandoned(
        &self,
        tables: &BTreeSet<String>,
        warnings: &mut Vec<String>,
    ) -> Result<(), TrialStop> {
        let mut stored: Option<String> = None;
        self.batches("", |batch| {
            for (key, value) in batch {
                match key.split_once('/').filter(|(table, _)| !tables.contains(*table)) {
                    Some((table, "indexes")) if serde_json::from_str::<Indexes>(value).is_ok() => stored = Some(table.to_owned()),
                    Some((table, rest)) if rest.starts_with("rows/") && stored.take().is_some_and(|it| it == table) => {
                        warnings.push(format!("the table {table} has rows, but the module's `deploy` does not call its `reindex`; was it renamed?"));
                    }
                    Some(_) | None => {}
                }
            }
            Ok(())
        })
    }

    fn rewrite(&self, rows: &[Row]) -> Result<(BTreeSet<String>, Vec<Rewritten>), TrialStop> {
        let json = (self.module)(rows).ok_or(TrialStop::Incomplete)?.map_err(TrialStop::Fault)?;
        serde_json::from_str(&json).map_err(|_| TrialStop::Incomplete)
    }

    fn get(&self, key: &str) -> Result<Option<String>, TrialStop> {
        Ok(self.rows.get(key.as_bytes()).map_err(|_| TrialStop::Incomplete)?.as_deref().map(text))
    }

    fn batches(
        &self,
        prefix: &str,
        mut take: impl FnMut(&[Row]) -> Result<(), TrialStop>,
    ) -> Result<(), TrialStop> {
        let (mut batch, mut bytes, mut count, mut result) = (Vec::new(), 0, 0, Ok(()));
        let visited = self.rows.visit(
            prefix.as_bytes(),
            prefix_end(prefix.as_bytes()).as_deref(),
            &mut |key, value| {
                batch.push((text(key), text(value)));
                (bytes, count) = (bytes + key.len() + value.len(), count + 1);
                if count > KEYS_MAX {
                    result = Err(TrialStop::Incomplete);
                } else if bytes >= BATCH_BYTES {
                    (bytes, result) = (0, take(&std::mem::take(&mut batch)));
                }
                if result.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            },
        );
        result.and(visited.map_err(|_| TrialStop::Incomplete)).and_then(|()| take(&batch))
    }
}

/// The name of a field, at any depth, that has a value in `one` and none in `other`.
fn field_only_in<'a>(one: &'a Value, other: &Value) -> Option<&'a str> {
    match (one, other) {
        (Value::Object(one), Value::Object(other)) => {
            one.iter().find_map(|(name, value)| match other.get(name) {
                Some(counterpart) => field_only_in(value, counterpart),
                None => (!value.is_null()).then_some(name.as_str()),
            })
        }
        (Value::Array(one), Value::Array(other)) => {
            one.iter().zip(other).find_map(|(one, other)| field_only_in(one, other))
        }
        _ => None,
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_application::Refused;
    use conclave_application::host::Visitor;
    use serde_json::json;

    struct Stored([(&'static str, &'static str); 3]);

    impl Rows for Stored {
        fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
            Ok(self.0.iter().find(|row| row.0.as_bytes() == key).map(|row| row.1.into()))
        }

        fn visit(
            &self,
            prefix: &[u8],
            _: Option<&[u8]>,
            visitor: Visitor<'_>,
        ) -> Result<(), Refused> {
            let mut rows = self.0.iter().filter(|row| row.0.as_bytes().starts_with(prefix));
            let _ = rows.try_for_each(|(key, value)| visitor(key.as_bytes(), value.as_bytes()));
            Ok(())
        }

        fn is_organization(&self, _: &str) -> bool {
            false
        }
    }

    /// Tries a module that calls its table `table`, and makes this of the only row.
    fn trial(table: &str, rewritten: Result<(&str, &str), &str>) -> Result<Findings, String> {
        let rows = [
            ("t/by/a/1/x", ""),
            ("t/indexes", r#"{"built":["a"],"building":[]}"#),
            ("t/rows/x", r#"{"a":1}"#),
        ];
        let rows = Stored(rows);
        let module = |batch: &[Row]| {
            let all: Result<Vec<_>, _> =
                batch.iter().map(|_| rewritten.map(|(row, entry)| (row, [entry]))).collect();
            Some(all.map(|all| json!([[table], all]).to_string()).map_err(str::to_owned))
        };
        TableTrial { rows: &rows, module: &module }.run()
    }

    #[test]
    fn a_module_fails_on_a_row_or_an_index_and_a_lost_field_or_table_is_found() {
        let same = (r#"{"a":1}"#, "t/by/a/1/x");
        assert_eq!(trial("t", Ok(same)), Ok(Findings::default()));
        assert_eq!(trial("t", Err("missing field")), Err("missing field".to_owned()));
        assert!(
            trial("t", Ok((same.0, "t/by/a/2/x")))
                .unwrap_err()
                .contains("give the index a new name")
        );
        assert!(
            trial("t", Ok(("{}", same.1)))
                .unwrap()
                .erased
                .unwrap()
                .contains("ignores the field `a`")
        );
        assert!(trial("u", Ok(same)).unwrap().warnings[0].contains("was it renamed?"));
    }
}
