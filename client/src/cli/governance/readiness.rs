//! Asks the voters whether the cluster would keep its quorum through a change.
//!
//! A replica may lie here. That only blocks changes of other voters, as its silence would, and `--force` overrides it.

use conclave_client_lib::Client;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_client_lib::text::printable_start;
use conclave_config::ExitCode;
use conclave_crypto::PublicKey;
use conclave_protocol::engine_status::ReplicaRole;
use conclave_protocol::quorum::Quorums;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

use super::motion_checks::SILENCE;
use crate::cli::output::Failure;

/// The pause between two looks.
pub(super) const PAUSE: Duration = Duration::from_millis(200);
/// An obstacle is a refusal once it has lasted so long.
pub(super) const GRACE: Duration = Duration::from_secs(5);
/// Characters shown of a replica's own words.
const WORDS_MAX: usize = 200;
/// A decision takes three messages in a row, and its request a fourth.
const ROUND_TRIPS: u64 = 2;

/// Returns the voters' status once `obstacle` finds none in it. Replicas reconnect for a moment after each change, so an
/// obstacle has to last before it is a refusal.
pub(super) async fn require(
    client: &Client,
    obstacle: impl Fn(&[ReplicaStatus], Quorums) -> Option<String>,
) -> Result<Vec<ReplicaStatus>, Failure> {
    let patience = SILENCE.min(client.timeout());
    let deadline = Instant::now() + GRACE.min(patience);
    loop {
        let rows = client.status(patience).await?;
        match obstacle(&rows, client.genesis().faults().of(rows.len())) {
            None => return Ok(rows),
            Some(why) if Instant::now() >= deadline => {
                return Err(Failure::new(ExitCode::Interrupted, why).unless("--force"));
            }
            Some(_) => sleep(PAUSE).await,
        }
    }
}

/// Objects to a change of the voters while one of them is unfit. With one voter down, a newcomer that falls silent is
/// enough to stop the cluster for good, since its removal needs a quorum too. An unfit voter may itself be `changed`,
/// unless the quorum may depend on it: one that clients cannot reach may still vote.
pub(super) fn unfit_voter(
    rows: &[ReplicaStatus],
    sizes: Quorums,
    changed: Option<ReplicaId>,
) -> Option<String> {
    let (own, others): (Vec<_>, Vec<_>) = rows.iter().partition(|row| Some(id(row)) == changed);
    let sound: Vec<_> = others.iter().filter(|row| fault(row).is_none()).map(|it| id(it)).collect();
    let why_unfit = |row| fault(row).or_else(|| missing_link(row, &sound));
    let unfit: Vec<_> = others.iter().filter_map(|row| Some((id(row), why_unfit(row)?))).collect();
    let (first, why) = unfit.first()?;
    let is_spare = others.len() - unfit.len() >= sizes.quorum();
    let is_repair = is_spare && own.first().is_some_and(|row| why_unfit(row).is_some());
    (!is_repair).then(|| {
        format!(
            "replica {first} {why}, so changing other voters could stop the cluster for good; repair, remove or \
             replace it first"
        )
    })
}

/// Objects to a rotation to a key that the running node does not have.
pub(super) fn missing_key(
    rows: &[ReplicaStatus],
    replica: ReplicaId,
    key: PublicKey,
) -> Option<String> {
    let home = rows.iter().find(|row| id(row) == replica)?.details.as_ref()?.home.as_ref()?;
    (home.next_key != Some(key)).then(|| {
        format!(
            "the node of replica {replica} does not have this key, and would be locked out; put it into the node's home \
             as `next-key`, readable by the node's user"
        )
    })
}

/// Objects to a limit within which f+1 voters report that they cannot work.
pub(super) fn tight_limit(
    rows: &[ReplicaStatus],
    sizes: Quorums,
    name: &str,
    value: u64,
) -> Option<String> {
    let details = rows.iter().filter_map(|row| row.details.as_ref());
    let (what, mut needed_ms): (_, Vec<u64>) = match name {
        "clock_window_ms" => (
            "the voters' clocks differ by",
            details
                .filter_map(|it| of_voters(rows, &it.clock_ahead_ms).map(i64::unsigned_abs).max())
                .collect(),
        ),
        "view_change_timeout_ms" => (
            "the network delays a decision by up to",
            details
                .filter_map(|it| {
                    Some(of_voters(rows, &it.round_trip_us).max()? / 1000 * ROUND_TRIPS)
                })
                .collect(),
        ),
        _ => return None,
    };
    needed_ms.sort_unstable();
    let needed_ms = needed_ms.into_iter().nth_back(sizes.f_plus_one() - 1)?;
    (needed_ms >= value).then(|| {
        format!("{what} {needed_ms} ms, so with {name} = {value} the cluster could stop; choose a higher value")
    })
}

