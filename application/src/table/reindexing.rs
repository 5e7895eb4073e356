//! Building the indexes that a version adds and removing those that it drops, in as many runs as that takes.
//!
//! Every change of a row keeps all indexes up to date, also unfinished ones. So one pass over the rows finishes an index,
//! whatever happens between its steps.

use super::{Table, end_of, successor};
use crate::state::decode;
use crate::{Json, Refused, State};
use serde::{Deserialize, Serialize};

/// The row `NAME/indexes`.
#[derive(Default, Serialize, Deserialize)]
struct Progress {
    built: Vec<String>,
    /// The indexes of the pass in progress.
    building: Vec<String>,
    /// The id of the last row that this pass has seen.
    after: Option<String>,
    /// The indexes that a version has dropped, and of which entries may be left.
    dropped: Vec<String>,
}

impl<T: Json> Table<T> {
    /// Updates the stored indexes to match this table, and returns whether it has finished. It handles at most `limit` rows and
    /// remembers its place, so a large table takes several calls. Each version's `deploy` has to make the first call.
    ///
    /// While it builds a new index, it also rewrites each row in the current format of `T`. That is how rows get a new field with a
    /// default.
    ///
    /// # Errors
    /// When a row is not a `T`, or no fuel is left.
    pub fn reindex(&self, state: &mut State<'_>, mut limit: usize) -> Result<bool, Refused> {
        #[cfg(all(target_arch = "wasm32", not(feature = "host")))]
        super::trial::note(self);
        let mut progress = self.progress(state)?;
        let is_declared = |name: &String| self.indexes.iter().any(|(index, _)| index == name);
        for list in [&mut progress.built, &mut progress.building] {
            progress.dropped.extend(list.extract_if(.., |name| !is_declared(name)));
        }
        // An index that was dropped and added again has missed changes, so its old entries are removed first.
        while let Some(index) = progress.dropped.last()
            && self.remove_entries(state, index, &mut limit)?
        {
            progress.dropped.pop();
        }
        let names = self.indexes.iter().map(|(index, _)| (*index).to_owned());
        let missing = Vec::from_iter(names.filter(|name| !progress.built.contains(name)));
        if progress.dropped.is_empty() {
            if missing != progress.building {
                (progress.building, progress.after) = (missing, None);
            }
            if progress.building.is_empty() || self.add_entries(state, &mut progress, limit)? {
                progress.built.append(&mut progress.building);
                progress.after = None;
            }
        } else {
            // Writes already add entries to these indexes. Record them, so that a later version that drops one removes its entries.
            (progress.building, progress.after) = (missing, None);
        }
        state.put(&self.progress_key(), &progress)?;
        Ok(progress.dropped.is_empty() && progress.building.is_empty())
    }

    pub(super) fn require_built(&self, state: &State<'_>, index: &str) -> Result<(), Refused> {
        let table = self.name;
        if self.indexes.iter().all(|(name, _)| *name != index) {
            return Err(format!("{table} has no index {index}").into());
        }
        if self.progress(state)?.built.iter().all(|name| name != index) {
            return Err(format!(
                "the index {index} of {table} is not built yet; `reindex` has to finish"
            )
            .into());
        }
        Ok(())
    }

    /// Returns whether none is left, and takes their number from `limit`.
    fn remove_entries(
        &self,
        state: &mut State<'_>,
        index: &str,
        limit: &mut usize,
    ) -> Result<bool, Refused> {
        let prefix = self.index_prefix(index);
        let entries = state.range_bytes(
            prefix.as_bytes(),
            Some(&end_of(&prefix)),
            limit.saturating_add(1),
        )?;
        entries.iter().take(*limit).try_for_each(|(key, _)| state.delete(key))?;
        let is_done = entries.len() <= *limit;
        *limit = limit.saturating_sub(entries.len());
        Ok(is_done)
    }

    /// Goes on with the pass, and returns whether that has reached the end.
    fn add_entries(
        &self,
        state: &mut State<'_>,
        progress: &mut Progress,
        limit: usize,
    ) -> Result<bool, Refused> {
        let prefix = self.row_key("");
        let from = progress.after.as_ref().map(|id| successor(&self.row_key(id)));
        let from = from.as_deref().unwrap_or(prefix.as_bytes());
        let rows = state.range_bytes(from, Some(&end_of(&prefix)), limit.saturating_add(1))?;
        for (key, bytes) in rows.iter().take(limit) {
            let key = str::from_utf8(key).map_err(|_| "a key in the range is not UTF-8")?;
            let (id, row) = (&key[prefix.len()..], decode::<T>(key, bytes)?);
            state.put(key, &row)?;
            for ((index, _), value) in self.indexes.iter().zip(self.values(&row)) {
                if progress.building.iter().any(|name| name == index)
                    && let Some(value) = value
                {
                    state.put_bytes(&self.entry_key(index, &value, id), [])?;
                }
            }
            progress.after = Some(id.to_owned());
        }
        Ok(rows.len() <= limit)
    }

    fn progress(&self, state: &State<'_>) -> Result<Progress, Refused> {
        Ok(state.get(&self.progress_key())?.unwrap_or_default())
    }

    fn progress_key(&self) -> String {
        [self.name, "/indexes"].concat()
    }
}
