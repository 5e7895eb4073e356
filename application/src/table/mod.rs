//! Rows of one type with indexes.
//!
//! | key                        | value                                                |
//! |----------------------------|------------------------------------------------------|
//! | `NAME/rows/ID`             | the row, as JSON                                     |
//! | `NAME/by/INDEX/VALUE/ID`   | empty. In VALUE, `%` is `%25` and `/` is `%2F`       |
//! | `NAME/indexes`             | how far each index is built, as JSON                 |

mod page;
mod reindexing;
#[cfg(test)]
mod tests;
#[cfg(all(target_arch = "wasm32", not(feature = "host")))]
pub(crate) mod trial;

pub use page::Page;

use crate::state::decode;
use crate::{Json, Refused, State};

/// The maximum length of an id, and of an escaped text in an index, in bytes. It ensures that a stored row fits into any index
/// that is added later.
const TEXT_BYTES_MAX: usize = 256;

/// The name of an index, and the function that gives a row's value in it. The index leaves out a row if the function returns
/// `None`, or a text of more than 256 bytes (`%` and `/` count as three bytes each). [`Table::page`] refuses to look up such a
/// text.
///
/// The entries of an index are stored, so give the index a new name whenever you change its function.
pub type Index<T> = (&'static str, fn(&T) -> Option<IndexValue>);

/// A row's value in an index: a text or a number. Make it with `into()`. One index has only texts, or only numbers.
#[derive(Clone, Debug, Eq)]
pub struct IndexValue {
    /// The value as it stands in a key.
    text: String,
    is_number: bool,
}

/// Rows of one type, each under an id, with indexes that follow every change. Its keys begin with its name and `/`, and
/// nothing else may write there.
///
/// ```
/// use conclave_application::{Refused, State, Table};
///
/// #[derive(serde::Serialize, serde::Deserialize)]
/// struct Order { buyer: String, due_ms: u64 }
///
/// const ORDERS: Table<Order> = Table::new(
///     "orders",
///     &[("buyer", |it| Some(it.buyer.as_str().into())), ("due", |it| Some(it.due_ms.into()))],
/// );
///
/// fn example(state: &mut State) -> Result<(), Refused> {
///     ORDERS.reindex(state, 500)?; // in `deploy`
///     ORDERS.insert(state, "7", &Order { buyer: "acme".into(), due_ms: 1_000 })?;
///     let of_acme = ORDERS.page(state, "buyer", "acme", None, 100)?;
///     let overdue = ORDERS.page_between(state, "due", 0..=state.time_ms(), None, 100)?;
///     Ok(())
/// }
/// ```
pub struct Table<T: 'static> {
    name: &'static str,
    indexes: &'static [Index<T>],
}

impl<T: Json> Table<T> {
    /// A table with these indexes. [`Self::reindex`] builds them, so call that in `deploy`.
    ///
    /// # Panics
    /// If a name has a `/`, or two indexes have the same one. In a constant that is a compile error.
    #[must_use]
    pub const fn new(name: &'static str, indexes: &'static [Index<T>]) -> Self {
        assert!(!has_slash(name), "the name of a table has no /");
        let mut rest = indexes;
        while let [(index, _), later @ ..] = rest {
            assert!(!has_slash(index), "the name of an index has no /");
            assert!(!has_index(later, index), "each index has a name of its own");
            rest = later;
        }
        Self { name, indexes }
    }

