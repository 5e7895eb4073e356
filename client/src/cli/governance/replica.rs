//! `conclave replica`: the changes that a replica's owner makes without a vote.

use clap::{ArgGroup, Args, ValueEnum};
use conclave_client_lib::Client;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_client_lib::text::shown;
use conclave_config::genesis::join_file;
use conclave_config::{Address, ExitCode};
use conclave_crypto::PublicKey;
use conclave_protocol::governance::{ConfigStep, Denial, Operation, Overview};
use conclave_protocol::membership::Member;
use conclave_protocol::types::ReplicaId;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::decision::{Decision, decide};
use super::{addresses, ask, motion_checks, readiness, repeated};
use crate::cli::common::Common;
use crate::cli::common::listen_address::serves;
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::output::{Failure, warn};

/// Arguments of `replica`.
#[derive(Debug, Args)]
#[command(
    group(ArgGroup::new("change").required(true).multiple(true)),
    override_usage = "conclave replica [OPTIONS] <ID>",
    after_help = "\
Before a rotation, put the next key into the node's home as `next-key`. The node changes to it by itself. \
`conclave proposals --wait` returns when a change has taken effect."
)]
pub(in crate::cli) struct Replica {
    /// The replica, which this home's key owns
    id: u16,
    /// The join file of its next key
    #[arg(long, value_name = "FILE", group = "change")]
    key: Option<PathBuf>,
    /// Its next address for other replicas
    #[arg(long, value_name = "HOST:PORT", group = "change")]
    address: Option<String>,
    /// Its next address for clients
    #[arg(long, value_name = "HOST:PORT", group = "change")]
    client_address: Option<String>,
    /// Decides on the other owner that the replica's node has named
    #[arg(long, value_name = "DECISION", group = "change", conflicts_with_all = ["key", "address", "client_address"])]
    owner: Option<NoticeVerdict>,
    /// With --owner, the key that the node must have named
    #[arg(long, value_name = "KEY", requires = "owner")]
    owner_key: Option<PublicKey>,
    /// Changes the replica even while another voter is unfit, its node lacks the key, or an address looks wrong
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum NoticeVerdict {
    Confirm,
    Refuse,
}

impl Replica {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let replica = ReplicaId(self.id);
        let key = self.key.as_ref().map(join_file::load).transpose()?;
        let address = self.address.as_deref().map(canonical).transpose()?;
        let client_address = self.client_address.as_deref().map(canonical).transpose()?;
        decide(common, &self.receipt, async |client, overview| {
            if let Some(verdict) = self.owner {
                return self.decide_owner(overview, verdict).map(Decision::of);
            }
            // The cluster says best what is wrong with another's replica, or an unknown one.
            let is_own = overview.governance.owner_of(replica) == Some(client.key());
            if let Some(present) = overview.replicas().find(|it| it.id == replica && is_own) {
                let next = Member {
                    key: key.as_ref().map_or(present.key, |join| join.value.key),
                    address: address.as_ref().unwrap_or(&present.address).clone(),
                    client_address: client_address
                        .as_ref()
                        .unwrap_or(&present.client_address)
                        .clone(),
                    ..present.clone()
                };
                let warnings = self.check(client, overview, present, &next).await?;
                warnings.iter().for_each(|warning| warn(warning));
            }
            Ok(Decision::of(Operation::ChangeReplica { replica, key, address, client_address }))
        })
        .await
    }

