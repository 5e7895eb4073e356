//! Writing keys. Every kind of request writes through a [`Writer`], so that no change escapes the counter of revisions,
//! the changelog or the index of a lease's keys.

use super::lease_records::{attach, detach};
use crate::recording::{Previous, Recording, Value, WrittenKey};
use crate::revisions::Revisions;
use crate::state_machine::StateView;
use conclave_crypto::mistake;
use conclave_protocol::kv::Row;
use conclave_protocol::kv::call::{EventKind, LeaseId, Revision};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;

/// The writes of one revision. It checks no permissions.
///
/// A writer that has written must be [finished](Self::finish), unless its view is dropped too.
pub struct Writer<'a> {
    view: &'a mut dyn StateView,
    height: Sequence,
    counter: Counter,
    recording: Recording,
    /// The bytes of the key and the value that the last write replaced.
    replaced_bytes: usize,
}

/// The counter before the writes. Most reads do not need it, so it is loaded on demand.
#[derive(Clone, Copy)]
enum Counter {
    NotLoaded,
    NotSwitched,
    At(Revisions),
}

impl<'a> Writer<'a> {
    /// A writer in the block of this height.
    #[must_use]
    pub fn new(view: &'a mut dyn StateView, height: Sequence) -> Self {
        let (counter, recording) = (Counter::NotLoaded, Recording::default());
        Self { view, height, counter, recording, replaced_bytes: 0 }
    }

    /// The state with the writes so far. Rows of [`Table::Store`] must not be set through it.
    pub fn view(&mut self) -> &mut dyn StateView {
        &mut *self.view
    }

    /// The revisions before these writes; `None` if the cluster has not switched to version 2.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn revisions(&mut self) -> Result<Option<Revisions>, StorageError> {
        if matches!(self.counter, Counter::NotLoaded) {
            self.counter = Revisions::load(&*self.view)?.map_or(Counter::NotSwitched, Counter::At);
        }
        Ok(match self.counter {
            Counter::At(revisions) => Some(revisions),
            Counter::NotLoaded | Counter::NotSwitched => None,
        })
    }

    /// Sets a key and returns its new version. If the value lies at `offset` in the request's operations, the changelog
    /// only refers to it. Otherwise it keeps a copy.
    ///
    /// # Errors
    /// When the storage fails.
    pub(crate) fn put(
        &mut self,
        key: &[u8],
        value: &[u8],
        offset: Option<usize>,
        lease: Option<LeaseId>,
    ) -> Result<u64, StorageError> {
        let revision = self.revisions()?.map(|revisions| revisions.current.next());
        let (old, previous) = self.replace(key, revision.is_some())?;
        let mod_revision = revision.unwrap_or_default();
        let row = Row {
            create_height: old.map_or(self.height, |old| old.create_height),
            mod_height: self.height,
            version: old.map_or(1, |old| old.version.saturating_add(1)),
            create_revision: old.map_or(mod_revision, |old| old.create_revision),
            mod_revision,
            lease,
            value,
        };
        let Row { create_revision, version, .. } = row;
        let Some(revision) = revision else {
            self.view.set(Table::Store, key.to_vec(), Some(row.encode_without_revisions()));
            return Ok(version);
        };
        self.view.set(Table::Store, key.to_vec(), Some(row.encode()));
        self.move_between_leases(key, old.and_then(|old| old.lease), lease)?;
        let value = Value::new(value, offset);
        let written = WrittenKey { create_revision, version, lease, value };
        self.recording.push(revision, key, Some(written), previous);
        Ok(version)
    }

    /// Removes a key and returns whether it existed.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn delete(&mut self, key: &[u8]) -> Result<bool, StorageError> {
        let revision = self.revisions()?.map(|revisions| revisions.current.next());
        let (Some(old), previous) = self.replace(key, revision.is_some())? else {
            return Ok(false);
        };
        self.view.set(Table::Store, key.to_vec(), None);
        self.move_between_leases(key, old.lease, None)?;
        if let Some(revision) = revision {
            self.recording.push(revision, key, None, previous);
        }
        Ok(true)
    }

    /// The bytes of the key and the value that the last write replaced or removed; 0 if the key was absent.
    pub(crate) fn replaced_bytes(&self) -> usize {
        self.replaced_bytes
    }

    /// Whether a key was set or removed.
    #[must_use]
    pub fn has_written(&self) -> bool {
        !self.recording.changes().is_empty()
    }

    /// The keys that were removed, in that order.
    pub fn removed(&self) -> impl Iterator<Item = &[u8]> {
        let changes = self.recording.changes().iter();
        changes.filter(|it| it.kind() == EventKind::Delete).map(|it| it.key.as_slice())
    }

    /// Takes the next revision if the writes have changed a key, and returns it.
    pub fn finish(mut self) -> Option<Revision> {
        if !mistake!("repeated-writes-not-merged") {
            self.recording.merge_repeated_keys();
        }
        let Counter::At(before) = self.counter else { return None };
        if !self.has_written() {
            return None;
        }
        let current = before.current.next();
        Revisions { current, ..before }.store(self.view);
        self.view.record(self.recording);
        Some(current)
    }

    /// Reads the row that a write replaces, without its value, and copies it for the changelog if `keep` is set.
    fn replace(
        &mut self,
        key: &[u8],
        keep: bool,
    ) -> Result<(Option<Row<'static>>, Previous), StorageError> {
        let (mut found, mut previous) = (None, Previous::Absent);
        let kept_bytes = self.view.replaced_bytes();
        self.replaced_bytes = 0;
        self.view.inspect(Table::Store, key, &mut |row| {
            let parsed = Row::parse(row);
            self.replaced_bytes = key.len() + parsed.as_ref().map_or(0, |row| row.value.len());
            found = Some(parsed.map(without_value));
            if keep {
                previous = self.recording.keep(row, kept_bytes);
            }
        })?;
        Ok((found.transpose()?, previous))
    }

    fn move_between_leases(
        &mut self,
        key: &[u8],
        from: Option<LeaseId>,
        to: Option<LeaseId>,
    ) -> Result<(), StorageError> {
        if from == to {
            return Ok(());
        }
        if let Some(lease) = from {
            detach(self.view, lease, key)?;
        }
        to.map_or(Ok(()), |lease| attach(self.view, lease, key))
    }
}

fn without_value(row: Row<'_>) -> Row<'static> {
    let Row { create_height, mod_height, version, create_revision, mod_revision, lease, .. } = row;
    Row { create_height, mod_height, version, create_revision, mod_revision, lease, value: &[] }
}
