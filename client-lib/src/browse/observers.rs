//! Turns to the observers when the voters cannot help, as after they have pruned a block.
//!
//! An observer only supplies contents. They are checked like a voter's, and its word counts for no agreement.

use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::Seating;
use conclave_protocol::membership::Member;
use conclave_protocol::types::ReplicaId;
use std::collections::{BTreeMap, BTreeSet};

use super::Browser;
use crate::client::Client;

impl Browser {
    /// The next replica to ask for contents, which is added to those that were `asked`.
    pub(super) async fn next_source(&mut self, asked: &mut BTreeSet<ReplicaId>) -> Option<Member> {
        if self.core.replicas.iter().all(|replica| asked.contains(&replica.id)) {
            self.add_observers().await;
        }
        self.core.replicas.iter().find(|replica| asked.insert(replica.id)).cloned()
    }

    /// Connects to the observers that the voters name, once in a visit.
    pub(super) async fn add_observers(&mut self) {
        if self.observers.is_some() {
            return;
        }
        let observers = self.observers.insert(BTreeMap::new());
        let client = self.client.clone().with_consistency(Consistency::Stale);
        let client = client.with_timeout(self.client.timeout() / 2);
        if client.observes() || !client.has_switched().await {
            return;
        }
        let Ok(overview) = client.overview().await else {
            self.core.may_miss_observers = true;
            return;
        };
        let learners = overview.governance.learners.into_values();
        for observer in learners.filter(|it| it.seating == Seating::Observer).map(|it| it.member) {
            if let Ok(connected) = client.of_observer(observer.clone()) {
                observers.insert(observer.id, connected);
                self.core.replicas.push(observer);
            }
        }
    }

    /// The observers that have been added.
    pub(super) fn observers(&self) -> Vec<Member> {
        self.core.replicas.iter().filter(|it| self.observer(it).is_some()).cloned().collect()
    }

    /// The replicas of the browser's own client.
    pub(super) fn voters(&self) -> Vec<Member> {
        self.core.replicas.iter().filter(|it| self.observer(it).is_none()).cloned().collect()
    }

    /// The client that is connected to this replica.
    pub(super) fn client_of(&self, replica: &Member) -> &Client {
        self.observer(replica).unwrap_or(&self.client)
    }

    fn observer(&self, replica: &Member) -> Option<&Client> {
        self.observers.as_ref()?.get(&replica.id)
    }
}
