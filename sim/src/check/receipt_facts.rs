//! A receipt states what happened: its request, its answer, its block and its signers are those of the ledger.
//!
//! The model of governance judges the organization and the application that it names, and that of the store a proven value.

use super::{Check, Fact, Roles};
use crate::structure::decode;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signature;
use conclave_protocol::membership::Member;
use conclave_protocol::message::{Batch, BlockHeader, BlockResult};
use conclave_protocol::receipt::{AnyReceipt, Facts, Receipt, VerifiedReceipt};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use std::collections::BTreeMap;
use std::sync::Arc;

/// The name of the property.
pub(crate) const NAME: &str = "receipts state what happened";

/// The blocks of the sound replicas.
#[derive(Default)]
pub(super) struct ReceiptFacts {
    blocks: BTreeMap<Sequence, Block>,
}

struct Block {
    header: BlockHeader,
    hash: Digest,
    batch: Arc<Batch>,
    results: Vec<BlockResult>,
}

impl ReceiptFacts {
    fn block(&self, height: Sequence) -> Result<&Block, String> {
        self.blocks.get(&height).ok_or_else(|| format!("nobody has executed block {height}"))
    }

    /// Looks up the request at the receipt's position, and returns the facts that the receipt has to state.
    fn truth(
        &self,
        receipt: &Receipt,
        attested_by: Vec<Member>,
    ) -> Result<VerifiedReceipt, String> {
        let Block { header, hash, batch, results } = self.block(receipt.header.height)?;
        let (request, result) = (batch.requests.iter().zip(results))
            .nth(receipt.path.index as usize)
            .ok_or("a receipt proves a request beyond the end of its block")?;
        Ok(VerifiedReceipt {
            request: request.request(),
            outcome: decode(&result.outcome).expect("our own result"),
            height: header.height,
            block: *hash,
            epoch: header.epoch,
            timestamp: header.timestamp,
            attested_by,
        })
    }
}

/// The voters of this epoch that made these signatures.
fn signers(epoch: Epoch, signatures: &[(ReplicaId, Signature)], roles: &Roles) -> Vec<Member> {
    let has_signed = |it: &&Member| signatures.iter().any(|(id, _)| *id == it.id);
    roles.epochs.voters(epoch).members().iter().filter(has_signed).cloned().collect()
}

fn certifiers(checkpoint: &TransferTarget, roles: &Roles) -> Vec<Member> {
    signers(checkpoint.header.epoch, &checkpoint.certificate.signatures, roles)
}

fn compare<T: PartialEq + std::fmt::Debug>(stated: T, truth: T) -> Result<(), String> {
    if stated == truth { Ok(()) } else { Err(format!("a receipt states {stated:?} for {truth:?}")) }
}

impl Check for ReceiptFacts {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let attesters = |it: &Receipt| signers(it.header.epoch, &it.attestations, roles);
        match *fact {
            Fact::Executed { replica, executed } if roles.is_sound(replica) => {
                self.blocks.entry(executed.header.height).or_insert_with(|| Block {
                    header: executed.header.clone(),
                    hash: executed.hash,
                    batch: Arc::clone(&executed.batch),
                    results: executed.results.clone(),
                });
                Ok(())
            }
            Fact::Verified { receipt, facts } => match (receipt, facts) {
                (AnyReceipt::Attested(it), Facts::Request(facts)) => {
                    compare(&facts.receipt, &self.truth(it, attesters(it))?)
                }
                (AnyReceipt::Certified(it), Facts::Request(facts)) => {
                    let signers = match it.receipt.attestations[..] {
                        [] => certifiers(&it.checkpoint, roles),
                        _ => attesters(&it.receipt),
                    };
                    compare(&facts.receipt, &self.truth(&it.receipt, signers)?)
                }
                (AnyReceipt::Value(it), Facts::Value(facts)) => compare(
                    (&facts.key, facts.block.header(), &facts.attested_by),
                    (
                        &it.key,
                        &self.block(it.checkpoint.height())?.header,
                        &certifiers(&it.checkpoint, roles),
                    ),
                ),
                _ => Err("a receipt states facts of another kind".to_owned()),
            },
            _ => Ok(()),
        }
    }
}