    /// Refuses a change that is repeated or could cost the quorum, and returns the warnings for any other.
    async fn check(
        &self,
        client: &Client,
        overview: &Overview,
        present: &Member,
        next: &Member,
    ) -> Result<Vec<String>, Failure> {
        let Member { id: replica, key, address, client_address, .. } = next.clone();
        let step = ConfigStep::Update { replica, key, address, client_address };
        if next == present || overview.governance.pending.iter().any(|it| it.step == step) {
            return Err(repeated::already_done(&step.to_string()));
        }
        let voters = &overview.configuration.members;
        let after: Vec<_> =
            voters.iter().map(|it| if it == present { next } else { it }).cloned().collect();
        let mut warnings = motion_checks::warnings_of_voters(client.genesis(), overview, &after);
        if self.force {
            return Ok(warnings);
        }
        let epochs = client.epochs();
        if epochs.own_replicas().contains(&present.key) && !epochs.own_replicas().contains(&key) {
            return Err(Failure::invalid(
                "this home's own-replicas lacks the next key, so the owner would be locked out; run `conclave-node \
                 independent` on the server, and copy its own-replicas to the owner and all clients",
            ).unless("--force"));
        }
        warnings.extend(addresses::check(overview, next, None).await?);
        if voters.contains(present) {
            let obstacle = |rows: &[ReplicaStatus], sizes| {
                let missing =
                    readiness::missing_key(rows, replica, key).filter(|_| key != present.key);
                readiness::unfit_voter(rows, sizes, Some(replica)).or(missing)
            };
            let rows = readiness::require(client, obstacle).await?;
            let own = rows.into_iter().find(|row| row.member.id == replica);
            let details = own.and_then(|row| row.details);
            let is_independent = details.as_ref().is_some_and(|it| it.independent);
            if key != present.key && is_independent && !epochs.own_replicas().contains(&key) {
                warnings.push(format!("the replica is independent, so its clients get no results unless their own-replicas lists the next key, {key}"));
            }
            let home = details.and_then(|it| it.home).unwrap_or_default();
            if key != present.key && home.next_key.is_none() {
                warnings.push("the node does not say whether it has this key; without it as `next-key`, it is locked out".to_owned());
            }
            warnings.extend(stays(home.listen_address, &present.address, &next.address)?);
            warnings.extend(stays(
                home.client_listen_address,
                &present.client_address,
                &next.client_address,
            )?);
        }
        Ok(warnings)
    }

    fn decide_owner(
        &self,
        overview: &Overview,
        verdict: NoticeVerdict,
    ) -> Result<Operation, Failure> {
        let replica = ReplicaId(self.id);
        let ownership = overview.governance.ownerships.get(&replica);
        let ownership = ownership.ok_or_else(|| ask::denied(&Denial::NotOwnerOf(replica)))?;
        let named = ownership.waiting.as_ref().map(|notice| notice.owner);
        if verdict == NoticeVerdict::Confirm
            && named.is_none()
            && self.owner_key.is_some()
            && self.owner_key == ownership.owner
        {
            return Err(repeated::already_done(&format!(
                "that key is the owner of replica {replica}"
            )));
        }
        let owner = self.owner_key.or(named).ok_or_else(|| {
            Failure::new(
                ExitCode::Refused,
                format!(
                    "replica {replica} has not named another owner, or that is decided already"
                ),
            )
        })?;
        Ok(Operation::DecideOwner { replica, owner, confirm: verdict == NoticeVerdict::Confirm })
    }
}

/// Refuses a move that the node would not follow. If a router forwards its present address, this only warns.
fn stays(listens: Option<SocketAddr>, from: &str, to: &str) -> Result<Option<String>, Failure> {
    let Some(socket) = listens.filter(|socket| from != to && !serves(*socket, to)) else {
        return Ok(None);
    };
    let why = format!(
        "node.toml keeps the node listening at {socket}; change that, or forward {to} to it"
    );
    if serves(socket, from) {
        Err(Failure::invalid(format!("{why} and add --force")))
    } else {
        Ok(Some(why))
    }
}

fn canonical(text: &str) -> Result<String, Failure> {
    let address = text.parse::<Address>().map_err(|error| {
        Failure::invalid(format!("{} is not a valid address: {error}", shown(text, 80)))
    })?;
    Ok(address.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_with_a_fixed_socket_moves_only_behind_a_router() {
        let warns =
            |from, to| stays("0.0.0.0:7000".parse().ok(), from, to).ok().map(|it| it.is_some());
        assert_eq!(warns("a:7000", "b:7000"), Some(false));
        assert_eq!(warns("a:7000", "a:7005"), None);
        assert_eq!(warns("a:443", "b:443"), Some(true));
    }
}
