//! Checks the addresses of a replica that joins or moves. Execution cannot, since names resolve differently on each machine.

use conclave_client_lib::text::shown;
use conclave_config::dial::{Host, system_resolver};
use conclave_protocol::governance::{ConfigStep, Overview};
use conclave_protocol::membership::Member;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::task::JoinSet;

use crate::cli::output::Failure;

/// The longest wait for a name server.
const LOOK_UP: Duration = Duration::from_secs(2);

/// The sockets that each address stands for on this machine; none if its name does not resolve.
type Resolved = BTreeMap<String, Vec<SocketAddr>>;

/// Refuses an entry whose new addresses cannot work, and returns warnings about doubtful ones. The replica may take
/// the addresses of `leaver`.
pub(super) async fn check(
    overview: &Overview,
    next: &Member,
    leaver: Option<ReplicaId>,
) -> Result<Vec<String>, Failure> {
    let moving = moving(overview);
    let present: Vec<&Member> =
        overview.replicas().chain(&moving).filter(|it| Some(it.id) != leaver).collect();
    let mut look_ups = JoinSet::new();
    for address in present.iter().copied().chain([next]).flat_map(both).cloned() {
        look_ups.spawn(async move {
            let mut host = Host::new(&address, system_resolver());
            let found = tokio::time::timeout(LOOK_UP, host.addresses(std::future::pending())).await;
            (address, found.ok().and_then(Result::ok).unwrap_or_default())
        });
    }
    let resolved = look_ups.join_all().await.into_iter().collect();
    judge(&present, next, &resolved)
        .map_err(|why| Failure::invalid(format!("{why}; correct it")).unless("--force"))
}

/// The replicas whose changes wait to be ordered, with their next addresses.
fn moving(overview: &Overview) -> Vec<Member> {
    let steps = overview.governance.pending.iter().map(|pending| pending.step.clone());
    let moved = steps.filter_map(|step| {
        let ConfigStep::Update { replica, address, client_address, .. } = step else { return None };
        let present = overview.replicas().find(|it| it.id == replica)?;
        Some(Member { address, client_address, ..present.clone() })
    });
    moved.collect()
}

fn judge(present: &[&Member], next: &Member, resolved: &Resolved) -> Result<Vec<String>, String> {
    let (own, others): (Vec<&Member>, Vec<_>) = present.iter().partition(|it| it.id == next.id);
    let same =
        |a: &String, b: &String| a == b || resolved[a].iter().any(|it| resolved[b].contains(it));
    let is_local = |address: &String| resolved[address].iter().any(|it| it.ip().is_loopback());
    if same(&next.address, &next.client_address) {
        let address = shown(&next.address, 80);
        return Err(format!("replica {} would serve both peers and clients at {address}", next.id));
    }
    let mut warnings = Vec::new();
    for address in
        both(next).filter(|it| !own.iter().flat_map(|own| both(own)).any(|old| old == *it))
    {
        let quoted = shown(address, 80);
        if let Some(other) = others.iter().find(|other| both(other).any(|it| same(it, address))) {
            return Err(format!("{quoted} is an address of replica {}", other.id));
        }
        // A server's own name often resolves to its loopback address there, so only the plain forms count.
        let is_plain = address.parse::<SocketAddr>().is_ok() || address.starts_with("localhost:");
        if let Some(remote) =
            others.iter().find(|it| is_plain && is_local(address) && !is_local(&it.address))
        {
            return Err(format!(
                "replica {} is on another machine, and cannot reach {quoted}",
                remote.id
            ));
        }
        if resolved[address].is_empty() {
            warnings.push(format!("this machine cannot resolve {quoted}; all others have to"));
        }
    }
    Ok(warnings)
}

fn both(member: &Member) -> impl Iterator<Item = &String> {
    [&member.address, &member.client_address].into_iter()
}

#[cfg(test)]
mod tests {
    use super::super::fixture::member;
    use super::*;

    #[test]
    fn an_address_that_is_taken_or_out_of_reach_is_refused_under_any_name() {
        let known = [
            ("host0:1", "192.0.2.1:1"),
            ("host0:2", "192.0.2.1:2"),
            ("host1:1", "192.0.2.2:1"),
            ("host1:2", "192.0.2.2:2"),
            ("alias:1", "192.0.2.1:1"),
            ("free:1", "192.0.2.9:1"),
            ("localhost:1", "127.0.0.1:1"),
            ("typo:1", ""),
        ];
        let resolved =
            known.map(|(name, to)| (name.to_owned(), to.parse().into_iter().collect())).into();
        let moved = |address: &str| {
            let next = Member { address: address.to_owned(), ..member(1) };
            judge(&[&member(0), &member(1)], &next, &resolved)
        };
        assert_eq!(moved("free:1"), Ok(Vec::new()));
        assert!(moved("typo:1").unwrap()[0].contains("cannot resolve"));
        for (address, words) in [
            ("host0:1", "of replica 0"),
            ("host0:2", "of replica 0"),
            ("alias:1", "of replica 0"),
            ("host1:2", "both peers and clients"),
            ("localhost:1", "another machine"),
        ] {
            assert!(moved(address).unwrap_err().contains(words), "{address}");
        }
    }
}
