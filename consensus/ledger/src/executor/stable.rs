//! Storing the certificates of stable checkpoints and the ends of epochs.

use super::Executor;
use crate::blocks::{META_EPOCH, certificate_key, epoch_end_key};
use crate::state_machine::StateMachine;
use crate::storage::{Durability, Storage, WriteBatch};
use conclave_crypto::reached;
use conclave_protocol::dispute::Dispute;
use conclave_protocol::message::{CheckpointCertificate, EpochEnd, NextEpoch};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;

/// The most certificates that are read from the table. It holds at most two: the newest that the ledger has reached,
/// and one above the tip.
const CERTIFICATES_MAX: usize = 16;

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// Stores the certificate of a stable checkpoint, and the end of the epoch if the certificate proves it; durable
    /// when this returns. Only the newest certificate is kept, and beside it the newest one that the ledger has
    /// reached. Ends of epochs are kept for ever. A dispute at or below the checkpoint ends.
    ///
    /// If the checkpoint `is_durable` here, a certificate that changes nothing else is not worth a flush: the journal
    /// knows the stable height by itself.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn store_stable(
        &mut self,
        certificate: &CheckpointCertificate,
        is_durable: bool,
    ) -> Result<(), StorageError> {
        let height = certificate.checkpoint.height;
        let settles = |dispute: &Dispute| dispute.checkpoint.height <= height;
        let mut write = WriteBatch::default();
        let (first, end) = (certificate_key(Sequence(0)), certificate_key(Sequence(u64::MAX)));
        let known = self.storage.scan(Table::Checkpoints, &first, Some(&end), CERTIFICATES_MAX)?;
        if known.iter().any(|(key, _)| key.as_slice() > &certificate_key(height)[..]) {
            // A newer one is known. This one may still prove how an epoch ended.
            self.end_epoch(&mut write, certificate);
            return self.write_proof(write, settles);
        }
        // The newest that the ledger has reached stays until the ledger reaches this one.
        let reached = self.reader.stable(self.tip.height)?.map(|known| known.checkpoint.height);
        let kept = reached.filter(|_| height > self.tip.height).map(certificate_key);
        for (key, _) in known {
            if kept.is_none_or(|kept| kept[..] != key) {
                write.delete(Table::Checkpoints, key);
            }
        }
        write.put(Table::Checkpoints, certificate_key(height), wire::encode(certificate));
        let changes_more = self.epoch.is_some() || self.is_disputed();
        if is_durable && !changes_more && self.storage.syncs_by_flushing() {
            reached!("a stable certificate is stored without a sync");
            return self.storage.write(write, Durability::Buffered);
        }
        self.end_epoch(&mut write, certificate);
        self.write_proof(write, settles)
    }

    /// Adds the end of the epoch before the pending one to `write`, if this certificate proves it.
    pub(super) fn end_epoch(
        &mut self,
        write: &mut WriteBatch,
        certificate: &CheckpointCertificate,
    ) {
        let proven = |next: &mut NextEpoch| next.header.hash() == certificate.checkpoint.header;
        let Some(NextEpoch { header, membership, batch }) = self.epoch.take_if(proven) else {
            return;
        };
        let epoch = header.epoch;
        let end = EpochEnd { header, certificate: certificate.clone(), next: membership, batch };
        write.put(Table::Checkpoints, epoch_end_key(epoch), wire::encode(&end));
        write.delete(Table::Meta, META_EPOCH);
    }

    /// Stores, durably, ends of epochs that peers have proven to this replica.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn store_epoch_ends(&mut self, ends: &[EpochEnd]) -> Result<(), StorageError> {
        let mut write = WriteBatch::default();
        for end in ends {
            write.put(Table::Checkpoints, epoch_end_key(end.header.epoch), wire::encode(end));
        }
        // A replica that takes the end of an epoch from a peer is not told that its last checkpoint is stable.
        self.write_proof(write, |dispute| {
            ends.iter().any(|end| end.certificate.checkpoint == dispute.checkpoint)
        })
    }
}
