//! Checking a whole ledger offline, trusting nothing in it but what genesis proves.
//!
//! Blocks are checked by a [`Chain`]. A quorum's CHECKPOINTs prove all blocks up to the one that they name, and the
//! state there. To prove the blocks above it, all blocks are executed again from genesis on ([`execute_again`]). A
//! ledger that began with a transferred state begins with a block that such CHECKPOINTs certify
//! ([`Verified::certified_first`]). Until its older blocks are filled in it cannot be executed again, and nothing
//! proves the answers above the last certificate. A pruned ledger is checked from its floor on, and is executed again
//! from its [`OwnSnapshot`].

use crate::blocks::{
    CertificateCheck, Chain, FirstBlock, META_CHECKPOINT, META_FIRST, META_TIP, META_TRIE_AHEAD,
    StateAt, TipRecord, certificate, damaged_row, dirty_after, epoch_end, header, height_key,
    lowest, stable_certificate, stored_block,
};
use crate::executor::Replay;
use crate::own_snapshot::OwnSnapshot;
use crate::rows::{damaged, read};
use crate::state_machine::StateMachine;
use crate::state_trie;
use crate::storage::Storage;
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::Sequence;

const DAMAGED_SNAPSHOT: &str = "the replica's own snapshot is not the certified state";

/// What [`verify`] found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Verified {
    /// The height of the ledger.
    pub height: Sequence,
    /// The lowest block that was checked: 1, or a later one after state transfer or pruning.
    pub first: Sequence,
    /// The block whose certificate the ledger began with, after state transfer.
    pub certified_first: Option<Sequence>,
    /// Blocks that were found right.
    pub blocks_checked: u64,
    /// The highest block that a quorum's CHECKPOINTs prove, with all blocks below it; 0 if there are none.
    pub certified: Sequence,
    /// The height up to which all blocks were executed again with the results that the ledger holds; 0 if none was.
    pub executed_again: Sequence,
    /// The first block that is wrong, and what is wrong with it. Wrong state is reported at the height of that state.
    pub bad: Option<(Sequence, String)>,
}

impl Verified {
    /// Whether nothing is wrong.
    #[must_use]
    pub fn ok(&self) -> bool {
        self.bad.is_none()
    }

    /// The number of blocks above the highest proven one. Their batches were decided, but only this ledger says what
    /// their answers and the state after them are.
    #[must_use]
    pub fn only_stored(&self) -> u64 {
        self.height.0.saturating_sub(self.certified.max(self.executed_again).0)
    }
}

/// Checks the whole ledger; `certificate` is the engine's check of a commit certificate.
///
/// # Errors
/// When the storage fails outside of a block; a block that cannot be read is a bad one.
pub fn verify<S: Storage>(
    storage: &S,
    genesis: &Genesis,
    certificate: CertificateCheck<'_>,
) -> Result<Verified, StorageError> {
    let tip: Option<TipRecord> = read(storage, Table::Meta, META_TIP)?;
    let Some(tip) = tip else {
        return Err(damaged(Table::Meta, META_TIP, "the ledger has no tip"));
    };
    let transferred: Option<FirstBlock> = read(storage, Table::Meta, META_FIRST)?;
    let first = lowest(storage)?;
    let own = OwnSnapshot::open(storage)?.filter(|(target, _)| target.height() >= first);
    let mut verified = Verified {
        height: tip.height,
        first,
        certified_first: transferred.as_ref().map(FirstBlock::height),
        blocks_checked: 0,
        certified: Sequence(0),
        executed_again: Sequence(0),
        bad: None,
    };
    let stable = stable_certificate(storage, tip.height)?;
    let chain = Chain::new(genesis, certificate);
    let mut walk = ChainWalk { storage, chain, transferred, stable, own };
    if let Err(reason) = walk.reach(first) {
        verified.bad = Some((first, reason));
        return Ok(verified);
    }
    let mut height = first;
    while height <= tip.height {
        if let Err(reason) = walk.block(height) {
            verified.bad = Some((height, reason));
            return Ok(verified);
        }
        verified.blocks_checked += 1;
        height = height.next();
    }
    verified.certified = walk.chain.certified().map_or(Sequence(0), |proven| proven.height);
    if walk.chain.hash() != tip.header {
        verified.bad = Some((tip.height, "the tip names another block than the last".to_owned()));
    } else if let Err((height, reason)) = walk.state(&tip).and_then(|()| walk.own_snapshot()) {
        verified.bad = Some((height, reason));
    }
    Ok(verified)
}

/// Executes all blocks of a ledger again, after [`verify`] found nothing wrong with it, and compares the results with
/// those that the ledger holds. A replay that has not begun at a state begins at the ledger's own snapshot if older blocks
/// are missing. Afterwards it says if it ended early because it is [lacking](Replay::lacking) an application.
///
/// # Errors
/// When one of the storages fails.
pub fn execute_again<S: Storage, R: Storage, M: StateMachine>(
    storage: &S,
    verified: &mut Verified,
    replay: &mut Replay<R, M>,
) -> Result<(), StorageError> {
    let stable = stable_certificate(storage, verified.height)?;
    if replay.height().next() < verified.first
        && let Some((target, state)) = OwnSnapshot::open(storage)?
        && !replay.begin_at(&target, &*state.tables)?
    {
        verified.bad = Some((target.height(), DAMAGED_SNAPSHOT.to_owned()));
        return Ok(());
    }
    let mut height = replay.height().next();
    while height <= verified.height {
        let block = stored_block(storage, height)?;
        let certified = certificate(storage, &block.header, stable.as_ref())?;
        if let Some(reason) = replay.execute(&block, certified.as_ref())? {
            verified.bad = replay.lacking().is_none().then_some((height, reason));
            return Ok(());
        }
        height = height.next();
    }
    match replay.difference(storage)? {
        Some((table, key)) => {
            let key = String::from_utf8_lossy(&key);
            let table = table.name();
            let reason = format!("the blocks lead to another state: {key:?} of {table} differs");
            verified.bad = Some((verified.height, reason));
        }
        None => verified.executed_again = verified.height,
    }
    Ok(())
}

