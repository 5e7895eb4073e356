//! Sealed values in the inputs of applications, and in the replies and events that pass them on.

use conclave_crypto::envelope::Opening;
use conclave_protocol::governance::{Operation, Reply};
use conclave_protocol::receipt::{AnyReceipt, InputDisclosure};
use conclave_protocol::sealing::inputs::{
    Wrapped, disclosure_of, envelopes_in, open_all, value_of,
};
use conclave_protocol::sealing::{Keyring, Outgoing};
use conclave_protocol::types::Sequence;
use serde::de::IgnoredAny;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;
use crate::governance::GovernError;
use crate::screening::check_unopened;

/// The most envelopes that an error names.
const LABELS_SHOWN_MAX: usize = 5;

#[doc(hidden)]
impl Client {
    /// Encrypts JSON for the recipients of a sealed prefix, as a part of a call. The envelope commits this client's organization
    /// to the value, for the subject `about`. This function returns a different envelope each time, so reuse the first envelope
    /// when you retry an application call, or let [`Self::with_wrap`] make them. Its `prefix` is that of the seal, which may be
    /// wider than the given one only if the client has [named its readers](Self::with_sealed_for).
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
        let by = self.wrapping_organization(called).await?;
        self.confirm_list(called).await?;
        let opening = Opening::new(rand::random(), json.into());
        let readers = self.readers(called).await?;
        let wrap = |keyring: &Keyring| {
            let wrapped = keyring.wrap(prefix, (&by, about), &opening)?;
            let json = serde_json::json!(wrapped).to_string();
            keyring.check_outgoing(Outgoing::Input(&json), readers.as_ref()).map(|()| wrapped)
        };
        let wrapped = self.encrypting(&[prefix.as_bytes()], called, wrap).await?;
        // A mistyped prefix may lie under a wider seal.
        if wrapped.prefix != prefix && readers.is_none() {
            return Err(ClientError::Invalid(format!(
                "{prefix:?} is not a sealed prefix of its own, so all recipients of {:?} could read this envelope; give that prefix, or \
                 name the readers with --sealed-for",
                wrapped.prefix
            )));
        }
        Ok(wrapped)
    }

    /// The organization whose envelopes this client makes.
    pub(crate) async fn wrapping_organization(
        &self,
        called: Instant,
    ) -> Result<String, ClientError> {
        let why = "only a client's key can wrap an input, and not an owner's";
        self.organization(called).await?.ok_or_else(|| ClientError::Invalid(why.to_owned()))
    }

    /// The opening of an envelope; `None` if this client cannot decrypt it.
    pub async fn open_wrapped(&self, envelope: &Wrapped) -> Result<Option<Opening>, ClientError> {
        let sealed = envelope.bytes().map(|bytes| (envelope.prefix.clone().into_bytes(), bytes));
        self.fetch_to_read(sealed.as_slice(), Instant::now()).await?;
        Ok(self.seal_state().keyring.read().open_wrapped(envelope))
    }

    /// Checks an input as every call does, apart from the application's [secret fields](crate::secret_fields).
    ///
    /// # Errors
    /// If it has a field `$opened`. [With readers](Self::with_sealed_for), also if it has no envelope, or one that others can read.
    pub async fn check_input(&self, json: &str) -> Result<(), ClientError> {
        if self.sealed_for().is_none() {
            return check_unopened(json);
        }
        Box::pin(async {
            let (called, envelopes) = (Instant::now(), envelopes_in(json.as_bytes()));
            self.confirm_list(called).await?;
            let readers = self.readers(called).await?;
            let prefixes = Vec::from_iter(envelopes.iter().map(|it| it.prefix.as_bytes()));
            let check =
                |keyring: &Keyring| keyring.check_outgoing(Outgoing::Input(json), readers.as_ref());
            self.encrypting(&prefixes, called, check).await
        })
        .await
    }

    /// Checks that no envelope of this input, which the caller has made earlier, is for a seal with an expelled recipient.
    pub(crate) async fn check_envelopes(
        &self,
        json: &str,
        called: Instant,
    ) -> Result<(), ClientError> {
        let envelopes = envelopes_in(json.as_bytes());
        if envelopes.is_empty() || self.expelled(called).await?.expelled.is_empty() {
            return Ok(());
        }
        self.confirm_list(called).await?;
        let prefixes = Vec::from_iter(envelopes.iter().map(|it| it.prefix.as_bytes()));
        self.encrypting(&prefixes, called, |_| Ok(())).await
    }

    /// Adds the plaintext of one sealed input to a proof: the only envelope that `is_meant` in the value of this key, or else in
    /// the input of the proven call. `is_meant` also gets the path of the envelope's field, such as `bids.0.rate`.
    ///
    /// # Errors
    /// If no envelope or more than one is meant, or this client cannot decrypt it.
    pub async fn disclose_input(
        &self,
        proof: AnyReceipt,
        key: &[u8],
        is_meant: impl Fn(&str, &Wrapped) -> bool,
    ) -> Result<InputDisclosure, ClientError> {
        let facts = proof.verify(self.genesis(), &[]).map_err(ClientError::unreadable)?;
        let shown = |key| {
            let found = InputDisclosure::envelopes_with_paths(&proof, &facts, key);
            found.into_iter().map(move |(path, envelope)| ShownEnvelope { key, path, envelope })
        };
        let ShownEnvelope { key, envelope, .. } =
            choose(shown(key).chain(shown(b"")).collect(), is_meant)?;
        let opening = self.open_wrapped(&envelope).await?.ok_or_else(|| {
            ClientError::Invalid(format!(
                "this home cannot decrypt the envelope for {}; it is for other recipients, this home has no key from `conclave sealed key`, or it was altered",
                quoted(&envelope.prefix)
            ))
        })?;
        Ok(InputDisclosure::new(proof, key.to_vec(), envelope, opening))
    }

    /// Returns the JSON on one line, with the plaintext in a new field `$opened` of each envelope that this client can decrypt
    /// and that matches its commitment. Any such field that the JSON had is removed.
    ///
    /// # Errors
    /// If the text is not JSON, or the cluster cannot be asked for a secret.
    pub async fn open_json(&self, json: &str) -> Result<String, ClientError> {
        self.open_json_if(json, |_, _| true).await
    }

    /// As [`Self::open_json`], but leaves an envelope closed unless `is_wanted` accepts it with its plaintext.
    ///
    /// # Errors
    /// As [`Self::open_json`].
    pub async fn open_json_if(
        &self,
        json: &str,
        mut is_wanted: impl FnMut(&Wrapped, &str) -> bool,
    ) -> Result<String, ClientError> {
        let show = |envelope: &Wrapped, opening: &Opening| {
            value_of(opening).filter(|it| is_wanted(envelope, it))
        };
        self.open_envelopes(json, show).await
    }

    /// As [`Self::open_json`], but `$opened` holds the envelope's opening. Passing the opening in a call reveals the value to the
    /// application, and so to everybody.
    ///
    /// # Errors
    /// As [`Self::open_json`].
    pub async fn disclose_json(&self, json: &str) -> Result<String, ClientError> {
        self.open_envelopes(json, |_, opening| disclosure_of(opening)).await
    }

    /// The prefix of each deployed application, with the block of its first deployment. The application has stored every later
    /// value there, whereas any writer may have put an envelope into an earlier one.
    ///
    /// # Errors
    /// As [`Self::govern`].
    pub async fn first_deployments(&self) -> Result<BTreeMap<String, Sequence>, GovernError> {
        let ask = async |read| self.inquire_as(self.seal_consistency(), &read).await;
        let unexpected = || ClientError::wrong_result();
        let Reply::Applications(listed) = ask(Operation::ListApplications).await?.reply else {
            return Err(unexpected().into());
        };
        let mut found = BTreeMap::new();
        for (name, deployment) in listed.0 {
            let Reply::DeployRuns(runs) = ask(Operation::ListDeployRuns(name)).await?.reply else {
                return Err(unexpected().into());
            };
            let first = runs.iter().find(|run| run.succeeded);
            found.extend(first.map(|run| (deployment.prefix, run.position.height)));
        }
        Ok(found)
    }

    async fn open_envelopes(
        &self,
        json: &str,
        mut show: impl FnMut(&Wrapped, &Opening) -> Option<String>,
    ) -> Result<String, ClientError> {
        let mut sealed = Vec::new();
        let note = &mut |it: &Wrapped| {
            sealed.extend(it.bytes().map(|bytes| (it.prefix.clone().into_bytes(), bytes)));
            None
        };
        open_all(json, note).map_err(not_json)?;
        self.fetch_to_read(&sealed, Instant::now()).await?;
        let keyring = self.seal_state().keyring.read();
        open_all(json, &mut |it| show(it, &keyring.open_wrapped(it)?)).map_err(not_json)
    }
}

