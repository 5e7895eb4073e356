//! Finds out whether a home is protected against a collusion of the other replicas.

use super::findings::{Finding, Severity, names};
use conclave_client_lib::Client;
use conclave_client_lib::internal::{ReplicaStatus, former_own_replicas, why_no_own_replica_votes};
use serde_json::{Value, json};

/// The protection of one home.
pub(super) struct Protection<'a> {
    /// The voters whose word it demands. For a node's home, that replica.
    own: Vec<&'a ReplicaStatus>,
    is_node: bool,
    /// Whether its requests can succeed as far as those voters are concerned.
    pub(super) can_be_served: bool,
    /// All that is wrong with it.
    pub(super) findings: Vec<Finding>,
}

impl<'a> Protection<'a> {
    /// Compares the home of a client with the replicas' status. The client of a node's home has the replica's key.
    pub(super) fn of(client: &Client, rows: &'a [ReplicaStatus]) -> Self {
        let (chain, genesis) = (client.epochs(), client.genesis());
        if let Some(row) = rows.iter().find(|row| row.member.key == client.key()) {
            return Self {
                own: vec![row],
                is_node: true,
                can_be_served: true,
                findings: Vec::new(),
            };
        }
        let own =
            Vec::from_iter(rows.iter().filter(|row| chain.members().own().contains(row.member.id)));
        let finding = |condition, problem, advice: &str| Finding {
            severity: Severity::Impaired,
            condition,
            problem,
            advice: advice.to_owned(),
        };
        let mut findings = Vec::new();
        if let Some(why) = why_no_own_replica_votes(&chain, genesis) {
            findings.push(finding(
                "own-replica-no-voter",
                format!("This home gets no results: {why}."),
                "",
            ));
        } else if !own.is_empty() && own.iter().all(|row| row.status.is_err()) {
            let problem = format!(
                "This home gets no results while its own replica {} is away.",
                names(own.iter().copied())
            );
            findings.push(finding("own-replica-unreachable", problem, ""));
        }
        let can_be_served = findings.is_empty();
        for former in former_own_replicas(&chain, genesis).into_iter().filter(|_| !own.is_empty()) {
            let problem = format!(
                "This home still lists the former key {} of replica {}.",
                former.key, former.id
            );
            findings.push(finding(
                "own-replica-former-key",
                problem,
                "Remove it from own-replicas, since a quorum could bring it back.",
            ));
        }
        for row in own.iter().filter(|row| row.status.is_ok() && !is_independent(row)) {
            let problem = format!(
                "This home relies on {}, which is not independent, and so would adopt a false state.",
                names([*row])
            );
            findings.push(finding(
                "own-replica-not-independent",
                problem,
                "Run `conclave-node independent` on its machine, and restart it. A container also needs CONCLAVE_NODE_INDEPENDENT=true.",
            ));
        }
        Self { own, is_node: false, can_be_served, findings }
    }

    fn holds(&self) -> bool {
        self.findings.is_empty() && self.own.iter().any(|row| is_independent(row))
    }

    /// The report's last line, unless the findings say it all.
    pub(super) fn sentence(&self) -> Option<String> {
        let own = names(self.own.iter().copied());
        let is_known = self.own.iter().all(|row| row.status.is_ok());
        match (self.is_node, self.holds()) {
            (true, true) => Some(format!("This replica, {own}, is independent: no collusion of the others can change its ledger.")),
            (true, false) => is_known.then(|| format!("This replica, {own}, trusts a quorum; `conclave-node independent` protects it against collusion.")),
            (false, true) => Some(format!("This home is protected against collusion: it accepts only what {own} confirms.")),
            (false, false) => self.findings.is_empty().then(|| "This home is not protected against collusion; see `conclave-node independent`.".to_owned()),
        }
    }

    pub(super) fn to_json(&self) -> Value {
        let ids = Vec::from_iter(self.own.iter().map(|row| row.member.id.0));
        json!({"protected": self.holds(), "own_replicas": ids})
    }
}

fn is_independent(row: &ReplicaStatus) -> bool {
    row.details.as_ref().is_some_and(|details| details.independent)
}
