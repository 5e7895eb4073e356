//! The part of `status` and `doctor` about the cluster as a whole: its version, the operators' consents, learners, open
//! proposals, pending changes and owner notices.

use conclave_client_lib::Client;
use conclave_client_lib::internal::{ReplicaStatus, version_3_height};
use conclave_config::date;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::extended::Proposals;
use conclave_protocol::governance::{Admitted, Overview, Proposal, Seating};
use conclave_protocol::quorum::Quorums;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::version::ClusterVersion;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinSet;

use super::caps;
use super::findings::{Finding, Severity, entries, names};
use crate::cli::common::{Common, STATUS_TIMEOUT};
use crate::cli::governance::any_proposal::AnyProposal;
use crate::cli::governance::ask;
use crate::cli::output::{Failure, printable};

/// The hexadecimal digits that are shown of a proposal's id.
const ID_DIGITS: usize = 12;

/// The status of the voters, and of the cluster that they make up.
pub(crate) struct Survey {
    /// A row for each present voter.
    pub(crate) rows: Vec<ReplicaStatus>,
    /// The quorums of these voters.
    pub(crate) sizes: Quorums,
    /// The version that f+1 replicas report; `None` if too few reply.
    version: Option<ClusterVersion>,
    /// `None` before the switch, and if too few replicas reply.
    overview: Option<Overview>,
    extended_proposals: Proposals,
    /// The number of applications that were deployed or have a reserved prefix.
    applications: usize,
    /// A row for each learner and observer.
    pub(crate) learners: Vec<ReplicaStatus>,
}

impl Survey {
    /// Asks the voters, and then the learners that they name. Closes the client.
    pub(crate) async fn take(client: &Client, common: &Common) -> Result<Self, Failure> {
        let patience = common.timeout().unwrap_or(STATUS_TIMEOUT);
        let survey = Self::of_voters(client, patience).await;
        client.close().await;
        let mut survey = survey?;
        let mut asking = JoinSet::new();
        for learner in survey.admitted() {
            let client = Client::connect_for_status_of(
                common.home_of_client_or_node()?,
                learner.member.clone(),
            )?;
            asking.spawn(async move {
                let rows = client.status_from_afar(patience).await;
                client.close().await;
                rows.unwrap_or_default()
            });
        }
        survey.learners = asking.join_all().await.into_iter().flatten().collect();
        survey.learners.sort_by_key(|row| row.member.id);
        Ok(survey)
    }

    async fn of_voters(client: &Client, patience: Duration) -> Result<Self, Failure> {
        let rows = client.status_from_afar(patience).await?;
        let mut survey = Self::new(client.genesis().faults().of(rows.len()), rows);
        if survey.version >= Some(ClusterVersion::GOVERNED) {
            // A stale read needs no leader, so it works when `status` is needed most.
            let reader = client.clone().with_timeout(patience).with_consistency(Consistency::Stale);
            survey.overview = reader.overview().await.ok();
            if let Some(overview) = &survey.overview {
                let listed =
                    ask::extended_proposals_as(Consistency::Stale, &reader, overview).await;
                survey.extended_proposals = listed.unwrap_or_default();
                survey.applications = reader.applications().await.map_or(0, |it| it.0.len());
            }
        }
        Ok(survey)
    }

    fn new(sizes: Quorums, rows: Vec<ReplicaStatus>) -> Self {
        let reported = |row: &ReplicaStatus| row.details.as_ref()?.cluster_version;
        let replied = rows.iter().filter(|row| row.status.is_ok());
        let mut versions: Vec<_> =
            replied.map(|row| reported(row).unwrap_or(ClusterVersion::FIRST)).collect();
        versions.sort_unstable();
        let version = versions.into_iter().nth_back(sizes.f_plus_one() - 1);
        Self {
            rows,
            sizes,
            version,
            overview: None,
            extended_proposals: Proposals::default(),
            applications: 0,
            learners: Vec::new(),
        }
    }

