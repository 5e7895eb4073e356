//! Gathers the last change of each key in memory, and merges them into the rows of an earlier state.

use super::Changed;
use conclave_protocol::kv::Row;
use conclave_protocol::kv::call::{LeaseId, PutLease};
use conclave_protocol::past::{Change, ChangePlace};
use conclave_protocol::types::RequestPosition;
use std::collections::BTreeMap;

/// The last changes since a state.
#[derive(Debug, Default)]
pub struct Latest {
    /// A lease is [`PutLease::Keep`] only if it is that of the state's row.
    changes: BTreeMap<Vec<u8>, Change>,
    /// The last vote that has ended each lease without listing all of its keys.
    unlisted: BTreeMap<LeaseId, RequestPosition>,
    bytes: usize,
}

impl Latest {
    /// Takes what the next request did.
    pub fn push(&mut self, Changed { position, changes, unlisted }: Changed) {
        self.unlisted.extend(unlisted.into_iter().map(|lease| (lease, position)));
        for mut change in changes {
            let before = self.changes.remove(&change.key);
            if let Some(before) = before.as_ref().filter(|_| change.lease == PutLease::Keep) {
                change.lease = before.lease;
            }
            self.bytes = self.bytes + change.bytes() - before.as_ref().map_or(0, Change::bytes);
            self.changes.insert(change.key.clone(), change);
        }
    }

    /// The memory that it takes, roughly.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// Takes the state's next row, in the order of the keys, and passes on all rows up to that key as they are now.
    pub fn merge(&mut self, key: &[u8], row: &Row<'_>, sink: &mut dyn FnMut(Change)) {
        while let Some(first) = self.changes.first_entry().filter(|it| &it.key()[..] < key) {
            let change = first.remove();
            self.pass_on(change, sink);
        }
        let lease = row.lease.map_or(PutLease::None, PutLease::Attach);
        let change = match self.changes.remove(key) {
            Some(change) if change.lease == PutLease::Keep => Change { lease, ..change },
            Some(change) => change,
            None => Change {
                key: key.to_vec(),
                put: Some((row.version, row.value.to_vec().into())),
                lease,
                place: ChangePlace::start_of(row.mod_height),
                origin: None,
            },
        };
        self.pass_on(change, sink);
    }

    /// Passes on the rows after the state's last one.
    pub fn finish(mut self, sink: &mut dyn FnMut(Change)) {
        while let Some((_, change)) = self.changes.pop_first() {
            self.pass_on(change, sink);
        }
    }

    fn pass_on(&self, change: Change, sink: &mut dyn FnMut(Change)) {
        let has_expired = matches!(change.lease, PutLease::Attach(lease)
            if self.unlisted.get(&lease).is_some_and(|end| *end > change.place.position));
        if change.put.is_some() && !has_expired {
            sink(change);
        }
    }
}
