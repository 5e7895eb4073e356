//! Decrypts the values of results and events, after f+1 replicas have agreed on their envelopes.

use conclave_client_core::secrets::decryption::{self, Stored};
use conclave_client_core::watch::Update;
use conclave_crypto::envelope::{Opening, Secret, is_marked};
use conclave_crypto::{Digest, digest};
use conclave_protocol::governance::extended::Operation;
use conclave_protocol::kv::HasEntries;
use conclave_protocol::kv::call::{Entry, Event};
use conclave_protocol::receipt::{AnyReceipt, Disclosure};
use conclave_protocol::sealing::Keyring;
use std::sync::Arc;
use std::time::{Duration, Instant};

use crate::client::Client;
use crate::error::{ClientError, ErrorKind};

/// The wait before a watch tries again to read a generation.
const RETRY: Duration = Duration::from_millis(200);

#[doc(hidden)]
impl Client {
    /// Adds the plaintext to a proof that shows `stored` as a value of this key.
    ///
    /// # Errors
    /// As [`Self::open`], and when the value is not sealed, or the proof does not show it.
    pub async fn disclose(
        &self,
        proof: AnyReceipt,
        key: &[u8],
        stored: &[u8],
    ) -> Result<Disclosure, ClientError> {
        let plain = || {
            let why = "this is not a sealed value, so there is nothing to disclose; its receipt or proof shows all";
            ClientError::Invalid(why.to_owned())
        };
        let opening = self.open(key, stored).await?.ok_or_else(plain)?;
        let disclosure = Disclosure::new(proof, key.to_vec(), opening);
        disclosure.proof.verify(self.genesis(), &[]).map_err(ClientError::unreadable)?;
        let overwritten = "only the value that a request has left under a key can be disclosed, and this one has left another";
        disclosure
            .verify(self.genesis(), &[])
            .map_err(|_| ClientError::Invalid(overwritten.into()))?;
        Ok(disclosure)
    }

    /// Decrypts the values that a client [with envelopes](Self::with_envelopes) has read, as far as this client can.
    ///
    /// # Errors
    /// If the cluster cannot be asked for a secret.
    pub async fn open_values<T: HasEntries + ?Sized>(
        &self,
        read: &mut T,
    ) -> Result<(), ClientError> {
        self.open_result(read, true, Instant::now()).await
    }

    /// A digest that changes whenever a change of a seal, or a new key in the home, changes what this client can decrypt. It
    /// reveals no secret, and needs no read while the seals stay the same.
    ///
    /// # Errors
    /// As [`Self::transact`].
    pub async fn secrets_digest(&self) -> Result<Digest, ClientError> {
        let called = Instant::now();
        self.seal_state().reload_if_due();
        self.confirm_list(called).await?;
        self.fetch(|keyring, _| keyring.missing_of_any_seal(), self.seal_consistency(), called)
            .await?;
        Ok(self.seal_state().keyring.read().secrets_digest())
    }

    /// One key for each secret of the seal over this key, the newest last; none if there is no seal. Only the recipients know them,
    /// so a digest that includes one may be published although it covers sealed values.
    ///
    /// # Errors
    /// As [`Self::check_can_seal`].
    pub async fn digest_keys(&self, key: &[u8]) -> Result<Vec<Digest>, ClientError> {
        let called = Instant::now();
        self.confirm_list(called).await?;
        // The envelope of a fixed opening depends only on the secret, and nobody publishes this one.
        let fixed = Opening::new([0; 32], b"digest-key".into());
        let derive = |secret: &Secret| digest("digest-key", &[&secret.seal(b"", &fixed)]);
        let all = |keyring: &Keyring| {
            Ok(keyring.secrets_to_write(key)?.unwrap_or_default().iter().map(derive).collect())
        };
        self.with_secrets(&[key], called, all).await
    }

    /// Decrypts as much of a result as possible. If the secrets cannot be fetched, a read fails. A write has already taken
    /// effect, so it succeeds, and its result keeps the envelopes.
    pub(crate) async fn open_result<T: HasEntries + ?Sized>(
        &self,
        result: &mut T,
        is_read: bool,
        called: Instant,
    ) -> Result<(), ClientError> {
        if self.keeps_envelopes() {
            return Ok(());
        }
        let left = self.open_known(result);
        if left.is_empty() {
            return Ok(());
        }
        let fetched = Box::pin(self.fetch_to_read(&left, called)).await;
        self.open_known(result);
        if is_read { fetched } else { Ok(()) }
    }

    /// Decrypts the events of an update with the secrets that are already known. Returns false if a read could help to decrypt more.
    pub(crate) fn open_update_now(&self, update: &mut Update) -> bool {
        if self.keeps_envelopes() {
            return true;
        }
        let left = Vec::from_iter(sealed_events(update).flat_map(|event| self.open_known(event)));
        if !left.is_empty() {
            self.seal_state().reload_if_due();
        }
        left.is_empty() || self.missing(&self.seal_state().keyring.read(), &left, false).is_none()
    }

    /// Decrypts the events of an update, and waits for as long as the cluster is unreachable. `None` if this client can no longer read.
    pub(crate) async fn open_update(self, mut update: Update) -> Option<Update> {
        let left = Vec::from_iter(sealed_events(&mut update).flat_map(|it| self.open_known(it)));
        while let Err(error) = self.fetch_to_read(&left, Instant::now()).await {
            if matches!(
                error.kind(),
                ErrorKind::Stopped | ErrorKind::Rejected | ErrorKind::LedgerWentBack
            ) {
                return None;
            }
            tokio::time::sleep(RETRY).await;
        }
        sealed_events(&mut update).for_each(|event| drop(self.open_known(event)));
        Some(update)
    }

    fn open_known<T: HasEntries + ?Sized>(&self, result: &mut T) -> Vec<Stored> {
        decryption::open_known(&self.seal_state().keyring.read(), result)
    }

    pub(super) async fn fetch_to_read(
        &self,
        sealed: &[Stored],
        called: Instant,
    ) -> Result<(), ClientError> {
        self.seal_state().reload_if_due();
        if self.missing(&self.seal_state().keyring.read(), sealed, false).is_none() {
            return Ok(());
        }
        let missing = |keyring: &Keyring, has_list| self.missing(keyring, sealed, has_list);
        // The list has to be newer than the values, which may be newer than the call.
        let timeout = self.timeout().saturating_sub(called.elapsed());
        self.clone()
            .with_timeout(timeout)
            .fetch(missing, self.seal_consistency(), Instant::now())
            .await
    }

    fn missing(&self, keyring: &Keyring, sealed: &[Stored], has_list: bool) -> Option<Operation> {
        let is_announced = self.announced_seals(|it| it.confirm(keyring.announcement()));
        decryption::missing(keyring, sealed, is_announced, has_list)
    }
}

/// The events of an update that have envelopes. Other watches share them, so each is copied.
fn sealed_events(update: &mut Update) -> impl Iterator<Item = &mut Event> {
    let events = if let Update::Events { events, .. } = update { &mut events[..] } else { &mut [] };
    let is_sealed = |entry: &Entry| is_marked(&entry.value);
    let has_envelope = move |it: &&mut Arc<Event>| {
        is_sealed(&it.entry) || it.previous.as_ref().is_some_and(is_sealed)
    };
    events.iter_mut().filter(has_envelope).map(Arc::make_mut)
}
