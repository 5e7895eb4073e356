//! Warnings of settings that are valid in a genesis, and that its authors probably did not mean.
//!
//! Once a cluster runs, most of these mistakes take a vote to correct, so they are best found before. None of them is an error,
//! because clusters with such a genesis may exist.

use crate::parse::address::Address;
use crate::parse::document::shown;
use conclave_protocol::membership::{ClientEntry, Genesis, Role};
use conclave_protocol::quorum::Faults;
use std::collections::{BTreeMap, BTreeSet};

/// Returns a sentence for each probable mistake, with what to do about it.
#[must_use]
pub fn warnings(genesis: &Genesis) -> Vec<String> {
    let mut warnings = Vec::new();
    warnings.extend(no_writers(genesis));
    warnings.extend(genesis.clients.iter().filter_map(odd_prefix));
    warnings.extend(loopback_among_others(genesis));
    warnings.extend(similar_organizations(genesis));
    warnings.extend(overweight(genesis).iter().map(|name| {
        format!(
            "{name} runs more replicas than may lie, so the other organizations have to trust it"
        )
    }));
    // Many clients of one organization may have the same prefix.
    let mut seen = BTreeSet::new();
    warnings.retain(|warning| seen.insert(warning.clone()));
    warnings
}

/// The organizations that run more than f replicas. Empty where the protocol tolerates no lies, because each
/// organization has to trust all others there anyway.
#[must_use]
pub fn overweight(genesis: &Genesis) -> Vec<String> {
    if genesis.faults() == Faults::Crash {
        return Vec::new();
    }
    let members = genesis.membership.members.iter();
    let mut names: Vec<&String> = members.map(|member| &member.organization).collect();
    names.sort();
    let f = genesis.sizes().f();
    names
        .chunk_by(|a, b| a == b)
        .filter(|same| same.len() > f)
        .map(|same| same[0].clone())
        .collect()
}

/// A genesis without any clients is not a mistake: an assembled one may have none.
fn no_writers(genesis: &Genesis) -> Option<String> {
    let only_read = genesis.clients.iter().all(|client| client.role == Role::Reader);
    (only_read && !genesis.clients.is_empty()).then(|| {
        "every client is a reader, so nobody can write until the owners have voted on prefixes and added a writer"
            .to_owned()
    })
}

fn odd_prefix(client: &ClientEntry) -> Option<String> {
    let prefix = String::from_utf8_lossy(&client.prefix);
    let problem = if client.role == Role::Reader && !prefix.is_empty() {
        "has no effect: a prefix limits writes, and a reader may read every key".to_owned()
    } else if let Some((start, _)) = prefix.split_once('*') {
        format!(
            "is not a pattern: keys would have to begin with exactly these characters, the * included; did you mean {}?",
            shown(start)
        )
    } else if prefix.trim() != prefix {
        format!(
            "begins or ends with white space, which keys would need as well; did you mean {}?",
            shown(prefix.trim())
        )
    } else {
        return None;
    };
    Some(format!("the prefix {} of a client of {} {problem}", shown(&prefix), client.organization))
}

/// Finds a loopback address in a cluster that spans machines. Clients may well run on their replica's machine, but they
/// need replies from other replicas too.
fn loopback_among_others(genesis: &Genesis) -> Option<String> {
    let is_loopback = |address: &str| {
        let socket = address.parse::<Address>().ok().and_then(|address| address.socket());
        socket.is_some_and(|socket| socket.ip().is_loopback()) || address.starts_with("localhost:")
    };
    let members = &genesis.membership.members;
    let remote = members.iter().find(|member| !is_loopback(&member.address))?;
    let (local, address) = members
        .iter()
        .flat_map(|member| [(member, &member.address), (member, &member.client_address)])
        .find(|(_, address)| is_loopback(address))?;
    Some(format!(
        "replica {} has the address {address}, which only its own machine can reach, while replica {} is at {}; use \
         addresses that all members can reach",
        local.id, remote.id, remote.address
    ))
}

/// Finds one organization under two spellings, which would hide that it runs too many replicas.
fn similar_organizations(genesis: &Genesis) -> Vec<String> {
    let mut first = BTreeMap::new();
    let similar = genesis.organizations.iter().filter_map(|name| {
        let letters: String = name.to_lowercase().chars().filter(|c| c.is_alphanumeric()).collect();
        let other = first.insert(letters, name)?;
        Some(format!(
            "the organizations {} and {} differ only in case or punctuation; if they are the same, use one name",
            shown(other),
            shown(name)
        ))
    });
    similar.collect()
}
