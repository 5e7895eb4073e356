//! Requests of governance, with a sentence and an exit code for each way in which the cluster refuses them.

use conclave_client_lib::text::shown;
use conclave_client_lib::{Client, ClientError, GovernError, Governed};
use conclave_config::ExitCode;
use conclave_protocol::applications::Deployments;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::extended::Proposals;
use conclave_protocol::governance::{ClientRow, Denial, Operation, Overview, Reply};
use conclave_protocol::version::ClusterVersion;

use super::any_proposal::AnyProposal;
use crate::cli::output::Failure;

/// The fewest digits that name a proposal or a key.
const PREFIX_DIGITS_MIN: usize = 4;

/// Reads the configuration and the state of governance, with every decision that was final before the call. With PBFT
/// that takes a block, at whose time expired proposals are closed; a page that polls uses [`Client::overview`] instead.
pub(in crate::cli) async fn overview(client: &Client) -> Result<Overview, Failure> {
    let Reply::Overview(overview) = send(client, &Operation::Show).await?.reply else {
        return Err(unexpected());
    };
    Ok(*overview)
}

/// As [`overview`], for those who show no proposal. It adds no block.
pub(in crate::cli) async fn settings(client: &Client) -> Result<Overview, Failure> {
    settings_if_switched(client).await?.ok_or_else(|| GovernError::NotSwitched.into())
}

/// As [`settings`]; `None` if the cluster has not switched.
pub(in crate::cli) async fn settings_if_switched(
    client: &Client,
) -> Result<Option<Overview>, Failure> {
    match client.inquire_as(Consistency::Linearizable, &Operation::Show).await {
        Ok(Governed { reply: Reply::Overview(overview), .. }) => Ok(Some(*overview)),
        Ok(_) => Err(unexpected()),
        Err(GovernError::NotSwitched) => Ok(None),
        Err(error) => Err(explain(error)),
    }
}

/// Reads all clients, in the order of their keys. Many clients take several reads, which may see different heights.
pub(in crate::cli) async fn clients(client: &Client) -> Result<Vec<ClientRow>, Failure> {
    client.clients_as(Consistency::Linearizable).await.map_err(explain)
}

/// Reads the applications, with every decision that was final before the call.
pub(in crate::cli) async fn applications(client: &Client) -> Result<Deployments, Failure> {
    let listed = client.inquire_as(Consistency::Linearizable, &Operation::ListApplications).await;
    let reply = listed.map_err(explain)?.reply;
    let Reply::Applications(deployments) = reply else { return Err(unexpected()) };
    Ok(deployments)
}

/// Sends an operation. A denial is a failure with exit code 4.
pub(in crate::cli) async fn send(
    client: &Client,
    operation: &Operation,
) -> Result<Governed, Failure> {
    client.govern(operation).await.map_err(explain)
}

/// Reads the proposals that an overview does not have, with every decision that was final before the call.
pub(in crate::cli) async fn extended_proposals(
    client: &Client,
    overview: &Overview,
) -> Result<Proposals, Failure> {
    Ok(extended_proposals_as(Consistency::Linearizable, client, overview).await?)
}

/// As [`extended_proposals`], with another consistency.
pub(in crate::cli) async fn extended_proposals_as(
    consistency: Consistency,
    client: &Client,
    overview: &Overview,
) -> Result<Proposals, ClientError> {
    if overview.configuration.has(ClusterVersion::FOURTH) {
        client.extended_proposals(consistency).await
    } else {
        Ok(Proposals::default())
    }
}

/// The open proposal whose id begins with these digits.
pub(in crate::cli) fn open_proposal<'a>(
    (overview, extended): (&'a Overview, &'a Proposals),
    digits: &str,
) -> Result<AnyProposal<'a>, Failure> {
    // Closed proposals count too. Otherwise a proposer could withdraw one, and catch its votes with a similar id.
    let original = overview.governance.closed.iter().map(|it| (it.proposal.id, Err(it.closing)));
    let closed = original.chain(extended.closed.iter().map(|it| (it.proposal.id, Err(it.closing))));
    let open = AnyProposal::all(overview, extended).map(|it| (it.id(), Ok(it)));
    match unique("proposal", digits, open.chain(closed), |(id, _)| id.to_string())? {
        Some((_, found)) => found.map_err(|closing| denied(&Denial::Closed(closing))),
        None => Err(denied(&Denial::UnknownProposal)),
    }
}

