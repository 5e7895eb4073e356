//! Filling in the blocks below a transferred state. It pauses after each reply during which the ledger has executed a block, so
//! that it takes little from a busy cluster.
//!
//! Only the ledger's owner writes blocks. After each write it reports which block is missing next, and only then is
//! that block asked for, so that a busy owner slows the filling and not the other way round. While a state is fetched
//! or installed no blocks are asked for, since the new state changes which blocks are missing.

use conclave_crypto::mistake;
use conclave_ledger::blocks::{LedgerHandle, StoredBlock};
use conclave_ledger::state_sync::{OlderAnswer, OlderBlocks, TransferMessage};
use conclave_ledger::storage::Storage;
use conclave_protocol::decision::Committed;
use conclave_protocol::membership::Membership;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::{ReplicaId, Sequence};

/// A full reply crosses a link of 1 Mbit/s in this time. If another peer were asked sooner, its copy would compete with the first
/// for this replica's link, and so would the next one's, until votes and clients no longer get through.
const PATIENCE_MS: u64 = 10_000;

/// The engine's check of the proof that these members decided a batch.
pub type CertificateCheck = Box<dyn Fn(&Membership, &Committed) -> Result<(), String> + Send>;

/// The result of a peer's answer.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Filled {
    /// Nothing to be done.
    Nothing,
    /// Blocks whose certificates are valid, for the ledger's owner.
    Blocks(Vec<StoredBlock>),
    /// The blocks are not proven, for this reason. Their sender is not asked again.
    Refused(String),
}

/// Asks peers for the missing blocks, and checks the certificates of those that arrive.
pub(super) struct GapFiller<S> {
    ledger: LedgerHandle<S>,
    /// The members of the first epoch.
    genesis: Membership,
    check: CertificateCheck,
    older: OlderBlocks,
    /// The highest missing block, as the ledger's owner last reported it.
    missing: Option<Sequence>,
    /// The peer whose blocks the ledger's owner has not stored yet.
    storing: Option<ReplicaId>,
    /// The ledger's height at the last reply.
    tip: Sequence,
    /// Whether that height had not changed since the reply before.
    is_idle: bool,
}

impl<S: Storage> GapFiller<S> {
    pub(super) fn new(
        ledger: LedgerHandle<S>,
        genesis: Membership,
        check: CertificateCheck,
    ) -> Self {
        let older = OlderBlocks::with_patience(PATIENCE_MS);
        Self {
            ledger,
            genesis,
            check,
            older,
            missing: None,
            storing: None,
            tip: Sequence(0),
            is_idle: false,
        }
    }

    pub(super) fn add_peer(&mut self, peer: ReplicaId) {
        self.older.add_peer(peer);
    }

    pub(super) fn remove_peer(&mut self, peer: ReplicaId) {
        self.older.remove_peer(peer);
    }

    /// The highest block that is missing and can be asked for.
    pub(super) fn missing(&self) -> Option<Sequence> {
        self.missing
    }

    /// The highest missing block, if no peer is likely to send it.
    pub(super) fn unavailable(&self) -> Option<Sequence> {
        self.missing.filter(|_| self.older.is_exhausted())
    }

    /// Stops asking, because another state is being fetched. Which blocks are missing is unknown until the ledger's
    /// owner reports it again.
    pub(super) fn suspend(&mut self) {
        self.older.abandon();
        (self.missing, self.storing) = (None, None);
    }

    /// Handles a report of the ledger's owner, which has stored the blocks that it was given or has installed another
    /// state. If the hash of the block above did not prove the blocks, `proven` is false, and their sender is returned
    /// and not asked again.
    pub(super) fn stored(
        &mut self,
        missing: Option<Sequence>,
        proven: bool,
        now_ms: u64,
    ) -> Option<ReplicaId> {
        let liar = self.storing.take().filter(|_| !proven);
        if let Some(peer) = liar {
            self.older.faulty(peer);
        }
        self.missing = missing;
        if !self.is_idle {
            self.older.stored(now_ms);
        }
        liar
    }

    /// The next request and the peer to send it to, if it is time for one.
    pub(super) fn poll(&mut self, now_ms: u64) -> Option<(ReplicaId, TransferMessage)> {
        let missing = self.missing.filter(|_| self.storing.is_none())?;
        self.older.poll(missing, now_ms)
    }

    /// Handles a peer's answer.
    pub(super) fn on_message(
        &mut self,
        from: ReplicaId,
        message: TransferMessage,
        now_ms: u64,
    ) -> Result<Filled, StorageError> {
        let blocks = match self.older.on_message(from, message, now_ms) {
            OlderAnswer::Nothing => return Ok(Filled::Nothing),
            OlderAnswer::Blocks(blocks) => blocks,
            OlderAnswer::Blame => {
                return Ok(Filled::Refused("they are not those that were asked for".to_owned()));
            }
        };
        for block in &blocks {
            match self.certified(block)? {
                Some(Ok(())) => {}
                Some(Err(reason)) => {
                    self.older.faulty(from);
                    return Ok(Filled::Refused(reason));
                }
                // An earlier release installed states before the ends of their epochs, which prove the members. The
                // engine fetches those, so the blocks are asked for again after a pause.
                None => {
                    self.older.stored(now_ms);
                    return Ok(Filled::Nothing);
                }
            }
        }
        let tip = self.ledger.height()?;
        (self.storing, self.is_idle) = (Some(from), std::mem::replace(&mut self.tip, tip) == tip);
        Ok(Filled::Blocks(blocks))
    }

    /// Whether the members of its epoch decided the block; `None` while nothing proves who they are.
    fn certified(&self, block: &StoredBlock) -> Result<Option<Result<(), String>>, StorageError> {
        if mistake!("older-blocks-unchecked") {
            return Ok(Some(Ok(())));
        }
        let epoch = block.header.epoch;
        let members = self.ledger.members_of(epoch, &self.genesis)?;
        Ok(members.map(|members| (self.check)(&members, &block.committed())))
    }
}

#[cfg(test)]
#[path = "filling_tests.rs"]
mod tests;
