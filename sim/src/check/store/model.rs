//! A model of the store by revision. It has the product's types, and none of its code.

use conclave_protocol::kv::call::{Entry, Event, EventKind, KeyRange, LeaseId, Revision};
use conclave_protocol::types::{RequestPosition, Sequence};
use std::collections::{BTreeMap, BTreeSet};

type Keys = BTreeMap<Vec<u8>, Entry>;

/// The keys, every change since the switch of versions, and the leases.
#[derive(Default)]
pub(super) struct Model {
    /// The current revision; 0 before the switch.
    pub revision: Revision,
    pub compacted: Revision,
    pub leases: BTreeMap<LeaseId, Lease>,
    /// The keys that belong to applications, and those that take only envelopes.
    pub closed: Vec<KeyRange>,
    pub sealed: Vec<KeyRange>,
    keys: Keys,
    /// The keys of applications that have outlived their lease. They still name its id, which may be granted again.
    outlived: BTreeSet<Vec<u8>>,
    /// The keys at the switch.
    first: Keys,
    events: BTreeMap<Revision, Vec<Event>>,
}

/// A lease that exists.
pub(super) struct Lease {
    pub ttl_s: u64,
    /// The prefix of its granter.
    pub prefix: Vec<u8>,
    /// The request that last renewed or granted it.
    pub renewal: RequestPosition,
    /// When that request was first sent, microseconds.
    pub sent: u64,
    /// The replicas that have voted to end it since.
    pub votes: BTreeSet<u16>,
}

/// The writes of one request: each key once, in the order in which they were first written.
pub(super) struct RequestWrites<'a> {
    model: &'a Model,
    revision: Revision,
    written: Writes,
}

/// Keys with their new entries; `None` for one that is removed.
pub(super) type Writes = Vec<(Vec<u8>, Option<Entry>)>;

impl Model {
    /// Starts the counter in the block that switches the cluster.
    pub(super) fn switch(&mut self, height: Sequence) {
        if self.keys.is_empty() {
            self.revision = Revision(1);
        } else {
            self.revision = Revision(height.0 + 1);
            self.compacted = self.revision;
        }
        self.first = self.keys.clone();
    }

    /// Begins a request in the block of this height. Before the switch, heights serve as revisions.
    pub(super) fn draft(&self, height: Sequence) -> RequestWrites<'_> {
        let revision = if self.revision.0 == 0 { height.0 } else { self.revision.0 + 1 };
        RequestWrites { model: self, revision: Revision(revision), written: Vec::new() }
    }

    /// Applies the writes of a request. They take a revision if they change a key.
    pub(super) fn commit(&mut self, writes: Writes) {
        let (revision, mut events) = (Revision(self.revision.0 + 1), Vec::new());
        for (key, entry) in writes {
            self.outlived.remove(&key);
            let (kind, previous) = match &entry {
                Some(entry) => (EventKind::Put, self.keys.insert(key.clone(), entry.clone())),
                None => (EventKind::Delete, self.keys.remove(&key)),
            };
            if entry.is_some() || previous.is_some() {
                let entry =
                    entry.unwrap_or(Entry { key, mod_revision: revision, ..Entry::default() });
                events.push(Event { index: events.len() as u32, kind, entry, previous });
            }
        }
        if self.revision.0 > 0 && !events.is_empty() {
            self.revision = revision;
            self.events.insert(revision, events);
        }
    }

    /// Removes a lease, and its keys in one revision.
    pub(super) fn end(&mut self, lease: LeaseId) {
        self.leases.remove(&lease);
        let (closed, open): (Vec<_>, Vec<_>) =
            self.keys_of(lease).into_iter().partition(|key| self.is_closed(key));
        self.outlived.extend(closed);
        self.commit(open.into_iter().map(|key| (key, None)).collect());
    }

    /// Closes an application's prefix, and perhaps that of its events.
    pub(super) fn close(&mut self, prefix: &str, with_events: bool) {
        let events = with_events.then(|| format!("{}.events/", prefix.trim_end_matches('/')));
        self.closed.extend(events.as_deref().into_iter().chain([prefix]).map(KeyRange::prefix));
    }

    /// Whether only an application may change this key.
    pub(super) fn is_closed(&self, key: &[u8]) -> bool {
        self.closed.iter().any(|it| it.contains(key))
    }

    /// The keys of a lease, in order.
    pub(super) fn keys_of(&self, lease: LeaseId) -> Vec<Vec<u8>> {
        let leased = self.keys.values().filter(|entry| entry.lease == Some(lease));
        leased.map(|entry| entry.key.clone()).filter(|key| !self.outlived.contains(key)).collect()
    }

    /// The entries of a range at a revision, found by playing the changes forwards.
    pub(super) fn at(&self, revision: Revision, range: &KeyRange) -> Vec<Entry> {
        let mut keys = within(&self.first, range);
        let events = self.events.range(..=revision).flat_map(|(_, events)| events);
        for Event { kind, entry, .. } in events.filter(|event| range.contains(&event.entry.key)) {
            match kind {
                EventKind::Put => keys.insert(entry.key.clone(), entry.clone()),
                EventKind::Delete => keys.remove(&entry.key),
            };
        }
        keys.into_values().collect()
    }

    /// The first revision from `from` on that changes keys of a range, with these changes.
    pub(super) fn next_events(
        &self,
        from: Revision,
        range: &KeyRange,
    ) -> Option<(Revision, Vec<Event>)> {
        self.events.range(from..).find_map(|(revision, events)| {
            let events = events.iter().filter(|event| range.contains(&event.entry.key));
            let events: Vec<Event> = events.cloned().collect();
            (!events.is_empty()).then_some((*revision, events))
        })
    }
}

