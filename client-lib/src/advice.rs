//! Asks the replicas about an application: its deployments, the forms of its inputs, and why one is malformed.

use conclave_application::{Forms, Input};
use conclave_protocol::applications::{Advice, DeployRun, Failure, Inquiry, RequestKind};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::{Operation, Reply};
use conclave_protocol::version::ClusterVersion;
use std::time::Instant;

use crate::applications::{ApplicationError, Replied, input_of, reason_with};
use crate::client::Client;
use crate::error::ClientError;
use crate::governance::GovernError;

#[doc(hidden)]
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
            return Err(ClientError::wrong_result().into());
        };
        Ok(runs)
    }

    /// Samples of an application's inputs; `None` if the replicas have none, or do not agree on them.
    pub async fn forms(&self, application: &str) -> Option<Forms> {
        let advice = self.advice(&Inquiry::Forms(application.to_owned())).await;
        if let Advice::Forms(forms) = advice { Some(forms) } else { None }
    }

    /// Asks the replicas which field makes this input malformed for the application; `None` if they cannot tell.
    pub async fn explain(
        &self,
        kind: RequestKind,
        application: &str,
        json: &str,
    ) -> Option<String> {
        let (input, called) = (input_of(kind), Instant::now());
        let json = self.wrap_fields(json, called).await.ok()?;
        match self.admit(application, input, &json, called).await {
            Ok(()) => {}
            Err(ApplicationError::Refused(it)) if it.reply == Failure::Malformed => {
                return it.withheld().map(str::to_owned);
            }
            Err(_) => return None,
        }
        self.explain_sent(input, application, json.into_owned()).await
    }

    /// As [`Self::explain`], for an input that the replicas may see.
    async fn explain_sent(&self, input: Input, application: &str, json: String) -> Option<String> {
        let advice = self.advice(&Inquiry::Explain(application.to_owned(), input, json)).await;
        if let Advice::Explanation(words) = advice { Some(words) } else { None }
    }

    /// As [`Self::refusal_in_words`], for a refusal that this client has received, or has made itself.
    pub async fn words_of(
        &self,
        refused: &Replied<Failure>,
        kind: RequestKind,
        application: &str,
        json: &str,
    ) -> String {
        match refused.withheld() {
            Some(words) => words.to_owned(),
            None => self.refusal_in_words(&refused.reply, kind, application, json).await,
        }
    }

    /// Explains why an application refused this input, which was sent. The text names the malformed field or quotes the panic, if there is one.
    pub async fn refusal_in_words(
        &self,
        failure: &Failure,
        kind: RequestKind,
        application: &str,
        json: &str,
    ) -> String {
        let words = if *failure == Failure::Malformed {
            // The replicas have seen this input, but only with envelopes in its named fields.
            match Box::pin(self.wrap_fields(json, Instant::now())).await {
                Ok(json) => {
                    Box::pin(self.explain_sent(input_of(kind), application, json.into_owned()))
                        .await
                }
                Err(_) => None,
            }
        } else if *failure == Failure::Panicked {
            // The ledger does not record the message. The rows may have changed since, so the panic may not recur.
            let again = Box::pin(self.dry_run(application, input_of(kind), json)).await;
            again.ok().filter(|it| it.reply == Err(Failure::Panicked)).map(|it| it.remark)
        } else {
            None
        };
        // No sample has declared this field, and its caller should know what has become of the value.
        let is_published = words.as_ref().is_some_and(|it| it.contains("expected struct Envelope"));
        reason_with(failure, words.as_deref())
            + if is_published { "; the replicas have seen this plain value" } else { "" }
    }

    /// The advice of a quorum, or else of f+1 replicas, since their programs may differ.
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
