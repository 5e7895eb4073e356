//! Compares what the ledger says of each replica with what its node and its peers report.

use conclave_client_lib::internal::ReplicaStatus;
use conclave_protocol::frames::client_wire::HomeStatus;
use conclave_protocol::governance::{Overview, Seating};
use std::collections::BTreeMap;

use super::{Finding, Severity, name, names, words};
use crate::cli::common::listen_address::serves;

/// All differences. `rows` are those of voters, learners and observers.
pub(crate) fn differences(rows: &[&ReplicaStatus], overview: Option<&Overview>) -> Vec<Finding> {
    let mut findings = shared_addresses(rows, overview);
    for row in rows {
        findings.extend(twins(row, rows));
        findings.extend(gap(row, rows));
        let home = row.details.as_ref().and_then(|details| details.home.as_ref());
        findings.extend(overview.and_then(|overview| owner(row, home, overview)));
        if let Some(home) = home {
            findings.extend(listening(row, home, rows));
            findings.extend(ignored_files(row, home));
            findings.extend(unfinished_rotation(row, home));
        }
    }
    findings
}

fn shared_addresses(rows: &[&ReplicaStatus], overview: Option<&Overview>) -> Vec<Finding> {
    // A learner may wait at the address of the voter that it replaces.
    let replaces = |row: &ReplicaStatus| {
        let learner = overview.and_then(|it| it.governance.learners.get(&row.member.id));
        learner.is_some_and(|learner| matches!(learner.seating, Seating::Replacing(_)))
    };
    let mut users: BTreeMap<&str, Vec<&ReplicaStatus>> = BTreeMap::new();
    for row in rows.iter().filter(|row| !replaces(row)) {
        for address in [&row.member.address, &row.member.client_address] {
            users.entry(address).or_default().push(row);
        }
    }
    let finding = |(address, users)| Finding {
        severity: Severity::Impaired,
        condition: "address-shared",
        problem: format!(
            "The ledger gives the address {} to each of {}.",
            words(address),
            names(users)
        ),
        advice: "The owner of the replica that is elsewhere corrects that with `conclave replica`."
            .into(),
    };
    users.into_iter().filter(|(_, users)| users.len() > 1).map(finding).collect()
}

fn twins(row: &ReplicaStatus, rows: &[&ReplicaStatus]) -> Option<Finding> {
    let seen = |by: &ReplicaStatus| by.details.as_ref()?.twins.get(&row.member.id).copied();
    let [one, other] = rows.iter().find_map(|by| seen(by))?;
    let witnesses = names(rows.iter().copied().filter(|by| seen(by).is_some()));
    Some(Finding {
        severity: Severity::Impaired,
        condition: "identity-twice",
        problem: format!(
            "Two processes run with the key of {}, at {one} and {other}, according to {witnesses}.",
            name(row)
        ),
        advice:
            "Stop the copy and never start it again; if it is not its operator's, rotate the key."
                .into(),
    })
}

fn gap(row: &ReplicaStatus, rows: &[&ReplicaStatus]) -> Option<Finding> {
    let first_block = |row: &ReplicaStatus| row.details.as_ref()?.first_block;
    let floor = row.details.as_ref()?.floor?;
    let first = first_block(row).filter(|first| first.0 > floor.0.max(1))?;
    // An empty ledger begins with block 1 too.
    let has_blocks = |other: &&ReplicaStatus| other.status.as_ref().is_ok_and(|it| it.height.0 > 0);
    let others = rows.iter().copied().filter(has_blocks);
    let advice = match others.clone().filter_map(first_block).min().filter(|oldest| *oldest < first)
    {
        Some(oldest) => {
            let holders = Vec::from_iter(others.filter(|other| first_block(other) == Some(oldest)));
            let copies = if holders.len() == 1 {
                "1 copy".to_owned()
            } else {
                format!("{} copies", holders.len())
            };
            format!(
                "It fetches them from its peers, which report {copies} of block {oldest}: {}.",
                names(holders)
            )
        }
        None => {
            "No replica that replies has them any more, so keep the disks of removed replicas and the ledgers that were set aside: they may hold the only copy.".to_owned()
        }
    };
    Some(Finding {
        severity: Severity::Notice,
        condition: "blocks-missing",
        problem: format!(
            "{} lacks blocks below {first}, although it has not pruned them.",
            name(row)
        ),
        advice,
    })
}

