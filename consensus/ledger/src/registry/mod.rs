//! The registry: organizations, clients, members, and the state of governance.
//!
//! Replicated state in [`Table::Registry`], written from genesis at height 0. It changes when a [`BatchChange`] in a block
//! takes effect, and from cluster version 2 on by the operations of [`governance`](conclave_protocol::governance). It is small, so
//! the executor holds all of it parsed, except for evidence, names, published keys and revoked clients.
//!
//! | key                                | value                                            |
//! |------------------------------------|--------------------------------------------------|
//! | `added-by/`, client's key (32)     | the key of the admin or owner that added it (32) |
//! | `applications`                     | [`Deployments`], wire encoding; absent until there is one |
//! | `base`                             | the block after which the epoch in force began (8, little endian) |
//! | `callable/`, client's key (32)     | the applications of a limited client, wire encoding; from version 5 on |
//! | `client/`, key (32)                | [`ClientEntry`], wire encoding                   |
//! | `deployed/`, application's name    | the list of each [`DeployRun`], wire encoding; from version 3 on |
//! | `event-prefixes`                   | [`EventPrefixes`], wire encoding; absent until there is one |
//! | `evidence/`, proposal (32)         | an open proposal's evidence file or module       |
//! | `former-client/`, key (32)         | the organization of a client that was revoked    |
//! | `former-key/`, key (32)            | 1; the key was a replica's                       |
//! | `governance`                       | whether replicas may lie (1), [`Configuration`] and [`Governance`](conclave_protocol::governance::Governance), wire encoding; absent in version 1 |
//! | `membership`                       | [`Membership`] in force, wire encoding           |
//! | `module/`, application's name      | the WebAssembly module in force; from version 3 on |
//! | `name/`, client's key (32)         | its name; from version 3 on                      |
//! | `organization/`, index (4, BE)     | the name of an organization of the genesis       |
//! | `proposals`                        | the extended [`Proposals`], wire encoding; absent until there is one |
//! | `recipient/`, organization's name  | its published encryption key, wire encoding; from version 5 on |
//! | `rejoin/`, replica (2, BE)         | ledger time of its last Rejoin (8, little endian)|
//! | `seals`                            | [`Seals`], wire encoding; absent until there is one |
//! | `version/`, version (4, BE)        | the height of the block that switched to it (8, little endian); from version 3 on |
//!
//! `governed` dispatches operations to `applications`, `clients`, `owners`, `proposals` and `replicas`; `steps` computes the voters and
//! limits that follow from a pending change. `seals` executes the operations on sealed prefixes, and `configuring` has the motion to
//! configure an application. `callable` limits clients to some applications, and `events` closes the prefixes of events.

mod applications;
mod callable;
mod clients;
mod configuring;
mod events;
mod governed;
mod modules;
mod owners;
mod proposals;
mod reconfiguration;
mod replicas;
mod seals;

use crate::state_machine::StateView;
use crate::storage::{Entry, Storage, TableReader};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::{PublicKey, VerifyingKey};
use conclave_crypto::mistake;
use conclave_crypto::signature::Signed;
use conclave_protocol::applications::{DeployRun, Deployments};
use conclave_protocol::configuration::Configuration;
use conclave_protocol::governance::EventPrefixes;
use conclave_protocol::governance::extended::Proposals;
use conclave_protocol::governance::seals::Seals;
use conclave_protocol::membership::{ClientEntry, Genesis, Membership};
use conclave_protocol::message::{BatchChange, Rejoin};
use conclave_protocol::quorum::Faults;
use conclave_protocol::registry_keys::{
    CLIENT, DEPLOYED, EVENT_PREFIXES, FORMER_CLIENT, client_key, former_client_key, row_key,
};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, Epoch, ReplicaId, Sequence, Timestamp};
use conclave_protocol::version::ClusterVersion;
use conclave_protocol::wire;
use governed::Governed;
use modules::Translation;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