impl RequestWrites<'_> {
    /// The state before the request.
    pub(super) fn model(&self) -> &Model {
        self.model
    }

    /// Whether the keys, with the writes so far, are those of this revision.
    pub(super) fn is_at(&self, revision: Revision) -> bool {
        revision == self.model.revision && self.written.is_empty()
    }

    /// The entries of a range before the request.
    pub(super) fn before(&self, range: &KeyRange) -> Vec<Entry> {
        within(&self.model.keys, range).into_values().collect()
    }

    /// The entries of a range, with the writes so far.
    pub(super) fn range(&self, range: &KeyRange) -> Vec<Entry> {
        let mut keys = within(&self.model.keys, range);
        for (key, entry) in self.written.iter().filter(|(key, _)| range.contains(key)) {
            match entry {
                Some(entry) => keys.insert(key.clone(), entry.clone()),
                None => keys.remove(key),
            };
        }
        keys.into_values().collect()
    }

    /// The entry of a key, with the writes so far.
    pub(super) fn get(&self, key: &[u8]) -> Option<Entry> {
        self.range(&KeyRange::key(key)).pop()
    }

    /// Sets a key, and returns its new version.
    pub(super) fn put(&mut self, key: &[u8], value: Vec<u8>, lease: Option<LeaseId>) -> u64 {
        let (old, mod_revision) = (self.get(key), self.revision);
        let (create_revision, version) =
            old.map_or((mod_revision, 1), |old| (old.create_revision, old.version + 1));
        let entry =
            Entry { key: key.to_vec(), value, create_revision, mod_revision, version, lease };
        self.write(key, Some(entry));
        version
    }

    /// Removes a key, if it exists.
    pub(super) fn delete(&mut self, key: &[u8]) {
        if self.get(key).is_some() {
            self.write(key, None);
        }
    }

    /// The writes, for [`Model::commit`].
    pub(super) fn finish(self) -> Writes {
        self.written
    }

    fn write(&mut self, key: &[u8], entry: Option<Entry>) {
        match self.written.iter_mut().find(|(written, _)| written == key) {
            Some((_, earlier)) => *earlier = entry,
            None => self.written.push((key.to_vec(), entry)),
        }
    }
}

fn within(keys: &Keys, range: &KeyRange) -> Keys {
    let keys = keys.range(range.from.clone()..).take_while(|(key, _)| range.contains(key));
    keys.map(|(key, entry)| (key.clone(), entry.clone())).collect()
}