    /// The lines that `status` prints below its table.
    pub(crate) fn text(&self) -> String {
        let Some(version) = self.version else { return String::new() };
        let mut text = format!("\nCluster version {version}.");
        if version < ClusterVersion::NEWEST && self.consents().0.is_empty() {
            let (next, governed) = (ClusterVersion::NEWEST, ClusterVersion::GOVERNED);
            text += &if version < governed {
                format!(
                    " Changes of members need version {governed}, to which no operator has consented yet; each does that with \
                     `conclave-node consent {next}`."
                )
            } else {
                format!(" This release has version {next}, to which no operator has consented yet.")
            };
        }
        for finding in self.findings() {
            text += format!("\n{} {}", finding.problem, finding.advice).trim_end();
        }
        text + "\n"
    }

    /// The same as JSON; `null` if too few replicas reply.
    pub(crate) fn json(&self) -> Value {
        let Some(version) = self.version else { return Value::Null };
        let ids = |rows: Vec<&ReplicaStatus>| -> Vec<ReplicaId> {
            rows.iter().map(|row| row.member.id).collect()
        };
        let (consented, missing) = self.consents();
        let learners = self.admitted().map(|learner| {
            json!({
                "replica": learner.member.id,
                "organization": learner.member.organization,
                "role": if learner.seating == Seating::Observer { "observer" } else { "learner" },
                "height": self.height_of(learner),
            })
        });
        let governance = self.overview.iter().map(|overview| &overview.governance);
        let proposals = self.proposals().map(|proposal| {
            json!({
                "id": proposal.id,
                "motion": proposal.motion,
                "not_voted": ids(self.not_voted(&proposal)),
                "expires_ms": proposal.expires,
            })
        });
        let pending = governance.clone().flat_map(|it| &it.pending).map(|it| it.step.to_string());
        let notices =
            governance.flat_map(|it| &it.ownerships).filter_map(|(replica, ownership)| {
                let waiting = ownership.waiting.as_ref()?;
                Some(json!({"replica": replica, "owner": waiting.owner, "due_ms": waiting.due}))
            });
        json!({
            "version": version,
            "version_3_height": version_3_height(&self.rows, self.sizes.f_plus_one()),
            "consented": ids(consented),
            "not_consented": ids(missing),
            "learners": learners.collect::<Vec<_>>(),
            "proposals": proposals.collect::<Vec<_>>(),
            "pending": pending.collect::<Vec<_>>(),
            "owner_notices": notices.collect::<Vec<_>>(),
        })
    }

