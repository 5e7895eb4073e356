//! The effects that a vote has on seals, events and other proposals, which its own words do not show.

use conclave_client_lib::Client;
use conclave_config::ExitCode;
use conclave_protocol::applications::{Advice, Deploy, Failure as Reason, Inquiry};
use conclave_protocol::governance::extended::{self, ListedMotion};
use conclave_protocol::governance::{EventPrefixes, Motion, Overview};
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;

use super::{ask, proposal_report};
use crate::cli::output::{Failure, warn};

/// The warnings for a motion, unless the cluster would deny it with a reason that misleads.
pub(super) async fn of(
    client: &Client,
    overview: &Overview,
    motion: &Motion,
) -> Result<Vec<String>, Failure> {
    if let Motion::RemoveOrganization { name } = motion {
        return of_expulsion(client, name).await;
    }
    if let Motion::ReservePrefix { application, prefix } = motion
        && overview.configuration.has(ClusterVersion::FIFTH)
        && ask::applications(client)
            .await?
            .0
            .get(application)
            .is_some_and(|it| it.prefix == *prefix)
    {
        return of_second_reservation(client, application.clone(), prefix.clone()).await;
    }
    Ok(Vec::new())
}

/// Prints the warnings for all open proposals, since `approve` prints them only as it votes.
pub(super) async fn warn_of_open(client: &Client, overview: &Overview) {
    for proposal in &overview.governance.proposals {
        let effects = of(client, overview, &proposal.motion).await;
        let unknown = |failure| vec![format!("`approve` would fail now: {failure}")];
        for effect in effects.unwrap_or_else(unknown) {
            warn(&format!("proposal {}: {effect}", proposal_report::short(&proposal.id)));
        }
    }
}

/// Names the open upgrades that would undo a configuration.
pub(in crate::cli) fn of_configuration(overview: &Overview, motion: &ListedMotion) -> Vec<String> {
    let Some(extended::Motion::Configure { application, setup }) = motion.decode() else {
        return Vec::new();
    };
    let effect = if overview.configuration.has(ClusterVersion::FIFTH) {
        "becomes void once this passes"
    } else {
        "would undo this if it passed later; have it withdrawn"
    };
    let upgrades =
        overview.governance.proposals.iter().filter(|it| it.motion.undoes(&application, &setup));
    upgrades
        .map(|it| {
            format!(
                "proposal {} is an upgrade with another setup, and {effect}",
                proposal_report::short(&it.id)
            )
        })
        .collect()
}

/// Lists the seals that name an organization, each with the owner who has to act before anybody can write there again.
async fn of_expulsion(client: &Client, name: &str) -> Result<Vec<String>, Failure> {
    let mut by_sealer = BTreeMap::<_, Vec<_>>::new();
    let seals = client.announced_list().await?;
    for seal in &seals.prefixes {
        let generation = client.generation(seal.prefix.as_bytes()).await?;
        if generation.is_some_and(|it| it.recipients().any(|it| it.organization == name)) {
            by_sealer.entry(&seal.organization).or_default().push(&seal.prefix);
        }
    }
    let effect = |(sealer, prefixes): (&String, Vec<_>)| {
        let remedy = if sealer == name {
            "which it has sealed, until an owner runs `conclave sealed create --take-over`"
                .to_owned()
        } else {
            format!("until an owner of {sealer:?} runs `conclave sealed renew`")
        };
        format!("once {name:?} is expelled, nobody can write under {prefixes:?}, {remedy}")
    };
    Ok(by_sealer.into_iter().map(effect).collect())
}

async fn of_second_reservation(
    client: &Client,
    application: String,
    prefix: String,
) -> Result<Vec<String>, Failure> {
    if client.event_prefixes().await?.0.contains_key(&application) {
        return Ok(Vec::new());
    }
    let effect = format!(
        "{application} has this prefix already, so the proposal closes {:?} for its events",
        EventPrefixes::beside(&prefix)
    );
    let deploy =
        Deploy { application, prefix, version: 0, setup: String::new(), without: Vec::new() };
    if let Advice::Rehearsed(Err((Reason::Refused(why), _))) =
        client.advice(&Inquiry::CheckEvents(deploy)).await
    {
        return Err(Failure::new(ExitCode::Refused, format!("no vote was cast, since {why}")));
    }
    Ok(vec![effect])
}