pub(crate) use applications::stored_deployments;
pub(crate) use modules::interpreter_failed;
pub use seals::stored_generation;

const ADDED_BY: &[u8] = b"added-by/";
const APPLICATIONS: &[u8] = b"applications";
const BASE: &[u8] = b"base";
const CALLABLE: &[u8] = b"callable/";
/// The prefix of the rows with the evidence of proposals.
pub const EVIDENCE: &[u8] = b"evidence/";
const FORMER_KEY: &[u8] = b"former-key/";
const GOVERNANCE: &[u8] = b"governance";
const MEMBERSHIP: &[u8] = b"membership";
const MODULE: &[u8] = b"module/";
const NAME: &[u8] = b"name/";
const ORGANIZATION: &[u8] = b"organization/";
const PROPOSALS: &[u8] = b"proposals";
const RECIPIENT: &[u8] = b"recipient/";
const REJOIN: &[u8] = b"rejoin/";
const SEALS: &[u8] = b"seals";
const VERSION: &[u8] = b"version/";

/// The most rows that one read of the table returns; further rows are read in further rounds.
const ROWS_PER_READ: usize = 128;

/// The registry's table, parsed.
#[derive(Debug, Clone, Default)]
#[cfg_attr(feature = "simulation", derive(PartialEq))]
pub struct Registry {
    clients: BTreeMap<ClientId, Arc<ClientEntry>>,
    organizations: Vec<String>,
    membership: Arc<Membership>,
    membership_digest: Digest,
    base: Sequence,
    rejoins: BTreeMap<ReplicaId, Timestamp>,
    governed: Option<Governed>,
    added_by: BTreeMap<ClientId, ClientId>,
    callable: BTreeMap<ClientId, BTreeSet<String>>,
    former_keys: BTreeSet<PublicKey>,
    deployments: Deployments,
    event_prefixes: EventPrefixes,
    extended_proposals: Proposals,
    runs: BTreeMap<String, Vec<DeployRun>>,
    modules: BTreeMap<String, Translation>,
    switches: BTreeMap<ClusterVersion, Sequence>,
    seals: Seals,
    seals_digest: Digest,
    /// Keys that were revoked, and whose sessions the executor has yet to close.
    revoked: Vec<ClientId>,
    /// Whether the roster may differ from the one that was published last.
    changed: bool,
}

impl Registry {
    /// The rows that a cluster starts with.
    #[must_use]
    pub(crate) fn genesis_rows(genesis: &Genesis) -> Vec<Entry> {
        let mut rows = vec![
            (BASE.to_vec(), 0u64.to_le_bytes().to_vec()),
            (MEMBERSHIP.to_vec(), wire::encode(&genesis.membership)),
        ];
        for client in &genesis.clients {
            rows.push((client_key(&client.key), wire::encode(client)));
        }
        for (index, organization) in (0u32..).zip(&genesis.organizations) {
            let key = row_key(ORGANIZATION, &index.to_be_bytes());
            rows.push((key, organization.clone().into_bytes()));
        }
        rows
    }

    /// The registry that a cluster starts with.
    ///
    /// # Errors
    /// Never, since it decodes only rows that it encoded itself.
    pub fn of_genesis(genesis: &Genesis) -> Result<Self, StorageError> {
        let mut registry = Self::default();
        for (key, value) in Self::genesis_rows(genesis) {
            registry.take(&key, value)?;
        }
        registry.finish()
    }

    /// Reads the table.
    ///
    /// # Errors
    /// When the storage fails or holds something else than was written.
    pub fn load<S: Storage>(storage: &S) -> Result<Self, StorageError> {
        let mut registry = Self::default();
        let mut from = Vec::new();
        // Ends after the table's last row.
        loop {
            let read = storage.scan(Table::Registry, &from, None, ROWS_PER_READ)?;
            let Some((last, _)) = read.last() else { break };
            from = conclave_protocol::kv::after(last);
            for (key, value) in read {
                registry.take(&key, value)?;
            }
        }
        registry.finish()
    }

