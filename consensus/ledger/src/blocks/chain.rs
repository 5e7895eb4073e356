//! Checking blocks one after another, wherever they come from, trusting nothing but the genesis.
//!
//! Every block is checked against its parent's hash, its body against the digest that was agreed on, its results
//! against the results root, and its commit certificate against the members of its epoch. The commit certificate proves
//! the batch. A quorum's CHECKPOINTs prove the header, all blocks below it, and the state. Above the last such
//! checkpoint, a block's answers are proven only by executing its batch again ([`crate::executor::Replay`]).

use super::{StoredBlock, epoch_end};
use crate::storage::Storage;
use conclave_crypto::digest::Digest;
use conclave_protocol::configuration::Configuration;
use conclave_protocol::decision::Committed;
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::membership::{Genesis, Membership};
use conclave_protocol::message::{
    Batch, BlockHeader, Checkpoint, CheckpointCertificate, EpochEnd, results_tree,
};
use conclave_protocol::quorum::Faults;
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{Sequence, Timestamp};

/// Checks the engine's proof that a batch was decided, by the members of its epoch.
pub type CertificateCheck<'a> = &'a dyn Fn(&Membership, &Committed) -> Result<(), String>;

/// A chain of blocks under verification, as of the last block that was checked.
pub struct Chain<'a> {
    cluster: Digest,
    faults: Faults,
    commits: CertificateCheck<'a>,
    next: Sequence,
    /// The members of the epoch that the next block belongs to.
    membership: Membership,
    configuration: Configuration,
    hash: Digest,
    timestamp: Timestamp,
    certified: Option<Checkpoint>,
    /// Whether the last block ended its epoch and came without a quorum's CHECKPOINTs.
    unproven_end: bool,
}

impl<'a> Chain<'a> {
    /// A chain before its first block; `commits` is the engine's check of a commit certificate.
    #[must_use]
    pub fn new(genesis: &Genesis, commits: CertificateCheck<'a>) -> Self {
        let cluster = genesis.cluster();
        Self {
            cluster,
            faults: genesis.faults(),
            commits,
            next: Sequence(1),
            membership: genesis.membership.clone(),
            configuration: Configuration::of_genesis(genesis),
            hash: cluster,
            timestamp: Timestamp(0),
            certified: None,
            unproven_end: false,
        }
    }

    /// The hash of the last header; the cluster id before the first block.
    #[must_use]
    pub fn hash(&self) -> Digest {
        self.hash
    }

    /// The members of the epoch that the next block belongs to.
    pub(crate) fn membership(&self) -> &Membership {
        &self.membership
    }

    /// The newest checkpoint that a quorum signed: it proves its header, all blocks below and the state. Always `None`
    /// if the cluster tolerates crashes only, because its replicas sign nothing.
    #[must_use]
    pub fn certified(&self) -> Option<&Checkpoint> {
        self.certified.as_ref()
    }

    /// Moves a new chain to just before a block whose ancestors are missing. The ends of epochs in `ledger` prove the
    /// members of its epoch. Nothing proves the block itself until the chain has reached a certified one.
    ///
    /// # Errors
    /// A description of the end that is missing or wrong.
    pub fn skip_to(&mut self, ledger: &impl Storage, first: &BlockHeader) -> Result<(), String> {
        while self.membership.epoch < first.epoch {
            let epoch = self.membership.epoch;
            let end = epoch_end(ledger, epoch).map_err(|error| error.to_string())?;
            self.skip_epoch(
                &end.ok_or_else(|| format!("nothing proves the end of epoch {epoch}"))?,
            )?;
        }
        self.start_at(first, first.height);
        Ok(())
    }

    /// Moves a new chain past the block of a certified state, as [`Self::skip_to`] does, and checks its certificate.
    ///
    /// # Errors
    /// A description of what is wrong with the certificate or with the end of an epoch.
    pub fn skip_past(
        &mut self,
        ledger: &impl Storage,
        state: &TransferTarget,
    ) -> Result<(), String> {
        self.skip_to(ledger, &state.header)?;
        let end = epoch_end(ledger, state.header.epoch).map_err(|error| error.to_string())?;
        self.certified_header(&state.header, &state.certificate, end.as_ref())
    }

    /// Checks the next block, and the quorum's CHECKPOINTs at it if there are any. The last block of an epoch needs
    /// them, unless no block follows.
    ///
    /// # Errors
    /// A description of what is wrong with the block.
    pub fn block(
        &mut self,
        block: &StoredBlock,
        certificate: Option<&CheckpointCertificate>,
    ) -> Result<(), String> {
        let StoredBlock { header, batch, .. } = block;
        self.link(header, certificate)?;
        self.contents(block)?;
        if header.next_epoch == header.epoch {
            if header.membership != self.configuration.members_digest {
                return Err("the members change inside an epoch".to_owned());
            }
        } else {
            (self.membership, self.configuration) = self.next_epoch(header, batch)?;
            self.unproven_end = certificate.is_none() && self.faults.replicas_may_lie();
        }
        self.pass(header);
        Ok(())
    }

