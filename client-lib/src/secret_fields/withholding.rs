//! Decides whether an input may be sent to an application. Calls, queries, dry runs and explanations all ask here.

use conclave_application::Input;
use conclave_protocol::applications::{Advice, Failure, Inquiry};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::sealing::Withheld;
use conclave_protocol::sealing::inputs::envelopes_in;
use std::time::Instant;

use super::sample_reads::{ApplicationList, ApplicationSamples};
use crate::applications::ApplicationError;
use crate::client::Client;
use crate::error::ClientError;
use crate::screening::trial::{self, Parser, TrialFault};
use crate::screening::{
    Demand, Exposed, InputPolicy, Inspection, PassedInput, Samples, check_unopened, wrap_name,
};
use crate::text::printable_start;

/// The most characters of the parser's words in an error.
const EXPLANATION_CHARACTERS_MAX: usize = 300;

const NOT_JSON: &str = "the input is not JSON, and may hold a secret";

/// The way to send an input that the client cannot vouch for.
pub const LAST_RESORT: &str =
    "--public-input (in a URL, public_input=true) would publish it as it is";

/// An application's parser on the replicas.
struct RemoteParser<'a> {
    listed: &'a ApplicationList<'a>,
    application: &'a str,
    input: Input,
}

#[doc(hidden)]
impl Client {
    /// The same client, which sends inputs as they are, **even with plain values in secret fields**. That gets a receipt for the
    /// refusal of an input that the client would otherwise withhold.
    #[must_use]
    pub fn with_public_input(mut self) -> Self {
        self.policy.is_public = true;
        self
    }

    /// The same client, which demands envelopes of these inputs.
    #[must_use]
    pub fn demanding(mut self, demand: Demand) -> Self {
        self.policy.demand = demand;
        self
    }

    /// The same client, with other words for how to wrap a field.
    #[must_use]
    pub fn with_remedy(mut self, remedy: fn(&str) -> String) -> Self {
        self.policy.remedy = remedy;
        self
    }

    /// Fails unless this input, which is already wrapped, may be sent.
    pub(crate) async fn admit(
        &self,
        application: &str,
        input: Input,
        json: &str,
        called: Instant,
    ) -> Result<(), ApplicationError> {
        check_unopened(json)?;
        self.check_size(json.as_bytes()).await.map_err(ClientError::Refused)?;
        let has_readers = self.sealed_for().is_some()
            && (input == Input::Call || self.policy.demand == Demand::All);
        let is_unwrapped = has_readers && envelopes_in(json.as_bytes()).is_empty();
        // Wrapping has checked its envelopes. If their seal was renewed since, the caller could not help it.
        if has_readers && !is_unwrapped && !self.wraps() {
            self.check_input(json).await?;
        } else if input == Input::Call && !self.wraps() && json.contains("\"sealed\"") {
            Box::pin(self.check_envelopes(json, called)).await?;
        }
        // A caller who wraps has named its secret fields, and they may all be null.
        let lacks_envelope = is_unwrapped && self.policy.wrap.is_none();
        if self.policy.is_public || input == Input::Setup {
            return if lacks_envelope {
                Err(ClientError::from(Withheld::Unwrapped).into())
            } else {
                Ok(())
            };
        }
        if input == Input::Call {
            self.expect_write();
        }
        let announced = self.announced_in_force(called).await;
        let version = announced.as_ref().and_then(|it| it.versions.get(application).copied());
        let digest = announced.and_then(|it| it.digests.get(application).copied());
        let samples = self.sample_memory().get(application);
        if samples.is_some_and(|it| {
            (Some(it.file.version), it.file.digest) == (version, digest)
                && (!lacks_envelope || self.policy.trusts(&it))
                && self.lets_pass(&it, input, json)
        }) {
            return Ok(());
        }
        Box::pin(async {
            let consistency =
                if input == Input::Call { Consistency::Linearizable } else { self.consistency() };
            let mut listed = ApplicationList::read(self, consistency, called).await?;
            // A lagging replica must not hide an application, or an upgrade that is announced.
            let may_lag = listed.version_of(application).is_none_or(|it| Some(it) < version);
            if may_lag && consistency == Consistency::Stale && !self.observes() {
                listed = ApplicationList::read(self, Consistency::Linearizable, called).await?;
            }
            let parser = RemoteParser { listed: &listed, application, input };
            if lacks_envelope {
                return Ok(self.require_public(&parser, json).await?);
            }
            match listed.find(application).await? {
                ApplicationSamples::Running(samples) => {
                    match self.objection(&samples, &parser, json).await? {
                        Some(why) => {
                            Err(ApplicationError::withheld(Failure::Malformed, why.to_string()))
                        }
                        None => Ok(()),
                    }
                }
                ApplicationSamples::Suspended(Some(samples))
                    if self.lets_pass(&samples, input, json) =>
                {
                    Ok(())
                }
                ApplicationSamples::Suspended(_) => Err(unsent(Failure::Suspended)),
                ApplicationSamples::Unknown if listed.may_have_secrets().await? => {
                    Err(unsent(Failure::Unknown))
                }
                ApplicationSamples::Unknown => Ok(()),
            }
        })
        .await
    }

