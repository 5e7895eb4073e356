//! Checks for likely mistakes in a motion. Execution cannot make them, because it cannot know what the owners meant.

use conclave_config::ExitCode;
use conclave_protocol::applications::Deploy;
use conclave_protocol::evidence::{EvidenceFile, ProvenEvidence};
use conclave_protocol::governance::{Motion, Overview, Seating};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::ClusterVersion;
use std::time::Duration;

use super::{prefixes, repeated};
use crate::cli::output::Failure;

/// A replica that does not reply for so long is taken for down. On a full link a handshake can time out, so there is time for
/// further ones. The client gives up sooner on a replica that replies to no handshake.
pub(super) const SILENCE: Duration = Duration::from_secs(15);

/// The voters once this motion has been carried out; `None` if it leaves them as they are.
pub(super) fn next_voters(overview: &Overview, motion: &Motion) -> Option<Vec<Member>> {
    let present = &overview.configuration.members;
    let mut next = present.clone();
    next.retain(|voter| Some(voter.id) != leaver(motion));
    if let Some((join, Seating::Voter | Seating::Replacing(_))) = motion.admission() {
        next.extend(join.value.member());
    }
    (next != *present).then_some(next)
}

/// The replica that this motion removes or replaces.
pub(in crate::cli) fn leaver(motion: &Motion) -> Option<ReplicaId> {
    match motion {
        Motion::AddReplica { seating: Seating::Replacing(replica), .. }
        | Motion::AddOrganization { seating: Seating::Replacing(replica), .. }
        | Motion::RemoveReplica { replica, .. } => Some(*replica),
        Motion::AddReplica { .. }
        | Motion::AddOrganization { .. }
        | Motion::SetOrganization { .. }
        | Motion::RemoveOrganization { .. }
        | Motion::SetLimit { .. }
        | Motion::SetOwner { .. }
        | Motion::ReservePrefix { .. }
        | Motion::Deploy(_)
        | Motion::Suspend { .. }
        | Motion::Recover { .. }
        | Motion::Compact { .. }
        | Motion::DeployModule { .. }
        | Motion::DeployBuild { .. } => None,
    }
}

/// Verifies an evidence file, and that it accuses the replica which the motion removes.
pub(super) fn verify_evidence(
    genesis: &Genesis,
    motion: &Motion,
    evidence: &[u8],
) -> Result<ProvenEvidence, Failure> {
    let unproven = |why: String| Failure::new(ExitCode::Error, format!("the evidence {why}"));
    let proven = EvidenceFile::from_bytes(evidence).and_then(|file| file.verify(genesis));
    let proven = proven.map_err(|error| unproven(format!("proves nothing: {error}")))?;
    let culprit = proven.culprit.id;
    if leaver(motion) != Some(culprit) {
        return Err(unproven(format!(
            "is against replica {culprit}, which the proposal does not remove"
        )));
    }
    Ok(proven)
}

/// The consequences of a motion that its words do not show.
pub(super) fn warnings(genesis: &Genesis, overview: &Overview, motion: &Motion) -> Vec<String> {
    let native = motion.deployment().filter(|_| motion.module().is_none());
    let of_code = native.map(|(deploy, _)| warnings_of_deployment(genesis, deploy));
    let next = next_voters(overview, motion);
    let of_voters = next.map(|next| warnings_of_voters(genesis, overview, &next));
    let of_recovery = matches!(motion, Motion::Recover { .. }).then(|| {
        "owners approve this with --state FILE, and no key is written until one then runs `conclave recover FILE`".to_owned()
    });
    of_code
        .into_iter()
        .chain(of_voters)
        .flatten()
        .chain(prefixes::warnings(overview, motion))
        .chain(of_recovery)
        .chain(shorter_keys(overview, motion))
        .chain(incomplete_join(overview, motion))
        .chain(repeated::second_recovery(overview, motion))
        .collect()
}

/// Warns of a limit below which existing keys may lie.
fn shorter_keys(overview: &Overview, motion: &Motion) -> Option<String> {
    let Motion::SetLimit { name, value } = motion else { return None };
    (name == "key_bytes_max" && *value < u64::from(overview.configuration.limits.key_bytes_max)).then(|| {
        format!("existing keys of more than {value} bytes stay, but no request can read, write or delete them by name")
    })
}

