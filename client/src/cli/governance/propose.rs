//! `conclave propose`.

use clap::{Args, Subcommand};
use conclave_client_lib::internal::check_unopened;
use conclave_config::ExitCode;
use conclave_config::genesis::join_file;
use conclave_config::genesis::settings::parse_limit;
use conclave_protocol::applications::Deploy;
use conclave_protocol::governance::{Motion, Seating, extended};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::ClusterVersion;
use std::path::PathBuf;

use super::decision::{Decision, PlannedDecision, Request, decide, decide_if_needed};
use super::deploying;
use super::taken_over::RowReader;
use super::vote::AcceptedRisks;
use super::{ask, configuring, recover, repeated, vote};
use crate::cli::common::json_input::read_json;
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::{Common, closing, read_file};
use crate::cli::output::Failure;

/// Arguments of `propose`.
#[derive(Debug, Args)]
#[command(after_help = "\
--home is an owner's home. The proposal begins with this owner's vote, and passes with the votes of a quorum of the \
replicas; a deployment needs those of all. Standard output gets its id.")]
pub(in crate::cli) struct Propose {
    #[command(subcommand)]
    subject: AnySubject,
}

#[derive(Debug, Subcommand)]
enum AnySubject {
    #[command(flatten)]
    Original(Subject),
    /// Gives an application's module another setup, without a new version
    Configure(Configure),
}

#[derive(Debug, Subcommand)]
enum Subject {
    /// Admits a replica, which votes once it has fetched the ledger
    AddReplica(AddReplica),
    /// Removes a voter, a learner or an observer for good
    RemoveReplica(RemoveReplica),
    /// Admits an organization, or changes its prefixes, quota or owner
    Organization(Organization),
    /// Removes an organization that has no replicas, with all its clients
    RemoveOrganization(RemoveOrganization),
    /// Changes a limit
    Limit(Limit),
    /// Gives a replica another owner
    Owner(Owner),
    /// Puts a version of an application into force: its first, or a higher one
    #[command(visible_alias = "upgrade")]
    Deploy(DeployVersion),
    /// Closes a prefix that has keys to writers, so that an application can take them over; a second time, closes that of its events
    Reserve(Reserve),
    /// Has all calls and queries of an application refused
    Suspend(Suspension),
    /// Ends the suspension of an application
    Resume(Suspension),
    /// Lets `conclave recover` write the keys of an earlier cluster
    Recover(Recovery),
    /// Discards the revisions below a given one
    Compact(Compaction),
}

