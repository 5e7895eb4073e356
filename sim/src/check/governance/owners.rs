//! The model of the replicas' owners.

use super::{DAY_MS, require};
use conclave_protocol::types::{ClientId, ReplicaId};
use std::collections::BTreeMap;

#[derive(Default)]
pub(super) struct Owners {
    present: BTreeMap<ReplicaId, ClientId>,
    /// The keys that replicas have named as their next owners, and when they take over unless the present ones object.
    named: BTreeMap<ReplicaId, (ClientId, u64)>,
    /// The number of the last notice that each key has signed.
    numbers: BTreeMap<ClientId, u64>,
}

impl Owners {
    pub(super) fn of(&self, replica: ReplicaId) -> Option<ClientId> {
        self.present.get(&replica).copied()
    }

    pub(super) fn all(&self) -> impl Iterator<Item = (ReplicaId, ClientId)> {
        self.present.iter().map(|(id, key)| (*id, *key))
    }

    pub(super) fn set(&mut self, replica: ReplicaId, owner: ClientId) {
        self.present.insert(replica, owner);
        self.named.remove(&replica);
    }

    pub(super) fn on_notice(
        &mut self,
        (replica, key): (ReplicaId, ClientId),
        number: u64,
        owner: ClientId,
        now_ms: u64,
    ) -> Result<(), String> {
        if self.of(replica).is_none_or(|it| it == owner) {
            self.set(replica, owner);
        } else {
            self.named.insert(replica, (owner, now_ms + 14 * DAY_MS));
        }
        require(self.numbers.insert(key, number) < Some(number), "an old notice takes effect")
    }

    /// Drops a replica's notice if it names this key, and returns whether it did.
    pub(super) fn take_notice(&mut self, replica: ReplicaId, owner: ClientId) -> bool {
        self.named.get(&replica).is_some_and(|it| it.0 == owner)
            && self.named.remove(&replica).is_some()
    }

    /// Drops the notice of a replica's former key.
    pub(super) fn on_rotation(&mut self, replica: ReplicaId) {
        self.named.remove(&replica);
    }

    pub(super) fn pass_time(&mut self, now_ms: u64) {
        let due = self.named.iter().filter(|(_, (_, due_ms))| *due_ms <= now_ms);
        for (replica, owner) in Vec::from_iter(due.map(|(id, (owner, _))| (*id, *owner))) {
            self.set(replica, owner);
        }
    }

    pub(super) fn retain(&mut self, exists: impl Fn(ReplicaId) -> bool) {
        self.present.retain(|id, _| exists(*id));
        self.named.retain(|id, _| exists(*id));
    }
}
