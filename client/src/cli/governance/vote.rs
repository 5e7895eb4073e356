//! Proposing and approving. Each takes two steps, so that the owner can read the warnings before the vote is sent.

use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_module::Module;
use conclave_protocol::evidence::ProvenEvidence;
use conclave_protocol::governance::{
    EVIDENCE_BYTES_MAX, Motion, Operation, Overview, Proposal, Reply,
};
use conclave_protocol::join::Join;
use conclave_protocol::limits::LIMIT_KEYS;
use conclave_protocol::version::ClusterVersion;

use super::taken_over::TakenOver;
use super::{
    addresses, ask, consequences, deploying, field_changes, module_file, motion_checks, newcomer,
    old_blocks, prefixes, proposal_report, readiness, rehearsal, repeated,
};
use crate::cli::common::require_proofs;
use crate::cli::output::Failure;

/// A vote that has passed the precautions, and is ready for [`ask::send`].
pub(in crate::cli) struct Vote {
    pub(in crate::cli) operation: Operation,
    /// The fault that the proposal's evidence proves, if it has any.
    pub(in crate::cli) proven: Option<ProvenEvidence>,
    /// The consequences that the motion's words do not show.
    pub(in crate::cli) warnings: Vec<String>,
    /// The reserved prefix whose rows an application takes over. The owner has to see them before the vote is sent.
    pub(in crate::cli) taken_over: Option<TakenOver>,
    pub(super) is_for_module: bool,
}

/// The risks that an owner has accepted with options.
#[derive(Clone, Copy, Debug, Default)]
pub(in crate::cli) struct AcceptedRisks {
    /// Those to the quorum and to another organization's keys, and a deployment that may fail.
    pub(in crate::cli) force: bool,
    /// An upgrade that changes which fields are secret, or erases a stored field.
    pub(in crate::cli) field_changes: bool,
}

/// Prepares a proposal.
pub(in crate::cli) async fn proposal(
    client: &Client,
    overview: &Overview,
    (motion, evidence): (Motion, Option<Vec<u8>>),
    accepted: AcceptedRisks,
) -> Result<Vote, Failure> {
    let proven = proven(client, &motion, evidence.as_deref())?;
    repeated::refuse(overview, &motion)?;
    let mut warnings = check(client, overview, (&motion, evidence.as_deref()), accepted).await?;
    if let Some(same) = overview.governance.proposals.iter().find(|it| it.motion == motion) {
        let id = proposal_report::short(&same.id);
        warnings.push(format!("proposal {id} asks for the same already; withdraw one of the two, or they split the votes"));
    } else if repeated::is_in_force(overview, &motion) {
        warnings.push("already done: this proposal changes nothing".to_owned());
    }
    let taken_over = deploying::taken_over(
        client,
        overview,
        &motion,
        evidence.as_deref().filter(|_| !accepted.force),
    )
    .await?;
    let is_for_module = motion.module().is_some();
    let operation = Operation::Propose { motion, evidence: evidence.unwrap_or_default() };
    ask::require_version(overview, &operation)?;
    Ok(Vote { operation, proven, warnings, taken_over, is_for_module })
}

/// Prepares the approval of an open proposal. Execution only stores evidence, so this fetches and verifies it, and
/// no option skips that.
pub(in crate::cli) async fn approval(
    client: &Client,
    overview: &Overview,
    proposal: &Proposal,
    accepted: AcceptedRisks,
) -> Result<Vote, Failure> {
    let mut evidence = None;
    if proposal.has_evidence {
        let reply = ask::send(client, &Operation::ShowEvidence(proposal.id)).await?.reply;
        let Reply::Evidence(bytes) = reply else { return Err(ask::unexpected()) };
        evidence = Some(bytes);
    }
    let proven = proven(client, &proposal.motion, evidence.as_deref())?;
    let warnings =
        check(client, overview, (&proposal.motion, evidence.as_deref()), accepted).await?;
    let taken_over = deploying::taken_over(
        client,
        overview,
        &proposal.motion,
        evidence.as_deref().filter(|_| !accepted.force),
    )
    .await?;
    Ok(Vote {
        operation: Operation::Approve(proposal.id),
        proven,
        warnings,
        taken_over,
        is_for_module: proposal.motion.module().is_some(),
    })
}