    /// The things that wait for somebody. Only an owner notice may be harmful, since a thief may have sent it.
    pub(crate) fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::from_iter(self.switch());
        let Some(overview) = &self.overview else { return findings };
        let Overview { governance, configuration, .. } = overview;
        for (replica, ownership) in &governance.ownerships {
            findings.extend(ownership.waiting.as_ref().map(|waiting| Finding {
                severity: Severity::Impaired,
                condition: "owner-notice",
                problem: format!(
                    "Replica {replica} names key {} as its next owner, from {} on.",
                    waiting.owner,
                    date(waiting.due)
                ),
                advice: format!(
                    "Its present owner runs `conclave replica {replica} --owner confirm`, or `--owner refuse` if the \
                     replica's key may be stolen."
                ),
            }));
        }
        for proposal in AnyProposal::all(overview, &self.extended_proposals) {
            let needed = proposal.votes_needed(overview, self.sizes.quorum());
            let proposal = &proposal.in_words();
            let id = &proposal.id.to_string()[..ID_DIGITS];
            let problem = format!(
                "Proposal {id} to {} has {} of {} required votes, and expires on {}; not voted: {}.",
                proposal.motion,
                governance.votes(proposal, &configuration.members),
                needed,
                date(proposal.expires),
                names(self.not_voted(proposal)),
            );
            let advice = format!(
                "An owner reads its warnings in `conclave proposals`, and votes with `conclave approve {id}`."
            );
            findings.push(notice("proposal-open", problem, advice));
        }
        for pending in &governance.pending {
            let problem = format!("A decided change waits to be ordered: {}.", pending.step);
            let advice = "`conclave proposals` says what it waits for.".to_owned();
            findings.push(notice("change-pending", problem, advice));
        }
        findings.extend(self.admitted().map(|learner| self.learner(learner)));
        findings.extend(caps::of_cluster(overview, self.applications));
        findings
    }

    /// The differences between the ledger's entries and the replicas themselves.
    pub(crate) fn differences(&self) -> Vec<Finding> {
        let rows: Vec<_> = self.rows.iter().chain(&self.learners).collect();
        entries::differences(&rows, self.overview.as_ref())
    }

    /// Reports a switch to which some operators have consented.
    fn switch(&self) -> Option<Finding> {
        let (version, next) = (self.version?, self.next_version());
        let (consented, missing) = self.consents();
        if version >= next || consented.is_empty() {
            return None;
        }
        let consented = format!("Consent to version {next}: {}", names(consented));
        Some(if missing.is_empty() {
            let problem = format!("{consented}; the switch waits to be ordered.");
            notice("switch-waits", problem, String::new())
        } else {
            let advice = if missing.iter().all(|row| row.status.is_err()) {
                "A replica announces its consent only while it runs, so start those.".to_owned()
            } else {
                format!(
                    "Their operators restart them with this release, and run `conclave-node consent {next}`."
                )
            };
            notice(
                "switch-waits",
                format!("{consented}; the switch waits for {}.", names(missing)),
                advice,
            )
        })
    }

    fn learner(&self, learner: &Admitted) -> Finding {
        let name = format!("{} ({})", printable(&learner.member.organization), learner.member.id);
        let at = self
            .height_of(learner)
            .map_or("does not reply".to_owned(), |it| format!("is at height {it}"));
        let (condition, problem) = match (learner.seating, learner.expires) {
            (Seating::Observer, _) => ("observer", format!("The observer {name} {at}.")),
            (seating, Some(expires)) => (
                "learner",
                format!(
                    "The learner {name} {at}; it votes {seating} if it is ready by {}.",
                    date(expires)
                ),
            ),
            (seating, None) => {
                ("learner", format!("The learner {name} {at}, and is ready to vote {seating}."))
            }
        };
        notice(condition, problem, String::new())
    }

    fn admitted(&self) -> impl Iterator<Item = &Admitted> {
        self.overview.iter().flat_map(|overview| overview.governance.learners.values())
    }

    fn height_of(&self, learner: &Admitted) -> Option<u64> {
        let row = self.learners.iter().find(|row| row.member.id == learner.member.id)?;
        Some(row.status.as_ref().ok()?.height.0)
    }

    /// The open proposals of both lists.
    fn proposals(&self) -> impl Iterator<Item = Proposal<String>> {
        let all =
            self.overview.iter().flat_map(|it| AnyProposal::all(it, &self.extended_proposals));
        all.map(AnyProposal::in_words)
    }

    fn not_voted(&self, proposal: &Proposal<String>) -> Vec<&ReplicaStatus> {
        let has_voted =
            |id| self.overview.as_ref().is_some_and(|it| it.governance.has_voted(proposal, id));
        self.rows.iter().filter(|row| !has_voted(row.member.id)).collect()
    }

    /// The lowest version above the one in force to which a voter has consented, or else the newest.
    fn next_version(&self) -> ClusterVersion {
        let heard = self.rows.iter().flat_map(|row| &row.details).flat_map(|it| &it.consents);
        let higher = heard.map(|it| it.version).filter(|version| Some(*version) > self.version);
        higher.fold(ClusterVersion::NEWEST, Ord::min)
    }

    /// The voters that have consented to the next version, and the others. A consent counts if its replica reports it,
    /// or f+1 others do.
    fn consents(&self) -> (Vec<&ReplicaStatus>, Vec<&ReplicaStatus>) {
        let next = self.next_version();
        self.rows.iter().partition(|row| {
            let reports = |by: &&ReplicaStatus| {
                let mut consents = by.details.iter().flat_map(|details| &details.consents);
                consents.any(|it| it.replica == row.member.id && it.version >= next)
            };
            reports(row) || self.rows.iter().filter(reports).count() >= self.sizes.f_plus_one()
        })
    }
}