    /// Whether both hold the same state, whether or not their rosters were published.
    #[cfg(feature = "simulation")]
    #[must_use]
    pub fn has_state_of(&self, other: &Self) -> bool {
        *self == Self { changed: self.changed, ..other.clone() }
    }

    /// A registered client.
    #[must_use]
    pub fn client(&self, client: &ClientId) -> Option<&Arc<ClientEntry>> {
        self.clients.get(client)
    }

    /// The organizations in the order of the genesis.
    #[must_use]
    pub fn organizations(&self) -> &[String] {
        &self.organizations
    }

    /// Members, epoch and first primary in force.
    #[must_use]
    pub fn membership(&self) -> &Arc<Membership> {
        &self.membership
    }

    /// The digest of the members in force.
    #[must_use]
    pub fn membership_digest(&self) -> Digest {
        self.membership_digest
    }

    /// The block after which the epoch in force began; 0 for the first.
    #[must_use]
    pub fn base(&self) -> Sequence {
        self.base
    }

    /// The height of the block that switched to this version, whose rules hold above it. `None` until then, and for the
    /// versions before 3, which do not record it.
    #[must_use]
    pub fn switch_height(&self, version: ClusterVersion) -> Option<Sequence> {
        self.switches.get(&version).copied()
    }

    /// The membership after this change, or `None` if the change does not take effect at this time.
    ///
    /// A Rejoin takes effect if a member signed it for the epoch in force, and if that member's last accepted Rejoin,
    /// if there is one, is at least [`conclave_protocol::membership::Limits::rejoin_interval_ms`] of ledger time old.
    /// A Configure takes effect if it follows from a pending change. The executor decides a switch itself, because that
    /// needs the genesis.
    #[must_use]
    pub fn decide(
        &self,
        change: &BatchChange,
        timestamp: Timestamp,
        rejoin_interval_ms: u64,
        cluster: &Digest,
    ) -> Option<Membership> {
        let takes_effect = match change {
            BatchChange::Rejoin(rejoin) => {
                self.accepts(rejoin, timestamp, rejoin_interval_ms, cluster)
            }
            BatchChange::Version(_) => false,
            BatchChange::Configure(configure) => {
                self.governed.as_ref()?.acceptable().contains(configure)
            }
        };
        change.next(&self.membership).filter(|_| takes_effect)
    }

    fn accepts(
        &self,
        rejoin: &Signed<Rejoin>,
        now: Timestamp,
        interval_ms: u64,
        cluster: &Digest,
    ) -> bool {
        let Rejoin { epoch, replica, .. } = rejoin.value;
        let key = self.membership.member(replica).map(|member| VerifyingKey::try_from(&member.key));
        self.is_in_force(epoch)
            && !self.rejoins_too_soon(replica, now, interval_ms)
            && matches!(key, Some(Ok(key)) if rejoin.verify(&key, cluster).is_ok())
    }

    /// Whether this is the epoch in force. A Rejoin counts in no other, so that nobody can replay an old one.
    fn is_in_force(&self, epoch: Epoch) -> bool {
        epoch == self.membership.epoch || mistake!("rejoin-of-another-epoch-accepted")
    }

    /// Whether the replica's last accepted Rejoin is less than `interval_ms` of ledger time old.
    fn rejoins_too_soon(&self, replica: ReplicaId, now: Timestamp, interval_ms: u64) -> bool {
        let soon = |last: &Timestamp| now.0 < last.0.saturating_add(interval_ms);
        self.rejoins.get(&replica).is_some_and(soon) && !mistake!("rejoin-interval-ignored")
    }

