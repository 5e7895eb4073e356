//! The owners of all replicas of a throwaway cluster, who deploy applications and seal prefixes.

use conclave_client_lib::Client;
use conclave_client_lib::applications::reason;
use conclave_client_lib::sealing::SealChange;
use conclave_config::home::client_config::ClientHome;
use conclave_module::digest;
use conclave_protocol::applications::{Answer, Deploy, Write};
use conclave_protocol::governance::{Motion, Operation, Reply};
use std::collections::BTreeMap;
use std::path::Path;

use super::{ask, vote};
use crate::cli::cluster::Cluster;
use crate::cli::output::{Failure, warn};

/// A client of each replica's owner.
pub struct Owners(Vec<Client>);

/// A prefix that one owner seals for others. Each is given by the number of its replica.
pub(in crate::cli) struct PlannedSeal {
    pub(in crate::cli) owner: usize,
    pub(in crate::cli) prefix: String,
    pub(in crate::cli) readers: Vec<usize>,
}

impl Owners {
    /// Waits until a new cluster has its owners, and connects them.
    pub async fn of(cluster: &mut Cluster) -> Result<Self, Failure> {
        cluster.until_owners_can_deploy().await?;
        let owners = cluster.nodes.iter().map(|node| {
            let owner =
                Client::connect_without_receipts(ClientHome::load(node.home.join("owner"))?)?;
            Ok(owner.with_timeout(cluster.patience()))
        });
        owners.collect::<Result<_, _>>().map(Self)
    }

    /// Deploys a module, or else native code, under the prefix of its name. Returns what its setup has written.
    pub async fn deploy(
        &self,
        (application, version): (&str, u32),
        setup: String,
        module: Option<Vec<u8>>,
        force: bool,
    ) -> Result<Vec<Write>, Failure> {
        let (application, prefix) = (application.to_owned(), format!("{application}/"));
        let deploy = Deploy { application, version, prefix, setup, without: Vec::new() };
        let motion = match &module {
            Some(module) => Motion::DeployModule { deploy, digest: digest(module) },
            None => Motion::Deploy(deploy),
        };
        // The cluster holds no real data, and changing fields is what a developer does there.
        let accepted = vote::AcceptedRisks { force, field_changes: true };
        // Only the proposer tries the module, since the others would find the same.
        let (proposer, overview) = (&self.0[0], ask::overview(&self.0[0]).await?);
        let vote = vote::proposal(proposer, &overview, (motion, module), accepted).await?;
        vote.warnings.iter().for_each(|it| warn(it));
        let mut reply = ask::send(proposer, &vote.operation).await?.reply;
        for owner in &self.0[1..] {
            let Reply::Voted { proposal, .. } = reply else { break };
            reply = ask::send(owner, &Operation::Approve(proposal)).await?.reply;
        }
        let Reply::Deployed { answer: Answer { reply, writes }, .. } = reply else {
            return Err(ask::unexpected());
        };
        reply.map(|_| writes).map_err(|failure| Failure::invalid(reason(&failure)))
    }

    /// Publishes the keys that these seals need, and makes them.
    pub(in crate::cli) async fn seal(&self, seals: &[PlannedSeal]) -> Result<(), Failure> {
        let mut recipients = BTreeMap::new();
        for PlannedSeal { owner, prefix, readers } in seals {
            for id in readers.iter().chain([owner]) {
                if !recipients.contains_key(id) {
                    recipients
                        .insert(id, self.0[*id].recipient(false).await.map_err(ask::explain)?);
                }
            }
            let change =
                SealChange::Create(readers.iter().map(|id| recipients[id].clone()).collect());
            let draft = self.0[*owner].plan_seal(prefix, change).await.map_err(ask::explain)?;
            self.0[*owner].apply_seal(&draft).await.map_err(ask::explain)?;
        }
        Ok(())
    }

    /// Gives an owner's encryption keys to the home of one of its clients.
    pub(in crate::cli) async fn hand_out(&self, owner: usize, home: &Path) -> Result<(), Failure> {
        self.0[owner].hand_out(home, None).await.map(drop).map_err(ask::explain)
    }
}