#[derive(Debug, Args)]
struct AddReplica {
    /// The join file that `conclave-node init --join` has made; a complete one also admits an owner, a client and a prefix
    file: PathBuf,
    /// The voter that is removed when the new replica is ready
    #[arg(long, value_name = "ID")]
    replaces: Option<u16>,
    /// The replica holds and checks the ledger, and never votes
    #[arg(long, conflicts_with = "replaces")]
    observer: bool,
    /// An evidence file against the replaced replica
    #[arg(long, value_name = "FILE", requires = "replaces")]
    evidence: Option<PathBuf>,
    #[command(flatten)]
    risks: Risks,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct RemoveReplica {
    /// The replica
    id: u16,
    /// An evidence file against it
    #[arg(long, value_name = "FILE")]
    evidence: Option<PathBuf>,
    #[command(flatten)]
    risks: Risks,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Risks {
    /// Says in the proposal that one organization may then run more voters than may be faulty, and so could fork the ledger alone
    #[arg(long)]
    allow_concentration: bool,
    /// Proposes even while another voter is unfit, with an address or prefix that looks wrong, or with an owner that the replica has not confirmed
    #[arg(long)]
    force: bool,
}

#[derive(Debug, Args)]
struct Organization {
    /// Its name
    name: String,
    /// A prefix under which its clients may write; repeat it for several. They replace the present ones
    #[arg(long, value_name = "PREFIX")]
    prefix: Vec<String>,
    /// Takes all its prefixes away, so that only its readers remain
    #[arg(long, conflicts_with = "prefix")]
    no_prefix: bool,
    /// The most clients that it may have
    #[arg(long, value_name = "N")]
    quota: Option<u32>,
    /// The join file of a key that manages its clients, and has no vote
    #[arg(long, value_name = "FILE")]
    owner: Option<PathBuf>,
    /// Approves an open proposal for exactly this instead, and does nothing if it is in force
    #[arg(long, conflicts_with = "receipt")]
    or_approve: bool,
    /// Proposes even a prefix that ends in the middle of a word of another organization's
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct RemoveOrganization {
    /// Its name, which can never be used again
    name: String,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Limit {
    /// The limit, as `conclave limits` names it, and its next value
    #[arg(value_name = "NAME=VALUE")]
    setting: String,
    /// Proposes even a timeout that the clocks or the network do not allow now
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Owner {
    /// The replica
    id: u16,
    /// The join file of its next owner, which `conclave init --owner` has made
    file: PathBuf,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct DeployVersion {
    /// The application's name
    name: String,
    /// Its version
    #[arg(value_name = "VERSION")]
    number: u32,
    /// Its WebAssembly module [default: native code in the programs of the replicas]
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
    /// Proposes even a deployment that would fail on the present rows
    #[arg(long)]
    force: bool,
    /// Proposes even an upgrade that changes which fields are secret, or erases a stored field
    #[arg(long)]
    accept_field_changes: bool,
    /// The input of the application's `deploy`; - reads it from standard input
    #[arg(long, default_value = "null", allow_negative_numbers = true, value_name = "JSON")]
    setup: String,
    /// The prefix of its keys, which ends in / [default: its present one, or NAME/]
    #[arg(long)]
    prefix: Option<String>,
    /// Does not wait for the vote of this replica, which stops if it lacks native code; repeat it for several
    #[arg(long, value_name = "ID")]
    without: Vec<u16>,
    #[command(flatten)]
    rows: RowReader,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Configure {
    /// The application's name
    name: String,
    /// The input of its `configure`; - reads it from standard input
    #[arg(allow_negative_numbers = true, value_name = "JSON")]
    setup: String,
    /// Proposes even a setup that the module would refuse now
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Reserve {
    /// The application's name
    name: String,
    /// The prefix, which ends in / and never opens again
    prefix: String,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Suspension {
    /// The application's name
    name: String,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Recovery {
    /// The file that `conclave-node recover` or `conclave-node snapshot export` wrote
    file: PathBuf,
    /// Proposes even keys that were recovered before, which brings back those that were deleted since
    #[arg(long)]
    force: bool,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Compaction {
    /// The oldest revision that can still be read and watched afterwards
    revision: u64,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Propose {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let subject = match self.subject {
            AnySubject::Original(subject) => subject,
            AnySubject::Configure(configure) => return configure.run(common).await,
        };
        let mut motion = subject.motion(common).await?;
        // The rehearsal already shows the setup to the replicas.
        motion.deployment().map_or(Ok(()), |(deploy, _)| check_unopened(&deploy.setup))?;
        let (mut rows, mut keeps_prefix, mut field_changes) = (RowReader::default(), false, false);
        let (receipt, evidence, force) = match subject {
            Subject::AddReplica(AddReplica { receipt, evidence, risks, .. })
            | Subject::RemoveReplica(RemoveReplica { receipt, evidence, risks, .. }) => {
                (receipt, evidence, risks.force)
            }
            Subject::Organization(Organization { receipt, force, or_approve: true, .. }) => {
                return propose_or_approve(motion, force, &receipt, common).await;
            }
            Subject::Organization(Organization { receipt, force, .. })
            | Subject::Recover(Recovery { receipt, force, .. })
            | Subject::Limit(Limit { receipt, force, .. }) => (receipt, None, force),
            Subject::RemoveOrganization(RemoveOrganization { receipt, .. })
            | Subject::Owner(Owner { receipt, .. })
            | Subject::Compact(Compaction { receipt, .. })
            | Subject::Reserve(Reserve { receipt, .. })
            | Subject::Suspend(Suspension { receipt, .. })
            | Subject::Resume(Suspension { receipt, .. }) => (receipt, None, false),
            Subject::Deploy(deploy) => {
                (rows, keeps_prefix) = (deploy.rows, deploy.prefix.is_none());
                field_changes = deploy.accept_field_changes;
                (deploy.receipt, deploy.module, deploy.force)
            }
        };
        let what = if motion.deployment().is_some() { "module" } else { "evidence" };
        let evidence = match evidence {
            Some(path) => Some(read_file(what, path).await?),
            None => None,
        };
        decide(common, &receipt, async |client, overview| {
            if keeps_prefix
                && let Motion::Deploy(deploy) = &mut motion
                && let Some(known) = ask::applications(client).await?.0.remove(&deploy.application)
            {
                deploy.prefix = known.prefix;
            }
            let motion = match (motion, &evidence) {
                (Motion::Deploy(deploy), Some(module)) => {
                    Motion::DeployModule { deploy, digest: conclave_module::digest(module) }
                }
                (motion, _) => deploying::with_digest(client, overview, motion).await?,
            };
            let subject = motion.to_string();
            let vote = vote::proposal(
                client,
                overview,
                (motion, evidence),
                AcceptedRisks { force, field_changes },
            )
            .await?;
            rows.show(vote.taken_over.as_ref(), common).await?;
            Ok(Decision::of_vote(vote, subject, client.genesis()))
        })
        .await
    }
}

/// Casts this owner's vote for a motion that it has typed itself, whoever has proposed it.
async fn propose_or_approve(
    motion: Motion,
    force: bool,
    receipt: &ReceiptTo,
    common: &Common,
) -> Result<ExitCode, Failure> {
    decide_if_needed(common, receipt, async |client, overview| {
        let subject = motion.to_string();
        let open = overview.governance.proposals.iter().find(|it| it.motion == motion);
        let accepted = AcceptedRisks { force, ..AcceptedRisks::default() };
        let vote = match open {
            _ if repeated::is_in_force(overview, &motion) => {
                return Ok(PlannedDecision::AlreadyDone(subject));
            }
            Some(open) if open.approvals.contains(&client.key()) => {
                return Ok(PlannedDecision::AlreadyDone(format!("vote to {subject}")));
            }
            Some(open) => vote::approval(client, overview, open, accepted).await?,
            None => vote::proposal(client, overview, (motion, None), accepted).await?,
        };
        Ok(PlannedDecision::Send(Box::new(Decision::of_vote(vote, subject, client.genesis()))))
    })
    .await
}

impl Configure {
    async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let setup = read_json("setup", self.setup).await?;
        let motion = extended::Motion::Configure { application: self.name, setup };
        decide(common, &self.receipt, async |client, overview| {
            ask::require(overview, ClusterVersion::FOURTH, "this")?;
            let listed = (&motion).into();
            configuring::check(client, &listed, self.force).await?;
            Ok(Decision::of_configuration(Request::ProposeExtended(motion), &listed, overview))
        })
        .await
    }
}

impl AddReplica {
    fn motion(&self) -> Result<Motion, Failure> {
        let seating = match self.replaces {
            Some(id) => Seating::Replacing(ReplicaId(id)),
            None if self.observer => Seating::Observer,
            None => Seating::Voter,
        };
        let concentrates = self.risks.allow_concentration;
        Ok(match join_file::load_with_keys(&self.file)? {
            (join, None) => Motion::AddReplica { join, seating, concentrates },
            (join, Some(keys)) => {
                Motion::AddOrganization { join, seating, concentrates, keys: Box::new(keys) }
            }
        })
    }
}

impl Subject {
    async fn motion(&self, common: &Common) -> Result<Motion, Failure> {
        Ok(match self {
            Self::AddReplica(add) => add.motion()?,
            Self::RemoveReplica(remove) => Motion::RemoveReplica {
                replica: ReplicaId(remove.id),
                concentrates: remove.risks.allow_concentration,
            },
            Self::Organization(Organization { name, prefix, no_prefix, quota, owner, .. }) => {
                let prefixes = prefix.iter().map(|prefix| prefix.clone().into_bytes());
                Motion::SetOrganization {
                    name: join_file::organization_name(name)?,
                    prefixes: (*no_prefix || !prefix.is_empty()).then(|| prefixes.collect()),
                    quota: *quota,
                    owner: owner.as_ref().map(join_file::load_owner).transpose()?,
                }
            }
            Self::RemoveOrganization(RemoveOrganization { name, .. }) => {
                // Execution accepts more names than the commands do, and each of them must be removable.
                let name = join_file::organization_name(name).unwrap_or_else(|_| name.clone());
                Motion::RemoveOrganization { name }
            }
            Self::Limit(Limit { setting, .. }) => {
                let (limit, value) = parse_limit(setting)?;
                Motion::SetLimit { name: limit.key.to_owned(), value }
            }
            Self::Owner(Owner { id, file, .. }) => {
                Motion::SetOwner { replica: ReplicaId(*id), owner: join_file::load_owner(file)? }
            }
            Self::Deploy(DeployVersion { name, number, setup, prefix, without, .. }) => {
                Motion::Deploy(Deploy {
                    application: name.clone(),
                    version: *number,
                    prefix: prefix.clone().unwrap_or_else(|| format!("{name}/")),
                    setup: read_json("setup", setup.clone()).await?,
                    without: without.iter().copied().map(ReplicaId).collect(),
                })
            }
            Self::Recover(Recovery { file, .. }) => {
                let client = common.connect()?;
                let read =
                    async { recover::motion(&client, &ask::overview(&client).await?, file).await };
                closing(&client, read).await?
            }
            Self::Compact(Compaction { revision, .. }) => Motion::Compact { revision: *revision },
            Self::Reserve(Reserve { name, prefix, .. }) => {
                Motion::ReservePrefix { application: name.clone(), prefix: prefix.clone() }
            }
            Self::Suspend(Suspension { name, .. }) | Self::Resume(Suspension { name, .. }) => {
                let suspended = matches!(self, Self::Suspend(_));
                Motion::Suspend { application: name.clone(), suspended }
            }
        })
    }
}
