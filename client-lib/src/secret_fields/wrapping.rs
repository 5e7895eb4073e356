//! Encrypts the fields that a caller names, and recognizes a call that was wrapped before.

use conclave_protocol::outcome::Refusal;
use conclave_protocol::sealing::inputs::{Wrapped, envelopes_in};
use std::borrow::Cow;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;
use crate::screening::{Wrap, check_unopened, fields_named, is_plain, splice};
use crate::text::shown;

impl Client {
    pub(crate) fn wraps(&self) -> bool {
        self.policy.wrap.is_some()
    }

    /// The input with an envelope in each field that the caller has named. The readers of all its envelopes are checked.
    pub(crate) async fn wrap_fields<'a>(
        &self,
        json: &'a str,
        called: Instant,
    ) -> Result<Cow<'a, str>, ClientError> {
        let Some(wrap) = &self.policy.wrap else { return Ok(Cow::Borrowed(json)) };
        check_unopened(json)?;
        let input = serde_json::from_str(json)
            .map_err(|error| ClientError::withheld(format!("the input is not JSON: {error}")))?;
        let mut values = Vec::new();
        for name in &wrap.fields {
            let found = fields_named(input, name);
            if found.is_empty() {
                let why = format!("the input has no field {} to wrap", shown(name, 80));
                return Err(ClientError::withheld(why));
            }
            values.extend(found.into_iter().filter(|it| is_plain(it)));
        }
        Box::pin(async {
            let rest = self.clone().with_timeout(self.timeout().saturating_sub(called.elapsed()));
            let prefix = wrap.prefix(&rest.wrapping_organization(called).await?)?;
            rest.check_seal(wrap, &prefix).await?;
            if !envelopes_in(json.as_bytes()).is_empty() {
                rest.check_input(json).await?;
            }
            let (mut envelopes, mut bytes) = (Vec::new(), 0);
            for value in values {
                let envelope = rest.wrap(&prefix, &wrap.about, value.get()).await?;
                let envelope = serde_json::to_string(&envelope).expect("plain fields");
                bytes += envelope.len();
                envelopes.push((value, envelope));
                // An envelope is hundreds of times as long as a short value.
                let limit = self.transaction_bytes_max();
                if bytes > limit {
                    let what =
                        format!("input, after {} of its fields were wrapped,", envelopes.len());
                    return Err(ClientError::Refused(Refusal::TooLarge {
                        what,
                        bytes: bytes as u64,
                        limit: limit as u64,
                    }));
                }
            }
            Ok(Cow::Owned(splice(json, envelopes)))
        })
        .await
    }

    async fn check_seal(&self, wrap: &Wrap, prefix: &str) -> Result<(), ClientError> {
        // A wider seal has other readers, or may gain them.
        if self.announced_list().await?.get(prefix).is_none() {
            let mistake = if wrap.under.is_some() { "it" } else { "the first reader's name" };
            return Err(ClientError::withheld(format!(
                "{} is not a sealed prefix; check {mistake} against `conclave sealed list` (`sealed setup` seals for a partner that came late)",
                shown(prefix, 200)
            )));
        }
        // With a prefix of the caller's choice the readers are only a limit, so that one can be named before the seal has it.
        if wrap.under.is_none()
            && let Some(seal) = self.generation(prefix.as_bytes()).await?
            && let Some(absent) = wrap
                .readers
                .iter()
                .find(|name| seal.recipients().all(|it| it.organization != **name))
        {
            return Err(ClientError::withheld(format!(
                "{} could not read an envelope of {}; name the partner as the first reader, or say under which prefix to wrap",
                shown(absent, 80),
                shown(prefix, 200)
            )));
        }
        Ok(())
    }

    /// Whether two inputs differ only in the ciphertexts of equal values; `None` if this client cannot open them.
    pub(crate) async fn is_same_input(&self, first: &str, again: &str) -> Option<bool> {
        let [before, now] = [first, again].map(|it| envelopes_in(it.as_bytes()));
        if before.len() != now.len() || without(first, &before) != without(again, &now) {
            return Some(false);
        }
        for (before, now) in before.iter().zip(&now).filter(|(before, now)| before != now) {
            let [before, now] = [self.open_wrapped(before).await, self.open_wrapped(now).await];
            if before.ok()??.value != now.ok()??.value {
                return Some(false);
            }
        }
        Some(true)
    }
}

/// The parts of an input between the ciphertexts of its envelopes.
fn without<'a>(mut json: &'a str, envelopes: &[Wrapped]) -> Vec<&'a str> {
    let mut parts = Vec::new();
    for envelope in envelopes {
        if let Some((before, after)) = json.split_once(&envelope.sealed) {
            parts.push(before);
            json = after;
        }
    }
    parts.push(json);
    parts
}