/// Warns of a new organization's voter whose join file may have been sent before it was completed.
fn incomplete_join(overview: &Overview, motion: &Motion) -> Option<String> {
    let Motion::AddReplica { join, seating, .. } = motion else { return None };
    let is_new = !overview.governance.organizations.contains_key(&join.value.organization)
        && join.value.seat.is_some()
        && overview.configuration.members.iter().all(|it| it.key != join.value.key);
    (is_new && *seating != Seating::Observer && overview.configuration.has(ClusterVersion::THIRD)).then(|| {
        "this join file has no owner, prefix and client, so its organization cannot write before a second vote; \
         `conclave join-file` adds them".to_owned()
    })
}

/// The consequences of a change from the present voters to these.
pub(super) fn warnings_of_voters(
    genesis: &Genesis,
    overview: &Overview,
    next: &[Member],
) -> Vec<String> {
    let present = &overview.configuration.members;
    let mut warnings = Vec::new();
    if !genesis.faults().replicas_may_lie() && next.len() == 2 && present.len() != 2 {
        warnings.push(
            "two voters tolerate no fault: if either is lost, the other can neither write nor replace it".to_owned(),
        );
    }
    warnings
}

fn warnings_of_deployment(genesis: &Genesis, deploy: &Deploy) -> Vec<String> {
    let evidence = if genesis.faults().replicas_may_lie() {
        ", and can make an honest one sign evidence against itself"
    } else {
        ""
    };
    let trust = format!(
        "your replica will trust this code: an endless loop stops the cluster, and code that is not deterministic makes \
         replicas diverge{evidence}"
    );
    let left_behind = deploy.without.iter().map(|replica| {
        format!(
            "replica {replica} is not waited for, and stops unless its program has this version"
        )
    });
    std::iter::once(trust).chain(left_behind).collect()
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{add, genesis, limit, overview, remove};
    use super::*;
    use conclave_protocol::governance::Organization;

    #[test]
    fn only_motions_on_voters_change_the_voters() {
        let ids = |motion| {
            let next = next_voters(&overview(4), &motion)?;
            Some(next.iter().map(|voter| voter.id.0).collect::<Vec<_>>())
        };
        assert_eq!(ids(add(4, Seating::Voter)), Some(vec![0, 1, 2, 3, 4]));
        assert_eq!(ids(add(4, Seating::Replacing(ReplicaId(1)))), Some(vec![0, 2, 3, 4]));
        assert_eq!(ids(remove(3)), Some(vec![0, 1, 2]));
        for motion in [add(4, Seating::Observer), remove(9), limit()] {
            assert_eq!(ids(motion), None);
        }
    }

    #[test]
    fn two_raft_voters_get_a_warning() {
        let raft = genesis("raft", 3);
        assert!(warnings(&raft, &overview(3), &remove(2))[0].contains("tolerate no fault"));
        assert!(warnings(&raft, &overview(3), &add(3, Seating::Voter)).is_empty());
    }

    #[test]
    fn a_prefix_that_an_organization_loses_gets_a_warning() {
        let mut overview = overview(4);
        let prefixes = vec![b"a/x".to_vec(), b"b/".to_vec()];
        let organization = Organization { prefixes, quota: 1, owner: None };
        overview.governance.organizations.insert("acme".to_owned(), organization);
        let (name, prefixes) = ("acme".to_owned(), Some(vec![b"a/".to_vec()]));
        let motion = Motion::SetOrganization { name, prefixes, quota: None, owner: None };
        let warnings = warnings(&genesis("pbft", 4), &overview, &motion);
        assert!(matches!(&warnings[..], [one] if one.contains("b/")), "{warnings:?}");
    }

    #[test]
    fn bytes_that_are_not_evidence_prove_nothing() {
        let failure = verify_evidence(&genesis("pbft", 4), &remove(3), b"trust me").unwrap_err();
        assert_eq!(failure.code, ExitCode::Error);
    }
}
