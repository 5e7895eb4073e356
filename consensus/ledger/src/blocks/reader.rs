//! Reading a ledger from any thread, beside the executor.
//!
//! Each block is written in one atomic batch, so a reader never finds a part of a block that is being written.

use super::last_answers::LastAnswers;
use super::{ASIDE, ASIDE_END, META_CHECKPOINT, META_TIP, StateAt, TipRecord, header, height_key};
use crate::rows::{damaged, read};
use crate::storage::Storage;
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::{Signature, Signed};
use conclave_protocol::decision::Committed;
use conclave_protocol::dispute::Dispute;
use conclave_protocol::evidence::{Accusation, EvidenceFile};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::message::{
    Attestation, Batch, BlockHeader, Checkpoint, CheckpointCertificate, EpochEnd,
};
use conclave_protocol::past::PageStatement;
use conclave_protocol::quorum::Faults;
use conclave_protocol::request::unsigned;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use conclave_protocol::wire;
use parking_lot::Mutex;
use std::sync::Arc;

/// A handle to read a ledger and to vouch for what it holds. Cheap to clone.
pub struct LedgerHandle<S> {
    storage: Arc<S>,
    cluster: Digest,
    replica: ReplicaId,
    key: Arc<SecretKey>,
    faults: Faults,
    /// Whether the genesis has this replica with this key.
    is_of_genesis: bool,
    /// The epoch that was last attested, and whether this replica votes in it with this key.
    attested: Arc<Mutex<Option<(Epoch, bool)>>>,
    pub(super) last_answers: Arc<LastAnswers>,
    /// A copy of the stored dispute, which only the executor changes.
    pub(crate) dispute: Arc<Mutex<Option<Dispute>>>,
    certified: Arc<Mutex<Option<(TransferTarget, StateAt)>>>,
}

impl<S> Clone for LedgerHandle<S> {
    fn clone(&self) -> Self {
        Self {
            storage: self.storage.clone(),
            cluster: self.cluster,
            replica: self.replica,
            key: self.key.clone(),
            faults: self.faults,
            is_of_genesis: self.is_of_genesis,
            attested: self.attested.clone(),
            last_answers: self.last_answers.clone(),
            dispute: self.dispute.clone(),
            certified: self.certified.clone(),
        }
    }
}

impl<S: Storage> LedgerHandle<S> {
    /// Reads this storage, and attests as this replica.
    pub(crate) fn new(
        storage: Arc<S>,
        cluster: Digest,
        replica: ReplicaId,
        key: Arc<SecretKey>,
        genesis: &Genesis,
    ) -> Self {
        let is_of_genesis =
            genesis.membership.member(replica).is_some_and(|it| it.key == key.public());
        let (faults, attested, last_answers) = (genesis.faults(), Arc::default(), Arc::default());
        let dispute = Arc::default();
        Self {
            storage,
            cluster,
            replica,
            key,
            faults,
            is_of_genesis,
            attested,
            last_answers,
            dispute,
            certified: Arc::default(),
        }
    }

    /// Whether the ledger is [disputed](conclave_protocol::dispute), so that clients must be told nothing of its content.
    #[must_use]
    pub fn is_disputed(&self) -> bool {
        self.dispute.lock().is_some()
    }

    /// The newest state at a stable checkpoint that this process has kept.
    #[must_use]
    pub fn certified_state(&self) -> Option<(TransferTarget, StateAt)> {
        self.certified.lock().clone()
    }

    /// Keeps this state in place of an older one.
    pub fn keep_certified(&self, state: &(TransferTarget, StateAt)) {
        let mut newest = self.certified.lock();
        if newest.as_ref().is_none_or(|(known, _)| known.height() <= state.0.height()) {
            *newest = Some(state.clone());
        }
    }

    /// The kind of faults that the cluster tolerates.
    pub fn faults(&self) -> Faults {
        self.faults
    }

    /// The storage that it reads.
    pub fn storage(&self) -> &S {
        &self.storage
    }

    /// As [`damaged_row`](super::damaged_row).
    ///
    /// # Errors
    /// When the storage fails.
    pub fn damaged_row(&self) -> Result<Option<(Table, Vec<u8>)>, StorageError> {
        super::damaged_row(&*self.storage)
    }