/// An envelope that a proof shows.
#[derive(Clone)]
struct ShownEnvelope<'a> {
    /// The key whose value holds it; empty for the input of the call.
    key: &'a [u8],
    path: String,
    envelope: Wrapped,
}

/// The one envelope that is meant. Of several with the same labels, that in the call's input is meant, if the input has only one.
fn choose(
    all: Vec<ShownEnvelope<'_>>,
    is_meant: impl Fn(&str, &Wrapped) -> bool,
) -> Result<ShownEnvelope<'_>, ClientError> {
    let meant = Vec::from_iter(all.iter().filter(|it| is_meant(&it.path, &it.envelope)));
    let labels = |ShownEnvelope { envelope, .. }: &ShownEnvelope<'_>| {
        (envelope.by.clone(), envelope.about.clone())
    };
    let why = match meant[..] {
        _ if all.is_empty() => {
            let why = "this is not a sealed value, so there is nothing to disclose; its receipt or proof shows all";
            return Err(ClientError::Invalid(why.to_owned()));
        }
        [] => {
            let paths =
                BTreeSet::from_iter(all.iter().take(LABELS_SHOWN_MAX).map(|it| quoted(&it.path)));
            let paths = Vec::from_iter(paths).join(", ");
            &format!("no envelope here has those labels or that field; the fields are {paths}")
        }
        [first, ..] if meant.iter().all(|it| it.envelope == first.envelope) => {
            return Ok(first.clone());
        }
        [.., ShownEnvelope { key: [_, ..], .. }, last @ ShownEnvelope { key: [], .. }]
            if meant.iter().all(|it| labels(it) == labels(last)) =>
        {
            return Ok(last.clone());
        }
        _ => "a disclosure opens one envelope, and there are several",
    };
    let options = |it: &ShownEnvelope<'_>| {
        let is_twin = |other: &ShownEnvelope<'_>| {
            other.key == it.key && other.envelope != it.envelope && labels(other) == labels(it)
        };
        if all.iter().any(is_twin) {
            format!("--field {}", quoted(&it.path))
        } else {
            format!("--by {} --about {}", quoted(&it.envelope.by), quoted(&it.envelope.about))
        }
    };
    let options = BTreeSet::from_iter(all.iter().take(LABELS_SHOWN_MAX).map(options));
    Err(ClientError::Invalid(format!(
        "{why}; choose one with {}",
        Vec::from_iter(options).join(", or ")
    )))
}