    fn lets_pass(&self, samples: &Samples, input: Input, json: &str) -> bool {
        samples.let_pass(input, json, self.has_encryption_key())
    }

    /// Decides on an input that has named readers and no envelope.
    async fn require_public(
        &self,
        parser: &RemoteParser<'_>,
        json: &str,
    ) -> Result<(), ClientError> {
        let (ApplicationSamples::Running(samples) | ApplicationSamples::Suspended(Some(samples))) =
            parser.listed.find(parser.application).await?
        else {
            return Err(Withheld::Unwrapped.into());
        };
        if self.policy.trusts(&samples) {
            return self.objection(&samples, parser, json).await?.map_or(Ok(()), Err);
        }
        Err(match Inspection::of(&samples.declaration, parser.input, json).exposed.first() {
            Some(exposed) => ClientError::withheld(self.policy.exposure(exposed)),
            None => Withheld::Unwrapped.into(),
        })
    }

    /// The reason why this input may hold a plain secret, if there is one.
    async fn objection(
        &self,
        samples: &Samples,
        parser: &RemoteParser<'_>,
        json: &str,
    ) -> Result<Option<ClientError>, ClientError> {
        if self.lets_pass(samples, parser.input, json) {
            return Ok(None);
        }
        let tried = self.policy.try_input(samples, (parser.input, json), parser).await?;
        let learn = |it| self.sample_memory().learn(parser.application, samples.file.version, it);
        Ok(tried.map(learn).err().map(ClientError::withheld))
    }
}

impl InputPolicy {
    /// Whether the samples can show that a call with named readers needs no envelope. An application without any secret field may
    /// just have failed to declare one.
    pub(super) fn trusts(&self, samples: &Samples) -> bool {
        self.demand == Demand::UndeclaredCalls && samples.declaration.has_secrets()
    }

    /// Inspects an input, and has the parser try a copy of it. Says why it may hold a plain secret, unless it passes.
    pub(super) async fn try_input(
        &self,
        samples: &Samples,
        (input, json): (Input, &str),
        parser: &impl Parser,
    ) -> Result<Result<PassedInput, String>, ClientError> {
        let inspection = Inspection::of(&samples.declaration, input, json);
        Ok(match inspection.exposed.first() {
            Some(exposed) => Err(self.exposure(exposed)),
            None if !inspection.is_json() => Err(NOT_JSON.to_owned()),
            None => trial::run(samples, (input, json), parser)
                .await?
                .map_err(|fault| self.words_of_fault(&fault, inspection.nearest_secret, json)),
        })
    }

    fn exposure(&self, Exposed { path, secret, value }: &Exposed<'_, '_>) -> String {
        let remedy = (self.remedy)(wrap_name(secret.unwrap_or(path)));
        if value.get().starts_with('{') && value.get().contains("\"sealed\"") {
            format!(
                "{path} is secret and holds no real envelope; write the plain value there, and {remedy}"
            )
        } else {
            format!("{path} is secret and has no envelope; {remedy}")
        }
    }

    fn words_of_fault(&self, fault: &TrialFault, secret: Option<&str>, json: &str) -> String {
        let cause = match fault {
            _ if json.trim_start().starts_with("\"{") => {
                return "the input is JSON inside a string, and may hold a secret; encode it only once".to_owned();
            }
            TrialFault::Untried => {
                return format!(
                    "the replicas could not check that the application reads all of the input; {LAST_RESORT}"
                );
            }
            TrialFault::Ignored(path) => format!("the application would ignore {path}"),
            TrialFault::Malformed(words) => {
                // The line and column refer to the copy, and would mislead.
                let words = words.rsplit_once(" at line ").map_or(&words[..], |(words, _)| words);
                let words = printable_start(words, EXPLANATION_CHARACTERS_MAX);
                format!(
                    "the application cannot read a copy of the input with dummy values ({words})"
                )
            }
        };
        let remedy = secret.filter(|_| self.wrap.is_none()).map(|it| (self.remedy)(wrap_name(it)));
        let remedy = remedy.map(|it| format!(", and for a secret {it}")).unwrap_or_default();
        format!("{cause}, and the input may hold a secret; correct it{remedy}; {LAST_RESORT}")
    }
}

impl Parser for RemoteParser<'_> {
    async fn objection(&self, json: String) -> Result<Option<String>, ClientError> {
        let inquiry = Inquiry::Explain(self.application.to_owned(), self.input, json);
        let advice = self.listed.advice(&inquiry).await?;
        Ok(if let Advice::Explanation(words) = advice { Some(words) } else { None })
    }
}

/// The refusal that the cluster would have given, for an input that may hold a secret.
fn unsent(failure: Failure) -> ApplicationError {
    let words = format!("{failure}, so nothing was sent");
    ApplicationError::withheld(failure, words)
}
