//! Authorization: every rule on what a client may do.
//!
//! | a client may | if | rule | applied by |
//! |---|---|---|---|
//! | connect | its key is registered | [`is_registered`] | the node's handshake |
//! | have a request forwarded by a peer | its key is registered | [`is_registered`] | an engine whose peers may lie |
//! | send a request on a connection | it is the request's client | [`is_own_request`] | the ingress |
//! | have a request executed, or read any key | its key is registered | [`client`] | the executor |
//! | put and delete | it is not a reader | [`writing`] | the key-value store |
//! | put or delete a given key | the key begins with its prefix | [`key`] | the key-value store |
//!
//! The first three rules only keep useless work away from a replica. The others decide: execution applies them, so
//! that every replica refuses the same requests, whatever a faulty one has let in. Their refusals are part of the
//! ledger, and therefore must not differ between releases.
//!
//! All rules assume that the client is authenticated, by the key of its connection or the signature of its request.

use super::membership::{ClientEntry, Genesis, Role};
use super::message::SignedRequest;
use super::outcome::Refusal;
use super::types::ClientId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The keys of the clients that a genesis registers.
#[must_use]
pub fn registered_keys(genesis: &Genesis) -> BTreeSet<ClientId> {
    genesis.clients.iter().map(|client| client.key).collect()
}

/// Whether a client is among the [`registered_keys`], and so is authorized to connect and to have requests queued.
#[must_use]
pub fn is_registered(registered: &BTreeSet<ClientId>, client: &ClientId) -> bool {
    registered.contains(client)
}

/// Whether the client of a connection is authorized to send this request on it.
#[must_use]
pub fn is_own_request(sender: &ClientId, request: &SignedRequest) -> bool {
    request.key().client == *sender
}

/// Authorizes a client to open sessions, submit transactions and read, and returns its entry among those of the ledger.
///
/// # Errors
/// [`Refusal::NotRegistered`] if it has no entry.
pub fn client<'a>(
    entries: &'a BTreeMap<ClientId, Arc<ClientEntry>>,
    client: &ClientId,
) -> Result<&'a Arc<ClientEntry>, Refusal> {
    entries.get(client).ok_or(Refusal::NotRegistered)
}

/// Authorizes a client to write at all.
///
/// # Errors
/// [`Refusal::Role`] if it is a reader.
pub fn writing(client: &ClientEntry) -> Result<(), Refusal> {
    match client.role {
        Role::Admin | Role::Writer => Ok(()),
        Role::Reader => Err(Refusal::Role { role: "reader".to_owned() }),
    }
}

/// Authorizes a client that may write to put or delete this key.
///
/// # Errors
/// [`Refusal::Prefix`] if the key lies outside the client's prefix.
pub fn key(client: &ClientEntry, key: &[u8]) -> Result<(), Refusal> {
    if key.starts_with(&client.prefix) { Ok(()) } else { Err(Refusal::Prefix) }
}
