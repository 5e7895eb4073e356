//! The routes of the screen "Members": the state of governance, and an owner's vote.

use axum::extract::State;
use axum::routing::{get, post};
use axum::{Json, Router};
use conclave_client_lib::Client;
use conclave_crypto::Digest;
use conclave_protocol::evidence::EvidenceVerdict;
use conclave_protocol::governance::{
    self, ClientRow, Closed, Motion, Operation, Overview, Proposal, Seating,
};
use conclave_protocol::membership::Member;
use conclave_protocol::types::Epoch;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;

use super::ledger::text;
use super::site::{Owner, Problem, Reply, Site};
use crate::cli::governance::any_proposal::AnyProposal;
use crate::cli::governance::{
    ask, configuring, consequences, motion_checks, proposal_report, vote,
};
use crate::cli::output::Failure;

/// The most closed proposals that the page lists.
const CLOSED_MAX: usize = 8;

#[derive(Deserialize)]
struct Approval {
    id: Digest,
    /// The SHA-256 of the owner's own copy of a proposed module, as typed.
    #[serde(default)]
    sha256: String,
}

pub(super) fn routes() -> Router<Site> {
    Router::new().route("/members", get(members)).route("/approve", post(approve))
}

/// Replies with organizations, replicas, proposals and the first page of the clients. This adds no block.
async fn members(State(site): State<Site>) -> Reply {
    let client = &site.client;
    let overview = client.overview().await?;
    let listed = client.inquire(&Operation::ListClients { after: None }).await?.reply;
    let governance::Reply::Clients { clients, more } = listed else {
        return Err("the replicas did not list their clients".into());
    };
    let keys = Vec::from_iter(clients.iter().map(|it| it.entry.key));
    let callable = client.callable_by(&keys, client.consistency_of_inquiries()).await?;
    let (state, key) = (&overview.governance, site.owner.as_ref().map(|owner| owner.key));
    let voters = overview.configuration.members.iter().map(|member| replica(member, "voter"));
    let learners = state.learners.values().map(|learner| {
        replica(
            &learner.member,
            if learner.seating == Seating::Observer { "observer" } else { "learner" },
        )
    });
    let organizations = state.organizations.iter().map(|(name, organization)| {
        let prefixes = organization.prefixes.iter().map(|it| text(it));
        json!({ "name": name, "prefixes": prefixes.collect::<Vec<_>>(), "quota": organization.quota })
    });
    let extended =
        ask::extended_proposals_as(client.consistency_of_inquiries(), client, &overview).await?;
    let open = AnyProposal::all(&overview, &extended).map(|it| proposal(client, &overview, it));
    let configurations =
        extended.closed.iter().map(|it| (it.at, json!(proposal_report::closed(it))));
    let mut closed = Vec::from_iter(
        state.closed.iter().map(|it| (it.at, closed(client, &overview, it))).chain(configurations),
    );
    closed.sort_by_key(|(at, _)| *at);
    let closed = closed.into_iter().rev().take(CLOSED_MAX).map(|(_, it)| it);
    Ok(Json(json!({
        "quorum": proposal_report::sizes(client.genesis(), &overview).quorum(),
        "owner": key,
        "organizations": organizations.collect::<Vec<_>>(),
        "replicas": voters.chain(learners).collect::<Vec<_>>(),
        "clients": clients.iter().map(|it| client_row(it, callable.get(&it.entry.key))).collect::<Vec<_>>(),
        "more_clients": more,
        "proposals": open.collect::<Vec<_>>(),
        "waiting": ([proposal_report::waiting(&overview), proposal_report::owner_notices(&overview)].into_iter().flatten().collect::<Vec<_>>()),
        "closed": closed.collect::<Vec<_>>(),
    })))
}

/// Votes with the owner's key, unless `conclave approve` would refuse or warn.
async fn approve(State(site): State<Site>, Json(Approval { id, sha256 }): Json<Approval>) -> Reply {
    let Owner { client, .. } = &**site.owner.as_ref().ok_or("this console has no owner's key")?;
    if let Some(warning) = check(client, id, &sha256).await?.first() {
        let id = proposal_report::short(&id);
        return Err(format!("{warning}; to vote all the same, run `conclave approve {id}`").into());
    }
    let governed = ask::send(client, &Operation::Approve(id)).await.map_err(Problem::of_write)?;
    Ok(Json(json!({ "height": governed.height.0 })))
}

