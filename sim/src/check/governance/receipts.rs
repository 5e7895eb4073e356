//! The organization and the application that a receipt names are those of its request, at its place in its block.

use super::require;
use conclave_protocol::applications::{self, DeployRun, RequestKind};
use conclave_protocol::governance::{Motion, Reply};
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::{AnyReceipt, RequestFacts};
use conclave_protocol::types::RequestPosition;
use conclave_protocol::version::ClusterVersion;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Records the sender's organization and the deployment in force for each executed request.
#[derive(Default)]
pub(super) struct Past {
    requests: BTreeMap<RequestPosition, Circumstances>,
    /// The deployment in force for each application.
    in_force: BTreeMap<String, Rc<DeployRun>>,
    /// Whether the ledger records deployments.
    records: bool,
}

/// The circumstances of a request that was executed, and not denied.
struct Circumstances {
    /// The organization of its sender, if that was a client.
    organization: Option<String>,
    /// The deployment that it called, if the ledger had recorded one.
    application: Option<Rc<DeployRun>>,
}

impl Past {
    pub(super) fn note(
        &mut self,
        position: RequestPosition,
        (request, result): (&SignedRequest, &[u8]),
        organization: Option<String>,
    ) {
        if matches!(Reply::decode(result), Some(Reply::Denied(_))) {
            return;
        }
        let call = request.operations().and_then(applications::Request::decode);
        let name = call.as_ref().and_then(|it| match it.kind {
            RequestKind::Call => it.application.split('#').next(),
            RequestKind::Query => Some(it.application),
        });
        let application = name.and_then(|it| self.in_force.get(it)).filter(|_| self.records);
        self.requests
            .insert(position, Circumstances { organization, application: application.cloned() });
    }

    /// Takes in a motion whose deployment has succeeded.
    pub(super) fn deploy(
        &mut self,
        motion: &Motion,
        position: RequestPosition,
        approved_by: Vec<String>,
    ) {
        let Some((deploy, digest)) = motion.deployment() else { return };
        let run = DeployRun {
            version: deploy.version,
            digest,
            position,
            succeeded: true,
            is_module: motion.module().is_some(),
            approved_by,
            reason: String::new(),
        };
        self.in_force.insert(deploy.application.clone(), Rc::new(run));
    }

    /// The record begins with version 3, and knows only the versions of what was deployed before.
    pub(super) fn switch(&mut self, version: ClusterVersion, position: RequestPosition) {
        if version >= ClusterVersion::THIRD && !std::mem::replace(&mut self.records, true) {
            for run in self.in_force.values_mut().map(Rc::make_mut) {
                (run.digest, run.position, run.approved_by) = (None, position, Vec::new());
            }
        }
    }

    /// `only` is the one organization of which the sender ever was a client.
    pub(super) fn judge(
        &self,
        receipt: &AnyReceipt,
        facts: &RequestFacts,
        only: Option<&String>,
    ) -> Result<(), String> {
        let (receipt, has_rows) = match receipt {
            AnyReceipt::Attested(it) => (it, false),
            // Only a chain is sure to come with the rows of its own request.
            AnyReceipt::Certified(it) => (&it.receipt, it.receipt.attestations.is_empty()),
            AnyReceipt::Value(_) | AnyReceipt::Token(_) => return Ok(()),
        };
        let position = RequestPosition { height: receipt.header.height, index: receipt.path.index };
        let (organization, application) = (facts.organization.as_ref(), facts.application.as_ref());
        require(
            organization.is_none() || organization == only,
            "a receipt names an organization of which its key never was a client",
        )?;
        let Some(truth) = self.requests.get(&position) else {
            let has_run = matches!(facts.receipt.outcome, Outcome::Executed(_));
            return require(application.is_none() || has_run, "a refused request has a version");
        };
        let is_complete = has_rows && truth.application.is_some();
        if (organization.is_some() || is_complete) && organization != truth.organization.as_ref() {
            let truth = &truth.organization;
            return Err(format!(
                "the receipt of {position:?} names {organization:?} for {truth:?}"
            ));
        }
        if (application.is_some() || is_complete) && application != truth.application.as_deref() {
            let truth = &truth.application;
            return Err(format!("the receipt of {position:?} names {application:?} for {truth:?}"));
        }
        Ok(())
    }
}
