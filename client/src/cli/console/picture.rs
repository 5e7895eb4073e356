//! Combines the replicas' status into one picture: a JSON document with the verdict, the ring and the charts' figures.

use super::liars::Proofs;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_protocol::frames::client_wire::NodeStatus;
use conclave_protocol::roster::LearnerStage;
use conclave_protocol::types::ReplicaId;
use serde::Serialize;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

use crate::cli::health::connectivity::Connectivity;
use crate::cli::health::findings::{Cluster, Finding, examine};
use crate::cli::health::verdict::has_forgotten;
use crate::cli::output::printable_start;
use conclave_protocol::quorum::Faults;

/// Characters shown of a replica's role.
const ROLE_MAX: usize = 24;

/// A replica that is further behind than this many blocks is catching up. A burst of load can cause less.
const BEHIND: u64 = 512;

/// A replica's part in agreement.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum AgreementState {
    Voting,
    /// It does not reply to this client.
    Silent,
    /// It replies, but most replicas that run have no link with it.
    Cut,
    /// It lost its journal, or its ledger is far behind.
    CatchingUp,
    /// It casts no votes for another reason, such as a change of primary.
    Waiting,
}

/// The picture of a cluster. Its latency is that of the blocks above `height_before`.
pub(super) fn picture(
    name: &str,
    cluster: &Cluster<'_>,
    proofs: &Proofs,
    height_before: u64,
) -> Value {
    let diagnosis = examine(cluster);
    let faults = Faults::tolerated_by(cluster.protocol.name());
    let states: Vec<AgreementState> = cluster.rows.iter().map(|row| state(cluster, row)).collect();
    let connectivity = Connectivity::new(cluster.rows, faults);
    let connected = connectivity.group(|_, status| status.engine.normal);
    let voting = states.iter().filter(|state| **state == AgreementState::Voting).count();
    let replicas =
        cluster.rows.iter().zip(states).map(|(row, state)| replica(cluster, row, state, proofs));
    let leading = leading(cluster);
    let primary = cluster.rows.iter().find(|row| leading.is_some_and(|it| it.0 == row.member.id));
    json!({
        "name": name,
        "protocol": cluster.protocol.name(),
        "proves": faults.replicas_may_lie(),
        "rotates": cluster.rotates(),
        "quorum": cluster.sizes.quorum(),
        "enough": cluster.sizes.f_plus_one(),
        "voting": connected.unwrap_or(voting.min(cluster.sizes.quorum() - 1)),
        "takes_writes": diagnosis.takes_writes,
        "primary": leading.map(|(primary, _)| primary.0),
        "others_reach_primary": primary.is_some_and(|row| connectivity.is_reached_by_others(row)),
        "view": leading.map(|(_, view)| view),
        "height": cluster.height(),
        "time_ms": cluster.now_ms,
        "latency_us": latency_us(cluster, height_before),
        "findings": diagnosis.findings.iter().map(Finding::to_json).collect::<Vec<_>>(),
        "liars": Vec::from_iter(proofs.iter().filter(|(_, lied)| **lied).map(|(id, _)| id.0)),
        "followers": followers(cluster),
        "replicas": replicas.collect::<Vec<_>>(),
    })
}

/// The primary and its view, if f+1 replicas that vote name the same. A proposer changes faster than the replicas
/// report, so it is the one that most of them name.
pub(super) fn leading(cluster: &Cluster<'_>) -> Option<(ReplicaId, u64)> {
    let mut named: BTreeMap<(u64, ReplicaId), usize> = BTreeMap::new();
    for status in cluster.rows.iter().filter_map(status).filter(|status| status.engine.normal) {
        if let Some(primary) = status.engine.primary {
            *named.entry((status.engine.view, primary)).or_default() += 1;
        }
    }
    let ((view, primary), count) = named.into_iter().max_by_key(|(_, count)| *count)?;
    (count >= cluster.sizes.f_plus_one() || cluster.rotates()).then_some((primary, view))
}

/// The middle one of these numbers.
pub(super) fn median(mut numbers: Vec<u64>) -> Option<u64> {
    numbers.sort_unstable();
    numbers.get(numbers.len() / 2).copied()
}

fn status(row: &ReplicaStatus) -> Option<&NodeStatus> {
    row.status.as_deref().ok()
}

fn replica(
    cluster: &Cluster<'_>,
    row: &ReplicaStatus,
    state: AgreementState,
    proofs: &Proofs,
) -> Value {
    let member = &row.member;
    let accuses = |other: &&ReplicaStatus| {
        let mut accusations = status(other).into_iter().flat_map(|status| &status.accusations);
        other.member.id != member.id && accusations.any(|it| it.culprit == member.id)
    };
    json!({
        "id": member.id.0,
        "organization": member.organization,
        "state": state,
        "role": status(row).map(|status| printable_start(&status.engine.role, ROLE_MAX)),
        "lost_journal": status(row).is_some_and(has_forgotten),
        "unlinked": unlinked(cluster, row),
        "accusers": cluster.rows.iter().filter(accuses).count(),
        "has_proof": proofs.contains_key(&member.id),
        "lied": proofs.get(&member.id) == Some(&true),
        "writes": row.details.as_ref().and_then(|details| details.writes),
    })
}

