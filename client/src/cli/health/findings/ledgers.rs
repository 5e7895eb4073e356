//! Findings about the replicas' ledgers: whether they differ, or have differed.

use conclave_client_lib::internal::ReplicaStatus;
use conclave_crypto::Digest;
use conclave_protocol::applications::{Build, Version};
use conclave_protocol::message::Checkpoint;
use conclave_protocol::types::Sequence;
use std::collections::{BTreeMap, BTreeSet};

use super::{Cluster, Finding, Severity, names, words};

/// The hexadecimal digits that are shown of a hash.
const DIGITS: usize = 12;

/// The replicas that report a checkpoint at one height, by its header and its state root.
type Groups<'a> = BTreeMap<(Digest, Digest), Vec<&'a ReplicaStatus>>;

/// Names the groups of replicas whose ledgers differ, each with its builds.
pub(super) fn groups(cluster: &Cluster<'_>) -> Option<Finding> {
    let mut heights: BTreeMap<Sequence, Groups<'_>> = BTreeMap::new();
    for (row, _) in cluster.answers() {
        let Some(details) = &row.details else { continue };
        // A replica counts once at each height, however often it lists it.
        let own: BTreeMap<Sequence, &Checkpoint> =
            details.checkpoints.iter().map(|it| (it.height, it)).collect();
        for (height, Checkpoint { header, state_root, .. }) in own {
            heights.entry(height).or_default().entry((*header, *state_root)).or_default().push(row);
        }
    }
    let reporters = |groups: &Groups<'_>| groups.values().map(Vec::len).sum::<usize>();
    let differing = heights.into_iter().filter(|(_, groups)| groups.len() > 1);
    let (height, groups) = differing.max_by_key(|(height, groups)| (reporters(groups), *height))?;
    let mut groups = Vec::from_iter(groups);
    groups.sort_by_key(|(_, rows)| rows.first().map(|row| row.member.id));
    let has_quorum = groups.iter().any(|(_, rows)| rows.len() >= cluster.sizes.quorum());
    let advice = if !cluster.faults().replicas_may_lie() {
        "Keep the data of all of them, and see \"A ledger differs from the certified state\" in docs/operate/incidents.md."
    } else if has_quorum {
        "The largest group is a quorum, and the others fetch its state by themselves, or halt if they are independent; find out why they differed."
    } else {
        "Agree on the right build, and run `ledger rebuild` with it on each replica that differs from it; see \"Replicas \
         dispute their ledgers\" in docs/operate/incidents.md."
    };
    let each: Vec<String> = groups.iter().map(|(hashes, rows)| describe(hashes, rows)).collect();
    Some(Finding {
        severity: Severity::Impaired,
        condition: "ledgers-differ",
        problem: format!("The ledgers differ at block {height}: {}.", each.join("; ")),
        advice: advice.into(),
    })
}

/// Reports replicas that have given up blocks for a certified state. That takes seconds, so the finding lasts until they restart.
pub(super) fn replaced(cluster: &Cluster<'_>) -> Option<Finding> {
    cluster.saying(|it| it.ledger_differences > 0).map(|names| Finding {
        severity: Severity::Impaired,
        condition: "ledger-replaced",
        problem: format!("The ledger of {names} differed from the certified state, so writes that it acknowledged may be gone."),
        advice: "Check saved receipts before its next restart ends this finding; see \"A ledger differs from the certified state\" in \
                 docs/operate/incidents.md."
            .into(),
    })
}

fn describe((header, root): &(Digest, Digest), rows: &[&ReplicaStatus]) -> String {
    let builds = BTreeSet::from_iter(rows.iter().map(|row| build(row)));
    let builds = Vec::from_iter(builds).join(" or ");
    format!(
        "header {} and state {} on {} ({builds})",
        start(header),
        start(root),
        names(rows.iter().copied())
    )
}

