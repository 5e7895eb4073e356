//! The parameters and routes that wrap and open sealed inputs.

use bytes::Bytes;
use conclave_client_lib::Client;
use conclave_client_lib::secret_fields::Demand;
use conclave_http::offload;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

use super::parameters::Parameters;
use super::problem::{Problem, ProblemKind};
use super::{Api, json_in};
use crate::cli::common::sealed_for::SealedFor;
use crate::cli::common::secret_fields::SecretFields;
use crate::cli::governance::sealed::wrap_as_json;

impl Api {
    /// The client for a request. Its parameter `sealed_for` can only narrow the gateway's readers.
    pub(super) fn with_readers_of(&self, query: &mut Parameters<'_>) -> Result<Client, Problem> {
        Ok(SealedFor { readers: query.texts("sealed_for")? }.apply(self.client.clone()))
    }

    /// The client for a call or a query, with the parameters for its secret fields.
    pub(super) fn with_secrets_of(&self, query: &mut Parameters<'_>) -> Result<Client, Problem> {
        let (wrap, readers) = (query.texts("wrap")?, query.texts("sealed_for")?);
        let (about, under) = (query.optional_text("about")?, query.optional_text("under")?);
        let public_input = query.flag("public_input")?;
        let mistake = if wrap.is_empty() && (about.is_some() || under.is_some()) {
            Some("about and under need the parameter wrap")
        } else if !wrap.is_empty() && (about.is_none() || readers.is_empty()) {
            // The gateway's readers may be rivals, so the first of them is no default.
            Some("wrap needs the parameters about and sealed_for")
        } else {
            (public_input && !readers.is_empty())
                .then_some("public_input excludes wrap and sealed_for")
        };
        if let Some(mistake) = mistake {
            return Err(ProblemKind::Malformed.because(mistake));
        }
        // The gateway's readers are for all its calls. Those of a request say that this call has a secret.
        let demand = if readers.is_empty() { Demand::UndeclaredCalls } else { Demand::All };
        let client = self.client.clone().demanding(demand).with_remedy(remedy);
        Ok(SecretFields { wrap, about, under, sealed_for: SealedFor { readers }, public_input }
            .apply(client))
    }
}

pub(super) async fn open(client: Client, body: Bytes, discloses: bool) -> Result<String, Problem> {
    offload(body.len(), async move {
        let json = &json_in(&body)?;
        Ok(if discloses {
            client.disclose_json(json).await?
        } else {
            client.open_json(json).await?
        })
    })
    .await
}

pub(super) async fn wrap(
    client: Client,
    prefix: String,
    about: String,
    body: Bytes,
) -> Result<String, Problem> {
    offload(body.len(), async move {
        Ok(wrap_as_json(&client, &prefix, &about, &json_in(&body)?).await?)
    })
    .await
}

fn remedy(field: &str) -> String {
    const ESCAPED: &AsciiSet =
        &NON_ALPHANUMERIC.remove(b'.').remove(b'*').remove(b'_').remove(b'-');
    format!(
        "add wrap={}&about=SUBJECT&sealed_for=ORGANIZATION to the URL",
        utf8_percent_encode(field, ESCAPED)
    )
}
