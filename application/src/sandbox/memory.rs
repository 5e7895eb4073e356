//! The rows of a sandbox.

use crate::Refused;
use crate::host::{Rows, Visitor, Writes};
use std::collections::BTreeMap;
use std::ops::Bound;

#[derive(Default)]
pub(crate) struct Memory {
    pub(super) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    pub(super) organizations: Vec<String>,
}

impl Memory {
    pub(super) fn apply(&mut self, writes: Writes) {
        for (key, value) in writes {
            match value {
                Some(value) => self.rows.insert(key, value),
                None => self.rows.remove(&key),
            };
        }
    }
}

impl Rows for Memory {
    fn get(&self, key: &[u8]) -> Result<Option<Vec<u8>>, Refused> {
        Ok(self.rows.get(key).cloned())
    }

    fn visit(&self, from: &[u8], to: Option<&[u8]>, visitor: Visitor<'_>) -> Result<(), Refused> {
        let bounds = (Bound::Included(from), to.map_or(Bound::Unbounded, Bound::Excluded));
        let _ = self.rows.range::<[u8], _>(bounds).try_for_each(|(key, value)| visitor(key, value));
        Ok(())
    }

    fn is_organization(&self, name: &str) -> bool {
        self.organizations.iter().any(|it| it == name)
    }
}
