//! Keeps a vote from removing the only replica that has some of the old blocks. A newcomer votes as soon as it has the state, and
//! may need days for the blocks below it.

use conclave_client_lib::Client;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_config::ExitCode;
use conclave_protocol::governance::{ConfigStep, Governance, Overview, Seating};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeSet;
use tokio::time::{Instant, sleep};

use super::motion_checks::{self, SILENCE};
use super::readiness::{GRACE, PAUSE};
use crate::cli::output::Failure;

/// The blocks that a removal may take out of the cluster.
#[derive(Debug, PartialEq, Eq)]
enum Risk {
    /// Only the leaver reports this block, and it is meant to keep all blocks.
    Certain(Sequence),
    /// No other replica reports this block, but the leaver is silent or prunes.
    Possible(Sequence),
}

/// Refuses to remove the last holder of old blocks, or returns a warning. A replica that is `accused` gets only the warning,
/// since it could otherwise block its own expulsion. If the caller has just got the voters' `status`, a dead leaver is not awaited again.
pub(super) async fn check(
    client: &Client,
    overview: &Overview,
    leaver: ReplicaId,
    is_accused: bool,
    mut status: Option<Vec<ReplicaStatus>>,
) -> Result<Option<String>, Failure> {
    let patience = SILENCE.min(client.timeout());
    let deadline = Instant::now() + GRACE.min(patience);
    let mut leaving = leaving(&overview.governance);
    leaving.remove(&leaver);
    let stays = |id| !leaving.contains(&id);
    let apart = if leaving.is_empty() { "" } else { "apart from replicas that may leave too, " };
    loop {
        let mut rows = match status.take() {
            Some(rows) => rows,
            None => client.status(patience).await?,
        };
        rows.retain(|row| stays(row.member.id));
        for learner in overview.governance.learners.values().filter(|it| stays(it.member.id)) {
            // Most removals risk nothing, and need not wait for an observer that is down.
            if first_lacked(&rows, leaver, Sequence(1)).is_none() {
                break;
            }
            rows.extend(client.status_of_learner(learner.member.clone(), patience).await?);
        }
        match risk(&rows, leaver) {
            None => return Ok(None),
            // A small ledger is complete within moments.
            Some(Risk::Certain(_)) if !is_accused && Instant::now() < deadline => {
                sleep(PAUSE).await
            }
            Some(Risk::Certain(height)) if !is_accused => {
                let message = format!(
                    "{apart}only replica {leaver} has block {height}, so old blocks would leave the cluster with it; add its \
                     successor first, and wait until `conclave doctor` no longer says that it lacks blocks"
                );
                return Err(Failure::new(ExitCode::Interrupted, message).unless("--force"));
            }
            Some(Risk::Certain(height) | Risk::Possible(height)) => {
                return Ok(Some(format!(
                    "{apart}no other replica reports block {height}, so keep the ledger of replica {leaver} if you need its old blocks"
                )));
            }
        }
    }
}

/// The replicas that an open proposal, a waiting successor or a pending change would remove. None of those asks again.
fn leaving(governance: &Governance) -> BTreeSet<ReplicaId> {
    let proposed = governance.proposals.iter().filter_map(|it| motion_checks::leaver(&it.motion));
    let replaced = governance.learners.values().filter_map(|it| match it.seating {
        Seating::Replacing(replica) => Some(replica),
        Seating::Voter | Seating::Observer => None,
    });
    let pending = governance.pending.iter().filter_map(|it| match it.step {
        ConfigStep::Remove { replica, .. } => Some(replica),
        ConfigStep::Promote(_) | ConfigStep::Update { .. } | ConfigStep::Limit { .. } => None,
    });
    proposed.chain(replaced).chain(pending).collect()
}

fn risk(rows: &[ReplicaStatus], leaver: ReplicaId) -> Option<Risk> {
    let own = rows.iter().find(|row| row.member.id == leaver);
    let Some((row, (first, last))) = own.and_then(|row| Some((row, blocks_of(row)?))) else {
        return first_lacked(rows, leaver, Sequence(1)).map(Risk::Possible);
    };
    let lacked = first_lacked(rows, leaver, first).filter(|lacked| *lacked <= last)?;
    let has_pruned = row.details.as_ref().and_then(|it| it.floor) > Some(Sequence(1));
    Some(if has_pruned { Risk::Possible(lacked) } else { Risk::Certain(lacked) })
}

/// The first block from this one on that no other replica reports. The blocks above all their tips are only on their way.
fn first_lacked(rows: &[ReplicaStatus], leaver: ReplicaId, from: Sequence) -> Option<Sequence> {
    let others = rows.iter().filter(|row| row.member.id != leaver);
    let mut ranges = Vec::from_iter(others.filter_map(blocks_of));
    ranges.sort_unstable();
    let mut next = from;
    for (first, last) in &ranges {
        if *first > next {
            return Some(next);
        }
        next = next.max(last.next());
    }
    ranges.is_empty().then_some(from)
}

/// The first and the last of the blocks that a replica reports to have.
fn blocks_of(row: &ReplicaStatus) -> Option<(Sequence, Sequence)> {
    let last = row.status.as_ref().ok()?.height;
    let first =
        row.details.as_ref().and_then(|it| it.first_block.max(it.floor)).unwrap_or(Sequence(1));
    (first <= last).then_some((first, last))
}

#[cfg(test)]
mod tests {
    use super::Risk::{Certain, Possible};
    use super::*;
    use crate::cli::health::findings::tests::details;
    use crate::cli::health::status::tests::row;

    const SILENT: (u64, u64, u64) = (0, 0, 0);

    /// The risk of removing the first of these replicas, each with its floor, its first block and its height.
    fn of(replicas: &[(u64, u64, u64)]) -> Option<Risk> {
        let report = |(id, &(floor, first, height)): (u16, &(u64, u64, u64))| {
            let mut row = row(id, (floor > 0).then_some(height));
            row.details = details(&format!(r#"{{"floor":{floor},"first_block":{first}}}"#));
            row
        };
        risk(&Vec::from_iter((0..).zip(replicas).map(report)), ReplicaId(0))
    }

    #[test]
    fn a_replica_may_leave_if_the_others_together_have_its_blocks() {
        assert_eq!(of(&[(1, 1, 900), (1, 1, 898), (1, 700, 900)]), None);
        assert_eq!(of(&[(1, 1, 900), (1, 1, 699), (1, 700, 900)]), None);
        assert_eq!(of(&[(1, 700, 900), (1, 700, 900)]), None);
        assert_eq!(of(&[SILENT, (1, 1, 900)]), None);
    }

    #[test]
    fn the_last_holder_of_a_block_has_to_stay() {
        assert_eq!(of(&[(1, 1, 900)]), Some(Certain(Sequence(1))));
        assert_eq!(of(&[(1, 1, 900), (1, 1, 0), SILENT]), Some(Certain(Sequence(1))));
        assert_eq!(of(&[(1, 1, 900), (1, 1, 300), (1, 700, 900)]), Some(Certain(Sequence(301))));
        assert_eq!(of(&[(1, 50, 900), (700, 700, 900)]), Some(Certain(Sequence(50))));
    }

    #[test]
    fn a_replica_that_is_silent_or_prunes_gets_only_a_warning() {
        assert_eq!(of(&[SILENT, (1, 700, 900)]), Some(Possible(Sequence(1))));
        assert_eq!(of(&[(600, 600, 900), (700, 700, 900)]), Some(Possible(Sequence(600))));
    }
}