/// Makes the checks of `conclave approve`, and returns what it would warn of.
async fn check(client: &Client, id: Digest, sha256: &str) -> Result<Vec<String>, Failure> {
    let overview = ask::overview(client).await?;
    let extended = ask::extended_proposals(client, &overview).await?;
    let proposal = match ask::open_proposal((&overview, &extended), &id.to_string())? {
        AnyProposal::Original(proposal) => proposal,
        AnyProposal::Extended(proposal) => {
            configuring::check(client, &proposal.motion, false).await?;
            return Ok(consequences::of_configuration(&overview, &proposal.motion));
        }
    };
    if proposal.motion.module().is_some_and(|it| !it.to_string().eq_ignore_ascii_case(sha256)) {
        return Err(Failure::invalid("your module is not the proposed one: its SHA-256 differs"));
    }
    if matches!(proposal.motion, Motion::Recover { .. }) {
        return Err(Failure::invalid(
            "vote for a recovery with `conclave approve --state FILE`, which compares the keys with yours",
        ));
    }
    let vote = vote::approval(client, &overview, proposal, vote::AcceptedRisks::default()).await?;
    if vote.taken_over.is_some() {
        return Err(Failure::invalid(
            "the application takes over rows; vote with `conclave approve`, which shows them",
        ));
    }
    // A correct replica whose ledger was replaced leaves evidence too.
    let verdict = vote.proven.map(|it| it.accusation.verdict());
    let doubt = verdict
        .filter(|it| *it != EvidenceVerdict::Guilty)
        .map(|verdict| format!("the evidence proves no guilt: its verdict is “{verdict}”"));
    Ok(doubt.into_iter().chain(vote.warnings).collect())
}

fn proposal(client: &Client, overview: &Overview, proposal: AnyProposal<'_>) -> Value {
    let mut described = json!(proposal_report::open(client.genesis(), overview, proposal));
    let AnyProposal::Original(proposal) = proposal else { return described };
    if let Some((join, Seating::Replacing(leaver))) = proposal.motion.admission() {
        described["replacement"] = json!({ "leaver": leaver, "joiner": join.value.organization });
    }
    described["is_module"] = proposal.motion.module().is_some().into();
    described["deploy"] = deploy(proposal);
    described["concerns"] = concerned(client, overview, &proposal.motion);
    described
}

fn closed(client: &Client, overview: &Overview, closed: &Closed) -> Value {
    let mut described = json!(proposal_report::closed(closed));
    described["deploy"] = deploy(&closed.proposal);
    described["concerns"] = concerned(client, overview, &closed.proposal.motion);
    described
}

/// The replica that a motion names only by its id, with its organization. It may have left since.
fn concerned(client: &Client, overview: &Overview, motion: &Motion) -> Value {
    let owned = if let Motion::SetOwner { replica, .. } = motion { Some(*replica) } else { None };
    let Some(id) = owned.or(motion_checks::leaver(motion)) else { return Value::Null };
    let (epochs, learners) = (client.epochs(), overview.governance.learners.values());
    #[expect(clippy::disallowed_methods, reason = "this looks up a name, and checks no signature")]
    let former =
        (0..=epochs.newest().0).rev().flat_map(|it| epochs.members_of(Epoch(it)).members());
    let mut members =
        overview.configuration.members.iter().chain(learners.map(|it| &it.member)).chain(former);
    let member = members.find(|it| it.id == id);
    json!(member.map(|it| json!({ "replica": id, "organization": it.organization })))
}

fn deploy(proposal: &Proposal) -> Value {
    let Some((deploy, _)) = proposal.motion.deployment() else { return Value::Null };
    json!({ "application": deploy.application, "version": deploy.version })
}

fn replica(member: &Member, standing: &str) -> Value {
    let Member { id, organization, key, address, .. } = member;
    json!({ "id": id, "organization": organization, "key": key, "address": address, "standing": standing })
}

fn client_row(ClientRow { entry, .. }: &ClientRow, calls: Option<&BTreeSet<String>>) -> Value {
    json!({
        "key": entry.key,
        "organization": entry.organization,
        "role": format!("{:?}", entry.role).to_lowercase(),
        "prefix": text(&entry.prefix),
        "calls": calls,
    })
}