    /// The row with this id.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn get(&self, state: &State<'_>, id: &str) -> Result<Option<T>, Refused> {
        state.get(&self.row_key(id))
    }

    /// Adds a row.
    ///
    /// # Errors
    /// When one with this id exists or the id has more than 256 bytes, and as [`State::put`].
    pub fn insert(&self, state: &mut State<'_>, id: &str, row: &T) -> Result<(), Refused> {
        if id.len() > TEXT_BYTES_MAX {
            return Err("an id may have at most 256 bytes".into());
        }
        let key = self.row_key(id);
        if state.get_bytes(key.as_bytes())?.is_some() {
            return Err(format!("{id} is in {} already", self.name).into());
        }
        state.put(&key, row)?;
        self.move_entries(state, id, &[], &self.values(row))
    }

    /// Lets `change` alter a row, and returns the row as it is afterwards.
    ///
    /// # Errors
    /// When there is no such row or `change` refuses, and as [`State::put`].
    pub fn update(
        &self,
        state: &mut State<'_>,
        id: &str,
        change: impl FnOnce(&mut T) -> Result<(), Refused>,
    ) -> Result<T, Refused> {
        let key = self.row_key(id);
        let mut row = state.get(&key)?.ok_or_else(|| format!("{id} is not in {}", self.name))?;
        let before = self.values(&row);
        change(&mut row)?;
        state.put(&key, &row)?;
        self.move_entries(state, id, &before, &self.values(&row))?;
        Ok(row)
    }

    /// Removes the row with this id, and returns it.
    ///
    /// # Errors
    /// As [`State::get`].
    pub fn remove(&self, state: &mut State<'_>, id: &str) -> Result<Option<T>, Refused> {
        let key = self.row_key(id);
        let Some(bytes) = state.get_bytes(key.as_bytes())? else { return Ok(None) };
        let row = decode(&key, &bytes)?;
        state.delete(key)?;
        self.move_entries(state, id, &self.values(&row), &[])?;
        Ok(Some(row))
    }

    fn values(&self, row: &T) -> Vec<Option<IndexValue>> {
        self.indexes.iter().map(|(_, value_of)| value_of(row).filter(IndexValue::fits)).collect()
    }

    /// Takes the values of a row in all indexes, or none if it is absent.
    fn move_entries(
        &self,
        state: &mut State<'_>,
        id: &str,
        before: &[Option<IndexValue>],
        after: &[Option<IndexValue>],
    ) -> Result<(), Refused> {
        for (at, (index, _)) in self.indexes.iter().enumerate() {
            let [old, new] = [before, after].map(|values| values.get(at)?.as_ref());
            if old != new {
                old.map_or(Ok(()), |it| state.delete(self.entry_key(index, it, id)))?;
                new.map_or(Ok(()), |it| state.put_bytes(&self.entry_key(index, it, id), []))?;
            }
        }
        Ok(())
    }

    fn row_key(&self, id: &str) -> String {
        [self.name, "/rows/", id].concat()
    }

    fn index_prefix(&self, index: &str) -> String {
        [self.name, "/by/", index, "/"].concat()
    }

    fn entry_key(&self, index: &str, value: &IndexValue, id: &str) -> Vec<u8> {
        [self.name, "/by/", index, "/", &value.text, "/", id].concat().into_bytes()
    }
}

impl IndexValue {
    fn fits(&self) -> bool {
        self.text.len() <= TEXT_BYTES_MAX
    }
}

impl PartialEq for IndexValue {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

/// Without the escapes, a page for `Mill` would include `Mill/2`.
impl From<&str> for IndexValue {
    fn from(text: &str) -> Self {
        let is_plain = text.bytes().all(|byte| byte != b'%' && byte != b'/');
        let text =
            if is_plain { text.to_owned() } else { text.replace('%', "%25").replace('/', "%2F") };
        Self { text, is_number: false }
    }
}

impl From<&String> for IndexValue {
    fn from(text: &String) -> Self {
        text.as_str().into()
    }
}

impl From<String> for IndexValue {
    fn from(text: String) -> Self {
        text.as_str().into()
    }
}

/// Numbers have twenty digits, so that their keys sort as they do.
impl From<u64> for IndexValue {
    fn from(number: u64) -> Self {
        let digits = number.to_string();
        Self { text: [&"00000000000000000000"[digits.len()..], &digits].concat(), is_number: true }
    }
}

impl From<u32> for IndexValue {
    fn from(number: u32) -> Self {
        u64::from(number).into()
    }
}

/// A key above all texts that begin with this one, since UTF-8 has no byte 0xFF.
fn end_of(prefix: &str) -> Vec<u8> {
    [prefix.as_bytes(), &[0xFF]].concat()
}

/// The least key above this one.
fn successor(key: &str) -> Vec<u8> {
    [key.as_bytes(), &[0]].concat()
}

const fn has_slash(name: &str) -> bool {
    let mut rest = name.as_bytes();
    while let [byte, later @ ..] = rest {
        if *byte == b'/' {
            return true;
        }
        rest = later;
    }
    false
}

const fn has_index<T>(mut indexes: &[Index<T>], name: &str) -> bool {
    while let [(index, _), later @ ..] = indexes {
        if index.as_bytes().eq_ignore_ascii_case(name.as_bytes()) {
            return true;
        }
        indexes = later;
    }
    false
}
