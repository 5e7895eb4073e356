//! Replies to clients' queries from a ledger, on any thread.

mod proof_replies;
#[cfg(test)]
mod tests;

use conclave_crypto::merkle::MerkleTree;
use conclave_ledger::blocks::{LedgerHandle, META_DIVERGED, StoredBlock};
use conclave_ledger::history::Indexer;
use conclave_ledger::history::links::{delete_below, link, next_deleted};
use conclave_ledger::registry::stored_organization;
use conclave_ledger::storage::Storage;
use conclave_protocol::evidence::Accusation;
use conclave_protocol::frames::browse_wire::{
    BlockEntry, ITEMS_MAX, PAGE_BYTES_MAX, PageEnd, Query, Reply, Unavailable, after_child, child,
};
use conclave_protocol::key_changes::{KeyChange, changes_of};
use conclave_protocol::message::results_tree;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, RequestPosition, Sequence};
use serde_bytes::ByteBuf;
use std::sync::Arc;

/// A page of changes ends after blocks of this size in total, so that other clients get their turn. Bytes.
const READ_BYTES_MAX: usize = 32 << 20;

/// The most rows of the index of deletes that one step looks at.
const SWEPT_MAX: usize = if cfg!(test) { 2 } else { 4096 };

/// A signature or a read at a random place counts as this many bytes of work.
const STEP_BYTES: usize = 8 << 10;

/// The most ends of epochs in one reply.
const EPOCH_ENDS_MAX: usize = 64;

/// A reply with its cost.
#[derive(Debug)]
pub struct ServedReply {
    /// The reply.
    pub reply: Reply,
    /// The work for it, in bytes that were read and hashed. The caller charges it to the client.
    pub work_bytes: usize,
}

/// Serves the queries of all clients, one at a time.
pub struct BrowseServer<S> {
    ledger: LedgerHandle<S>,
    indexer: Indexer<S>,
    /// The block that was read last, because the pages of one block follow each other.
    last: Option<Arc<Block>>,
    work_bytes: usize,
}

struct Block {
    stored: StoredBlock,
    tree: MerkleTree,
    bytes: usize,
}

/// The entries of a reply.
struct Page {
    entries: Vec<BlockEntry>,
    bytes: usize,
    limit: usize,
}

