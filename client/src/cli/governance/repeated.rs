//! Recognizes a step that was done before. The cluster would deny it with a reason that suggests starting over.

use conclave_client_lib::text::shown;
use conclave_config::ExitCode;
use conclave_protocol::governance::{Closing, Motion, Overview};

use crate::cli::output::Failure;

/// The refusal of a repeated step. It has the exit code of the cluster's denial.
pub(super) fn already_done(what: &str) -> Failure {
    Failure::new(ExitCode::Refused, format!("already done: {what}"))
}

/// Refuses a motion that has been carried out, and cannot be proposed again.
pub(super) fn refuse(overview: &Overview, motion: &Motion) -> Result<(), Failure> {
    let state = &overview.governance;
    let done = if let Some((join, _)) = motion.admission() {
        let member = overview.replicas().find(|member| member.key == join.value.key);
        let is_same = |id: &_| join.value.seat.as_ref().is_some_and(|seat| seat.id == *id);
        member
            .map(|member| member.id)
            .filter(is_same)
            .map(|id| format!("replica {id} has been admitted"))
    } else if let Motion::RemoveReplica { replica, .. } = motion {
        state.former_ids.contains(replica).then(|| format!("replica {replica} has been removed"))
    } else if let Motion::RemoveOrganization { name } = motion {
        state.former_names.contains(name).then(|| format!("{} has been removed", shown(name, 80)))
    } else {
        None
    };
    done.map_or(Ok(()), |what| Err(already_done(&what)))?;
    let newcomer = motion.first_keys().map(|keys| &keys.client.value.organization);
    newcomer.filter(|name| state.organizations.contains_key(*name)).map_or(Ok(()), |name| {
        let message = format!(
            "{} is a member already, and a complete join file is for a new organization; propose the file as its \
             server made it",
            shown(name, 80)
        );
        Err(Failure::new(ExitCode::Refused, message))
    })
}

/// Whether a motion on an organization or an owner would change nothing. The cluster accepts such a motion.
pub(super) fn is_in_force(overview: &Overview, motion: &Motion) -> bool {
    if let Motion::SetOwner { replica, owner } = motion {
        return overview.governance.owner_of(*replica) == Some(owner.value.key);
    }
    let Motion::SetOrganization { name, prefixes, quota, owner } = motion else { return false };
    overview.governance.organizations.get(name).is_some_and(|present| {
        prefixes.as_ref().is_none_or(|prefixes| *prefixes == present.prefixes)
            && quota.is_none_or(|quota| quota == present.quota)
            && owner.as_ref().is_none_or(|join| Some(join.value.key) == present.owner)
    })
}

/// The risk of a recovery of the rows of one that has passed.
pub(super) fn second_recovery(overview: &Overview, motion: &Motion) -> Option<String> {
    let mut passed = overview.governance.closed.iter().filter(|it| it.closing == Closing::Passed);
    (matches!(motion, Motion::Recover { .. }) && passed.any(|it| it.proposal.motion == *motion)).then(|| {
        "a recovery of these keys has passed already; a second one brings back those that were deleted since".to_owned()
    })
}
