//! The routes that list, call and query applications.

use axum::http::StatusCode;
use axum::http::request::Parts;
use bytes::Bytes;
use conclave_application::host::is_valid_name;
use conclave_client_lib::applications::reason;
use conclave_client_lib::internal::{check_idempotency_key, input_of};
use conclave_client_lib::text::shown;
use conclave_client_lib::{ApplicationError, Client, ClientError, GovernError, Replied};
use conclave_etcd::{OwnResponse, Route, WriteOutcome, position_text};
use conclave_http::offload;
use conclave_protocol::applications::{Failure, RequestKind};
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

use super::ledger::{Attached, ReceiptParameter};
use super::parameters::Parameters;
use super::problem::{Problem, ProblemKind};
use super::{Api, json_in, responding};
use crate::cli::application::NO_RECORD;
use crate::cli::deployments::deployment_json;
use crate::cli::dry_run::{is_withheld, refusal_fields, to_json};

/// A call or a query, without its input.
struct Invocation {
    client: Client,
    kind: RequestKind,
    application: String,
    key: Option<String>,
    receipt: ReceiptParameter,
    /// Whether the envelopes of the reply get their plaintext.
    opens: bool,
    is_dry_run: bool,
    /// Whether it only asks for the result of an earlier call with its key.
    is_lookup: bool,
}

/// The body of a response. The reply stays text, since parsing it would round numbers of more than 64 bits.
#[derive(Default, Serialize)]
struct Body {
    #[serde(skip_serializing_if = "Option::is_none")]
    reply: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    error: Option<&'static str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    message: Option<String>,
    #[serde(flatten)]
    refusal: Map<String, Value>,
    height: u64,
    position: Option<String>,
    repeated: bool,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    withheld: bool,
    #[serde(flatten)]
    receipt: Attached,
    #[serde(skip_serializing_if = "Option::is_none")]
    open_error: Option<String>,
}

impl Api {
    pub(super) async fn applications(&self) -> Result<String, Problem> {
        match self.client.applications().await {
            Ok(all) => {
                Ok(serde_json::Value::from_iter(all.0.iter().map(deployment_json)).to_string())
            }
            Err(GovernError::Client(error)) => Err(error.into()),
            Err(error) => Err(ProblemKind::Unsupported.because(error)),
        }
    }

