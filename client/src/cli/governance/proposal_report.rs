//! Proposals and unfinished changes in words. The fields of these structs are those of the commands' JSON.

use conclave_client_lib::text::printable;
use conclave_config::date;
use conclave_crypto::Digest;
use conclave_protocol::governance::{Closed, Closing, ConfigStep, Overview, Proposal, Seating};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::quorum::Quorums;
use conclave_protocol::types::{ClientId, ReplicaId};
use serde::Serialize;
use std::fmt;

use super::any_proposal::AnyProposal;
use super::motion_checks;

/// The digits of an id that commands print. Nobody can make another proposal that shares so many.
const SHORT_DIGITS: usize = 16;

/// An open proposal.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct OpenProposal {
    pub(in crate::cli) id: Digest,
    /// The motion, as the end of "The proposal is to …".
    pub(in crate::cli) motion: String,
    /// The voters whose owner proposed it.
    pub(in crate::cli) proposed_by: Vec<Voter>,
    pub(in crate::cli) has_evidence: bool,
    /// The number of voters once it has been carried out.
    pub(in crate::cli) next_n: usize,
    /// How many of those may fail.
    pub(in crate::cli) next_f: usize,
    /// The votes that it needs.
    pub(in crate::cli) quorum: usize,
    pub(in crate::cli) voted: Vec<Voter>,
    pub(in crate::cli) not_voted: Vec<Voter>,
    pub(in crate::cli) expires: String,
    pub(in crate::cli) warnings: Vec<String>,
}

/// A replica with a vote.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct Voter {
    pub(in crate::cli) replica: ReplicaId,
    pub(in crate::cli) organization: String,
    /// The key that casts its vote; `None` until its node has named one.
    pub(in crate::cli) owner: Option<ClientId>,
}

/// A change that needs no further vote, and has not taken effect yet.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct WaitingChange {
    /// The replica that it concerns; `None` for a limit.
    pub(in crate::cli) replica: Option<ReplicaId>,
    pub(in crate::cli) change: String,
    pub(in crate::cli) waits_for: String,
}

/// A proposal that is no longer open.
#[derive(Debug, Serialize)]
pub(in crate::cli) struct ClosedProposal {
    pub(in crate::cli) id: Digest,
    pub(in crate::cli) motion: String,
    /// `passed`, `withdrawn`, `expired`, `void` or `failed`.
    pub(in crate::cli) outcome: &'static str,
    pub(in crate::cli) at: String,
}

/// Describes an open proposal.
pub(in crate::cli) fn open(
    genesis: &Genesis,
    overview: &Overview,
    proposal: AnyProposal<'_>,
) -> OpenProposal {
    let (state, voters) = (&overview.governance, &overview.configuration.members);
    let those = |is_one: &dyn Fn(ReplicaId) -> bool| {
        let voter = |member: &Member| Voter {
            replica: member.id,
            organization: member.organization.clone(),
            owner: state.owner_of(member.id),
        };
        voters.iter().filter(|member| is_one(member.id)).map(voter).collect()
    };
    let original = if let AnyProposal::Original(it) = proposal { Some(it) } else { None };
    let next = original.and_then(|it| motion_checks::next_voters(overview, &it.motion));
    let next = genesis.faults().of(next.map_or(voters.len(), |next| next.len()));
    let quorum = proposal.votes_needed(overview, sizes(genesis, overview).quorum());
    let proposal = proposal.in_words();
    OpenProposal {
        id: proposal.id,
        proposed_by: those(&|id| state.owner_of(id) == Some(proposal.proposer)),
        has_evidence: original.is_some_and(|it| it.has_evidence && it.motion.module().is_none()),
        next_n: next.n(),
        next_f: next.f(),
        quorum,
        voted: those(&|id| state.has_voted(&proposal, id)),
        not_voted: those(&|id| !state.has_voted(&proposal, id)),
        expires: date(proposal.expires),
        warnings: original
            .map_or(Vec::new(), |it| motion_checks::warnings(genesis, overview, &it.motion)),
        motion: proposal.motion,
    }
}

/// Describes a closed proposal.
pub(in crate::cli) fn closed(closed: &Closed<impl ToString>) -> ClosedProposal {
    let outcome = match closed.closing {
        Closing::Passed => "passed",
        Closing::Withdrawn => "withdrawn",
        Closing::Expired => "expired",
        Closing::Void => "void",
        Closing::Failed => "failed",
    };
    let Proposal { id, motion, .. } = &closed.proposal;
    ClosedProposal { id: *id, motion: motion.to_string(), outcome, at: date(closed.at) }
}

/// The learners that have yet to catch up, and the changes that have yet to be ordered.
pub(in crate::cli) fn waiting(overview: &Overview) -> Vec<WaitingChange> {
    let state = &overview.governance;
    let learners = state.learners.values().filter(|it| it.seating != Seating::Observer);
    let learners = learners.filter_map(|learner| {
        let Member { id, organization, .. } = &learner.member;
        Some(WaitingChange {
            replica: Some(*id),
            change: format!("seat replica {id} of {} {}", printable(organization), learner.seating),
            waits_for: format!(
                "its node to start and fetch the ledger; the admission expires at {}",
                date(learner.expires?)
            ),
        })
    });
    let pending = state.pending.iter().map(|pending| WaitingChange {
        replica: match pending.step {
            ConfigStep::Promote(replica)
            | ConfigStep::Remove { replica, .. }
            | ConfigStep::Update { replica, .. } => Some(replica),
            ConfigStep::Limit { .. } => None,
        },
        change: pending.step.to_string(),
        waits_for: format!(
            "the leader to order it, which needs a quorum of running voters{}",
            if matches!(pending.step, ConfigStep::Update { .. }) {
                "; where replicas do not lie, a quorum of the others"
            } else {
                ""
            }
        ),
    });
    learners.chain(pending).collect()
}

