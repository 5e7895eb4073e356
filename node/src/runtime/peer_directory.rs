//! Decides to which replicas, keys and addresses the mesh connects.
//!
//! The engine names the peers that it needs. The members file adds the newest proven ones, which an engine that is far
//! behind does not know yet, and `node.toml` may give other addresses.

use crate::transport::{Peer, PeerMeshHandle};
use conclave_crypto::PublicKey;
use conclave_protocol::membership::Member;
use conclave_protocol::types::ReplicaId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};

/// The sources of a replica's peers.
#[derive(Default)]
pub(crate) struct PeerSources {
    /// The addresses that `node.toml` gives.
    pub addresses: BTreeMap<ReplicaId, String>,
    /// The members of the genesis.
    pub genesis: Vec<Member>,
    /// The peers that the engine needs.
    pub engine: Vec<Member>,
    /// The newest replicas of the members file.
    pub newest: Vec<Member>,
    /// The keys that rotations have replaced. They may be stolen, and are refused even if the engine names them.
    pub retired: BTreeSet<PublicKey>,
}

impl PeerSources {
    /// The entries of each peer, the newest proven one first.
    pub(crate) fn peers(&self) -> BTreeMap<ReplicaId, Vec<Peer>> {
        let mut peers: BTreeMap<ReplicaId, Vec<Peer>> = BTreeMap::new();
        let members = self.newest.iter().chain(&self.engine);
        for member in members.filter(|member| !self.retired.contains(&member.key)) {
            let entries = peers.entry(member.id).or_default();
            for address in self.addresses_of(member) {
                let entry = Peer { key: member.key, address: address.clone() };
                if !entries.contains(&entry) {
                    entries.push(entry);
                }
            }
        }
        peers
    }

    /// The address in `node.toml` takes the place of the member's. After a move it may be out of date, so both are dialled.
    fn addresses_of<'a>(&'a self, member: &'a Member) -> impl Iterator<Item = &'a String> {
        let given = self.addresses.get(&member.id);
        let has_moved = |first: &Member| first.id == member.id && first.address != member.address;
        let is_dialled = given.is_none() || self.genesis.iter().any(has_moved);
        given.into_iter().chain(is_dialled.then_some(&member.address))
    }
}

/// Keeps the peers of a mesh in line with their sources; shared by reference.
pub(crate) struct PeerDirectory {
    sources: Mutex<PeerSources>,
    mesh: PeerMeshHandle,
}

impl PeerDirectory {
    pub(crate) fn new(sources: PeerSources, mesh: PeerMeshHandle) -> Self {
        mesh.set_peers(sources.peers());
        Self { sources: Mutex::new(sources), mesh }
    }

    /// The entries of each peer.
    pub(crate) fn peers(&self) -> BTreeMap<ReplicaId, Vec<Peer>> {
        self.sources.lock().peers()
    }

    /// Takes the peers that the engine needs now.
    pub(crate) fn set_engine(&self, peers: Vec<Member>) {
        self.set(|sources| &mut sources.engine, peers);
    }

    /// Takes the newest replicas of the members file.
    pub(crate) fn set_newest(&self, replicas: Vec<Member>) {
        self.set(|sources| &mut sources.newest, replicas);
    }

    /// Takes the keys that rotations have replaced.
    pub(crate) fn set_retired(&self, keys: BTreeSet<PublicKey>) {
        self.set(|sources| &mut sources.retired, keys);
    }

    fn set<T: PartialEq>(&self, source: fn(&mut PeerSources) -> &mut T, value: T) {
        let mut sources = self.sources.lock();
        if *source(&mut sources) != value {
            *source(&mut sources) = value;
            self.mesh.set_peers(sources.peers());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(key: u8, address: &str) -> Member {
        Member {
            id: ReplicaId(1),
            organization: String::new(),
            key: PublicKey::from_bytes([key; 32]),
            address: address.to_owned(),
            client_address: String::new(),
        }
    }

    fn entries(sources: &PeerSources) -> Vec<String> {
        let entries = sources.peers().into_values().flatten();
        entries.map(|peer| format!("{} at {}", peer.key.as_bytes()[0], peer.address)).collect()
    }

    #[test]
    fn the_newest_key_comes_first_and_a_retired_one_is_dropped() {
        let (old, new) = (member(1, "a"), member(2, "a"));
        let mut sources = PeerSources {
            engine: vec![old.clone(), new.clone()],
            newest: vec![new],
            ..PeerSources::default()
        };
        assert_eq!(entries(&sources), ["2 at a", "1 at a"]);
        sources.retired.insert(old.key);
        assert_eq!(entries(&sources), ["2 at a"]);
    }

    #[test]
    fn an_address_from_the_home_hides_that_of_the_genesis_but_not_that_of_a_move() {
        let mut sources = PeerSources {
            addresses: [(ReplicaId(1), "given".to_owned())].into(),
            genesis: vec![member(1, "first")],
            engine: vec![member(1, "first")],
            ..PeerSources::default()
        };
        assert_eq!(entries(&sources), ["1 at given"]);
        sources.engine = vec![member(1, "moved")];
        assert_eq!(entries(&sources), ["1 at given", "1 at moved"]);
    }
}
