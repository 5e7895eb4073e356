//! Asks the replicas about an application: its deployments, the forms of its inputs, and why one is malformed.

use conclave_application::Forms;
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::common::version::ClusterVersion;
use conclave_consensus::execution::applications::{Advice, Failure, Inquiry, Kind};
use conclave_consensus::execution::governance::{DeployRun, Operation, Reply};
use std::time::Instant;

use crate::applications::{input_of, reason_with};
use crate::client::Client;
use crate::error::ClientError;
use crate::governing::GovernError;

impl Client {
    /// Reads the deployments of an application, oldest first. They are recorded from cluster version 3 on.
    ///
    /// # Errors
    /// As [`Self::govern`].
    pub async fn deploy_runs(&self, application: &str) -> Result<Vec<DeployRun>, GovernError> {
        if self.cluster_version() < ClusterVersion::THIRD
            && !self.overview().await?.configuration.has(ClusterVersion::THIRD)
        {
            return Ok(Vec::new());
        }
        let listed = self.inquire(&Operation::ListDeployRuns(application.to_owned())).await?;
        let Reply::DeployRuns(runs) = listed.reply else {
            return Err(ClientError::unreadable("a result that does not match the request").into());
        };
        Ok(runs)
    }

    /// Samples of an application's inputs; `None` if the replicas have none, or do not agree on them.
    pub async fn forms(&self, application: &str) -> Option<Forms> {
        let advice = self.advice(&Inquiry::Forms(application.to_owned())).await;
        if let Advice::Forms(forms) = advice { Some(forms) } else { None }
    }

    /// Asks the replicas which field makes this input malformed for the application; `None` if they cannot tell.
    pub async fn explain(&self, kind: Kind, application: &str, json: &str) -> Option<String> {
        let input = input_of(kind);
        self.check_input_of(input, json).await.ok()?;
        let advice =
            self.advice(&Inquiry::Explain(application.to_owned(), input, json.to_owned())).await;
        if let Advice::Explanation(words) = advice { Some(words) } else { None }
    }

    /// Explains why an application refused this input. The text names the malformed field or quotes the panic, if there is one.
    #[doc(hidden)]
    pub async fn refusal_in_words(
        &self,
        failure: &Failure,
        kind: Kind,
        application: &str,
        json: &str,
    ) -> String {
        let words = if *failure == Failure::Malformed {
            Box::pin(self.explain(kind, application, json)).await
        } else if *failure == Failure::Panicked {
            // The ledger does not record the message. The rows may have changed since, so the panic may not recur.
            let again = Box::pin(self.dry_run(application, input_of(kind), json)).await;
            again.ok().filter(|it| it.reply == Err(Failure::Panicked)).map(|it| it.remark)
        } else {
            None
        };
        reason_with(failure, words.as_deref())
    }

    /// The advice of a quorum, or else of f+1 replicas, since their programs may differ.
    #[doc(hidden)]
    pub async fn advice(&self, inquiry: &Inquiry) -> Advice {
        for consistency in [Consistency::Linearizable, Consistency::Stale] {
            if let Ok(Some(state)) =
                self.read_unordered(inquiry.encode(), consistency, Instant::now()).await
            {
                return Advice::decode(&state.answer);
            }
        }
        Advice::None
    }
}