fn notice(condition: &'static str, problem: String, advice: String) -> Finding {
    Finding { severity: Severity::Notice, condition, problem, advice }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::health::findings::tests::{details, healthy};
    use conclave_crypto::digest::Digest;
    use conclave_crypto::keys::SecretKey;
    use conclave_protocol::applications::Deploy;
    use conclave_protocol::configuration::Configuration;
    use conclave_protocol::governance::{
        ConfigStep, Governance, Motion, Ownership, PendingChange, WaitingOwner,
    };
    use conclave_protocol::quorum::Faults;
    use conclave_protocol::types::{Epoch, Timestamp};

    fn survey() -> Survey {
        Survey::new(Faults::Byzantine.of(4), healthy(9))
    }

    #[test]
    fn a_switch_names_the_replicas_that_it_waits_for_and_one_liar_consents_for_nobody_else() {
        let mut survey = survey();
        assert!(survey.findings().is_empty());
        assert!(survey.text().contains("no operator has consented"), "{}", survey.text());
        let consent = |id| format!(r#"{{"replica":{id},"version":2,"leaves_behind":"Anybody"}}"#);
        let heard =
            |ids: [u16; 2]| details(&format!(r#"{{"consents":[{}]}}"#, ids.map(consent).join(",")));
        (survey.rows[0].details, survey.rows[1].details) = (heard([0, 2]), heard([2, 3]));
        let text = survey.text();
        assert!(
            text.contains("acme (0), acme (2); the switch waits for acme (1), acme (3)."),
            "{text}"
        );
        assert_eq!(survey.json()["not_consented"], json!([1, 3]));
    }

    #[test]
    fn of_all_that_waits_only_an_owner_notice_needs_attention() {
        let mut survey = survey();
        let members: Vec<_> = survey.rows.iter().map(|row| row.member.clone()).collect();
        let owner = SecretKey::from_seed([5; 32]).public();
        let waiting = Some(WaitingOwner { owner, due: Timestamp(0) });
        let ownership = Ownership { owner: Some(owner), waiting, ..Ownership::default() };
        let proposal = Proposal {
            id: Digest::ZERO,
            motion: Motion::RemoveReplica { replica: ReplicaId(3), concentrates: false },
            proposer: owner,
            approvals: [owner].into(),
            has_evidence: false,
            expires: Timestamp(0),
        };
        let member =
            conclave_protocol::membership::Member { id: ReplicaId(7), ..members[0].clone() };
        let observer =
            Admitted { member, seating: Seating::Observer, concentrates: false, expires: None };
        let governance = Governance {
            ownerships: [(ReplicaId(1), ownership)].into(),
            proposals: vec![proposal],
            pending: vec![PendingChange { number: 1, step: ConfigStep::Promote(ReplicaId(4)) }],
            learners: [(ReplicaId(7), observer)].into(),
            ..Governance::default()
        };
        let version = ClusterVersion::GOVERNED;
        let configuration = Configuration {
            version,
            limits: std::sync::Arc::default(),
            members,
            members_digest: Digest::ZERO,
            shortest_timeout_ms: 1000,
        };
        survey.version = Some(version);
        survey.overview = Some(Overview { epoch: Epoch(1), configuration, governance });
        let found: Vec<_> =
            survey.findings().iter().map(|it| (it.condition, it.severity)).collect();
        let notices =
            ["proposal-open", "change-pending", "observer"].map(|it| (it, Severity::Notice));
        assert_eq!(found, [&[("owner-notice", Severity::Impaired)][..], &notices].concat());
        let text = survey.text();
        assert!(text.contains("to remove replica 3 has 1 of 3 required votes"), "{text}");
        assert!(text.contains("not voted: acme (0), acme (2), acme (3)."), "{text}");
        assert_eq!(survey.json()["learners"][0]["role"], "observer");

        let deploy = Deploy {
            application: "bank".into(),
            version: 1,
            prefix: "bank/".into(),
            setup: "{}".into(),
            without: Vec::new(),
        };
        survey.overview.as_mut().unwrap().governance.proposals[0].motion = Motion::Deploy(deploy);
        assert!(survey.text().contains("has 1 of 4 required votes"), "{}", survey.text());
    }
}