/// The replicas' notices of other owners.
pub(in crate::cli) fn owner_notices(overview: &Overview) -> Vec<WaitingChange> {
    let notices = overview.governance.ownerships.iter().filter_map(|(id, ownership)| {
        let notice = ownership.waiting.as_ref()?;
        Some(WaitingChange {
            replica: Some(*id),
            change: format!("make key {} the owner of replica {id}", notice.owner),
            waits_for: format!(
                "the present owner's `conclave replica {id} --owner confirm` or `refuse`; otherwise it takes effect at {}",
                date(notice.due)
            ),
        })
    });
    notices.collect()
}

/// The sizes of the present voters' quorums.
pub(in crate::cli) fn sizes(genesis: &Genesis, overview: &Overview) -> Quorums {
    genesis.faults().of(overview.configuration.members.len())
}

/// The beginning of an id, by which commands name a proposal.
pub(in crate::cli) fn short(id: &Digest) -> String {
    id.to_string().chars().take(SHORT_DIGITS).collect()
}

impl fmt::Display for OpenProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |voters: &[Voter]| match voters {
            [] => "nobody".to_owned(),
            _ => voters.iter().map(ToString::to_string).collect::<Vec<_>>().join(", "),
        };
        writeln!(f, "proposal {}: {}", short(&self.id), self.motion)?;
        writeln!(f, "  proposed by  {}", list(&self.proposed_by))?;
        if self.has_evidence {
            writeln!(f, "  evidence     attached; `approve` verifies it before it votes")?;
        }
        writeln!(
            f,
            "  afterwards   n = {} voters, of which f = {} may fail",
            self.next_n, self.next_f
        )?;
        let (votes, quorum) = (self.voted.len(), self.quorum);
        writeln!(f, "  votes        {votes} of {quorum} required: {}", list(&self.voted))?;
        writeln!(f, "  not voted    {}", list(&self.not_voted))?;
        if votes >= quorum {
            writeln!(
                f,
                "  waits for    any owner to approve it, even again, since the voters have changed"
            )?;
        }
        writeln!(f, "  expires      {}", self.expires)?;
        self.warnings.iter().try_for_each(|warning| writeln!(f, "  warning      {warning}"))
    }
}

impl fmt::Display for Voter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let unowned = if self.owner.is_none() { ", which has not named its owner yet" } else { "" };
        write!(f, "{} (replica {}{unowned})", printable(&self.organization), self.replica)
    }
}

impl fmt::Display for WaitingChange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "unfinished: {}\n  waits for    {}", self.change, self.waits_for)
    }
}

impl fmt::Display for ClosedProposal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{} {} at {}: {}", self.outcome, short(&self.id), self.at, self.motion)
    }
}

#[cfg(test)]
mod tests {
    use super::super::fixture::{genesis, member, overview, owner, proposal, remove};
    use super::*;
    use conclave_protocol::governance::{Admitted, PendingChange};
    use conclave_protocol::types::Timestamp;

    #[test]
    fn a_proposal_shows_the_next_sizes_and_counts_only_the_votes_of_present_owners() {
        let (mut overview, mut proposal) = (overview(7), proposal(1, remove(6)));
        proposal.approvals.extend([owner(2), owner(5)]);
        overview.governance.ownerships.remove(&ReplicaId(5));
        let expected = "\
proposal abab01ababababab: remove replica 6
  proposed by  org0 (replica 0)
  afterwards   n = 6 voters, of which f = 1 may fail
  votes        2 of 5 required: org0 (replica 0), org2 (replica 2)
  not voted    org1 (replica 1), org3 (replica 3), org4 (replica 4), org5 (replica 5, which has not named its owner yet), org6 (replica 6)
  expires      2024-02-29T12:00:00.125Z
";
        assert_eq!(
            open(&genesis("pbft", 7), &overview, AnyProposal::Original(&proposal)).to_string(),
            expected
        );
    }

    #[test]
    fn a_learner_waits_for_its_node_and_then_for_the_leader_and_an_observer_for_nothing() {
        let mut overview = overview(4);
        let state = &mut overview.governance;
        let late = Some(Timestamp(5));
        for (id, seating, expires) in
            [(4, Seating::Voter, late), (5, Seating::Voter, None), (6, Seating::Observer, None)]
        {
            let admitted = Admitted { member: member(id), seating, concentrates: false, expires };
            state.learners.insert(admitted.member.id, admitted);
        }
        state.pending.push(PendingChange { number: 1, step: ConfigStep::Promote(ReplicaId(5)) });
        let [first, second] = &waiting(&overview)[..] else { panic!("two changes wait") };
        assert!(first.replica == Some(ReplicaId(4)) && first.waits_for.starts_with("its node"));
        assert!(second.replica == Some(ReplicaId(5)) && second.waits_for.starts_with("the leader"));
    }
}
