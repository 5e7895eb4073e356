//! The routes that wrap and open sealed inputs.

use bytes::Bytes;

use super::problem::Problem;
use super::{Api, json_in};

impl Api {
    pub(super) async fn wrap(
        &self,
        prefix: String,
        about: String,
        body: Bytes,
    ) -> Result<String, Problem> {
        let wrapped = self.client.wrap(&prefix, &about, json_in(&body)?).await?;
        Ok(serde_json::to_string(&wrapped).expect("plain fields"))
    }

    pub(super) async fn open(&self, body: Bytes, discloses: bool) -> Result<String, Problem> {
        let (client, json) = (&self.client, json_in(&body)?);
        Ok(if discloses {
            client.disclose_json(json).await?
        } else {
            client.open_json(json).await?
        })
    }
}