impl<S: Storage> BrowseServer<S> {
    /// Serves this ledger.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn open(ledger: LedgerHandle<S>) -> Result<Self, StorageError> {
        Ok(Self {
            indexer: Indexer::open(ledger.clone(), SWEPT_MAX)?,
            ledger,
            last: None,
            work_bytes: 0,
        })
    }

    /// The ledger's indexer, which the caller drives between queries.
    pub fn indexer(&mut self) -> &mut Indexer<S> {
        &mut self.indexer
    }

    /// Frees the block that was read last.
    pub fn forget_block(&mut self) {
        self.last = None;
    }

    /// Replies to a query of this key, or of one that is not authorized to read the store. A replica that `is_rejoining`
    /// signs nothing.
    ///
    /// # Errors
    /// When a read fails.
    pub fn serve(
        &mut self,
        asker: Option<&ClientId>,
        query: &Query,
        is_rejoining: bool,
    ) -> Result<ServedReply, StorageError> {
        self.work_bytes = STEP_BYTES;
        let mut reply = self.reply(asker, query, is_rejoining)?;
        // This check comes last, so that it also covers a ledger that diverged while it was read.
        let has_diverged = self.ledger.storage().get(Table::Meta, META_DIVERGED)?.is_some();
        if has_diverged || self.ledger.is_disputed() {
            reply = Reply::Unavailable(Unavailable::Recovering);
        }
        Ok(ServedReply { reply, work_bytes: self.work_bytes })
    }

    fn reply(
        &mut self,
        asker: Option<&ClientId>,
        query: &Query,
        is_rejoining: bool,
    ) -> Result<Reply, StorageError> {
        let tip = self.ledger.height()?;
        if highest_block(query) > tip {
            return Ok(Reply::Unavailable(Unavailable::Behind(tip)));
        }
        match query {
            Query::Attest(_) if is_rejoining => Ok(Reply::Unavailable(Unavailable::Recovering)),
            Query::Attest(heights) => self.attest(heights),
            Query::Block { from, limit } => self.block_page(*from, *limit),
            Query::Changes { key, before, limit, earlier_lives } => {
                if *earlier_lives && !self.indexer.reaches(before.height)? {
                    return Ok(Reply::Unavailable(Unavailable::NotIndexed));
                }
                let mut page = Page::new(items(*limit));
                let end = self.follow(key, *before, *earlier_lives, &mut page)?;
                Ok(Reply::Changes { entries: page.entries, end })
            }
            Query::Deleted { .. } if !self.indexer.reaches(tip)? => {
                Ok(Reply::Unavailable(Unavailable::NotIndexed))
            }
            Query::Deleted { prefix, from, limit } => self.deleted(prefix, from, items(*limit)),
            Query::Organizations(clients) => self.organizations(clients),
            Query::EpochEnds(from) => {
                let ends = self.ledger.epoch_ends(from.0, EPOCH_ENDS_MAX)?;
                self.work_bytes += ends.len() * STEP_BYTES;
                Ok(Reply::EpochEnds(ends))
            }
            Query::Evidence { accusation, offset } => self.evidence(accusation, *offset as usize),
            Query::Prove { rows, least } => self.prove(asker, rows, *least),
            Query::Headers { highest, limit } => self.headers(*highest, *limit),
        }
    }

    fn attest(&mut self, heights: &[Sequence]) -> Result<Reply, StorageError> {
        let mut attested = Vec::new();
        for height in heights.iter().take(ITEMS_MAX) {
            self.work_bytes += 2 * STEP_BYTES;
            // Below a gap only the attestation is withheld. A client checks all else against a proven header.
            let signs = self.ledger.faults().replicas_may_lie();
            let header = if signs {
                self.ledger.linked_header(*height)
            } else {
                self.ledger.header(*height)
            };
            if let Some(header) = header? {
                let (_, signature) = self.ledger.attest(&header, header.hash());
                attested.push((header, signature));
            }
        }
        if let Some(highest) = heights.iter().max().filter(|_| attested.is_empty())
            && let Some(pruned) = self.pruned(*highest)?
        {
            return Ok(Reply::Unavailable(pruned));
        }
        Ok(Reply::Attest(attested))
    }

    /// The reason to give if the block at this height is pruned.
    fn pruned(&self, height: Sequence) -> Result<Option<Unavailable>, StorageError> {
        let floor = self.ledger.floor()?;
        Ok((Sequence(1)..floor).contains(&height).then_some(Unavailable::Pruned(floor)))
    }

    /// The reason why the ledger lacks a block.
    fn lacks(&self, height: Sequence) -> Result<Unavailable, StorageError> {
        Ok(self.pruned(height)?.unwrap_or(Unavailable::Missing(height)))
    }

    fn block_page(&mut self, from: RequestPosition, limit: u32) -> Result<Reply, StorageError> {
        let Some(block) = self.read(from.height)? else {
            return Ok(Reply::Unavailable(self.lacks(from.height)?));
        };
        let mut page = Page::new(limit as usize);
        for index in from.index as usize..block.count() {
            if !page.push(&block, index) {
                break;
            }
        }
        self.work_bytes += page.bytes;
        let certificate = ByteBuf::from(block.stored.certificate.clone());
        Ok(Reply::Block { certificate, entries: page.entries })
    }

    /// Follows the links of a key downwards and adds the requests that changed it to `page`. Equal ledgers give equal
    /// pages, so that a client can compare the replies of replicas.
    fn follow(
        &mut self,
        key: &[u8],
        mut before: RequestPosition,
        earlier_lives: bool,
        page: &mut Page,
    ) -> Result<PageEnd, StorageError> {
        let mut bytes = 0;
        // Each round goes to a lower block. Only rows that blocks which were set aside left behind add no entry.
        for _ in 0..2 * ITEMS_MAX {
            let height = before.height;
            if height == Sequence(0) {
                return Ok(PageEnd::Complete);
            }
            let Some(block) = self.read(height)? else {
                return Ok(PageEnd::Unavailable(self.lacks(height)?));
            };
            bytes += block.bytes;
            self.work_bytes += block.bytes / 2;
            let mut existed = false;
            for index in (0..block.count().min(before.index as usize + 1)).rev() {
                let changes = block.changes(key, index);
                let Some(first) = changes.first() else { continue };
                existed = !first.creates();
                if index == before.index as usize {
                    continue;
                }
                if !page.push(&block, index) {
                    return Ok(PageEnd::More);
                }
                if !earlier_lives && changes.iter().any(KeyChange::creates) {
                    return Ok(PageEnd::Complete);
                }
            }
            match self.previous(key, height, existed, earlier_lives)? {
                Ok(_) if bytes >= READ_BYTES_MAX && !page.entries.is_empty() => break,
                Ok(height) => before = RequestPosition { height, index: u32::MAX },
                Err(end) => return Ok(end),
            }
        }
        Ok(PageEnd::More)
    }

    /// The next lower block that changed a key, or the reason why the page ends. `existed` tells whether the key existed
    /// before the block at `height`.
    fn previous(
        &mut self,
        key: &[u8],
        height: Sequence,
        existed: bool,
        earlier_lives: bool,
    ) -> Result<Result<Sequence, PageEnd>, StorageError> {
        let found = match (existed, earlier_lives) {
            (true, _) => link(self.ledger.storage(), key, height)?,
            (false, true) => delete_below(self.ledger.storage(), key, height)?,
            (false, false) => return Ok(Err(PageEnd::Complete)),
        };
        if let Some(found) = found {
            return Ok(Ok(found));
        }
        // The index knows nothing of pruned blocks, any of which may have changed the key.
        Ok(Err(match self.pruned(Sequence(1))? {
            Some(pruned) if self.indexer.reaches(height)? => PageEnd::Unavailable(pruned),
            None if !existed => PageEnd::Complete,
            Some(_) | None => PageEnd::Unavailable(Unavailable::NotIndexed),
        }))
    }

    fn deleted(&mut self, prefix: &[u8], from: &[u8], limit: usize) -> Result<Reply, StorageError> {
        let (mut children, mut bytes) = (Vec::new(), 0);
        let mut from = from.max(prefix).to_vec();
        while let Some(key) = next_deleted(self.ledger.storage(), &from)?
            && key.starts_with(prefix)
        {
            if children.len() >= limit || bytes >= PAGE_BYTES_MAX {
                return Ok(Reply::Deleted { children, more: true });
            }
            let child = child(prefix, &key);
            self.work_bytes += STEP_BYTES;
            bytes += child.len();
            from = after_child(prefix, child);
            children.push(ByteBuf::from(child));
        }
        Ok(Reply::Deleted { children, more: false })
    }

    fn organizations(&mut self, clients: &[ClientId]) -> Result<Reply, StorageError> {
        let clients = &clients[..clients.len().min(ITEMS_MAX)];
        self.work_bytes += clients.len() * STEP_BYTES;
        let names = clients.iter().map(|client| stored_organization(self.ledger.storage(), client));
        names.collect::<Result<_, _>>().map(Reply::Organizations)
    }

    fn evidence(&mut self, accusation: &Accusation, offset: usize) -> Result<Reply, StorageError> {
        let Some(file) = self.ledger.storage().get(Table::Evidence, accusation.row().as_bytes())?
        else {
            return Ok(Reply::Unavailable(Unavailable::NoEvidence));
        };
        self.work_bytes += file.len();
        Ok(Reply::part_of_evidence(&file, offset))
    }

    fn read(&mut self, height: Sequence) -> Result<Option<Arc<Block>>, StorageError> {
        self.work_bytes += STEP_BYTES;
        // The height does not identify a block: if the ledger is replaced, another block may have the same one.
        let Some(header) = self.ledger.header(height)? else { return Ok(None) };
        if self.last.as_ref().is_none_or(|last| last.stored.header != header) {
            // Two blocks are never held at once.
            self.last = None;
            self.last = self.ledger.block(height)?.map(|stored| Arc::new(Block::new(stored)));
            self.work_bytes += self.last.as_ref().map_or(0, |block| block.bytes);
        }
        Ok(self.last.clone())
    }
}

