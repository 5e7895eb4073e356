//! `conclave replica`: the changes that a replica's owner makes without a vote.

use clap::{ArgGroup, Args, ValueEnum};
use conclave_config::genesis::join_file;
use conclave_config::{Address, ExitCode};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::execution::governance::{Denial, Operation, Overview};
use conclave_crypto::PublicKey;
use std::path::PathBuf;

use super::decision::{Decision, decide};
use super::{ask, checks};
use crate::cli::common::Common;
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::output::{Failure, warn};
use crate::text::shown;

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
    owner: Option<Verdict>,
    /// With --owner, the key that the node must have named
    #[arg(long, value_name = "KEY", requires = "owner")]
    owner_key: Option<PublicKey>,
    /// Changes the replica even while another voter is down
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Verdict {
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
            let mut next = overview.configuration.members.clone();
            if let Some(voter) = next.iter_mut().find(|voter| voter.id == replica) {
                *voter = Member {
                    key: key.as_ref().map_or(voter.key, |join| join.value.key),
                    client_address: client_address
                        .as_ref()
                        .unwrap_or(&voter.client_address)
                        .clone(),
                    ..voter.clone()
                };
                if !self.force {
                    checks::require_live_voters(client, overview, Some(replica)).await?;
                }
                let warnings = checks::warnings_of_voters(client.genesis(), overview, &next);
                warnings.iter().for_each(|warning| warn(warning));
            }
            Ok(Decision::of(Operation::ChangeReplica { replica, key, address, client_address }))
        })
        .await
    }

    fn decide_owner(&self, overview: &Overview, verdict: Verdict) -> Result<Operation, Failure> {
        let replica = ReplicaId(self.id);
        let ownership = overview.governance.ownerships.get(&replica);
        let ownership = ownership.ok_or_else(|| ask::denied(&Denial::NotOwnerOf(replica)))?;
        let named = ownership.waiting.as_ref().map(|notice| notice.owner);
        let owner = self.owner_key.or(named).ok_or_else(|| {
            Failure::new(
                ExitCode::Refused,
                format!("replica {replica} has not named another owner"),
            )
        })?;
        Ok(Operation::DecideOwner { replica, owner, confirm: verdict == Verdict::Confirm })
    }
}

fn canonical(text: &str) -> Result<String, Failure> {
    let address = text.parse::<Address>().map_err(|error| {
        Failure::invalid(format!("{} is not a valid address: {error}", shown(text, 80)))
    })?;
    Ok(address.to_string())
}
