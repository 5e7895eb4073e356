//! The routes of the form that calls and queries an application.

use axum::Json;
use axum::extract::State;
use conclave_application::Input;
use conclave_client_lib::ClientError;
use conclave_client_lib::applications::{ApplicationError, Replied};
use conclave_client_lib::client::Client;
use conclave_client_lib::secret_fields::{Declaration, Wrap, has_field};
use conclave_client_lib::text::printable;
use conclave_config::program::terminal::for_terminal;
use conclave_consensus::execution::applications::Kind;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::time::Instant;

use super::site::{Reply, Site};
use crate::cli::common::json_input::check_json;
use crate::cli::common::sealed_values::with_inputs_opened;

#[derive(Deserialize)]
pub(super) struct Named {
    name: String,
}

#[derive(Deserialize)]
pub(super) struct Invocation {
    name: String,
    is_call: bool,
    /// JSON as it was typed. It stays text both ways, because a browser rounds numbers of more than 53 bits.
    input: String,
    wrap: Option<Wrapping>,
}

/// The secret fields that the form has marked, and the user's choices for them.
#[derive(Deserialize)]
struct Wrapping {
    fields: Vec<String>,
    about: String,
    seal: Audience,
}

/// A seal with which this client's organization can wrap.
#[derive(Serialize, Deserialize)]
struct Audience {
    prefix: String,
    /// The other organizations that can read its envelopes.
    readers: BTreeSet<String>,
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

/// Runs a call or a query. A refusal is a result, and has a receipt like a reply.
pub(super) async fn invoke(State(site): State<Site>, Json(asked): Json<Invocation>) -> Reply {
    let (name, input) = (&asked.name, asked.input.trim());
    check_json("input", input).map_err(|failure| failure.message)?;
    let mut client =
        Client::clone(&site.client).with_remedy(|_| "choose who may read it".to_owned());
    if let Some(Wrapping { mut fields, about, seal }) = asked.wrap {
        fields.retain(|it| has_field(input, it));
        if !fields.is_empty() {
            client = client.with_wrap(Wrap::new(fields, about, seal.readers).under(seal.prefix));
        }
    }
    let (kind, result) = if asked.is_call {
        (Kind::Call, client.call_json(name, input).await)
    } else {
        (Kind::Query, client.query_json(name, input).await)
    };
    Ok(Json(match result {
        Ok(replied) => {
            let reply = with_inputs_opened(&client, replied.reply.clone().into()).await;
            result_json(&replied, false, &String::from_utf8_lossy(&reply))
        }
        Err(ApplicationError::Refused(refused)) => {
            result_json(&refused, true, &client.words_of(&refused, kind, name, input).await)
        }
        Err(error) if error.is_unknown() => {
            json!({ "error": error.to_string(), "is_unknown": true })
        }
        Err(error) => return Err(error.into()),
    }))
}

fn result_json<T>(result: &Replied<T>, is_refused: bool, text: &str) -> Value {
    json!({
        "is_refused": is_refused,
        "is_withheld": result.withheld().is_some(),
        "text": if is_refused { printable(text) } else { for_terminal(text.as_bytes()) },
        "height": result.height.0,
        "is_ordered": result.position().is_some(),
        "receipt": result.receipt().and_then(|receipt| String::from_utf8(receipt).ok()),
    })
}
