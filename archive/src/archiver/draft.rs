//! A segment that is being made of a ledger's blocks.

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, folder_end};
use crate::segment::{
    BLOCKS_BYTES, Content, Proof, ROWS_MAX, SIGNERS_MAX, anchor_names, signers, top_above,
};
use conclave_crypto::Digest;
use conclave_ledger::blocks::{LedgerHandle, StateAt, StoredBlock};
use conclave_ledger::storage::Storage;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::receipt::HEADERS_MAX;
use conclave_protocol::state_proof::{RowName, RowProof};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ClientId, Sequence};
use conclave_protocol::{applications, wire};
use std::collections::BTreeSet;

pub(super) struct SegmentDraft {
    first: Sequence,
    /// The highest block that it may get.
    limit: Sequence,
    /// The hash that the next block has to name as its parent, if that is known.
    parent: Option<Digest>,
    last: Option<BlockHeader>,
    content: Content,
    /// The keys that have signed its requests, and the applications that those call. Receipts need their rows.
    signers: BTreeSet<ClientId>,
    applications: BTreeSet<String>,
}

impl SegmentDraft {
    /// Begins a segment that ends below `successor`, the next one of its folder.
    pub(super) fn new(
        first: Sequence,
        successor: Option<Sequence>,
        parent: Option<Digest>,
    ) -> Self {
        let limit = successor.map_or(folder_end(first), |it| it.minus(1));
        Self {
            first,
            limit,
            parent,
            last: None,
            content: Content::default(),
            signers: BTreeSet::new(),
            applications: BTreeSet::new(),
        }
    }

    fn next(&self) -> Sequence {
        self.last.as_ref().map_or(self.first, |it| it.height.next())
    }

    pub(super) fn is_full(&self) -> bool {
        self.content.len() >= BLOCKS_BYTES || self.next() > self.limit
    }

    /// Such a segment ends at the next checkpoint, since a replay can save a snapshot only at one that closes a segment.
    pub(super) fn is_half_full(&self) -> bool {
        self.content.len() >= BLOCKS_BYTES / 2
    }

    /// Takes the blocks up to a stable checkpoint, as far as they fit. Results above it may still be set aside.
    pub(super) fn fill(
        &mut self,
        ledger: &LedgerHandle<impl Storage>,
        stable: Sequence,
    ) -> Result<(), ArchiveError> {
        while !self.is_full() && self.next() <= stable {
            let height = self.next();
            // A block below a gap is not linked to the checkpoint.
            let block = ledger.linked_header(height)?.map_or(Ok(None), |_| ledger.block(height))?;
            let block = block.ok_or_else(|| gap(ledger, self.first, height))?;
            let new = BTreeSet::from_iter(signers(&block).filter(|it| !self.signers.contains(it)));
            if self.last.is_some() && self.signers.len() + new.len() > SIGNERS_MAX {
                self.limit = height.minus(1);
                break;
            }
            self.signers.extend(new);
            self.push(block)?;
        }
        Ok(())
    }

    fn push(&mut self, block: StoredBlock) -> Result<(), ArchiveError> {
        let height = block.header.height;
        let is_child = self.parent.is_none_or(|it| it == block.header.parent);
        if !is_child && self.last.is_none() {
            let (object, below) = (layout::segment(height), height.minus(1));
            let why = format!(
                "{object} is not written, since the archive's block {below} is of another history than the ledger's"
            );
            return Err(Cause::Fork.because(why));
        }
        if !is_child || !block.matches_header() {
            return Err(damaged(height));
        }
        for request in &block.batch.requests {
            let call = request.operations().and_then(applications::Request::decode);
            // The names are the callers' choice.
            if let Some(call) = call.filter(|_| self.applications.len() < ROWS_MAX.0) {
                self.applications.insert(call.without_key().unwrap_or(call).application.to_owned());
            }
        }
        self.content.push(&block);
        (self.parent, self.last) = (Some(block.header.hash()), Some(block.header));
        Ok(())
    }

    /// Proves the blocks by this state. Returns the last header and the object.
    pub(super) fn finish(
        self,
        ledger: &LedgerHandle<impl Storage>,
        (checkpoint, state): &(TransferTarget, StateAt),
        members: &EpochChain,
    ) -> Result<(BlockHeader, Vec<u8>), ArchiveError> {
        let last = self.last.as_ref().expect("an empty draft is not finished");
        let mut proof = Proof {
            headers: Vec::new(),
            checkpoint: checkpoint.clone(),
            rows: self.rows(state, last.height)?,
            events: state.prove_event_prefixes()?,
        };
        if members.members().faults().replicas_may_lie() {
            let proven =
                proof.state(members, last.height).map_err(|_| damaged(checkpoint.height()))?;
            let is_far =
                |height: &Sequence| top_above(&proven, *height).height.0 - height.0 > HEADERS_MAX;
            if let Some(height) = [self.first, last.height].into_iter().find(is_far) {
                return Err(Cause::Unanchored.because(format!(
                    "block {height} is too old to be proven; switch the cluster to version 3 or later, and let an owner run `conclave anchor`"
                )));
            }
            for height in
                (last.height.0 + 1..=top_above(&proven, last.height).height.0).map(Sequence)
            {
                proof.headers.push(
                    ledger.linked_header(height)?.ok_or_else(|| gap(ledger, self.first, height))?,
                );
            }
        }
        proof.verify(members, self.first, last).map_err(|_| damaged(last.height))?;
        Ok((last.clone(), self.content.finish(self.first, last, &proof)))
    }

    /// All anchors, and as many of the other rows as exist and fit.
    fn rows(
        &self,
        state: &StateAt,
        last: Sequence,
    ) -> Result<Vec<(RowName, RowProof)>, ArchiveError> {
        let read = |name: RowName| state.prove_row(&name).map(|row| (name, row));
        let mut rows = anchor_names(self.first, last).map(read).collect::<Result<Vec<_>, _>>()?;
        let (mut count, mut bytes) = (0, 0);
        let clients = self.signers.iter().copied().map(RowName::Client);
        for name in clients.chain(self.applications.iter().cloned().map(RowName::Deployed)) {
            let mut row = read(name)?;
            if let (RowName::Client(client), None) = (&row.0, &row.1.value) {
                row = read(RowName::FormerClient(*client))?;
            }
            let length = wire::encode(&row).len();
            if row.1.value.is_some() && count < ROWS_MAX.0 && bytes + length <= ROWS_MAX.1 {
                (count, bytes) = (count + 1, bytes + length);
                rows.push(row);
            }
        }
        Ok(rows)
    }
}

fn gap(ledger: &LedgerHandle<impl Storage>, first: Sequence, height: Sequence) -> ArchiveError {
    let why = if ledger.floor().is_ok_and(|floor| height < floor) {
        format!(
            "has pruned block {height}; let a replica that has it write to this archive, or begin a new one"
        )
    } else {
        format!("has not fetched block {height}; if no peer has it, begin a new archive")
    };
    Cause::Gap
        .because(format!("{} cannot be written, since the replica {why}", layout::segment(first)))
}

fn damaged(height: Sequence) -> ArchiveError {
    Cause::Ledger.because(format!(
        "the ledger is damaged at block {height}; run `conclave-node ledger verify`"
    ))
}
