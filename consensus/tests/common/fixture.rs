//! The keys, the genesis and the requests that all harnesses use.

use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::membership::{ClientEntry, Genesis, Limits, Member, Membership, Role};
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::types::{Epoch, ReplicaId, RequestNumber, SessionId};
use std::sync::Arc;

pub const TICK_MS: u64 = 10;
pub const EPOCH_MS: u64 = 1_700_000_000_000;

pub fn replica_key(id: u16) -> SecretKey {
    let mut seed = [7; 32];
    seed[..2].copy_from_slice(&id.to_le_bytes());
    SecretKey::from_seed(seed)
}

pub fn client_key(id: u64) -> SecretKey {
    let mut seed = [9; 32];
    seed[..8].copy_from_slice(&id.to_le_bytes());
    SecretKey::from_seed(seed)
}

pub fn limits() -> Limits {
    Limits { checkpoint_interval: 16, window: 32, ..Limits::default() }
}

pub fn genesis(n: u16, limits: Limits) -> Genesis {
    let members = (0..n).map(member).collect();
    Genesis {
        name: "test".to_owned(),
        protocol: "pbft".to_owned(),
        limits,
        organizations: vec!["one".to_owned()],
        membership: Membership { epoch: Epoch(0), first: 0, members },
        clients: (0..4)
            .map(|id| ClientEntry {
                key: client_key(id).public(),
                organization: "one".to_owned(),
                role: Role::Admin,
                prefix: Vec::new(),
            })
            .collect(),
    }
}

pub fn member(id: u16) -> Member {
    Member {
        id: ReplicaId(id),
        organization: "one".to_owned(),
        key: replica_key(id).public(),
        address: format!("127.0.0.1:{}", 7000 + id),
        client_address: format!("127.0.0.1:{}", 8000 + id),
    }
}

pub fn request(cluster: &Digest, client: u64, number: u64) -> Arc<SignedRequest> {
    let key = client_key(client);
    let body = RequestBody::Submit {
        session: SessionId(1),
        number: RequestNumber(number),
        acknowledged: RequestNumber(number.saturating_sub(200)),
        operations: number.to_le_bytes().to_vec(),
    };
    Arc::new(SignedRequest::sign(&Request { client: key.public(), body }, &key, cluster))
}
