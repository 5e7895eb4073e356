//! Encrypts the values of a request, or refuses it.

use conclave_crypto::envelope::is_marked;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::{InForce, RecoveryPart};
use conclave_protocol::kv::{HasValues, KeyValue};
use conclave_protocol::sealing::{Keyring, Outgoing, Withheld};
use std::borrow::Cow;
use std::time::Instant;

use crate::client::Client;
use crate::error::ClientError;
use crate::transaction::{Committed, Swapped};

#[doc(hidden)]
impl Client {
    /// The bytes that a write of this value stores: its envelope if the key lies under a seal, and otherwise the value. The
    /// envelope is different each time.
    ///
    /// # Errors
    /// As [`Self::put`].
    pub async fn seal(&self, key: &[u8], mut value: Vec<u8>) -> Result<Vec<u8>, ClientError> {
        self.seal_each(vec![(key, &mut value)]).await?;
        Ok(value)
    }

    /// As [`Self::seal`], for several values in place.
    pub async fn seal_each(&self, puts: Vec<(&[u8], &mut Vec<u8>)>) -> Result<(), ClientError> {
        let called = Instant::now();
        self.confirm_list(called).await?;
        self.seal_all(puts, true, called).await
    }

    /// Checks that this client can encrypt the values of this key, if it lies under a seal.
    ///
    /// # Errors
    /// The error that a write would get.
    pub async fn check_can_seal(&self, key: &[u8]) -> Result<(), ClientError> {
        let called = Instant::now();
        self.confirm_list(called).await?;
        self.encrypting(&[key], called, |keyring| Ok(keyring.secrets_to_write(key).map(drop)?))
            .await
    }

    /// Checks that this client's role and prefix allow it to write this key, and that it would send a value for it.
    ///
    /// # Errors
    /// The error that a write would get.
    pub async fn check_can_write(&self, key: &[u8]) -> Result<(), ClientError> {
        let stored = self.seal(key, b"a value".into()).await?;
        self.check_permission(&[key], Instant::now()).await?;
        self.check_public(Outgoing::Put(key, &stored))
    }