/// The release and the applications of a replica's program.
fn build(row: &ReplicaStatus) -> String {
    let release = row.status.as_ref().map_or("", |status| &status.version);
    let mut text = format!("release {release}");
    if let Some(details) = &row.details {
        for Version { application, number } in &details.applications {
            let digest = Build::digest_among(&details.builds, application, *number);
            let source =
                digest.map(|it| format!(" from source {}", start(&it))).unwrap_or_default();
            text += &format!(", {application} {number}{source}");
        }
    }
    words(&text)
}

fn start(digest: &Digest) -> String {
    digest.to_string()[..DIGITS].to_owned()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{details, found, healthy};
    use super::*;
    use conclave_protocol::dispute::Dispute;
    use conclave_protocol::types::Epoch;

    /// Replicas that report these heights, each with a state root of one repeated byte.
    fn reporting(checkpoints: [&[(u64, u8)]; 4]) -> Vec<ReplicaStatus> {
        let mut rows = healthy(20);
        for (row, checkpoints) in rows.iter_mut().zip(checkpoints) {
            let checkpoint = |(height, byte): &(u64, u8)| Checkpoint {
                epoch: Epoch(0),
                height: Sequence(*height),
                header: Digest::ZERO,
                state_root: Digest::from_bytes([*byte; 32]),
            };
            row.details = details(r#"{"applications":[{"application":"bank","number":1}]}"#);
            row.details.as_mut().unwrap().checkpoints =
                checkpoints.iter().map(checkpoint).collect();
        }
        rows
    }

    #[test]
    fn checkpoints_of_different_heights_are_not_compared() {
        let rows = reporting([&[(8, 1), (9, 2)], &[(9, 2), (10, 3)], &[(7, 4)], &[]]);
        assert_eq!(found(&rows).0, Vec::<&str>::new());
    }

    #[test]
    fn halves_are_named_with_their_builds_at_the_height_that_most_replicas_report() {
        let mut rows = reporting([&[(8, 1), (9, 3)], &[(8, 1)], &[(8, 2), (9, 4)], &[(8, 2)]]);
        for details in rows.iter_mut().filter_map(|row| row.details.as_mut()) {
            let dispute =
                Dispute { checkpoint: details.checkpoints[0].clone(), others: Vec::new() };
            (details.not_ready, details.dispute) = (Some(dispute.to_string()), Some(dispute));
        }
        let version = r#"{"application":"bank","number":1}"#;
        let build = format!(r#"{{"version":{version},"digest":"{}"}}"#, "ab".repeat(32));
        rows[3].details.as_mut().unwrap().builds = vec![serde_json::from_str(&build).unwrap()];
        let (conditions, text) = found(&rows);
        assert_eq!(conditions, ["nothing-decided", "ledgers-differ"], "{text}");
        assert!(text.starts_with("Nothing can be written: the ledgers of 4 of 4"), "{text}");
        assert!(text.contains("differ at block 8") && text.contains("ledger rebuild"), "{text}");
        assert!(text.contains("state 010101010101 on acme (0), acme (1) (release"), "{text}");
        assert!(text.contains("state 020202020202 on acme (2), acme (3) (release"), "{text}");
        assert!(text.contains("bank 1); header") && text.contains("bank 1 or release"), "{text}");
        assert!(text.contains("bank 1 from source abababababab)"), "{text}");
    }

    #[test]
    fn one_replica_that_lists_a_checkpoint_many_times_is_no_quorum_and_stops_nothing() {
        let (conditions, text) = found(&reporting([&[(8, 1)], &[(8, 1)], &[], &[(8, 2); 4]]));
        assert_eq!(conditions, ["ledgers-differ"]);
        assert!(text.contains("on acme (3) (release") && !text.contains("is a quorum"), "{text}");
        let (_, text) = found(&reporting([&[(8, 1)], &[(8, 1)], &[(8, 1)], &[(8, 2)]]));
        assert!(text.contains("is a quorum") && !text.contains("rebuild"), "{text}");
    }
}