/// The learners and observers that f+1 replicas name.
fn followers(cluster: &Cluster<'_>) -> Vec<Value> {
    let mut named: BTreeMap<(u16, &str, bool), usize> = BTreeMap::new();
    for details in cluster.rows.iter().filter_map(|row| row.details.as_ref()) {
        let listed = details.learners.iter().map(|it| {
            (it.member.id.0, it.member.organization.as_str(), it.stage == LearnerStage::Observing)
        });
        for follower in listed.collect::<BTreeSet<_>>() {
            *named.entry(follower).or_default() += 1;
        }
    }
    let agreed = named.into_iter().filter(|(_, count)| *count >= cluster.sizes.f_plus_one());
    let follower = |((id, organization, observes), _)| json!({ "id": id, "organization": organization, "observes": observes });
    agreed.map(follower).collect()
}

fn state(cluster: &Cluster<'_>, row: &ReplicaStatus) -> AgreementState {
    let Some(own) = status(row) else { return AgreementState::Silent };
    let others = cluster.rows.iter().filter_map(status).count() - 1;
    if 2 * unlinked(cluster, row).len() > others {
        AgreementState::Cut
    } else if own.engine.is_rejoining() || own.height.0.saturating_add(BEHIND) < cluster.height() {
        AgreementState::CatchingUp
    } else if own.engine.normal {
        AgreementState::Voting
    } else {
        AgreementState::Waiting
    }
}

/// The replicas that run and have no link with this one, as either end reports.
fn unlinked(cluster: &Cluster<'_>, row: &ReplicaStatus) -> BTreeSet<u16> {
    let misses = |one: &ReplicaStatus, other: &ReplicaStatus| {
        let missed = one.details.as_ref().and_then(|details| details.disconnected.as_ref());
        missed.is_some_and(|ids| ids.contains(&other.member.id))
    };
    let id = row.member.id;
    let running = cluster.rows.iter().filter(|it| it.member.id != id && status(it).is_some());
    let unlinked = running.filter(|other| misses(row, other) || misses(other, row));
    unlinked.map(|other| other.member.id.0).collect()
}

/// The time from a proposal to its execution: the median of each replica's median, so that a liar cannot move it.
fn latency_us(cluster: &Cluster<'_>, above: u64) -> Option<u64> {
    let of_replica = |row: &ReplicaStatus| {
        let slots = row.details.as_ref()?.slots.iter();
        let whole =
            slots.filter(|it| it.sequence > above && it.requests > 0 && !it.proposed.is_empty());
        median(whole.filter_map(|slot| slot.executed).collect())
    };
    median(cluster.rows.iter().filter_map(of_replica).collect())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::health::findings::tests::{details, healthy};
    use crate::cli::health::status::tests::row;
    use conclave_protocol::protocols::Protocol;

    fn of(rows: &[ReplicaStatus]) -> Value {
        let (sizes, protocol) = (Faults::Byzantine.of(4), Protocol::Pbft);
        picture(
            "test",
            &Cluster { rows, learners: &[], sizes, protocol, window: None, now_ms: 0 },
            &Proofs::new(),
            100,
        )
    }

    fn states(picture: &Value) -> Vec<&str> {
        let replicas = picture["replicas"].as_array().unwrap();
        replicas.iter().map(|replica| replica["state"].as_str().unwrap()).collect()
    }

    #[test]
    fn a_replica_that_is_cut_off_does_not_count_as_voting() {
        let mut rows = healthy(100);
        rows[1].details = details(r#"{"disconnected":[0,2,3]}"#);
        let picture = of(&rows);
        assert_eq!(states(&picture), ["voting", "cut", "voting", "voting"]);
        assert_eq!((&picture["voting"], &picture["takes_writes"]), (&json!(3), &json!(true)));
        assert_eq!(picture["replicas"][0]["unlinked"], json!([1]));
        rows[3] = row(3, None);
        for id in [0, 2] {
            rows[id].details = details(r#"{"disconnected":[1,3]}"#);
        }
        let picture = of(&rows);
        assert_eq!(states(&picture), ["voting", "cut", "voting", "silent"]);
        assert_eq!((&picture["voting"], &picture["takes_writes"]), (&json!(2), &json!(false)));
    }

    #[test]
    fn one_replica_cannot_move_the_latency_and_old_blocks_do_not_count() {
        let slot = |sequence, us| {
            format!(
                r#"{{"sequence":{sequence},"requests":1,"proposed":{{"0":0}},"executed":{us}}}"#
            )
        };
        let mut rows = healthy(100);
        rows[0].details = details(&format!(r#"{{"slots":[{},{}]}}"#, slot(100, 70), slot(101, 5)));
        rows[1].details = details(&format!(r#"{{"slots":[{}]}}"#, slot(101, 6)));
        let lies = [102, 103, 104, 105].map(|sequence| slot(sequence, 9999)).join(",");
        rows[2].details = details(&format!(r#"{{"slots":[{lies}]}}"#));
        assert_eq!(of(&rows)["latency_us"], 6);
    }
}
