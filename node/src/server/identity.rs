//! The key and the addresses of a replica, which change between its runs, and the consent with which a run begins.

use super::startup::Ports;
use super::{Node, NodeError};
use crate::machine::Machine;
use crate::runtime::home::{Identity, KnownMembers};
use crate::runtime::home_report::HomeReport;
use crate::runtime::peer_directory::PeerSources;
use crate::storage::RocksStorage;
use conclave_config::home::consent_file::ConsentFile;
use conclave_config::home::members_file::MembersFile;
use conclave_config::home::node_config::listening;
use conclave_config::home::replica_keys;
use conclave_crypto::signature::Signed;
use conclave_ledger::executor::Executor;
use conclave_protocol::membership::Member;
use conclave_protocol::version::ClusterVersion;
use std::sync::Arc;

impl Node {
    /// Takes the key and the addresses of this replica's new entry, and binds the ports of the next run.
    pub(super) fn take_entry(&mut self, member: Member) -> Result<Ports, NodeError> {
        if let Some(key) =
            replica_keys::next_key(&self.home)?.filter(|it| it.public() == member.key)
        {
            tracing::info!(key = %member.key, "this replica signs with its new key from now on; back it up");
            self.former_key = Some(self.key.public());
            self.key = Arc::new(key);
        }
        self.member = member;
        self.finish_rotation();
        let before = (self.listen, self.client_listen);
        self.cannot_listen = None;
        self.listen_by_entry().or_else(|error| {
            // The new address may be that of another machine, to which the operator has yet to move the home.
            tracing::warn!(%error, "this replica goes on listening at its old addresses");
            self.cannot_listen = Some(error.to_string());
            (self.listen, self.client_listen) = before;
            self.bind()
        })
    }

    fn listen_by_entry(&mut self) -> Result<Ports, NodeError> {
        self.listen = listening(self.given_listen.0, &self.member.address)?;
        self.client_listen = listening(self.given_listen.1, &self.member.client_address)?;
        self.bind()
    }

    /// Puts the next key in the place of the old one, if this replica runs with it.
    pub(super) fn finish_rotation(&self) {
        if let Err(error) = replica_keys::finish_rotation(&self.home, &self.member) {
            tracing::warn!(%error, "could not replace the old key file; keep both key files");
        }
    }

    pub(super) fn identity(&self) -> Identity {
        Identity {
            home: self.home.clone(),
            member: self.member.clone(),
            key: self.key.clone(),
            listens_by_entry: self.given_listen.0.is_none() || self.given_listen.1.is_none(),
        }
    }

    /// The report with which a run begins.
    pub(super) fn home_report(&self) -> HomeReport {
        let mut report = HomeReport::default();
        (report.status.listen_address, report.status.client_listen_address) = self.given_listen;
        report.status.cannot_listen.clone_from(&self.cannot_listen);
        report
    }

    /// The members that the home's file proves.
    pub(super) fn known_members(&self) -> Result<KnownMembers, NodeError> {
        let file = MembersFile::of_home(&self.home, &self.genesis)?;
        KnownMembers::new(self.genesis.clone(), file)
            .map_err(|error| NodeError::Recover(error.to_string()))
    }

    /// Whether this ledger was written with a key that this replica never had.
    pub(super) fn is_copied(
        &self,
        ledger: &RocksStorage,
        known: &KnownMembers,
    ) -> Result<bool, NodeError> {
        let earlier = known.history().filter(|member| member.id == self.id).map(|it| it.key);
        for key in earlier.chain(self.former_key).chain([self.key.public()]) {
            if !ledger.is_copied(&key)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Stores the home's consent before the engine recovers, because the journal may hold a switch that needs it. The
    /// formats of these instances rise first.
    pub(super) fn store_consent(
        &self,
        executor: &mut Executor<RocksStorage, Machine>,
        instances: &[Arc<RocksStorage>],
    ) -> Result<(), NodeError> {
        let given = ConsentFile::of_home(&self.home)?;
        let stored = executor.consent().map(|consent| consent.value.version);
        if let Some(version) = stored.max(given.as_ref().map(|given| given.version)) {
            instances.iter().try_for_each(|instance| instance.raise_format(version))?;
        }
        if let Some(given) = given {
            executor.store_consent(Signed::sign(
                given.consent(self.id),
                &self.key,
                &self.cluster,
            ))?;
        }
        Ok(())
    }

    /// Consents to the version at which a run has halted for this reason, if that is at most `stated`. Returns whether it did.
    pub(super) fn consent_after_halt(
        &self,
        reason: &str,
        stated: Option<ClusterVersion>,
    ) -> Result<bool, NodeError> {
        let given =
            ConsentFile::of_home(&self.home)?.map_or(ClusterVersion::FIRST, |it| it.version);
        let mut higher = (given.0 + 1..=stated.unwrap_or(given).0).map(ClusterVersion);
        let Some(version) = higher.find(|it| reason == it.lacks_consent()) else {
            return Ok(false);
        };
        ConsentFile::waiting_for_all(version).give(&self.home)?;
        tracing::info!(%version, "this replica consents to the version that --cluster-version names, and goes on");
        Ok(true)
    }

    /// The sources of the peers at the start of a run; `engine` are those that the engine needs.
    pub(super) fn peer_sources(&self, known: &KnownMembers, engine: Vec<Member>) -> PeerSources {
        PeerSources {
            addresses: self.addresses.iter().map(|(id, it)| (*id, it.to_string())).collect(),
            genesis: self.genesis.membership.members.clone(),
            engine,
            newest: known.replicas(),
            retired: known.retired_keys(),
        }
    }
}
