//! Encrypts the fields that a caller names, and recognizes a call that was wrapped before.

use conclave_consensus::clients::json_fields::of_object;
use conclave_consensus::clients::sealing::inputs::{Wrapped, envelopes_in};
use conclave_consensus::common::outcome::Refusal;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Instant;

use super::inspection::{is_envelope, is_plain};
use super::splicing::{DEPTH_MAX, items_of, splice};
use crate::client::Client;
use crate::dry_run::check_unopened;
use crate::error::ClientError;
use crate::text::shown;

/// The fields of an input that the client encrypts, with their subject and their readers.
///
/// The caller names them, and not the application. Otherwise an upgrade could declare other fields, and so publish these.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Wrap {
    fields: Vec<String>,
    about: String,
    readers: Vec<String>,
    under: Option<String>,
}

impl Wrap {
    /// Wraps every field with one of these names for the subject `about`, so that no others than `readers` and the client's own
    /// organization can read it. The seal is that of the prefix `OWN/FIRST-READER/`, and all readers must be its recipients.
    ///
    /// A name may also be the end of a path, such as `bid.rate`. In `rates.*`, the star stands for each item or entry. Null and
    /// envelopes stay as they are.
    #[must_use]
    pub fn new(
        fields: impl IntoIterator<Item = impl Into<String>>,
        about: impl Into<String>,
        readers: impl IntoIterator<Item = impl Into<String>>,
    ) -> Self {
        Self {
            fields: fields.into_iter().map(Into::into).collect(),
            about: about.into(),
            readers: readers.into_iter().map(Into::into).collect(),
            under: None,
        }
    }

    /// The same, with the seal of this prefix. It may have fewer recipients than the readers.
    #[must_use]
    pub fn under(self, prefix: impl Into<String>) -> Self {
        Self { under: Some(prefix.into()), ..self }
    }

    fn prefix(&self, own: &str) -> Result<String, ClientError> {
        let reader = self.readers.iter().find(|it| *it != own).or(self.readers.first());
        let prefix = self.under.clone().or_else(|| Some(format!("{own}/{}/", reader?)));
        prefix
            .ok_or_else(|| ClientError::withheld("nobody is named who may read the wrapped fields"))
    }
}

impl Client {
    /// The same client, which encrypts these fields of every call, query and dry run. It fails if an input lacks one of them. Its
    /// readers are [named](Self::with_sealed_for) by `wrap`.
    ///
    /// Each attempt makes other envelopes, but [`Self::call_json_once`] still recognizes a call that it repeats.
    #[must_use]
    pub fn with_wrap(self, wrap: Wrap) -> Self {
        let mut client = self.with_sealed_for(&wrap.readers);
        client.policy.wrap = Some(Arc::new(wrap));
        client
    }

    pub(crate) fn wraps(&self) -> bool {
        self.policy.wrap.is_some()
    }

    /// The input with an envelope in each field that the caller has named.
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
                "{} is not a sealed prefix; check {mistake} against `conclave sealed list`",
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

/// The shortest name that wraps the field with this declared path: its last name, with the items below that.
#[must_use]
pub fn wrap_name(path: &str) -> &str {
    let is_name = |step: &str| !step.is_empty() && step != "*" && step.parse::<usize>().is_err();
    let starts = path.rmatch_indices('.').map(|(at, _)| at + 1);
    let mut ends = starts.map(|at| &path[at..]);
    ends.find(|end| end.split('.').next().is_some_and(is_name)).unwrap_or(path)
}

/// Whether an input has a field that this name would wrap.
#[must_use]
pub fn has_field(json: &str, name: &str) -> bool {
    serde_json::from_str(json).is_ok_and(|input| !fields_named(input, name).is_empty())
}

/// The values whose paths end with these steps. Those within an envelope are its labels, and do not count.
pub(super) fn fields_named<'a>(input: &'a RawValue, name: &str) -> Vec<&'a RawValue> {
    let (wanted, mut found) =
        (Vec::from_iter(name.split('.').filter(|it| !it.is_empty())), Vec::new());
    let is_wanted = |path: &[String]| {
        let end = path.len().checked_sub(wanted.len()).map(|at| &path[at..]);
        path.last().is_some_and(|last| last == name)
            || end.is_some_and(|end| {
                end.iter().zip(&wanted).all(|(step, it)| step == it || *it == "*")
            })
    };
    search(input, &mut Vec::new(), &is_wanted, &mut found);
    found
}

fn search<'a>(
    value: &'a RawValue,
    path: &mut Vec<String>,
    is_wanted: &dyn Fn(&[String]) -> bool,
    found: &mut Vec<&'a RawValue>,
) {
    let parts = match value.get().as_bytes()[0] {
        _ if is_wanted(path) => return found.push(value),
        b'{' if path.len() < DEPTH_MAX && !is_envelope(value) => {
            of_object(value).unwrap_or_default()
        }
        b'[' if path.len() < DEPTH_MAX => {
            (0_usize..).map(|it| it.to_string()).zip(items_of(value)).collect()
        }
        _ => return,
    };
    for (step, part) in parts {
        path.push(step);
        search(part, path, is_wanted, found);
        path.pop();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_finds_every_field_at_the_end_of_a_path_and_all_other_bytes_stay() {
        let json =
            r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[3,{"a":4}],"a.b":5,"n":1e999} "#;
        for (name, expected) in [
            (
                "rate",
                r#" {"bid":{"rate":X,"r\u0061te": X},"rates":[3,{"a":4}],"a.b":5,"n":1e999} "#,
            ),
            (
                "rates.*",
                r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[X,X],"a.b":5,"n":1e999} "#,
            ),
            (
                "1.a",
                r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[3,{"a":X}],"a.b":5,"n":1e999} "#,
            ),
            (
                "a.b",
                r#" {"bid":{"rate":1.50,"r\u0061te": [2]},"rates":[3,{"a":4}],"a.b":X,"n":1e999} "#,
            ),
            (".", " X "),
            ("ask.rate", json),
        ] {
            let found = fields_named(serde_json::from_str(json).unwrap(), name);
            assert_eq!(
                splice(json, found.into_iter().map(|it| (it, "X".into())).collect()),
                expected
            );
        }
    }

    #[test]
    fn the_name_to_wrap_is_the_last_name_of_a_path() {
        let names =
            ["bid.rate", "bids.*.rate", "bid.rates.*", "bid.1", "*", ".", "rate"].map(wrap_name);
        assert_eq!(names, ["rate", "rate", "rates.*", "bid.1", "*", ".", "rate"]);
    }
}