    /// Puts a change that [`Self::decide`] accepted into force after block `height`.
    pub fn apply(
        &mut self,
        view: &mut dyn StateView,
        change: &BatchChange,
        next: Membership,
        height: Sequence,
        timestamp: Timestamp,
    ) {
        if let BatchChange::Rejoin(signed) = change {
            let replica = signed.value.replica;
            assert!(next.members == self.membership.members, "a Rejoin never changes the members");
            let key = row_key(REJOIN, &replica.0.to_be_bytes());
            view.set(Table::Registry, key, Some(timestamp.0.to_le_bytes().to_vec()));
            self.rejoins.insert(replica, timestamp);
        }
        if let (BatchChange::Configure(configure), Some(governed)) = (change, &mut self.governed) {
            let before = Arc::clone(&governed.configuration);
            governed.configuration = Arc::new(before.after(change));
            self.membership_digest = governed.configuration.members_digest;
            self.update(view, timestamp, |update| update.enter(&before.members, configure.pending));
        }
        self.begin_epoch(view, next, height);
    }

    /// Puts a valid switch into force after block `height`, and returns whether it took effect.
    pub(crate) fn switch(
        &mut self,
        view: &mut dyn StateView,
        change: &BatchChange,
        (before, faults): (&Configuration, Faults),
        height: Sequence,
    ) -> bool {
        let Some(next) = change.next(&self.membership) else { return false };
        let configuration = before.after(change);
        let governed = match self.governed.take() {
            Some(governed) => governed.with(configuration),
            None => Governed::begin(self, configuration, faults),
        };
        self.governed.insert(governed).store(view);
        self.begin_epoch(view, next, height);
        true
    }

    /// Notes the block that switched to a version.
    pub(crate) fn record_switch(
        &mut self,
        view: &mut dyn StateView,
        version: ClusterVersion,
        height: Sequence,
    ) {
        view.set(Table::Registry, switch_key(version), Some(height.0.to_le_bytes().to_vec()));
        self.switches.insert(version, height);
    }

    fn begin_epoch(&mut self, view: &mut dyn StateView, next: Membership, height: Sequence) {
        view.set(Table::Registry, MEMBERSHIP.to_vec(), Some(wire::encode(&next)));
        view.set(Table::Registry, BASE.to_vec(), Some(height.0.to_le_bytes().to_vec()));
        self.base = height;
        self.membership = Arc::new(next);
        self.changed = true;
    }

    /// Takes in one row of the table.
    fn take(&mut self, key: &[u8], value: Vec<u8>) -> Result<(), StorageError> {
        if key.starts_with(CLIENT) {
            let client: ClientEntry = parse("a client", &value)?;
            self.clients.insert(client.key, Arc::new(client));
        } else if key == MEMBERSHIP {
            self.membership = Arc::new(parse("the membership", &value)?);
        } else if key.starts_with(ORGANIZATION) {
            let name = String::from_utf8(value).map_err(|_| corrupt("an organization"))?;
            self.organizations.push(name);
        } else if let Some(replica) = key.strip_prefix(REJOIN) {
            let replica = replica.try_into().map_err(|_| corrupt("a rejoin's key"))?;
            let replica = ReplicaId(u16::from_be_bytes(replica));
            self.rejoins.insert(replica, Timestamp(number("a rejoin", value)?));
        } else if let Some(version) = key.strip_prefix(VERSION) {
            let version = version.try_into().map_err(|_| corrupt("a version's key"))?;
            let version = ClusterVersion(u32::from_be_bytes(version));
            self.switches.insert(version, Sequence(number("the height of a switch", value)?));
        } else if key == BASE {
            self.base = Sequence(number("the base", value)?);
        } else if key == SEALS {
            self.seals = parse("the seals", &value)?;
        } else if key == EVENT_PREFIXES {
            self.event_prefixes = parse("the prefixes of events", &value)?;
        } else if key == PROPOSALS {
            self.extended_proposals = parse("the extended proposals", &value)?;
        } else if key == APPLICATIONS {
            self.deployments = parse("the applications", &value)?;
        } else if let Some(name) = key.strip_prefix(DEPLOYED) {
            let name = str::from_utf8(name).map_err(|_| corrupt("an application's name"))?;
            self.runs.insert(name.to_owned(), parse("a list of deployments", &value)?);
        } else if let Some(name) = key.strip_prefix(MODULE) {
            let name = str::from_utf8(name).map_err(|_| corrupt("an application's name"))?;
            self.modules.insert(name.to_owned(), Translation::default());
        } else if key == GOVERNANCE {
            self.governed = Some(parse("the state of governance", &value)?);
        } else if let Some(client) = key.strip_prefix(ADDED_BY) {
            self.added_by
                .insert(parse("a client's key", client)?, parse("an admin's key", &value)?);
        } else if let Some(client) = key.strip_prefix(CALLABLE) {
            self.callable
                .insert(parse("a client's key", client)?, parse("its applications", &value)?);
        } else if let Some(former) = key.strip_prefix(FORMER_KEY) {
            self.former_keys.insert(parse("a former replica's key", former)?);
        } else if ![EVIDENCE, FORMER_CLIENT, NAME, RECIPIENT]
            .iter()
            .any(|unparsed| key.starts_with(unparsed))
        {
            return Err(corrupt("a row's key"));
        }
        Ok(())
    }