fn quoted(label: &str) -> String {
    crate::text::shown(label, 80)
}

fn not_json(error: serde_json::Error) -> ClientError {
    ClientError::Invalid(format!("the text is not JSON: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An envelope in the value of this key, or in the input if the key is empty.
    fn shown<'a>(key: &'a str, path: &str, by: &str, sealed: &str) -> ShownEnvelope<'a> {
        let json =
            serde_json::json!({"prefix": "deals/", "by": by, "about": "7", "sealed": sealed});
        let envelope = serde_json::from_value(json).unwrap();
        ShownEnvelope { key: key.as_bytes(), path: path.to_owned(), envelope }
    }

    /// The ciphertext of the envelope that is disclosed for this organization, or the error.
    fn disclosed(all: &[ShownEnvelope<'_>], by: &str) -> Result<String, String> {
        let chosen = choose(all.to_vec(), |_, it| it.by == by);
        chosen.map(|it| it.envelope.sealed).map_err(|it| it.to_string())
    }

    #[test]
    fn only_the_envelope_that_is_meant_is_disclosed() {
        let all = [shown("k", "a", "acme", "aa"), shown("k", "b", "bank", "bb")];
        assert_eq!(disclosed(&all, "bank").unwrap(), "bb");
        assert!(
            disclosed(&all, "rival").unwrap_err().contains("no envelope here has those labels")
        );
        assert!(disclosed(&[], "bank").unwrap_err().contains("nothing to disclose"));
    }

    #[test]
    fn of_several_envelopes_that_may_be_meant_none_is_disclosed() {
        for key in ["k", ""] {
            let all = [shown(key, "rate", "acme", "aa"), shown(key, "fee", "acme", "bb")];
            assert!(
                disclosed(&all, "acme").unwrap_err().contains("--field 'fee', or --field 'rate'")
            );
        }
        let all = vec![shown("k", "rate", "acme", "aa"), shown("", "rate", "bank", "bb")];
        assert!(choose(all, |_, _| true).is_err());
    }

    #[test]
    fn of_envelopes_with_the_same_labels_the_only_one_in_the_call_is_disclosed() {
        let (stored, called) = (shown("k", "rate", "acme", "aa"), shown("", "rate", "acme", "bb"));
        assert_eq!(disclosed(&[stored.clone(), called.clone()], "acme").unwrap(), "bb");
        assert_eq!(disclosed(&[called.clone(), called.clone()], "acme").unwrap(), "bb");
        assert!(disclosed(&[stored, called, shown("", "fee", "acme", "cc")], "acme").is_err());
    }
}
