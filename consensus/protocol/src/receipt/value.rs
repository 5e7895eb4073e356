//! The proof that a key had a value, or was absent, at a checkpoint.

use super::pin::Excerpt;
use super::{ProofFault, ReceiptError, ValueFacts, certify, members_up_to};
use crate::epoch_chain::{EpochChain, EpochLink};
use crate::kv::{KeyValue, Row};
use crate::membership::Genesis;
use crate::state_proof::{ProvenState, RowName, RowProof};
use crate::transfer_target::TransferTarget;
use conclave_crypto::mistake;

/// A key's row, and what proves it.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ValueProof {
    /// The key.
    pub key: Vec<u8>,
    /// Its row.
    pub row: RowProof,
    /// The checkpoint.
    pub checkpoint: TransferTarget,
    /// Every change of members before the checkpoint's epoch, in order.
    pub epochs: Vec<EpochLink>,
}

impl ValueProof {
    /// The proof of a key, if its row was asked for.
    #[must_use]
    pub fn new(key: &[u8], state: &ProvenState, chain: &EpochChain) -> Option<Self> {
        let row = state.row(&RowName::Store(key.to_vec()))?.clone();
        let checkpoint = state.checkpoint().clone();
        let epochs = chain.links_before(checkpoint.header.epoch).to_vec();
        Some(Self { key: key.to_vec(), row, checkpoint, epochs })
    }

    /// Checks everything, from genesis on.
    ///
    /// # Errors
    /// [`ReceiptError`] that names what fails first.
    pub fn verify(&self, genesis: &Genesis) -> Result<ValueFacts, ReceiptError> {
        let chain = members_up_to(genesis, &self.epochs, &self.checkpoint.header)?;
        let (block, attested_by) = certify(&chain, &self.checkpoint)?;
        let row = self.row.verify(&block, &RowName::Store(self.key.clone()));
        let row = row.map_err(ProofFault::Row)?.map(Row::parse).transpose();
        let mut entry = row.map_err(|_| ProofFault::Encoding)?.map(|row| KeyValue {
            key: self.key.clone(),
            value: row.value.to_vec(),
            create_revision: row.create_height,
            mod_revision: row.mod_height,
            version: row.version,
        });
        if mistake!("proven-value-is-as-old-as-its-key") {
            entry.iter_mut().for_each(|it| it.mod_revision = it.create_revision);
        }
        Ok(ValueFacts { key: self.key.clone(), entry, block, attested_by })
    }

    pub(super) fn excerpt(&self) -> Excerpt<'_> {
        Excerpt::new(&self.checkpoint.header, &self.epochs)
            .with(&self.checkpoint.certificate.checkpoint, [])
    }
}
