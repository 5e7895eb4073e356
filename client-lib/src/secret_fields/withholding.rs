//! Decides whether an input may be sent to an application. Calls, queries, dry runs and explanations all ask here.

use conclave_application::Input;
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::clients::sealing::Withheld;
use conclave_consensus::clients::sealing::inputs::envelopes_in;
use conclave_consensus::execution::applications::{Advice, Failure, Inquiry};
use std::sync::Arc;
use std::time::Instant;

use super::fetching::Found;
use crate::applications::ApplicationError;
use crate::client::Client;
use crate::error::ClientError;
use crate::screening::{
    Declaration, Demand, Finding, Inspection, Ruling, Samples, check_unopened, wrap_name,
};
use crate::text::printable_start;

/// The most characters of the parser's words in an error.
const EXPLANATION_CHARACTERS_MAX: usize = 300;

const NOT_JSON: &str = "the input is not JSON, and may hold a secret";

impl Client {
    /// The same client, which sends inputs as they are, **even with plain values in secret fields**. That gets a receipt for the
    /// refusal of an input that the client would otherwise withhold.
    #[must_use]
    pub fn with_public_input(mut self) -> Self {
        self.policy.is_public = true;
        self
    }

    /// The same client, which demands envelopes of these inputs.
    #[doc(hidden)]
    #[must_use]
    pub fn demanding(mut self, demand: Demand) -> Self {
        self.policy.demand = demand;
        self
    }

    /// The same client, with other words for how to wrap a field.
    #[doc(hidden)]
    #[must_use]
    pub fn with_remedy(mut self, remedy: fn(&str) -> String) -> Self {
        self.policy.remedy = remedy;
        self
    }

    /// Fails unless this input, which is already wrapped, may be sent. Returns a warning if it only looks as if it had a plain secret.
    pub(crate) async fn admit(
        &self,
        application: &str,
        input: Input,
        json: &str,
        called: Instant,
    ) -> Result<Option<String>, ApplicationError> {
        check_unopened(json)?;
        self.check_size(json.as_bytes()).await.map_err(ClientError::Refused)?;
        let has_readers = self.sealed_for().is_some()
            && (input == Input::Call || self.policy.demand == Demand::All);
        let is_unwrapped = has_readers && envelopes_in(json.as_bytes()).is_empty();
        // Wrapping has checked its envelopes. If their seal was renewed since, the caller could not help it.
        if has_readers && !is_unwrapped && !self.wraps() {
            self.check_input(json).await?;
        }
        // A caller who wraps has named its secret fields, and they may all be null.
        let lacks_envelope = is_unwrapped && self.policy.wrap.is_none();
        if self.policy.is_public || input == Input::Setup {
            return if lacks_envelope {
                Err(ClientError::from(Withheld::Unwrapped).into())
            } else {
                Ok(None)
            };
        }
        let consistency =
            if input == Input::Call { Consistency::Linearizable } else { self.consistency() };
        let remembered = self.sample_memory().get(application);
        if let Some(samples) = remembered
            .as_ref()
            .filter(|it| self.lets_pass(it, (input, json), lacks_envelope, consistency))
        {
            if samples.is_old(consistency) {
                self.refresh_samples(application, samples, consistency);
            }
            return Ok(None);
        }
        Box::pin(async {
            if input == Input::Call {
                self.expect_write();
            }
            let found = self.samples_or(remembered, application, consistency, called).await?;
            if lacks_envelope {
                return Ok(self.require_public(&found, input, json).map(|()| None)?);
            }
            let (samples, failure) = match found {
                Found::Running(samples) => (samples, Failure::Malformed),
                Found::Suspended(Some(samples)) => (samples, Failure::Suspended),
                Found::Unknown(all)
                    if !self.may_have_secrets(&all, consistency, called).await? =>
                {
                    return Ok(None);
                }
                Found::Unknown(_) => return Err(unsent(Failure::Unknown)),
                Found::Suspended(None) => return Err(unsent(Failure::Suspended)),
            };
            if !samples.declaration.has_secrets() {
                return Ok(None);
            }
            let why = match Inspection::of(&samples.declaration, input, json).ruling(json) {
                Ruling::Send => return Ok(None),
                _ if failure == Failure::Suspended => return Err(unsent(failure)),
                Ruling::Broken => NOT_JSON.to_owned(),
                Ruling::Exposed(finding) => self.exposure(finding),
                Ruling::Ask { suspect, copy } => {
                    match self.objection(application, input, copy, consistency, called).await? {
                        Some(words) => self.suspicion(suspect, &words),
                        None => return Ok(Some(warning(suspect))),
                    }
                }
            };
            Err(ApplicationError::withheld(failure, ClientError::withheld(why).to_string()))
        })
        .await
    }

    /// Whether the client has ever seen this application's samples.
    pub(crate) fn knows_samples(&self, application: &str) -> bool {
        self.sample_memory().get(application).is_some()
    }

