//! Authorization: every rule on what a client may do.
//!
//! | a client may | if | rule | applied by |
//! |---|---|---|---|
//! | connect | its key is registered, or is a replica's, which can send no request there | `Roster::admits` | the node's handshake |
//! | have a request forwarded by a peer | its key is registered | [`is_registered`] | an engine whose peers may lie |
//! | send a request on a connection | it is the request's client | [`is_own_request`] | the ingress |
//! | have a request executed | its key is registered; a replica's key only sends notices and votes on leases | [`request`] | the executor |
//! | run a transaction, and read any key | it is not an owner | [`transaction`] | the executor |
//! | put and delete | it is not a reader | [`writing`] | the key-value store |
//! | put or delete a given key | the key begins with its prefix | [`key`] | the key-value store |
//! | delete a range | all keys that can lie in it begin with its prefix | | `Call::check`, which knows ranges |
//! | write under an application's prefix | never | | `ledger/src/applications/guard.rs` |
//! | call an application | it is not a reader | | `ledger/src/applications/execution.rs` |
//! | call a given application | it is not limited to others | [`call`] | the executor |
//! | compact | it may delete the range of all keys | | `Call::check` |
//! | renew or revoke a lease, or attach a key to it | it is not a reader, and its prefix covers the granter's | [`lease`] | the leases |
//! | attach a given key | the key begins with the granter's prefix | [`leased_key`] | the leases |
//! | add or revoke a client | it is an admin or an owner of that organization | [`management`] | the registry |
//! | propose, vote, or change a replica | it is the owner of a voter, or of that replica | | the registry, which knows the owners |
//!
//! Every key that may connect, even an owner's, may also browse blocks and histories with their values. Apart from that,
//! the first three rules only keep useless work away from a replica. The others decide: execution applies them, so
//! that every replica refuses the same requests, whatever a faulty one has let in. Their refusals are part of the
//! ledger, and therefore must not differ between releases.
//!
//! All rules assume that the client is authenticated, by the key of its connection or the signature of its request.

use super::membership::{ClientEntry, Role};
use super::message::SignedRequest;
use super::outcome::Refusal;
use super::tagged;
use super::types::{ClientId, ReplicaId};
use conclave_crypto::mistake;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The role in the refusal of a client that is limited to other applications. Ledgers record these words.
pub const LIMITED_CALLER: &str = "limited caller";

/// The kind of a registered key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Sender {
    /// A client.
    Client(Arc<ClientEntry>),
    /// An owner, which governs and runs no transactions.
    Owner,
    /// A voter, learner or observer, which only sends notices and votes on leases.
    Replica(ReplicaId),
}

/// Why a key is not authorized to add or revoke a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Management {
    /// It is neither an admin nor an owner of the client's organization.
    NotManager,
    /// It is an admin, and so is the client.
    AdminNeedsOwner,
    /// The client may write where the key has no say.
    Prefix,
}

/// Whether a client is among the `registered`, and so is authorized to connect and to have requests queued.
#[must_use]
pub fn is_registered(registered: &BTreeSet<ClientId>, client: &ClientId) -> bool {
    registered.contains(client)
}

/// Whether the client of a connection is authorized to send this request on it.
#[must_use]
pub fn is_own_request(sender: &ClientId, request: &SignedRequest) -> bool {
    request.key().client == *sender
}

/// Authorizes a request to be executed. `sender` is the kind of its key, if the ledger knows the key.
///
/// # Errors
/// [`Refusal::NotRegistered`] for an unknown key, and for a replica's key on anything but governance and leases.
pub fn request(sender: Option<Sender>, request: &SignedRequest) -> Result<Sender, Refusal> {
    let suits_replica = || request.has_tag(tagged::GOVERNANCE) || request.has_tag(tagged::LEASES);
    let sender = sender.filter(|it| !matches!(it, Sender::Replica(_)) || suits_replica());
    sender.ok_or(Refusal::NotRegistered)
}

/// Authorizes a key to run transactions, and returns its entry.
///
/// # Errors
/// [`Refusal::Role`] unless it is a client's.
pub fn transaction(sender: &Sender) -> Result<&ClientEntry, Refusal> {
    match sender {
        Sender::Client(client) => Ok(client),
        Sender::Owner => Err(Refusal::Role { role: "owner".to_owned() }),
        Sender::Replica(_) => Err(Refusal::Role { role: "replica".to_owned() }),
    }
}

/// Authorizes a key to add or revoke this client. `owned` has the prefixes of the client's organization if the key is
/// one of its owners.
///
/// Admins manage writers and readers within their own prefix. Owners also manage admins, within the prefixes of their
/// organization.
///
/// # Errors
/// [`Management`].
pub fn management(
    sender: &Sender,
    owned: Option<&[Vec<u8>]>,
    client: &ClientEntry,
) -> Result<(), Management> {
    let prefixes = match sender {
        Sender::Client(admin)
            if admin.role == Role::Admin
                && (admin.organization == client.organization
                    || mistake!("admin-of-any-organization")) =>
        {
            if client.role == Role::Admin {
                return Err(Management::AdminNeedsOwner);
            }
            std::slice::from_ref(&admin.prefix)
        }
        Sender::Owner => owned.ok_or(Management::NotManager)?,
        Sender::Client(_) | Sender::Replica(_) => return Err(Management::NotManager),
    };
    // A reader's prefix means nothing, since it writes nowhere.
    let is_within =
        client.role == Role::Reader || prefixes.iter().any(|own| client.prefix.starts_with(own));
    if is_within || mistake!("admin-reaches-beyond-its-prefix") {
        Ok(())
    } else {
        Err(Management::Prefix)
    }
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

/// Authorizes a client to call this application. `allowed` has its applications, if it is limited.
///
/// # Errors
/// [`Refusal::Role`] if it is limited to others.
pub fn call(allowed: Option<&BTreeSet<String>>, application: &str) -> Result<(), Refusal> {
    if allowed.is_none_or(|it| it.contains(application)) || mistake!("limited-client-calls-all") {
        Ok(())
    } else {
        Err(Refusal::Role { role: LIMITED_CALLER.to_owned() })
    }
}

/// Authorizes a client that may write to put or delete this key.
///
/// # Errors
/// [`Refusal::Prefix`] if the key lies outside the client's prefix.
pub fn key(client: &ClientEntry, key: &[u8]) -> Result<(), Refusal> {
    if key.starts_with(&client.prefix) { Ok(()) } else { Err(Refusal::Prefix) }
}

/// Authorizes a client that may write to renew or revoke a lease whose granter had this prefix, or to attach keys to it.
///
/// # Errors
/// [`Refusal::Prefix`] if the lease may have keys that the client cannot write.
pub fn lease(client: &ClientEntry, granters_prefix: &[u8]) -> Result<(), Refusal> {
    if mistake!("lease-prefix-unchecked") {
        return Ok(());
    }
    key(client, granters_prefix)
}

/// Authorizes a key to be attached to a lease whose granter had this prefix.
///
/// # Errors
/// [`Refusal::Prefix`] if the granter could delete a key outside its prefix by revoking the lease.
pub fn leased_key(granters_prefix: &[u8], key: &[u8]) -> Result<(), Refusal> {
    if key.starts_with(granters_prefix) || mistake!("any-key-on-a-lease") {
        Ok(())
    } else {
        Err(Refusal::Prefix)
    }
}