/// The only item whose hexadecimal name begins with these digits, if there is any.
pub(super) fn unique<T>(
    what: &str,
    digits: &str,
    items: impl Iterator<Item = T>,
    name: impl Fn(&T) -> String,
) -> Result<Option<T>, Failure> {
    if digits.len() < PREFIX_DIGITS_MIN || !digits.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Err(Failure::invalid(format!(
            "{} does not name a {what}; expected at least its first {PREFIX_DIGITS_MIN} hexadecimal digits",
            shown(digits, 80)
        )));
    }
    let digits = digits.to_ascii_lowercase();
    let mut matching = items.filter(|item| name(item).starts_with(&digits));
    let first = matching.next();
    if matching.next().is_some() {
        return Err(Failure::invalid(format!(
            "more than one {what} begins with {digits}; give more digits, which `-w json` shows"
        )));
    }
    Ok(first)
}

/// The failure for a denial, with the command or flag that helps where the denial does not name it.
pub(super) fn denied(denial: &Denial) -> Failure {
    let advice = if matches!(denial, Denial::Concentrates(_)) {
        ", with --allow-concentration"
    } else if matches!(denial, Denial::UnknownProposal) {
        "; `conclave proposals` lists them"
    } else if matches!(denial, Denial::Prefix) {
        "; `conclave organizations` and `conclave clients list` show the prefixes"
    } else if matches!(denial, Denial::ApplicationPrefix) {
        "; nor may it overlap a sealed prefix"
    } else if matches!(denial, Denial::NotAuthorized | Denial::NoVote) {
        "; give an owner's home with --home"
    } else {
        ""
    };
    Failure::new(ExitCode::Refused, format!("{denial}{advice}"))
}

/// The failure for a reply of another kind than the operation has.
pub(in crate::cli) fn unexpected() -> Failure {
    ClientError::unreadable("it does not fit the request").into()
}

/// Refuses an operation that the cluster's version would deny as malformed.
pub(super) fn require_version(overview: &Overview, operation: &Operation) -> Result<(), Failure> {
    require(overview, operation.since(), "this")
}

/// Refuses `what` before this cluster version.
pub(super) fn require(
    overview: &Overview,
    version: ClusterVersion,
    what: &str,
) -> Result<(), Failure> {
    if overview.configuration.has(version) {
        return Ok(());
    }
    Err(Failure::new(ExitCode::Refused, version.is_needed_by(what)))
}

/// The failure for an operation that did not take effect.
pub(in crate::cli) fn explain(error: GovernError) -> Failure {
    if let GovernError::Denied(denial) = &error {
        return denied(denial);
    }
    if !is_unknown_key(&error) {
        return error.into();
    }
    // The replicas refuse the connection, and so cannot tell the reason.
    let message = "the cluster does not know this key: a client has to be added first, and an owner is known from a moment after its replica has \
        joined the others until it is replaced; `conclave status` with a client's home shows what the cluster waits for";
    Failure::new(error.exit_code(), message)
}

/// Whether the replicas have refused a connection with this home's key.
pub(super) fn is_unknown_key(error: &GovernError) -> bool {
    matches!(
        error,
        GovernError::Client(ClientError::Rejected { foreign: false, unknown: false, .. })
    )
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{limit, overview, proposal};
    use super::*;
    use conclave_protocol::governance::{Closed, Closing};
    use conclave_protocol::types::Timestamp;

    #[test]
    fn digits_name_an_open_proposal_only_if_no_other_begins_with_them() {
        let mut overview = overview(4);
        overview.governance.proposals = vec![proposal(1, limit()), proposal(2, limit())];
        let (closing, at) = (Closing::Expired, Timestamp(0));
        overview.governance.closed.push(Closed { proposal: proposal(3, limit()), closing, at });
        let lists = (&overview, &Proposals::default());
        assert_eq!(
            open_proposal(lists, "ABAB02").unwrap().id(),
            overview.governance.proposals[1].id
        );
        for (digits, code, words) in [
            ("abab", ExitCode::InvalidInput, "more than one proposal"),
            ("ab", ExitCode::InvalidInput, "at least its first 4"),
            ("hello", ExitCode::InvalidInput, "does not name a proposal"),
            ("abab03", ExitCode::Refused, "it has expired"),
            ("abab04", ExitCode::Refused, "no open proposal with this id"),
        ] {
            let failure = open_proposal(lists, digits).unwrap_err();
            assert!(failure.code == code && failure.message.contains(words), "{failure:?}");
        }
    }
}