struct ChainWalk<'a, S> {
    storage: &'a S,
    chain: Chain<'a>,
    transferred: Option<FirstBlock>,
    stable: Option<CheckpointCertificate>,
    /// The ledger's own snapshot, unless blocks above it are missing.
    own: Option<(TransferTarget, StateAt)>,
}

impl<S: Storage> ChainWalk<'_, S> {
    /// Moves the chain to just before the first block. The ends of the earlier epochs prove the members of that block's
    /// epoch.
    fn reach(&mut self, first: Sequence) -> Result<(), String> {
        if self.transferred.is_none() && first == Sequence(1) {
            return Ok(());
        }
        let Some(lowest) = header(self.storage, first).map_err(text)? else {
            return Err("the header of the first block is missing".to_owned());
        };
        if lowest.height != first {
            return Err("the header has another height".to_owned());
        }
        self.chain.skip_to(self.storage, &lowest)
    }

    fn block(&mut self, height: Sequence) -> Result<(), String> {
        let transferred = self.transferred.as_ref().filter(|first| first.height() == height);
        if let Some(FirstBlock { certificate, .. }) = transferred
            && let Some(header) = header(self.storage, height).map_err(text)?
            && self.storage.get(Table::Bodies, &height_key(height)).map_err(text)?.is_none()
        {
            let end = epoch_end(self.storage, header.epoch).map_err(text)?;
            return self.chain.certified_header(&header, certificate, end.as_ref());
        }
        let block = stored_block(self.storage, height).map_err(text)?;
        let own = self.own.as_ref().map(|(target, _)| target).filter(|it| it.height() == height);
        let certificate = match own
            .map(|own| &own.certificate)
            .or(transferred.map(|it| &it.certificate))
        {
            Some(certificate) => Some(certificate.clone()),
            None => certificate(self.storage, &block.header, self.stable.as_ref()).map_err(text)?,
        };
        self.chain.block(&block, certificate.as_ref())
    }

    /// Checks the rows of the ledger's own snapshot, whose certificate was checked with its block.
    fn own_snapshot(&self) -> Result<(), (Sequence, String)> {
        let Some((target, state)) = &self.own else { return Ok(()) };
        match state_trie::root_of_tables(&*state.tables) {
            Ok(root) if root == target.state_root() => Ok(()),
            Ok(_) => Err((target.height(), DAMAGED_SNAPSHOT.to_owned())),
            Err(error) => Err((target.height(), error.to_string())),
        }
    }

    /// Checks the replicated tables against the trie with the changes since the last checkpoint, and that checkpoint
    /// against its certificate.
    fn state(&self, tip: &TipRecord) -> Result<(), (Sequence, String)> {
        let at_tip = |error: StorageError| (tip.height, error.to_string());
        let snapshot = self.storage.snapshot().map_err(at_tip)?;
        let stood: Option<Checkpoint> =
            read(self.storage, Table::Meta, META_CHECKPOINT).map_err(at_tip)?;
        let dirty = dirty_after(
            self.storage,
            stood.as_ref().map_or(Sequence(1), |stood| stood.height.next()),
        )
        .map_err(at_tip)?;

        let (expected, _) = state_trie::update(&*snapshot, dirty).map_err(at_tip)?;
        let found = state_trie::root_of_tables(&*snapshot).map_err(at_tip)?;
        if found != expected {
            let mut reason = "the state is not what the blocks made".to_owned();
            if let Some((table, key)) = damaged_row(self.storage).map_err(at_tip)? {
                let key = String::from_utf8_lossy(&key).into_owned();
                reason =
                    format!("{reason}: the first key that differs is {key:?} of {}", table.name());
            }
            return Err((tip.height, reason));
        }
        let signed = self.chain.certified().filter(|signed| signed.height == tip.height);
        if signed.is_some_and(|signed| signed.state_root != found) {
            return Err((tip.height, "the state is not the one that a quorum signed".to_owned()));
        }
        let Some(stood) = stood else { return Ok(()) };
        let at = |reason: String| (stood.height, reason);
        // If the trie was updated beyond its checkpoint, no checkpoint has its root.
        let folded = self.storage.get(Table::Meta, META_TRIE_AHEAD).map_err(at_tip)?.is_some();
        if !folded && state_trie::root(&*snapshot).map_err(at_tip)? != stood.state_root {
            return Err(at("the state trie is not that of its checkpoint".to_owned()));
        }
        let stable = self.stable.as_ref();
        match stable.filter(|stable| stable.checkpoint.height == stood.height) {
            Some(stable) if stable.checkpoint != stood => {
                Err(at("the checkpoint differs from the one that a quorum signed".to_owned()))
            }
            Some(_) | None => Ok(()),
        }
    }
}

fn text(error: impl std::fmt::Display) -> String {
    error.to_string()
}

#[cfg(test)]
mod tests;
