//! Sealed values in the inputs of applications, and in the replies and events that pass them on.

use conclave_consensus::clients::sealing::Keyring;
use conclave_consensus::clients::sealing::inputs::{Wrapped, disclosure_of, open_all, value_of};
use conclave_crypto::envelope::Opening;
use serde::de::IgnoredAny;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;

impl Client {
    /// Encrypts JSON for the recipients of a sealed prefix, as a part of a call. The envelope commits this client's organization
    /// to the value, for the subject `about`. This function returns a different envelope each time, so reuse the first envelope
    /// when you retry an application call.
    ///
    /// # Errors
    /// If the text is not JSON or the prefix is not sealed, and as [`Self::put`] under that prefix.
    pub async fn wrap(
        &self,
        prefix: &str,
        about: &str,
        json: &str,
    ) -> Result<Wrapped, ClientError> {
        let called = Instant::now();
        serde_json::from_str::<IgnoredAny>(json).map_err(not_json)?;
        let Some(entry) = self.entry_of(self.key()).await? else {
            return Err(ClientError::Invalid(
                "only a client's key can wrap an input, and not an owner's".to_owned(),
            ));
        };
        self.confirm_list(called).await?;
        let opening = Opening::new(rand::random(), json.into());
        let wrap = |keyring: &Keyring| keyring.wrap(prefix, (&entry.organization, about), &opening);
        self.with_secrets(&[prefix.as_bytes()], called, wrap).await
    }

    /// Returns the JSON on one line, with the plaintext in a new field `$opened` of each envelope that this client can decrypt
    /// and that matches its commitment. Any such field that the JSON had is removed.
    ///
    /// # Errors
    /// If the text is not JSON, or the cluster cannot be asked for a secret.
    pub async fn open_json(&self, json: &str) -> Result<String, ClientError> {
        self.open_envelopes(json, value_of).await
    }

    /// As [`Self::open_json`], but `$opened` holds the envelope's opening. Passing the opening in a call reveals the value to the
    /// application, and so to everybody.
    ///
    /// # Errors
    /// As [`Self::open_json`].
    pub async fn disclose_json(&self, json: &str) -> Result<String, ClientError> {
        self.open_envelopes(json, disclosure_of).await
    }

    async fn open_envelopes(
        &self,
        json: &str,
        show: fn(&Opening) -> Option<String>,
    ) -> Result<String, ClientError> {
        let mut sealed = Vec::new();
        let note = &mut |it: &Wrapped| {
            sealed.extend(it.bytes().map(|bytes| (it.prefix.clone().into_bytes(), bytes)));
            None
        };
        open_all(json, note).map_err(not_json)?;
        self.fetch_to_read(&sealed, Instant::now()).await?;
        let keyring = self.seal_state().keyring.read();
        open_all(json, &mut |it| show(&keyring.open_wrapped(it)?)).map_err(not_json)
    }
}

fn not_json(error: serde_json::Error) -> ClientError {
    ClientError::Invalid(format!("the text is not JSON: {error}"))
}
