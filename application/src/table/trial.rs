//! The module's part in the trial before a vote: it reads stored rows as its own types, and says how it would store them.

use super::Table;
use crate::state::decode;
use crate::{Json, Refused};
use std::cell::RefCell;

/// A row's JSON, and the keys of its entries in the indexes.
type Rewritten = (String, Vec<String>);

/// A [`Table`] without the type of its rows.
trait AnyTable {
    fn name(&self) -> &'static str;

    /// `None` if the key is not that of a row of this table.
    fn rewrite(&self, key: &str, json: &str) -> Option<Result<Rewritten, Refused>>;
}

thread_local! {
    /// Each run has a fresh instance, and so begins without any.
    static REINDEXED: RefCell<Vec<Box<dyn AnyTable>>> = const { RefCell::new(Vec::new()) };
}

/// Notes that this run reindexes a table.
pub(super) fn note<T: Json>(table: &Table<T>) {
    REINDEXED.with_borrow_mut(|tables| tables.push(Box::new(Table { ..*table })));
}

/// The names of the tables that this run has reindexed, and what they make of these keys and values, as JSON.
pub(crate) fn reply(rows: &[(String, String)]) -> Result<String, Refused> {
    let tables = REINDEXED.take();
    // A migration may reindex a table first with its old type.
    let rewritten = rows
        .iter()
        .filter_map(|(key, json)| tables.iter().rev().find_map(|it| it.rewrite(key, json)));
    let names = Vec::from_iter(tables.iter().map(|it| it.name()));
    Ok(serde_json::to_string(&(names, rewritten.collect::<Result<Vec<_>, _>>()?))
        .unwrap_or_default())
}

impl<T: Json> AnyTable for Table<T> {
    fn name(&self) -> &'static str {
        self.name
    }

    fn rewrite(&self, key: &str, json: &str) -> Option<Result<Rewritten, Refused>> {
        let id = key.strip_prefix(&self.row_key(""))?;
        Some(decode::<T>(key, json.as_bytes()).map(|row| {
            let values = self.indexes.iter().zip(self.values(&row));
            let entries = values.filter_map(|((index, _), value)| {
                String::from_utf8(self.entry_key(index, &value?, id)).ok()
            });
            (serde_json::to_string(&row).unwrap_or_default(), entries.collect())
        }))
    }
}