    /// The last executed height.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn height(&self) -> Result<Sequence, StorageError> {
        let tip: Option<TipRecord> = read(&*self.storage, Table::Meta, META_TIP)?;
        Ok(tip.map_or(Sequence(0), |tip| tip.height))
    }

    /// A block's header, where the ledger has it.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn header(&self, height: Sequence) -> Result<Option<BlockHeader>, StorageError> {
        header(&*self.storage, height)
    }

    /// The newest checkpoint that the ledger has finished, stable or not.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn checkpoint(&self) -> Result<Option<Checkpoint>, StorageError> {
        read(&*self.storage, Table::Meta, META_CHECKPOINT)
    }

    /// The newest stable checkpoint's certificate at or below a height.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn stable(&self, at_most: Sequence) -> Result<Option<CheckpointCertificate>, StorageError> {
        super::stable_certificate(&*self.storage, at_most)
    }

    /// The ends of the epochs from `from` on, in order, at most `limit`.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn epoch_ends(&self, from: u64, limit: usize) -> Result<Vec<EpochEnd>, StorageError> {
        super::epoch_ends(&*self.storage, Epoch(from), limit)
    }

    /// This replica's attestation of the block with this header, whose hash is `hash`. Signing is deterministic, so
    /// that two attestations of one block are equal. It is unsigned if the cluster tolerates crashes only, or if this
    /// key has no vote in the block's epoch: a signature would prove nothing there.
    #[must_use]
    pub fn attest(&self, header: &BlockHeader, hash: Digest) -> (ReplicaId, Signature) {
        if !self.faults.replicas_may_lie() || !self.has_key_of(header.epoch) {
            return self.unsigned_attestation();
        }
        let BlockHeader { epoch, height, .. } = *header;
        let value = Attestation { epoch, height, header: hash, replica: self.replica };
        (self.replica, Signed::sign(value, &self.key, &self.cluster).signature)
    }

    /// This replica's signature of a page of an extract, whose statement `of` makes for it.
    pub fn sign_page(&self, of: impl FnOnce(ReplicaId) -> PageStatement) -> Signature {
        Signed::sign(of(self.replica), &self.key, &self.cluster).signature
    }

    /// Whether this replica is among these members with the key that it has now.
    pub(crate) fn is_among(&self, members: &[Member]) -> bool {
        members.iter().any(|member| member.id == self.replica && member.key == self.key.public())
    }

    /// Whether this replica votes in the epoch with this key. If the end of the epoch before cannot be read, it is assumed.
    fn has_key_of(&self, epoch: Epoch) -> bool {
        let Some(before) = epoch.0.checked_sub(1) else { return self.is_of_genesis };
        let mut attested = self.attested.lock();
        if attested.is_none_or(|(known, _)| known != epoch) {
            let ends = self.epoch_ends(before, 1).unwrap_or_default();
            let members = ends.first().map(|end| &end.next).filter(|next| next.epoch == epoch);
            *attested = members.map(|next| (epoch, self.is_among(&next.members)));
        }
        attested.is_none_or(|(_, votes)| votes)
    }

    /// An attestation without a signature, for connections that authenticate this replica already.
    #[must_use]
    pub(crate) fn unsigned_attestation(&self) -> (ReplicaId, Signature) {
        (self.replica, unsigned())
    }

    /// Decided batches above `after` for a replica that is behind: in order, without gaps, and at most `blocks_max`.
    /// The batch with which they reach `bytes_max` is the last one, so that their receiver knows that no more will
    /// come. Ends early where a body is missing, as below a transferred state.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn decided(
        &self,
        after: Sequence,
        blocks_max: usize,
        bytes_max: usize,
    ) -> Result<Vec<Committed>, StorageError> {
        let mut found = Vec::new();
        let mut bytes = 0;
        let mut sequence = after.next();
        while found.len() < blocks_max && bytes < bytes_max {
            let key = height_key(sequence);
            let Some(header) = header(&*self.storage, sequence)? else { break };
            let Some(body) = self.storage.get(Table::Bodies, &key)? else { break };
            let Some(certificate) = self.storage.get(Table::Commits, &key)? else { break };
            let batch = Batch::decode(&body, wire::FRAME_BYTES_MAX)
                .map_err(|error| damaged(Table::Bodies, &key, &error.to_string()))?;
            let (epoch, batch) = (header.epoch, Arc::new(batch));
            bytes += batch.bytes().len();
            found.push(Committed { sequence, epoch, batch, proof: certificate });
            sequence = sequence.next();
        }
        Ok(found)
    }

    /// The accusations that the ledger's proofs of misbehaviour support. Other rows of [`Table::Evidence`], such as
    /// blocks that were set aside, are skipped.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn accusations(&self) -> Result<Vec<Accusation>, StorageError> {
        let below = self.storage.scan(Table::Evidence, b"", Some(ASIDE), usize::MAX)?;
        let above = self.storage.scan(Table::Evidence, ASIDE_END, None, usize::MAX)?;
        let files = below.into_iter().chain(above);
        let evidence = files.filter_map(|(_, bytes)| EvidenceFile::from_bytes(&bytes).ok());
        let accused = evidence.filter_map(|file| {
            let subject = file.evidence.fault(&self.cluster).ok()?;
            Some(Accusation::of(&file.evidence, subject))
        });
        Ok(accused.collect())
    }
}
