//! The role and prefix that each key was last given, for the models of the store and of applications. The model of governance
//! judges whether the key still is a client's.

use super::governance::entry_of;
use conclave_crypto::digest::Digest;
use conclave_protocol::governance::{Operation, Reply, extended};
use conclave_protocol::membership::{ClientEntry, Genesis};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::types::ClientId;
use std::collections::BTreeMap;

#[derive(Default)]
pub(crate) struct ClientEntries {
    added: BTreeMap<ClientId, ClientEntry>,
    /// The first client of each proposed organization.
    proposed: BTreeMap<Digest, ClientEntry>,
}

impl ClientEntries {
    pub(crate) fn get(&self, key: ClientId, genesis: &Genesis) -> Option<ClientEntry> {
        self.added.get(&key).or_else(|| genesis.clients.iter().find(|it| it.key == key)).cloned()
    }

    /// Takes in a request that was executed with this result.
    pub(crate) fn follow(&mut self, request: &SignedRequest, result: &[u8]) {
        let Some((operations, reply)) = request.operations().zip(Reply::decode(result)) else {
            return;
        };
        let operation = match extended::Operation::decode(operations) {
            Some(extended::Operation::AddLimitedClient(client)) => Some(client.unlimited()),
            _ => Operation::decode(operations),
        };
        if let Some(Operation::Propose { motion, .. }) = &operation {
            self.proposed
                .extend(motion.first_keys().map(|it| (request.digest(), it.client_entry())));
        }
        let new = match (operation, reply) {
            (Some(Operation::AddClient { join, role, prefix }), Reply::Done) => {
                Some(entry_of(&join.value, role, &prefix))
            }
            (_, Reply::Voted { proposal, votes, quorum }) if votes >= quorum => {
                self.proposed.remove(&proposal)
            }
            _ => None,
        };
        self.added.extend(new.map(|it| (it.key, it)));
    }
}