fn owner(row: &ReplicaStatus, home: Option<&HomeStatus>, overview: &Overview) -> Option<Finding> {
    let (id, version) = (row.member.id, overview.configuration.version);
    let ownership = overview.governance.ownerships.get(&id).cloned().unwrap_or_default();
    let naming = format!(
        "its operator runs `conclave-node consent {version} --owner FILE` with the right owner's join file"
    );
    let (condition, problem, advice) = match (ownership.owner, home?.owner) {
        // A node that has just joined is about to name its owner.
        (None, Some(_)) if ownership.last_notice == 0 => return None,
        (None, _) => (
            "owner-missing",
            format!("{} has no owner, so nobody casts its vote or can change its key.", name(row)),
            format!("The others vote on `conclave propose owner {id}`, or {naming}."),
        ),
        (Some(known), Some(named)) if known != named && ownership.waiting.is_none() => (
            "owner-differs",
            format!(
                "The owner of {} is the key {known}, but its home names {named}, which cannot vote for it.",
                name(row)
            ),
            format!("To settle that, {naming}."),
        ),
        (Some(_), _) => return None,
    };
    Some(Finding { severity: Severity::Notice, condition, problem, advice })
}

fn listening(row: &ReplicaStatus, home: &HomeStatus, rows: &[&ReplicaStatus]) -> Option<Finding> {
    let address = &row.member.address;
    let (severity, problem, advice) = if let Some(reason) = &home.cannot_listen {
        (
            Severity::Impaired,
            format!(
                "{} is not at the addresses that the ledger gives it, and could not start again: {}.",
                name(row),
                words(reason)
            ),
            "Move it there, or let its owner correct them with `conclave replica`.",
        )
    } else {
        // Behind a router the two differ by design, so that is a fault only if peers do not get through.
        let disconnected = row.details.as_ref()?.disconnected.as_ref()?;
        let dials_in_vain = |peer: &&ReplicaStatus| {
            let id = peer.member.id;
            peer.status.is_ok() && id < row.member.id && disconnected.contains(&id)
        };
        let given = home.listen_address.filter(|it| !serves(*it, address))?;
        (
            if rows.iter().any(dials_in_vain) { Severity::Impaired } else { Severity::Notice },
            format!(
                "{} listens at {given}, and the ledger sends its peers to {}.",
                name(row),
                words(address)
            ),
            "Unless that address is forwarded to it, correct listen_address in its node.toml.",
        )
    };
    Some(Finding { severity, condition: "address-differs", problem, advice: advice.into() })
}

fn ignored_files(row: &ReplicaStatus, home: &HomeStatus) -> Option<Finding> {
    let files = words(&Vec::from_iter(home.ignored.iter().cloned()).join(", "));
    (!files.is_empty()).then(|| Finding {
        severity: Severity::Impaired,
        condition: "file-ignored",
        problem: format!("{} cannot use {files} in its home, and may not start again.", name(row)),
        advice: "Its log says why; a file that root made may have to be given to the node's user."
            .into(),
    })
}

fn unfinished_rotation(row: &ReplicaStatus, home: &HomeStatus) -> Option<Finding> {
    let member = &row.member;
    home.next_key.filter(|key| *key != member.key).map(|key| Finding {
        severity: Severity::Notice,
        condition: "rotation-waits",
        problem: format!(
            "{} has the next key {key}, which its owner has not announced.",
            name(row)
        ),
        advice: format!(
            "Back that key up, and run `conclave replica {} --key next-key.join`.",
            member.id
        ),
    })
}

#[cfg(test)]
mod tests {
    use super::super::tests::{details, healthy, said};
    use super::*;

    #[test]
    fn a_gap_is_reported_with_the_copies_of_the_oldest_block() {
        let mut rows = healthy(900);
        for (row, (floor, first)) in rows.iter_mut().zip([(1, 1), (1, 1), (500, 500), (1, 700)]) {
            row.details = details(&format!(r#"{{"floor":{floor},"first_block":{first}}}"#));
        }
        said(&mut rows[1]).height.0 = 0;
        let all = Vec::from_iter(&rows);
        let advice = Vec::from_iter(rows.iter().filter_map(|row| Some(gap(row, &all)?.advice)));
        assert_eq!(
            advice,
            ["It fetches them from its peers, which report 1 copy of block 1: acme (0)."]
        );
    }
}
