//! Warns of the caps that count for ever, while a quarter is left.

use conclave_protocol::governance::seals::{
    GENERATIONS_MAX, Generation, OWN_SEALS_MAX, SEALS_MAX, Seals,
};
use conclave_protocol::governance::{APPLICATIONS_MAX, Overview};

use super::findings::{Finding, Severity};

/// The number of replica ids.
const IDS: usize = 1 << u16::BITS;

/// The caps of the cluster's replicas and applications.
pub(super) fn of_cluster(
    overview: &Overview,
    applications: usize,
) -> impl Iterator<Item = Finding> {
    let ids = overview.replicas().count() + overview.governance.former_ids.len();
    let upgrade = "No application is ever removed, so upgrade one instead of adding another.";
    [
        nearly_used("The cluster", (applications, APPLICATIONS_MAX), "applications", upgrade),
        nearly_used(
            "The cluster",
            (ids, IDS),
            "replica ids",
            "No id is used twice, so replace replicas less often.",
        ),
    ]
    .into_iter()
    .flatten()
}

/// The caps on the seals of the cluster, and on those of this organization.
pub(super) fn of_seals(seals: &Seals, organization: &str) -> impl Iterator<Item = Finding> {
    let own = seals.prefixes.iter().filter(|it| it.organization == organization).count();
    let advice = "No prefix is ever unsealed, so let one seal cover more keys.";
    [
        nearly_used(organization, (own, OWN_SEALS_MAX), "seals", advice),
        nearly_used("The cluster", (seals.prefixes.len(), SEALS_MAX), "seals", advice),
    ]
    .into_iter()
    .flatten()
}

/// The cap on the generations of a seal, of which this is the newest.
pub(super) fn of_generations(newest: &Generation) -> Option<Finding> {
    let cap = GENERATIONS_MAX as usize;
    let advice =
        "The last ones can only remove recipients, so seal another prefix for new values in time.";
    nearly_used(
        &format!("{:?}", newest.prefix),
        (cap - newest.successors_left(), cap),
        "generations",
        advice,
    )
}

fn nearly_used(
    who: &str,
    (used, cap): (usize, usize),
    what: &str,
    advice: &str,
) -> Option<Finding> {
    (used * 4 >= cap * 3).then(|| Finding {
        severity: Severity::Notice,
        condition: "cap-near",
        problem: format!("{who} has used {used} of its {cap} {what}."),
        advice: advice.to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::governance::fixture::overview;
    use conclave_protocol::types::ReplicaId;

    #[test]
    fn a_cap_is_named_from_three_quarters_on() {
        let problems = |applications, former: u16| {
            let mut overview = overview(4);
            overview.governance.former_ids = (4..4 + former).map(ReplicaId).collect();
            Vec::from_iter(of_cluster(&overview, applications).map(|it| it.problem))
        };
        assert!(problems(47, 49_147).is_empty());
        assert_eq!(
            problems(48, 49_148),
            [
                "The cluster has used 48 of its 64 applications.",
                "The cluster has used 49152 of its 65536 replica ids."
            ]
        );
    }
}
