//! Changes do not starve requests: where only liars disturb, few epochs in a row end without a request while a client waits.
//!
//! Liars seldom keep that up for as long as the check of liveness allows.

use crate::check::{Check, Fact, Roles};
use conclave_crypto::Digest;
use conclave_protocol::message::BatchChange;
use conclave_protocol::types::{Epoch, ReplicaId};
use std::collections::{BTreeMap, BTreeSet};

/// The name of the property.
pub(crate) const NAME: &str = "changes do not starve requests";

/// The epochs that may end before a request is ordered: the one in which it is sent, and one while it is in flight.
const EPOCHS_MAX: u64 = 2;

#[derive(Default)]
pub(in crate::check) struct Turns {
    /// The newest epoch, and the newest one that has ordered a request or a first Rejoin, which is never refused.
    epoch: Epoch,
    served: Epoch,
    rejoined: BTreeSet<ReplicaId>,
    /// The requests of correct clients that wait, each with the epoch in which it was sent.
    waiting: BTreeMap<Digest, Epoch>,
}

impl Check for Turns {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Asked { request, .. } if roles.has_only_liars => {
                self.waiting.insert(request.digest(), self.epoch);
            }
            Fact::Executed { replica, executed } if roles.is_sound(replica) => {
                for request in &executed.batch.requests {
                    self.waiting.remove(&request.digest());
                    self.served = self.served.max(executed.header.epoch);
                }
                if let Some(BatchChange::Rejoin(rejoin)) = &executed.batch.change
                    && self.rejoined.insert(rejoin.value.replica)
                {
                    self.served = self.served.max(executed.header.epoch);
                }
                self.epoch = self.epoch.max(executed.header.next_epoch);
                let since =
                    self.waiting.values().min().map_or(self.epoch, |it| self.served.max(*it));
                let passed = self.epoch.0 - since.0;
                if passed > EPOCHS_MAX {
                    return Err(format!("{passed} epochs have ended while a request waits"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
