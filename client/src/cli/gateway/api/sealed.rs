//! The routes that wrap and open sealed inputs.

use bytes::Bytes;
use conclave_client_lib::client::Client;

use super::parameters::Parameters;
use super::problem::Problem;
use super::{Api, json_in};
use crate::cli::common::sealed_for::SealedFor;

impl Api {
    /// The client for a request. Its parameter `sealed_for` can only narrow the gateway's readers.
    pub(super) fn with_readers_of(&self, query: &mut Parameters<'_>) -> Result<Client, Problem> {
        Ok(SealedFor { readers: query.texts("sealed_for")? }.apply(self.client.clone()))
    }

    pub(super) async fn open(&self, body: Bytes, discloses: bool) -> Result<String, Problem> {
        let (client, json) = (&self.client, &json_in(&body)?);
        Ok(if discloses {
            client.disclose_json(json).await?
        } else {
            client.open_json(json).await?
        })
    }
}

pub(super) async fn wrap(
    client: Client,
    prefix: String,
    about: String,
    body: Bytes,
) -> Result<String, Problem> {
    let wrapped = client.wrap(&prefix, &about, &json_in(&body)?).await?;
    Ok(serde_json::to_string(&wrapped).expect("plain fields"))
}