    /// Returns the request with its sealed values encrypted, so that it is safe to send.
    pub(crate) async fn seal_request<'a, T: HasValues + Clone>(
        &self,
        request: &'a T,
        called: Instant,
    ) -> Result<Cow<'a, T>, ClientError> {
        if !request.has_values() {
            return Ok(Cow::Borrowed(request));
        }
        self.confirm_list(called).await?;
        let state = self.seal_state();
        if self.sealed_for().is_none() && !state.has_key() && state.keyring.read().is_empty() {
            return Ok(Cow::Borrowed(request));
        }
        Box::pin(async {
            if !state.has_key() {
                state.reload_if_due();
            }
            let examined = request.examined();
            let examined = || examined.iter().map(Outgoing::Examined);
            examined()
                .try_for_each(|it| state.keyring.read().check_outgoing(it, self.sealed_for()))?;
            let mut sealed = request.clone();
            self.seal_all(sealed.puts_mut(), !self.keeps_envelopes(), called).await?;
            let puts = sealed.puts_mut();
            if state.has_key() && puts.iter().any(|(_, value)| !is_marked(value)) {
                self.check_permission(&Vec::from_iter(puts.iter().map(|(key, _)| *key)), called)
                    .await?;
            }
            let puts = puts.iter().map(|(key, value)| Outgoing::Put(key, value));
            examined().chain(puts).try_for_each(|it| self.check_public(it))?;
            Ok(Cow::Owned(sealed))
        })
        .await
    }

    /// Checks that no row of a recovery, which is sent as it is, has a plain value under a seal.
    pub(crate) async fn check_rows(
        &self,
        part: &RecoveryPart,
        called: Instant,
    ) -> Result<(), ClientError> {
        self.confirm_list(called).await?;
        let keyring = self.seal_state().keyring.read();
        let mut rows = part.rows.iter().map(|(key, value)| Outgoing::Put(key, value));
        Ok(rows.try_for_each(|row| keyring.check_outgoing(row, self.sealed_for()))?)
    }

    /// Whether this key lies under a seal, as a write finds it now.
    pub(crate) async fn is_sealed(&self, key: &[u8]) -> Result<bool, ClientError> {
        self.confirm_list(Instant::now()).await?;
        Ok(self.seal_state().keyring.read().list().over(key).is_some())
    }

    /// Compares here, and then has the replicas swap against the envelope that was read. The expected value is never sent.
    pub(crate) async fn swap_sealed(
        &self,
        key: &[u8],
        expected: &[u8],
        value: &[u8],
    ) -> Result<(Swapped, Committed), ClientError> {
        let (called, envelope) = (Instant::now(), self.seal(key, value.to_vec()).await?);
        let stored = self.clone().with_envelopes().with_consistency(Consistency::Linearizable);
        let (mut found, mut committed) = stored.get(key).await?;
        // The loop repeats only if another client has written the expected value again. The timeout ends it.
        loop {
            let Some(entry) = found else { return Ok((Swapped::No(None), committed)) };
            let opening = self.open(key, &entry.value).await?;
            let plain = opening.map_or_else(|| entry.value.clone(), |it| it.value);
            if plain != expected {
                return Ok((Swapped::No(Some(KeyValue { value: plain, ..entry })), committed));
            }
            let stored =
                stored.clone().with_timeout(self.timeout().saturating_sub(called.elapsed()));
            match stored.swap(key, Some(&entry.value), &envelope).await? {
                (Swapped::No(other), refused) => (found, committed) = (other, refused),
                swapped => return Ok(swapped),
            }
        }
    }

    /// Encrypts the values under seals if it `encrypts`, and checks that all may be sent.
    async fn seal_all(
        &self,
        puts: Vec<(&[u8], &mut Vec<u8>)>,
        encrypts: bool,
        called: Instant,
    ) -> Result<(), ClientError> {
        let (limit, readers) =
            (self.limits().value_bytes_max as usize, self.readers(called).await?);
        let needs_secrets = encrypts || readers.is_some();
        let keys = Vec::from_iter(puts.iter().map(|(key, _)| *key).filter(|_| needs_secrets));
        let seal = |keyring: &Keyring| {
            puts.into_iter().try_for_each(|(key, value)| {
                if encrypts {
                    keyring.seal((key, value), limit, &mut rand::random)?;
                }
                keyring.check_outgoing(Outgoing::Put(key, value), readers.as_ref())
            })
        };
        self.encrypting(&keys, called, seal).await
    }

    /// As [`Self::with_secrets`], and fails if an expelled organization could read what is encrypted for one of these keys.
    pub(super) async fn encrypting<T>(
        &self,
        keys: &[&[u8]],
        called: Instant,
        act: impl FnOnce(&Keyring) -> Result<T, Withheld>,
    ) -> Result<T, ClientError> {
        let seals = self.known_seals();
        let is_sealed = keys.iter().any(|key| seals.over(key).is_some());
        let in_force = if is_sealed { Some(self.expelled(called).await?) } else { None };
        let act = |keyring: &Keyring| {
            if let Some(InForce { expelled, .. }) = in_force.as_deref() {
                keys.iter().try_for_each(|key| keyring.check_recipients(key, expelled))?;
            }
            act(keyring)
        };
        self.with_secrets(keys, called, act).await
    }

    /// Runs `act` once the keyring has all that a write of these keys needs.
    pub(super) async fn with_secrets<T>(
        &self,
        keys: &[&[u8]],
        called: Instant,
        act: impl FnOnce(&Keyring) -> Result<T, Withheld>,
    ) -> Result<T, ClientError> {
        let state = self.seal_state();
        let missing =
            |keyring: &Keyring, _| keys.iter().find_map(|key| keyring.missing_to_write(key));
        let mut has_reloaded = false;
        loop {
            let is_complete = {
                let keyring = state.keyring.read();
                let is_complete = missing(&keyring, false).is_none();
                let fails = || keys.iter().any(|key| keyring.secrets_to_write(key).is_err());
                if is_complete && (has_reloaded || !fails()) {
                    return Ok(act(&keyring)?);
                }
                is_complete
            };
            if is_complete {
                state.reload_if_due();
                has_reloaded = true;
            } else {
                Box::pin(self.fetch(missing, Consistency::Linearizable, called)).await?;
            }
        }
    }
}