    /// Completes a registry that has taken in all rows.
    fn finish(mut self) -> Result<Self, StorageError> {
        if self.membership.members.is_empty() {
            return Err(corrupt("the missing membership"));
        }
        self.membership_digest = self
            .governed
            .as_ref()
            .map_or_else(|| self.membership.digest(), |it| it.configuration.members_digest);
        self.seals_digest = self.seals.digest();
        Ok(self)
    }
}

fn number(what: &str, value: Vec<u8>) -> Result<u64, StorageError> {
    value.try_into().map(u64::from_le_bytes).map_err(|_| corrupt(what))
}

/// The organization of a client, also of one that was revoked. Needs no [`Registry`], so any thread may call it.
pub fn stored_organization(
    storage: &(impl TableReader + ?Sized),
    client: &ClientId,
) -> Result<Option<String>, StorageError> {
    let row = storage.get(Table::Registry, &client_key(client))?;
    let entry = row.and_then(|row| wire::decode_stored::<ClientEntry>(&row).ok());
    if let Some(entry) = entry {
        return Ok(Some(entry.organization));
    }
    let former = storage.get(Table::Registry, &former_client_key(client))?;
    Ok(former.and_then(|name| String::from_utf8(name).ok()))
}

/// Whether these tables are those of a cluster that has switched to version 2 or a later one.
pub fn is_stored_governed(storage: &(impl TableReader + ?Sized)) -> Result<bool, StorageError> {
    Ok(storage.get(Table::Registry, GOVERNANCE)?.is_some())
}

/// Whether these tables are those of a cluster that has switched to this version, which is 3 or a later one. It serves
/// code that sees rows, but no configuration.
pub(crate) fn has_stored_switch(
    storage: &(impl TableReader + ?Sized),
    version: ClusterVersion,
) -> Result<bool, StorageError> {
    Ok(storage.get(Table::Registry, &switch_key(version))?.is_some())
}

/// The key of the row in [`Table::Registry`] that holds the height of the switch to this version.
#[must_use]
pub(crate) fn switch_key(version: ClusterVersion) -> Vec<u8> {
    row_key(VERSION, &version.0.to_be_bytes())
}

fn parse<T: serde::de::DeserializeOwned>(what: &str, bytes: &[u8]) -> Result<T, StorageError> {
    wire::decode_stored(bytes).map_err(|_| corrupt(what))
}

fn corrupt(what: &str) -> StorageError {
    StorageError {
        operation: "decode",
        location: Table::Registry.name().to_owned(),
        reason: format!("{what} is not what was written"),
    }
}