fn of_voters<T: Copy>(
    rows: &[ReplicaStatus],
    by_peer: &BTreeMap<ReplicaId, T>,
) -> impl Iterator<Item = T> {
    rows.iter().filter_map(|row| by_peer.get(&id(row)).copied())
}

fn id(row: &ReplicaStatus) -> ReplicaId {
    row.member.id
}

fn is_down(row: &ReplicaStatus) -> bool {
    let idle = [ReplicaRole::Rejoining, ReplicaRole::RolledBack, ReplicaRole::Removed];
    let status = row.status.as_ref().ok();
    status.is_none_or(|status| idle.into_iter().any(|role| status.engine.has_role(role)))
}

fn fault(row: &ReplicaStatus) -> Option<String> {
    if is_down(row) {
        return Some("is down".to_owned());
    }
    let details = row.details.as_ref()?;
    let not_ready = details.not_ready.as_ref();
    let not_ready =
        not_ready.map(|why| format!("is not ready ({})", printable_start(why, WORDS_MAX)));
    // Its peers dial its former address only until the next change.
    let has_stayed = details.home.as_ref().is_some_and(|home| home.cannot_listen.is_some());
    not_ready.or_else(|| has_stayed.then(|| "has not moved to its new address".to_owned()))
}

fn missing_link(row: &ReplicaStatus, voters: &[ReplicaId]) -> Option<String> {
    let disconnected = row.details.as_ref()?.disconnected.as_ref()?;
    let peer = voters.iter().find(|voter| disconnected.contains(voter))?;
    Some(format!("has no connection with replica {peer}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::health::findings::tests::details;
    use crate::cli::health::status::tests::row;
    use conclave_protocol::quorum::Faults;

    const DOWN: &str = "";
    const WELL: &str = "{}";
    const BEHIND: &str = r#"{"not_ready":"catching up"}"#;

    fn rows(reports: &[&str]) -> (Vec<ReplicaStatus>, Quorums) {
        let of = |(id, report): (_, &&str)| match *report {
            DOWN => row(id, None),
            report => {
                let mut row = row(id, Some(9));
                row.details = details(report);
                row
            }
        };
        ((0..).zip(reports).map(of).collect(), Faults::Byzantine.of(reports.len()))
    }

    /// The voters that may be changed.
    fn changeable(reports: &[&str]) -> Vec<u16> {
        let (rows, sizes) = rows(reports);
        let ids = rows.iter().map(id).filter(|id| unfit_voter(&rows, sizes, Some(*id)).is_none());
        ids.map(|id| id.0).collect()
    }

    #[test]
    fn beside_an_unfit_voter_only_that_one_may_change() {
        assert_eq!(changeable(&[WELL; 4]), [0, 1, 2, 3]);
        for unfit in
            [DOWN, BEHIND, r#"{"home":{"cannot_listen":"in use"}}"#, r#"{"disconnected":[0,1]}"#]
        {
            assert_eq!(changeable(&[WELL, WELL, WELL, unfit]), [3], "{unfit}");
            let (rows, sizes) = rows(&[WELL, WELL, WELL, unfit]);
            assert!(unfit_voter(&rows, sizes, None).unwrap().starts_with("replica 3 "));
        }
    }

    #[test]
    fn an_unfit_voter_on_which_the_quorum_depends_may_not_change() {
        assert!(changeable(&[WELL, WELL, BEHIND, DOWN]).is_empty());
        assert!(changeable(&[WELL, WELL, DOWN, DOWN]).is_empty());
        assert_eq!(changeable(&[WELL, WELL, WELL, WELL, WELL, BEHIND, DOWN]), [5, 6]);
    }

    #[test]
    fn a_limit_below_what_f_plus_one_voters_measure_is_refused() {
        let far = r#"{"clock_ahead_ms":{"3":-6000,"9":99000},"round_trip_us":{"3":150000}}"#;
        let is_tight = |reports: [&str; 4], name, value| {
            let (rows, sizes) = rows(&reports);
            tight_limit(&rows, sizes, name, value).is_some()
        };
        for (name, least) in [("clock_window_ms", 6001), ("view_change_timeout_ms", 301)] {
            assert!(is_tight([far, far, WELL, WELL], name, least - 1));
            assert!(!is_tight([far, far, WELL, WELL], name, least));
            assert!(!is_tight([far, WELL, WELL, WELL], name, least - 1));
        }
    }
}