    pub(super) fn invocation(
        &self,
        kind: RequestKind,
        name: &str,
        query: &mut Parameters<'_>,
        head: &Parts,
    ) -> Result<Route<'_>, Problem> {
        let is_call = kind == RequestKind::Call;
        if is_call && !self.allows_calls {
            return Err(ProblemKind::Forbidden
                .because("calls are off; start the gateway with --allow-calls"));
        }
        if !is_valid_name(name) {
            return Err(unknown(name));
        }
        let (receipt, is_dry_run) = (self.wanted(query)?, query.flag("dry_run")?);
        if receipt != ReceiptParameter::None && is_dry_run {
            return Err(ProblemKind::Malformed.because("a dry run has no receipt"));
        }
        // Ignoring it would let a retry pay again.
        let is_misnamed = |name: &&str| name.contains("idempoten") && *name != "idempotency-key";
        if let Some(name) = head.headers.keys().map(|it| it.as_str()).find(is_misnamed)
            && !head.headers.contains_key("idempotency-key")
        {
            return Err(ProblemKind::Malformed
                .because(format!("the header {name} is unknown; it is called Idempotency-Key")));
        }
        let mut keys = head.headers.get_all("idempotency-key").iter();
        let key = keys.next().map(|key| String::from_utf8_lossy(key.as_bytes()).into_owned());
        if keys.next().is_some() {
            return Err(ProblemKind::Malformed.because("the header Idempotency-Key is repeated"));
        }
        let client = self.with_secrets_of(query)?;
        let invocation = Invocation {
            client,
            kind,
            application: name.to_owned(),
            key,
            receipt,
            opens: query.flag("open")?,
            is_dry_run,
            is_lookup: false,
        };
        Ok(Route {
            method: if is_call { "call" } else { "query" },
            body_bytes_max: self.client.transaction_bytes_max(),
            writes: (is_call && !is_dry_run).then(|| name.to_owned()),
            handler: Box::new(move |body| {
                let api = self.clone();
                Box::pin(offload(body.len(), async move {
                    api.invoke(&invocation, body).await.unwrap_or_else(Problem::into)
                }))
            }),
        })
    }

    /// The route that looks up a call. It needs no `--allow-calls`, since it changes nothing.
    pub(super) fn lookup(
        &self,
        name: &str,
        query: &mut Parameters<'_>,
    ) -> Result<Route<'_>, Problem> {
        let invocation = Invocation {
            client: self.client.clone(),
            kind: RequestKind::Call,
            application: name.to_owned(),
            key: Some(query.text("idempotency_key")?.trim_ascii().to_owned()),
            receipt: self.wanted(query)?,
            opens: query.flag("open")?,
            is_dry_run: false,
            is_lookup: true,
        };
        Ok(responding("lookup", move |body| async move { self.invoke(&invocation, body).await }))
    }

    async fn invoke(&self, invocation: &Invocation, body: Bytes) -> Result<OwnResponse, Problem> {
        let Invocation { client, kind, application, key, receipt, opens, is_dry_run, is_lookup } =
            invocation;
        let json = &if *is_lookup { String::new() } else { json_in(&body)? };
        let wants_receipt = *receipt != ReceiptParameter::None;
        if *is_dry_run {
            if let (RequestKind::Call, Some(key)) = (kind, key) {
                check_idempotency_key(key)?;
            }
            let mut response = Self::dry_run(client, *kind, application, json).await?;
            if *opens {
                response.json = Box::pin(client.open_json(&response.json)).await?;
            }
            return Ok(response);
        }
        let result = match (kind, key) {
            (RequestKind::Call, Some(key)) if *is_lookup => {
                check_idempotency_key(key)?;
                let found = Box::pin(client.look_up_call(application, key)).await;
                // The request is well formed, so this cluster cannot look it up.
                if let Err(ApplicationError::Client(
                    why @ (ClientError::Invalid(_) | ClientError::WentBack(_)),
                )) = found
                {
                    return Err(ProblemKind::Unsupported.because(why));
                }
                found.transpose().ok_or_else(|| ProblemKind::OutcomeUnknown.because(NO_RECORD))?
            }
            (RequestKind::Call, Some(key)) => client.call_json_once(application, key, json).await,
            (RequestKind::Call, None) => client.call_json(application, json).await,
            // Only a query that is ordered has a receipt.
            (RequestKind::Query, _) => {
                client.clone().with_quorum_reads(!wants_receipt).query_json(application, json).await
            }
        };
        let (status, mut body, position) = match result {
            Ok(replied) => {
                let (body, position) = (Body::of(&replied), replied.position());
                (
                    StatusCode::OK,
                    Body { reply: RawValue::from_string(replied.reply).ok(), ..body },
                    position,
                )
            }
            Err(ApplicationError::Refused(refused)) => {
                let mut problem = problem(&refused.reply, application, refused.withheld());
                if refused.reply.is_of_application() && !is_lookup {
                    problem.message = client.words_of(&refused, *kind, application, json).await;
                }
                if let Failure::Repeated(first) = refused.reply {
                    return Ok(OwnResponse {
                        outcome: WriteOutcome::Repeated(first),
                        ..problem.into()
                    });
                }
                if !refused.reply.is_of_application() {
                    return Err(problem);
                }
                let (status, word) = problem.cause.parts();
                (
                    status,
                    Body {
                        error: Some(word),
                        message: Some(problem.message),
                        refusal: refusal_fields(&refused.reply),
                        ..Body::of(&refused)
                    },
                    refused.position(),
                )
            }
            Err(ApplicationError::Client(error)) if *kind == RequestKind::Call => {
                return Err(Problem::of_write(error));
            }
            Err(ApplicationError::Client(error)) => return Err(error.into()),
            Err(error) => return Err(ProblemKind::Unsupported.because(error)),
        };
        body.receipt = self.attach(*receipt, position).await;
        if let Some(reply) = body.reply.as_mut().filter(|_| *opens) {
            // The call is final, so this must not look like its failure either.
            match Box::pin(client.open_json(reply.get())).await {
                Ok(opened) => *reply = RawValue::from_string(opened).expect("it was JSON before"),
                Err(error) => body.open_error = Some(error.to_string()),
            }
        }
        let outcome = match position {
            Some(first) if body.repeated => WriteOutcome::Repeated(first),
            _ if status.is_success() => WriteOutcome::Done(position),
            _ => position.map_or(WriteOutcome::Refused, WriteOutcome::RefusedAt),
        };
        Ok(OwnResponse {
            outcome,
            ..OwnResponse::new(status, serde_json::to_string(&body).expect("plain fields"))
        })
    }

    /// Responds with the status that the call would get.
    async fn dry_run(
        client: &Client,
        kind: RequestKind,
        application: &str,
        json: &str,
    ) -> Result<OwnResponse, Problem> {
        let tried = client.dry_run(application, input_of(kind), json).await?;
        let (status, word) = match &tried.reply {
            Ok(_) => (StatusCode::OK, None),
            Err(failure) if failure.is_of_application() => {
                let (status, word) = ProblemKind::Refused.parts();
                (status, Some(("error".to_owned(), word.into())))
            }
            Err(failure) => {
                return Err(problem(
                    failure,
                    application,
                    is_withheld(&tried).then_some(&tried.remark),
                ));
            }
        };
        Ok(OwnResponse::new(status, to_json(&tried, Map::from_iter(word))))
    }
}

impl Body {
    fn of<T>(replied: &Replied<T>) -> Self {
        let position = replied.position().map(position_text);
        Self {
            height: replied.height.0,
            position,
            repeated: replied.is_repeated(),
            withheld: replied.withheld().is_some(),
            ..Self::default()
        }
    }
}

/// The error for a refusal, with the client's own words if it has withheld the input.
fn problem(failure: &Failure, application: &str, withheld: Option<&str>) -> Problem {
    let cause = match failure {
        Failure::Refused(_)
        | Failure::Malformed
        | Failure::Panicked
        | Failure::OutOfFuel
        | Failure::BadModule
        | Failure::PrefixHasKeys => ProblemKind::Refused,
        Failure::Busy => ProblemKind::Busy,
        Failure::Unknown => {
            let mut problem = unknown(application);
            problem.message.extend(withheld.map(|_| ", and nothing was sent"));
            return problem;
        }
        Failure::Suspended => ProblemKind::Suspended,
        Failure::Reader => ProblemKind::Forbidden,
        Failure::Repeated(_) => {
            return ProblemKind::ResultUnavailable.because(format!(
                "{failure}, which cannot be fetched; it may have been refused there"
            ));
        }
        Failure::KeyReused(_) => ProblemKind::KeyReused,
    };
    cause.because(withheld.map_or_else(|| reason(failure), str::to_owned))
}

fn unknown(name: &str) -> Problem {
    let name = shown(name, 80);
    ProblemKind::UnknownApplication
        .because(format!("no application {name} is deployed; /conclave/v1/applications lists them"))
}