impl Block {
    fn new(stored: StoredBlock) -> Self {
        let results: usize = stored.results.iter().map(|result| result.outcome.len()).sum();
        let bytes = stored.batch.bytes().len() + results;
        Self { tree: results_tree(&stored.results), stored, bytes }
    }

    fn count(&self) -> usize {
        self.stored.results.len().min(self.stored.batch.requests.len())
    }

    fn changes(&self, key: &[u8], index: usize) -> Vec<KeyChange> {
        changes_of(key, &self.stored.batch.requests[index], &self.stored.results[index].outcome)
    }
}

impl Page {
    fn new(limit: usize) -> Self {
        Self { entries: Vec::new(), bytes: 0, limit }
    }

    /// Adds a request of a block; returns false if the page is full.
    fn push(&mut self, block: &Block, index: usize) -> bool {
        let StoredBlock { header, results, batch, .. } = &block.stored;
        let (request, result) = (&*batch.requests[index], &results[index].outcome);
        let path = block.tree.path(index);
        let bytes = self.bytes + request.wire_bytes() + result.len() + 32 * path.siblings.len();
        if self.entries.len() >= self.limit || (bytes > PAGE_BYTES_MAX && self.bytes > 0) {
            return false;
        }
        let (request, result) = (request.clone(), result.clone());
        self.entries.push(BlockEntry { height: header.height, request, result, path });
        self.bytes = bytes;
        true
    }
}

/// The highest block that a query needs.
fn highest_block(query: &Query) -> Sequence {
    match query {
        Query::Attest(heights) => heights.iter().copied().max().unwrap_or_default(),
        Query::Block { from: position, .. } | Query::Changes { before: position, .. } => {
            position.height
        }
        Query::Headers { highest, .. } => *highest,
        Query::Deleted { .. }
        | Query::Prove { .. }
        | Query::Organizations(_)
        | Query::EpochEnds(_)
        | Query::Evidence { .. } => Sequence(0),
    }
}

fn items(limit: u32) -> usize {
    (limit as usize).min(ITEMS_MAX)
}
