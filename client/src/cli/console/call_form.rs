//! The routes of the form that calls and queries an application.

use axum::Json;
use axum::extract::State;
use conclave_application::Input;
use conclave_client_lib::applications::reason;
use conclave_client_lib::internal::LAST_RESORT;
use conclave_client_lib::secret_fields::{Declaration, Wrap, has_field};
use conclave_client_lib::text::printable;
use conclave_client_lib::{ApplicationError, Client, ClientError, Replied};
use conclave_config::program::terminal::for_terminal;
use conclave_protocol::applications::{Failure, RequestKind};
use conclave_protocol::outcome::Refusal;
use serde::Deserialize;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::{Instant, SystemTime};

use super::calls::{Call, CallId, Finding};
use super::invocation::{Audience, Invocation, Wrapping};
use super::site::{Reply, Site};
use crate::cli::common::json_input::check_json;
use crate::cli::common::sealed_values::with_inputs_opened;

#[derive(Deserialize)]
pub(super) struct Named {
    name: String,
}

/// A press of the button that sends a call.
#[derive(Deserialize)]
pub(super) struct Press {
    asked: Invocation,
    /// The calls whose outcome the page has not shown yet.
    open: Vec<CallId>,
}

/// Replies with samples of an application's calls and queries, their secret fields, the signer, and the possible readers.
pub(super) async fn forms(State(site): State<Site>, Json(Named { name }): Json<Named>) -> Reply {
    let client = &site.client;
    let (forms, signer) = tokio::join!(client.forms(&name), client.organization(Instant::now()));
    let (forms, signer) = (forms.unwrap_or_default(), signer?);
    let declared = Declaration::of(&forms);
    let offer = |input, samples: &[String]| {
        let samples = Value::from_iter(samples.iter().map(|it| declared.shown(input, it).0));
        json!({ "samples": samples, "secrets": declared.fields(input) })
    };
    let seals = match signer.as_ref().filter(|_| declared.has_secrets()) {
        Some(own) => audiences(client, own).await?,
        None => Vec::new(),
    };
    Ok(Json(json!({
        "calls": offer(Input::Call, &forms.calls),
        "queries": offer(Input::Query, &forms.queries),
        "signer": signer,
        "seals": seals,
    })))
}

async fn audiences(client: &Client, own: &str) -> Result<Vec<Audience>, ClientError> {
    let mut found = Vec::new();
    for seal in &client.announced_list().await?.prefixes {
        // One seal that this home distrusts must not hide the others.
        let Ok(Some(newest)) = client.generation(seal.prefix.as_bytes()).await else { continue };
        let recipients = newest.recipients().map(|it| &it.organization);
        let mut readers = BTreeSet::from_iter(recipients.chain([&newest.organization]).cloned());
        if readers.remove(own) {
            found.push((
                seal.organization != own,
                Audience { prefix: seal.prefix.clone(), readers },
            ));
        }
    }
    found.sort_by_key(|(is_foreign, _)| *is_foreign);
    Ok(found.into_iter().map(|(_, audience)| audience).collect())
}

/// Runs a query. A refusal is a result.
pub(super) async fn query(State(site): State<Site>, Json(asked): Json<Invocation>) -> Reply {
    let (client, input) = (asked.client(&site), asked.checked_input()?);
    let result = client.query_json(&asked.name, input).await;
    Ok(Json(result_json(&client, RequestKind::Query, Some(&asked), result).await?))
}

/// Replies with the idempotency key of a call. Nothing is sent yet, so that the browser can first store the key.
pub(super) async fn prepare(
    State(site): State<Site>,
    Json(Press { asked, open }): Json<Press>,
) -> Reply {
    asked.checked_input()?;
    Ok(Json(json!({ "key": site.calls.lock().key_for(asked, &open, SystemTime::now())? })))
}

/// Makes one attempt at a prepared call, and replies with the call's state.
pub(super) async fn send(State(site): State<Site>, Json(id): Json<CallId>) -> Reply {
    // A reload drops this request, and the attempt has to outlast that.
    let attempt = tokio::spawn(async move {
        let asked = site.calls.lock().begin(&id, SystemTime::now());
        if let Some(asked) = asked {
            let client = asked.client(&site);
            let result = client.call_json_once(&asked.name, &id.key, asked.input.trim()).await;
            let finding = finding(&client, Some(&asked), result).await;
            site.calls.lock().end(&id, finding);
        }
        site.calls.lock().state(&id, None, SystemTime::now())
    });
    Ok(Json(attempt.await?))
}

