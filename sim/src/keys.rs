//! Keys and genesis of simulated clusters.

use conclave_crypto::PublicKey;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::membership::{ClientEntry, Genesis, Limits, Member, Membership, Role};
use conclave_protocol::types::{Epoch, ReplicaId};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The holder of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Holder {
    Replica(u16),
    Client(u16),
    Owner(u16),
    Later(u16),
}

thread_local! {
    /// The keys that were made so far. Making one costs a scalar multiplication, and every run needs the same ones.
    static KEYS: RefCell<BTreeMap<Holder, Arc<SecretKey>>> = const { RefCell::new(BTreeMap::new()) };
}

fn key(holder: Holder) -> Arc<SecretKey> {
    KEYS.with_borrow_mut(|keys| {
        let made = keys.entry(holder).or_insert_with(|| {
            let (tag, id) = match holder {
                Holder::Replica(id) => (7, id),
                Holder::Client(id) => (9, id),
                Holder::Owner(id) => (11, id),
                Holder::Later(number) => (13, number),
            };
            let mut seed = [tag; 32];
            seed[..2].copy_from_slice(&id.to_le_bytes());
            Arc::new(SecretKey::from_seed(seed))
        });
        Arc::clone(made)
    })
}

/// A replica's key.
#[must_use]
pub fn replica(id: u16) -> Arc<SecretKey> {
    key(Holder::Replica(id))
}

/// A client's key.
#[must_use]
pub fn client(id: u16) -> Arc<SecretKey> {
    key(Holder::Client(id))
}

/// The key of a replica's first owner.
#[must_use]
pub fn owner(id: u16) -> Arc<SecretKey> {
    key(Holder::Owner(id))
}

/// A key that is made during a run: for a client, a later owner or a rotation.
#[must_use]
pub fn later(number: u16) -> Arc<SecretKey> {
    key(Holder::Later(number))
}

/// The key that was made with this public half.
///
/// # Panics
/// If this thread has made no such key.
#[must_use]
pub fn secret_of(public: &PublicKey) -> Arc<SecretKey> {
    let found = KEYS.with_borrow(|keys| keys.values().find(|key| key.public() == *public).cloned());
    found.expect("every key of a run is made here")
}

/// The name of a replica's own organization.
#[must_use]
pub fn organization(id: u16) -> String {
    format!("org{id}")
}

/// The first entry of a replica.
#[must_use]
pub fn member(id: u16) -> Member {
    Member {
        id: ReplicaId(id),
        organization: organization(id),
        key: replica(id).public(),
        address: format!("127.0.0.1:{}", 7000 + id),
        client_address: format!("127.0.0.1:{}", 8000 + id),
    }
}

/// A cluster of one organization per replica, and its clients.
#[must_use]
pub fn genesis(n: u16, clients: u16, limits: Limits) -> Genesis {
    let members = (0..n).map(member);
    let mut entries: Vec<ClientEntry> = (0..clients)
        .map(|id| ClientEntry {
            key: client(id).public(),
            organization: organization(id % n),
            role: Role::Admin,
            prefix: Vec::new(),
        })
        .collect();
    entries.sort_by_key(|entry| entry.key);
    Genesis {
        name: "simulated".to_owned(),
        protocol: "pbft".to_owned(),
        limits,
        organizations: (0..n).map(organization).collect(),
        membership: Membership { epoch: Epoch(0), first: 0, members: members.collect() },
        clients: entries,
    }
}

/// The keys of the genesis's members, decompressed. Runs share them only if the members' digest is the same, which
/// also depends on whether a run simulates its hashes.
#[must_use]
pub fn members(genesis: &Genesis) -> Arc<MemberKeys> {
    thread_local! {
        static MEMBERS: RefCell<BTreeMap<(Digest, bool), Arc<MemberKeys>>> =
            const { RefCell::new(BTreeMap::new()) };
    }
    let (members, faults) = (&genesis.membership.members, genesis.faults());
    MEMBERS.with_borrow_mut(|known| {
        let made = known.entry((genesis.membership.digest(), faults.replicas_may_lie()));
        let made = made.or_insert_with(|| {
            Arc::new(
                MemberKeys::new(members.clone(), faults).expect("keys made from seeds are usable"),
            )
        });
        Arc::clone(made)
    })
}