    /// Whether remembered samples suffice to send this input without a wait.
    fn lets_pass(
        &self,
        samples: &Samples,
        (input, json): (Input, &str),
        lacks_envelope: bool,
        consistency: Consistency,
    ) -> bool {
        let (declaration, may_lack_fields) =
            (&samples.declaration, samples.may_lack_fields(consistency));
        if lacks_envelope {
            return self.is_declared_public(declaration, json);
        }
        if !declaration.has_secrets() && !may_lack_fields {
            return true;
        }
        let inspection = Inspection::of(declaration, input, json);
        (!declaration.has_secrets() || inspection.is_clear())
            && !(may_lack_fields && inspection.has_unknown)
    }

    /// Fetches the samples. If there are remembered ones, they serve when the cluster has not replied in half of the time.
    async fn samples_or(
        &self,
        remembered: Option<Arc<Samples>>,
        application: &str,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Found, ClientError> {
        let Some(remembered) = remembered else {
            return self.fetch_samples(application, consistency, called).await;
        };
        let brief = self.clone().with_timeout(self.timeout() / 2);
        Ok(brief
            .fetch_samples(application, consistency, called)
            .await
            .unwrap_or(Found::Running(remembered)))
    }

    fn is_declared_public(&self, declaration: &Declaration, json: &str) -> bool {
        // An application without any secret field may just have failed to declare one.
        self.policy.demand == Demand::UndeclaredCalls && declaration.has_secrets() && {
            let inspection = Inspection::of(declaration, Input::Call, json);
            inspection.is_clear() && !inspection.has_unknown
        }
    }

    /// Decides on an input that has named readers and no envelope.
    fn require_public(&self, found: &Found, input: Input, json: &str) -> Result<(), ClientError> {
        let (Found::Running(samples) | Found::Suspended(Some(samples))) = found else {
            return Err(Withheld::Unwrapped.into());
        };
        if self.is_declared_public(&samples.declaration, json) {
            return Ok(());
        }
        Err(match Inspection::of(&samples.declaration, input, json).ruling(json) {
            Ruling::Broken => ClientError::withheld(NOT_JSON),
            Ruling::Exposed(finding) => ClientError::withheld(self.exposure(finding)),
            Ruling::Ask { .. } | Ruling::Send => Withheld::Unwrapped.into(),
        })
    }

    fn exposure(&self, Finding { path, secret, value }: &Finding<'_, '_>) -> String {
        let remedy = (self.policy.remedy)(wrap_name(secret.unwrap_or(path)));
        if value.get().starts_with('{') && value.get().contains("\"sealed\"") {
            format!(
                "{path} is secret and holds no real envelope; write the plain value there, and {remedy}"
            )
        } else {
            format!("{path} is secret and has no envelope; {remedy}")
        }
    }

    fn suspicion(&self, Finding { path, secret, value }: &Finding<'_, '_>, words: &str) -> String {
        if value.get().starts_with("\"{") || value.get().starts_with("\"[") {
            return format!(
                "{path} is JSON inside a string, and may hold a secret; encode it only once"
            );
        }
        // The line and column refer to the copy with the dummies, and would mislead.
        let words = words.rsplit_once(" at line ").map_or(words, |(words, _)| words);
        let words = printable_start(words, EXPLANATION_CHARACTERS_MAX);
        let remedy = (self.policy.remedy)(wrap_name(secret.unwrap_or_default()));
        format!(
            "{path} may hold a secret, and the application cannot read the input with a dummy there ({words}); correct it, and {remedy}"
        )
    }

    /// The words with which the application's parser refuses this input; `None` if it accepts it.
    async fn objection(
        &self,
        application: &str,
        input: Input,
        json: String,
        consistency: Consistency,
        called: Instant,
    ) -> Result<Option<String>, ClientError> {
        let explain = async |json| {
            let inquiry = Inquiry::Explain(application.to_owned(), input, json);
            self.check_size(&inquiry.encode()).await.map_err(ClientError::Refused)?;
            let advice = self.try_advice(&inquiry, consistency, called).await?;
            Ok::<_, ClientError>(match advice {
                Some((Advice::Explanation(words), _)) => Some(words),
                Some(_) => None,
                None => Some("the replicas disagree on it".to_owned()),
            })
        };
        // Replicas are silent both if the parser accepts and if they cannot run it. An empty input tells the two apart.
        let (words, control) = tokio::try_join!(explain(json), explain(String::new()))?;
        Ok(words.or_else(|| control.is_none().then(|| "the replicas cannot ask it".to_owned())))
    }
}

/// The refusal that the cluster would have given, for an input that may hold a secret.
fn unsent(failure: Failure) -> ApplicationError {
    let words = format!("{failure}, so nothing was sent");
    ApplicationError::withheld(failure, words)
}

fn warning(Finding { path, secret, .. }: &Finding<'_, '_>) -> String {
    let secret = printable_start(secret.unwrap_or_default(), EXPLANATION_CHARACTERS_MAX);
    format!(
        "{path} resembles the secret field {secret}, but the application accepts a plain value there, so every organization can read it"
    )
}