    /// Checks a certified header that came with a transferred state, without its block. `end` is the end of its epoch,
    /// which is needed if the block is the last of that epoch.
    pub(crate) fn certified_header(
        &mut self,
        header: &BlockHeader,
        certificate: &CheckpointCertificate,
        end: Option<&EpochEnd>,
    ) -> Result<(), String> {
        self.link(header, Some(certificate))?;
        if header.next_epoch != header.epoch {
            let end =
                end.ok_or_else(|| format!("nothing says how epoch {} ended", header.epoch))?;
            (self.membership, self.configuration) = self.next_epoch(header, &end.batch)?;
        }
        self.pass(header);
        Ok(())
    }

    /// Moves past an epoch whose blocks are missing, by the proof of its end.
    pub(crate) fn skip_epoch(&mut self, end: &EpochEnd) -> Result<(), String> {
        let next = self.next_epoch(&end.header, &end.batch)?;
        self.certified_by(&end.certificate, &end.header)?;
        (self.membership, self.configuration) = next;
        Ok(())
    }

    /// Moves to just before the lowest block of the ledger. The hash of its parent is taken from its header, unchecked.
    pub(crate) fn start_at(&mut self, lowest: &BlockHeader, height: Sequence) {
        (self.next, self.hash, self.timestamp) = (height, lowest.parent, lowest.timestamp);
    }

    fn pass(&mut self, header: &BlockHeader) {
        (self.next, self.hash) = (header.height.next(), header.hash());
        self.timestamp = header.timestamp;
    }

    /// Checks that the header follows the last one, and that the certificate, if there is one, certifies it.
    fn link(
        &mut self,
        header: &BlockHeader,
        certificate: Option<&CheckpointCertificate>,
    ) -> Result<(), String> {
        let facts = [
            (header.height == self.next, "the header has another height"),
            (header.cluster == self.cluster, "the header belongs to another cluster"),
            (header.parent == self.hash, "the parent's hash is not that of the block before"),
            (header.epoch == self.membership.epoch, "the block is not of the epoch in force"),
            (header.timestamp >= self.timestamp, "the time goes back"),
            (!self.unproven_end, "nothing proves that the epoch before ended"),
        ];
        if let Some((_, reason)) = facts.iter().find(|(holds, _)| !holds) {
            return Err((*reason).to_owned());
        }
        if let Some(certificate) = certificate {
            self.certified_by(certificate, header)?;
            if self.faults.replicas_may_lie() {
                self.certified = Some(certificate.checkpoint.clone());
            }
        }
        Ok(())
    }

    fn contents(&self, block: &StoredBlock) -> Result<(), String> {
        let StoredBlock { header, results, batch, .. } = block;
        let answered = results.iter().map(|result| result.request);
        // At the lowest block of a transferred ledger `self.timestamp` is that block's own time, since its parent's is
        // unknown.
        let timestamp = self.timestamp.max(batch.timestamp);
        let facts = [
            (batch.digest() == header.batch, "the body is not the batch that was agreed on"),
            (header.timestamp == timestamp, "the header's time is not the batch's or the parent's"),
            (
                answered.eq(batch.requests.iter().map(|request| request.digest())),
                "the results are not those of the body's requests",
            ),
            (
                results_tree(results).root() == header.results_root,
                "the results do not match the results root",
            ),
        ];
        if let Some((_, reason)) = facts.iter().find(|(holds, _)| !holds) {
            return Err((*reason).to_owned());
        }
        (self.commits)(&self.membership, &block.committed())
            .map_err(|reason| format!("the commit certificate proves nothing: {reason}"))
    }

    /// The members and the configuration after the block that ends the epoch in force.
    fn next_epoch(
        &self,
        header: &BlockHeader,
        batch: &Batch,
    ) -> Result<(Membership, Configuration), String> {
        let change = batch.change.as_ref().filter(|_| batch.digest() == header.batch);
        change
            .and_then(|change| {
                Some((change.next(&self.membership)?, self.configuration.after(change)))
            })
            .filter(|(members, configuration)| {
                configuration.members_digest == header.membership
                    && members.epoch == header.next_epoch
            })
            .ok_or_else(|| {
                format!("the end of epoch {} does not follow from its batch", header.epoch)
            })
    }

    fn certified_by(
        &self,
        certificate: &CheckpointCertificate,
        header: &BlockHeader,
    ) -> Result<(), String> {
        if !certificate.checkpoint.is_of(header) {
            return Err("the checkpoint certificate is of another block".to_owned());
        }
        MemberKeys::new(self.membership.members.clone(), self.faults)
            .and_then(|keys| keys.verify_certificate(certificate, &self.cluster))
            .map_err(|error| format!("the checkpoint certificate proves nothing: {error}"))
    }
}
