//! `conclave proposals`, `approve` and `withdraw`.

use clap::Args;
use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_protocol::governance::{Operation, Overview, extended};
use conclave_protocol::membership::Genesis;
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;
use tokio::time::Instant;

use super::any_proposal::AnyProposal;
use super::decision::{Decision, Request, decide};
use super::taken_over::RowReader;
use super::vote::AcceptedRisks;
use super::{ask, configuring, consequences, module_file, proposal_report, recover, vote};
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, print, print_json};

/// The first pause between two reads of `--wait`. It doubles, because with PBFT each read adds a block.
const FIRST_PAUSE: Duration = Duration::from_millis(100);
const PAUSE_MAX: Duration = Duration::from_secs(2);

/// Arguments of `proposals`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Proposals {
    /// Also lists the latest closed proposals
    #[arg(long)]
    all: bool,
    /// Prints only the ids of the open proposals for which this owner has not voted
    #[arg(long, conflicts_with = "all")]
    ids: bool,
    /// First waits until every passed change has taken effect; exits 5 if that takes longer than the timeout
    #[arg(long)]
    wait: bool,
}

/// Arguments of `approve`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Approve {
    /// The proposal's id, or its first digits
    id: String,
    /// Votes even while another voter is unfit, for an owner that its replica has not confirmed, for a second recovery of the same keys, or for an address, prefix, limit, deployment or setup that looks wrong
    #[arg(long)]
    force: bool,
    /// Votes even for an upgrade that changes which fields are secret, or erases a stored field
    #[arg(long)]
    accept_field_changes: bool,
    /// For a recovery, your own copy of the keys, which has to be the proposed one
    #[arg(long, value_name = "FILE")]
    state: Option<PathBuf>,
    /// For the deployment of a module, your own build of it, which has to be the proposed one
    #[arg(long, value_name = "FILE")]
    module: Option<PathBuf>,
    #[command(flatten)]
    rows: RowReader,
    #[command(flatten)]
    receipt: ReceiptTo,
}

/// Arguments of `withdraw`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Withdraw {
    /// The proposal's id, or its first digits
    id: String,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Proposals {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let own = common.home()?.key.public();
        let client = common.connect()?;
        let read = async {
            let overview = self.read(&client).await?;
            if !self.ids {
                consequences::warn_of_open(&client, &overview).await;
            }
            Ok::<_, Failure>((ask::extended_proposals(&client, &overview).await?, overview))
        };
        let (extended, overview) = closing(&client, read).await?;
        let format = common.format(Format::Simple);
        if !self.ids {
            return self
                .print(client.genesis(), (&overview, &extended), format)
                .map(|()| ExitCode::Ok);
        }
        let open = AnyProposal::all(&overview, &extended).map(AnyProposal::in_words);
        let ids: Vec<_> = open.filter(|it| !it.approvals.contains(&own)).map(|it| it.id).collect();
        match format {
            Format::Json => print_json(&json!(ids))?,
            Format::Simple | Format::Table => {
                ids.iter().try_for_each(|id| print(format!("{id}\n").as_bytes()))?;
            }
        }
        Ok(ExitCode::Ok)
    }

    async fn read(&self, client: &Client) -> Result<Overview, Failure> {
        let (deadline, mut pause) = (Instant::now() + client.timeout(), FIRST_PAUSE);
        loop {
            let overview = ask::overview(client).await?;
            let Some(first) = proposal_report::waiting(&overview).into_iter().find(|_| self.wait)
            else {
                return Ok(overview);
            };
            if Instant::now() >= deadline {
                let message =
                    format!("the change to {} still waits for {}", first.change, first.waits_for);
                return Err(Failure::new(ExitCode::Interrupted, message));
            }
            tokio::time::sleep_until(deadline.min(Instant::now() + pause)).await;
            pause = PAUSE_MAX.min(2 * pause);
        }
    }

    fn print(
        &self,
        genesis: &Genesis,
        (overview, extended): (&Overview, &extended::Proposals),
        format: Format,
    ) -> Result<(), Failure> {
        let open = AnyProposal::all(overview, extended)
            .map(|it| proposal_report::open(genesis, overview, it));
        let closed = overview.governance.closed.iter().map(proposal_report::closed);
        let closed =
            closed.chain(extended.closed.iter().map(proposal_report::closed)).filter(|_| self.all);
        let (open, mut closed) = (Vec::from_iter(open), Vec::from_iter(closed));
        closed.sort_by(|a, b| a.at.cmp(&b.at));
        let (waiting, notices) =
            (proposal_report::waiting(overview), proposal_report::owner_notices(overview));
        if format == Format::Json {
            let sizes = proposal_report::sizes(genesis, overview);
            return print_json(&json!({
                "epoch": overview.epoch,
                "cluster_version": overview.configuration.version,
                "n": sizes.n(),
                "f": sizes.f(),
                "quorum": sizes.quorum(),
                "proposals": open,
                "waiting": waiting,
                "owner_notices": notices,
                "closed": closed,
            }));
        }
        let mut parts: Vec<String> = open.iter().map(ToString::to_string).collect();
        if parts.is_empty() {
            parts.push("No proposal is open.\n".to_owned());
        }
        parts.extend(waiting.iter().chain(&notices).map(ToString::to_string));
        parts
            .extend((!closed.is_empty()).then(|| closed.iter().map(ToString::to_string).collect()));
        print(parts.join("\n").as_bytes())
    }
}

impl Approve {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        decide(common, &self.receipt, async |client, overview| {
            let extended = ask::extended_proposals(client, overview).await?;
            let proposal = match ask::open_proposal((overview, &extended), &self.id)? {
                AnyProposal::Original(proposal) => proposal,
                AnyProposal::Extended(_) if self.module.is_some() || self.state.is_some() => {
                    return Err(Failure::invalid(
                        "this proposal has no file; leave out --module and --state",
                    ));
                }
                AnyProposal::Extended(proposal) => {
                    configuring::check(client, &proposal.motion, self.force).await?;
                    let approval = Request::Original(Operation::Approve(proposal.id));
                    return Ok(Decision::of_configuration(approval, &proposal.motion, overview));
                }
            };
            recover::compare(client, overview, &proposal.motion, self.state.as_deref()).await?;
            module_file::compare(&proposal.motion, self.module.clone()).await?;
            let accepted =
                AcceptedRisks { force: self.force, field_changes: self.accept_field_changes };
            let vote = vote::approval(client, overview, proposal, accepted).await?;
            self.rows.show(vote.taken_over.as_ref(), common).await?;
            Ok(Decision::of_vote(vote, proposal.motion.to_string(), client.genesis()))
        })
        .await
    }
}

impl Withdraw {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        decide(common, &self.receipt, async |client, overview| {
            let extended = ask::extended_proposals(client, overview).await?;
            let proposal = ask::open_proposal((overview, &extended), &self.id)?;
            Ok(Decision::of(Operation::Withdraw(proposal.id())))
        })
        .await
    }
}