/// Replies with the state of a call, and sends nothing.
pub(super) async fn look_up(State(site): State<Site>, Json(id): Json<CallId>) -> Reply {
    let mut found = None;
    if site.calls.lock().get(&id).is_none_or(Call::needs_lookup)
        && let Some(result) = site.client.look_up_call(&id.name, &id.key).await.transpose()
    {
        let asked = site.calls.lock().get(&id).map(|it| it.asked.clone());
        found = Some(finding(&site.client, asked.as_ref(), result).await);
    }
    Ok(Json(site.calls.lock().state(&id, found, SystemTime::now())))
}

/// What the result of an attempt or of a lookup says about a call.
async fn finding(
    client: &Client,
    asked: Option<&Invocation>,
    result: Result<Replied<String>, ApplicationError>,
) -> Finding {
    let failure = match &result {
        Ok(_) => None,
        Err(error) if may_have_run(error) => return Finding::Unknown(error.to_string()),
        // The ledger remembers a key only if the application has run.
        Err(ApplicationError::Refused(it))
            if it.reply.is_of_application() && it.position().is_some() =>
        {
            None
        }
        Err(error) => Some(error.to_string()),
    };
    let outcome = result_json(client, RequestKind::Call, asked, result).await;
    let outcome = outcome.unwrap_or_else(|error| json!({ "failure": error.to_string() }));
    match failure {
        Some(reason) => Finding::Failed { outcome, reason },
        None => Finding::Final(outcome),
    }
}

fn may_have_run(error: &ApplicationError) -> bool {
    if let ApplicationError::Refused(refused) = error {
        return matches!(refused.reply, Failure::Repeated(_) | Failure::KeyReused(_));
    }
    // A client that is revoked while its call is in flight gets this refusal, although an earlier copy may have run.
    error.is_unknown()
        || matches!(error, ApplicationError::Client(ClientError::Refused(Refusal::NotRegistered)))
}

/// A reply or a refusal for the page. With the input, a refusal can name the malformed field.
async fn result_json(
    client: &Client,
    kind: RequestKind,
    asked: Option<&Invocation>,
    result: Result<Replied<String>, ApplicationError>,
) -> Result<Value, ApplicationError> {
    match result {
        Ok(replied) => {
            let reply = with_inputs_opened(client, replied.reply.clone().into()).await;
            Ok(replied_json(&replied, false, &String::from_utf8_lossy(&reply)))
        }
        Err(ApplicationError::Refused(refused)) => {
            let words = match asked {
                Some(it) => client.words_of(&refused, kind, &it.name, it.input.trim()).await,
                None => reason(&refused.reply),
            };
            // The form cannot publish an input that was withheld.
            Ok(replied_json(&refused, true, words.trim_end_matches(&format!("; {LAST_RESORT}"))))
        }
        Err(error) => Err(error),
    }
}

fn replied_json<T>(result: &Replied<T>, is_refused: bool, text: &str) -> Value {
    json!({
        "is_refused": is_refused,
        "is_withheld": result.withheld().is_some(),
        "text": if is_refused { printable(text) } else { for_terminal(text.as_bytes()) },
        "height": result.height.0,
        "position": result.position(),
        "receipt": result.receipt().and_then(|receipt| String::from_utf8(receipt).ok()),
    })
}

impl Invocation {
    fn checked_input(&self) -> Result<&str, String> {
        let input = self.input.trim();
        check_json("input", input).map(|_| input).map_err(|failure| failure.message)
    }

    /// The client that wraps its secret fields.
    fn client(&self, site: &Site) -> Client {
        let client =
            Client::clone(&site.client).with_remedy(|_| "choose who may read it".to_owned());
        let Some(Wrapping { mut fields, about, seal }) = self.wrap.clone() else { return client };
        fields.retain(|it| has_field(self.input.trim(), it));
        if fields.is_empty() {
            return client;
        }
        client.with_wrap(Wrap::new(fields, about, seal.readers).under(seal.prefix))
    }
}