fn proven(
    client: &Client,
    motion: &Motion,
    evidence: Option<&[u8]>,
) -> Result<Option<ProvenEvidence>, Failure> {
    let Some(evidence) = evidence.filter(|_| motion.module().is_none()) else { return Ok(None) };
    require_proofs(client.genesis(), "evidence")?;
    if evidence.len() > EVIDENCE_BYTES_MAX {
        return Err(Failure::invalid(format!(
            "a proposal holds at most {EVIDENCE_BYTES_MAX} bytes of evidence; propose without it, and send the file to \
             the other owners"
        )));
    }
    motion_checks::verify_evidence(client.genesis(), motion, evidence).map(Some)
}

/// Returns the warnings for a motion, unless a risk or missing code forbids it.
async fn check(
    client: &Client,
    overview: &Overview,
    (motion, evidence): (&Motion, Option<&[u8]>),
    AcceptedRisks { force, field_changes }: AcceptedRisks,
) -> Result<Vec<String>, Failure> {
    if motion.owner_join().is_some_and(Join::is_for_owner)
        && motion.first_keys().is_none()
        && !overview.configuration.has(ClusterVersion::THIRD)
    {
        return Err(Failure::new(
            ExitCode::Refused,
            "a key of `conclave init --owner` needs cluster version 3; until the switch, make one without --owner",
        ));
    }
    let mut warnings = motion_checks::warnings(client.genesis(), overview, motion);
    if !force {
        warnings.extend(refuse_risks(client, overview, motion, evidence.is_some()).await?);
    }
    warnings.extend(consequences::of(client, overview, motion).await?);
    warnings.extend(newcomer::check_keys(client, motion, force).await?);
    let Some((deploy, digest)) = motion.deployment() else { return Ok(warnings) };
    let load =
        |_| module_file::load(&deploy.application, deploy.version, evidence.unwrap_or_default());
    let module = motion.module().map(load).transpose()?;
    if module.as_ref().is_some_and(Module::needs_version_4) {
        ask::require(overview, ClusterVersion::FOURTH, "a module with events, SHA-256 or Ed25519")?;
    }
    if module.is_none() {
        warnings.extend(deploying::require_code(client, overview, (deploy, digest)).await?);
    }
    let mut changes = field_changes::of(client, overview, deploy, module.as_ref()).await?;
    if !(force && field_changes) {
        let rehearsed = rehearsal::rehearse(client, overview, deploy, module).await;
        let found = if force { rehearsed.unwrap_or_default() } else { rehearsed? };
        changes.extend(found.erased);
        warnings.extend(found.warnings.into_iter().filter(|_| !force));
    }
    if !field_changes && !changes.is_empty() {
        let why = format!("no vote was cast, since {}", changes.join(", and "));
        return Err(Failure::new(ExitCode::Refused, why).unless("--accept-field-changes"));
    }
    warnings.extend(changes);
    Ok(warnings)
}

/// Takes the precautions that `--force` overrides, and returns their warnings.
async fn refuse_risks(
    client: &Client,
    overview: &Overview,
    motion: &Motion,
    is_accused: bool,
) -> Result<Vec<String>, Failure> {
    if let Some(risk) = repeated::second_recovery(overview, motion) {
        return Err(Failure::new(ExitCode::Refused, risk).unless("--force"));
    }
    prefixes::refuse_overlap(overview, motion)?;
    prefixes::refuse_cut_word(overview, motion)?;
    let leaver = motion_checks::leaver(motion);
    let mut status = None;
    if motion_checks::next_voters(overview, motion).is_some() {
        let obstacle = |rows: &[_], sizes| readiness::unfit_voter(rows, sizes, leaver);
        status = Some(readiness::require(client, obstacle).await?);
    }
    if let Motion::SetLimit { name, value } = motion
        && let Some(limit) = LIMIT_KEYS.iter().find(|limit| limit.key == name && limit.is_timeout())
        && (limit.min..(limit.get)(&overview.configuration.limits)).contains(value)
    {
        readiness::require(client, |rows, sizes| readiness::tight_limit(rows, sizes, name, *value))
            .await?;
    }
    let mut warnings = Vec::new();
    if let Some(member) = motion.join().and_then(|join| join.value.member()) {
        warnings.extend(addresses::check(overview, &member, leaver).await?);
    }
    if let Some(leaver) = leaver {
        warnings.extend(old_blocks::check(client, overview, leaver, is_accused, status).await?);
    }
    Ok(warnings)
}
