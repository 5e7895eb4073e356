//! The clients of `--identities`, which an admin's home adds to the cluster for one run.
//!
//! Their keys follow from the admin's. A run that is interrupted leaves them registered, and the next one uses and revokes
//! the same keys, so that they never fill the organization's quota.

use conclave_client_lib::{Client, GovernError};
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_crypto::digest::digest;
use conclave_crypto::keys::SecretKey;
use conclave_protocol::governance::{Denial, Operation};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Role;
use conclave_protocol::types::ClientId;
use conclave_protocol::version::ClusterVersion;
use futures_util::future::join_all;
use std::time::{Duration, Instant};
use tempfile::TempDir;

use crate::cli::output::{Failure, warn};

/// The most identities: half of the connections that a replica accepts.
pub(super) const IDENTITIES_MAX: i64 = 256;

/// The pause before replicas that have not executed a change yet are asked again.
const PAUSE: Duration = Duration::from_millis(50);

/// The longest wait for a replica's status.
const PATIENCE: Duration = Duration::from_secs(2);

/// Calls `run` with `count` clients: with `admin` alone, or with as many that it adds for that time. `admin` is a client
/// of `home`.
pub(super) async fn spread<T>(
    admin: &Client,
    home: ClientHome,
    count: u32,
    run: impl AsyncFnOnce(Vec<Client>) -> Result<T, Failure>,
) -> Result<T, Failure> {
    if count == 1 {
        return run(vec![admin.clone()]).await;
    }
    let mut identities = Identities::new(admin.clone(), home)?;
    let result = async { run(identities.add(count).await?).await }.await;
    identities.revoke().await;
    result
}

/// The added clients.
struct Identities {
    admin: Client,
    home: ClientHome,
    keys: Vec<ClientId>,
    clients: Vec<Client>,
    /// Holds their session files.
    directory: TempDir,
}

impl Identities {
    fn new(admin: Client, home: ClientHome) -> Result<Self, Failure> {
        let directory = TempDir::new()
            .map_err(|error| Failure::file("write", &std::env::temp_dir(), &error))?;
        Ok(Self { admin, home, keys: Vec::new(), clients: Vec::new(), directory })
    }

    /// Adds and connects so many clients, which may write only the keys of benchmarks.
    async fn add(&mut self, count: u32) -> Result<Vec<Client>, Failure> {
        let organization = self.organization().await?;
        let prefix = [self.admin.prefix(), b"bench/"].concat();
        self.keys = (0..count).map(|index| self.key(index).public()).collect();
        let additions = (0..count).map(|index| Operation::AddClient {
            join: Join::sign(&self.key(index), &organization, None),
            role: Role::Writer,
            prefix: prefix.clone(),
        });
        match self.govern(additions, &Denial::KeyTaken).await {
            Err(GovernError::Denied(Denial::Quota(quota))) => {
                return Err(Failure::new(
                    ExitCode::Refused,
                    format!(
                        "--identities {count}: {organization} may have only {quota} clients in all"
                    ),
                ));
            }
            added => added?,
        }
        let reachable = reached_by(&self.admin).await?;
        for index in 0..count {
            let client = self.connect(index, reachable).await?;
            self.clients.push(client);
        }
        Ok(self.clients.clone())
    }

    /// Closes and revokes the clients.
    async fn revoke(self) {
        join_all(self.clients.iter().map(Client::close)).await;
        let keys = self.keys.iter();
        let removals = keys.map(|key| Operation::RemoveClient { key: *key, with_added: false });
        if let Err(error) = self.govern(removals, &Denial::UnknownClient).await {
            warn(&format!("the clients of --identities stay until the next run: {error}"));
        }
    }

    fn key(&self, index: u32) -> SecretKey {
        let secret = self.home.key.derive("bench");
        SecretKey::from_seed(*digest("bench", &[&*secret, &index.to_le_bytes()]).as_bytes())
    }

    /// The admin's organization.
    async fn organization(&self) -> Result<String, Failure> {
        // A new cluster may be just about to switch.
        let deadline = Instant::now() + self.admin.timeout();
        while self.admin.cluster_version() < ClusterVersion::GOVERNED {
            if Instant::now() >= deadline {
                return Err(GovernError::NotSwitched.into());
            }
            tokio::time::sleep(PAUSE).await;
        }
        let entry = self.admin.entry_of(self.home.key.public()).await?.or(self.home.entry.clone());
        entry.filter(|it| it.role == Role::Admin).map(|it| it.organization).ok_or_else(|| {
            let text = "--identities adds clients to the cluster, which takes the home of an admin, such as client0 \
                        of a testnet";
            Failure::new(ExitCode::Refused, text)
        })
    }

    /// Runs operations side by side. One that is denied for the reason `done` was not needed.
    async fn govern(
        &self,
        operations: impl Iterator<Item = Operation>,
        done: &Denial,
    ) -> Result<(), GovernError> {
        // The keys are derived from the admin's, so a limit on their calls would protect nothing.
        let results =
            operations.map(async |operation| match self.admin.govern_unchecked(&operation).await {
                Err(GovernError::Denied(denial)) if denial == *done => Ok(()),
                result => result.map(drop),
            });
        join_all(results).await.into_iter().collect()
    }

    /// Connects a client to so many replicas. One that has not executed the addition yet refuses the key, and the client
    /// would dial it again only after seconds.
    async fn connect(&self, index: u32, replicas: usize) -> Result<Client, Failure> {
        let deadline = Instant::now() + self.admin.timeout();
        let connect = if self.admin.has_receipts() {
            Client::connect
        } else {
            Client::connect_without_receipts
        };
        loop {
            let mut config = self.home.config.clone();
            config.session = self.directory.path().join(index.to_string());
            let (genesis, cluster) = (self.home.genesis.clone(), self.home.cluster);
            let home = ClientHome { config, genesis, cluster, key: self.key(index), entry: None };
            let client = connect(home)?.with_timeout(self.admin.timeout()).with_public_prefix("");
            if reached_by(&client).await? >= replicas {
                return Ok(client);
            }
            client.close().await;
            if Instant::now() >= deadline {
                let text = format!(
                    "a replica does not accept client {index} of --identities; see `conclave status`"
                );
                return Err(Failure::new(ExitCode::Unreachable, text));
            }
            tokio::time::sleep(PAUSE).await;
        }
    }
}

/// The number of replicas that reply to this client.
async fn reached_by(client: &Client) -> Result<usize, Failure> {
    Ok(client.status(PATIENCE).await?.iter().filter(|row| row.status.is_ok()).count())
}
