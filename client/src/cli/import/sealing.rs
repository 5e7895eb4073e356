//! Encrypts the transactions of an import.
//!
//! The import's progress digest is public, so it hides the values under the seals that the import knows. Exactly those
//! values are encrypted, and a write under a prefix that was sealed later fails.

use conclave_client_lib::sealing::{Seal, Seals};
use conclave_client_lib::{Client, ClientError, Committed};
use conclave_crypto::Digest;
use conclave_protocol::kv::{HasValues as _, OperationResult, Target, Transaction};
use conclave_records::ParsedRecord;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::sync::Mutex;

use crate::cli::common::sealed_for::SealedFor;
use crate::cli::common::visibility::Visibility;

/// More values of the progress key than the transactions in flight can name.
const REMEMBERED: usize = 64;

/// Sends the transactions of one import.
pub(super) struct Sender {
    /// It neither encrypts nor decrypts by itself.
    client: Client,
    /// This one decrypts what it reads.
    pub(super) reader: Client,
    /// The readers of the records. The progress key has no secret, and may lie outside their seals.
    sealed_for: SealedFor,
    seals: Arc<Seals>,
    progress_key: Vec<u8>,
    /// The last values of the progress key, each with the bytes that are stored for it. If that key is sealed, a transaction has to
    /// compare it with the very envelope that its predecessor writes.
    stored: Mutex<VecDeque<(Vec<u8>, Vec<u8>)>>,
    /// The digest keys of each seal. They are read again after each transaction, since a recipient may have been removed.
    digest_keys: parking_lot::Mutex<BTreeMap<String, Arc<[Digest]>>>,
}

impl Sender {
    pub(super) fn new(
        client: &Client,
        Visibility { sealed_for, public }: Visibility,
        seals: Arc<Seals>,
        progress_key: Vec<u8>,
    ) -> Self {
        let public_prefix = if public { &[] } else { &progress_key[..] };
        Self {
            client: client.clone().with_envelopes().with_public_prefix(public_prefix),
            reader: client.clone(),
            sealed_for,
            seals,
            progress_key,
            stored: Mutex::default(),
            digest_keys: parking_lot::Mutex::default(),
        }
    }

    /// Reads the value of the progress key.
    pub(super) async fn read_progress(&self) -> Result<Option<Vec<u8>>, ClientError> {
        // An ordered read first closes the session of an import that was killed, whose last transactions may still wait.
        let (found, _) =
            self.client.clone().with_quorum_reads(false).get(&self.progress_key).await?;
        let Some(found) = found else { return Ok(None) };
        let plain = self.plain(&found.value).await?;
        self.stored.lock().await.push_back((plain.clone(), found.value));
        Ok(Some(plain))
    }

    /// The prefix and the digest keys of the seal under which this record is written, if any.
    pub(super) async fn seal_of(
        &self,
        found: &ParsedRecord,
    ) -> Result<Option<(&str, Arc<[Digest]>)>, ClientError> {
        let seal = self.seals.over(&found.record.key).filter(|_| found.is_data);
        let Some(Seal { prefix, .. }) = seal else { return Ok(None) };
        if let Some(keys) = self.digest_keys.lock().get(prefix) {
            return Ok(Some((prefix, Arc::clone(keys))));
        }
        let keys = Arc::<[Digest]>::from(self.client.digest_keys(prefix.as_bytes()).await?);
        if keys.is_empty() {
            return Err(ClientError::Invalid(format!("{prefix:?} is no longer sealed")));
        }
        self.digest_keys.lock().insert(prefix.clone(), Arc::clone(&keys));
        Ok(Some((prefix, keys)))
    }

    /// Runs a transaction of the pipeline.
    pub(super) async fn send(
        &self,
        mut transaction: Transaction,
    ) -> Result<Committed, ClientError> {
        self.digest_keys.lock().clear();
        for compare in &mut transaction.compares {
            if let Target::Value(value) = &mut compare.target {
                *value = self.stored_progress(value).await?;
            }
        }
        let writer = self.sealed_for.apply(self.client.clone());
        let mut to_seal = Vec::new();
        for (key, value) in transaction.puts_mut() {
            if key == self.progress_key {
                *value = self.stored_progress(value).await?;
            } else if self.seals.over(key).is_some() {
                to_seal.push((key, value));
            } else if !self.sealed_for.readers.is_empty() {
                writer.check_can_write(key).await?;
            }
        }
        if !to_seal.is_empty() {
            writer.seal_each(to_seal).await?;
        }
        let mut committed = self.client.transact(&transaction).await?;
        if let Some(OperationResult::Get(Some(found))) = committed.results.last_mut() {
            found.value = self.plain(&found.value).await?;
        }
        Ok(committed)
    }

    async fn stored_progress(&self, plain: &[u8]) -> Result<Vec<u8>, ClientError> {
        if self.seals.over(&self.progress_key).is_none() {
            return Ok(plain.to_vec());
        }
        let mut stored = self.stored.lock().await;
        if let Some((_, envelope)) = stored.iter().find(|(known, _)| known == plain) {
            return Ok(envelope.clone());
        }
        let envelope = self.client.seal(&self.progress_key, plain.to_vec()).await?;
        if stored.len() == REMEMBERED {
            stored.pop_front();
        }
        stored.push_back((plain.to_vec(), envelope.clone()));
        Ok(envelope)
    }

    async fn plain(&self, stored: &[u8]) -> Result<Vec<u8>, ClientError> {
        let opening = self.client.open(&self.progress_key, stored).await?;
        Ok(opening.map_or_else(|| stored.to_vec(), |it| it.value))
    }
}
