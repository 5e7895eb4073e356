//! PBFT in a cluster: the messages with which tests play a replica that lies.

use super::{Byzantine, Cluster};
use crate::common::fixture::{replica_key, request};
use crate::common::forge::Forge;
use conclave_crypto::digest::digest;
use conclave_crypto::signature::Signed;
use conclave_engines::pbft::Pbft;
use conclave_engines::pbft::message::Message;
use conclave_protocol::kind;
use conclave_protocol::message::{Batch, BatchChange, Rejoin};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{Epoch, ReplicaId};
use std::sync::Arc;

pub type PbftCluster = Cluster<Pbft>;

impl Byzantine for Pbft {
    fn signed(message: &Message) -> Option<(u8, Statement)> {
        if let Message::PrePrepare(message) = message {
            Some((kind::PRE_PREPARE, message.vote.statement))
        } else if let Message::Prepare(vote) = message {
            Some((kind::PREPARE, vote.statement))
        } else if let Message::Commit(vote) = message {
            Some((kind::COMMIT, vote.statement))
        } else {
            None
        }
    }
}

impl PbftCluster {
    pub fn forge(&self) -> Forge {
        Forge { cluster: self.cluster() }
    }

    /// A batch of one request.
    pub fn batch(&self, client: u64, number: u64) -> Arc<Batch> {
        let request = request(&self.cluster(), client, number);
        let wall = self.wall();
        Arc::new(Batch::new(wall, false, None, vec![request]))
    }

    /// Proposes, with replica 0's key, a batch with request `number` of each of these clients, in the slot `number`.
    pub fn propose(&mut self, clients: &[u64], number: u64) {
        let cluster = self.cluster();
        let requests = clients.iter().map(|client| request(&cluster, *client, number)).collect();
        let batch = Arc::new(Batch::new(self.wall(), false, None, requests));
        let message = self.forge().pre_prepare(0, 0, number, &batch);
        self.send_all(0, &message);
    }

    /// Signs a Rejoin as this replica, as an attacker might replay it.
    pub fn rejoin(&self, id: u16, epoch: u64, nonce: u64) -> BatchChange {
        let value = Rejoin {
            epoch: Epoch(epoch),
            replica: ReplicaId(id),
            nonce: digest("test-nonce", &[&nonce.to_le_bytes()]),
        };
        let key = replica_key(id);
        BatchChange::Rejoin(Signed::sign(value, &key, &self.cluster()))
    }
}
