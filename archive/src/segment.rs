//! A segment: consecutive blocks, with all that proves them once the members are known.
//!
//! A ledger keeps no old certificates. So a segment has the newest checkpoint of the time when it was written, the anchors of its
//! blocks in that state, and the headers from its last block up to the next anchor or that checkpoint. Commit certificates would
//! not do, since they cover no results.

use crate::error::{ArchiveError, Cause};
use crate::layout::{self, FORMAT, folder_end, with_checksum, without_checksum};
use conclave_crypto::Digest;
use conclave_ledger::blocks::{BLOCK_BYTES_MAX, StoredBlock};
use conclave_protocol::anchors::{Anchor, INTERVAL};
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::governance::EventPrefixes;
use conclave_protocol::message::{BlockHeader, CheckpointCertificate};
use conclave_protocol::receipt::{HEADERS_MAX, ran_as_client};
use conclave_protocol::state_proof::{ProvenState, RowName, RowProof, StateProof};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ClientId, Sequence};
use conclave_protocol::wire::{self, FRAME_BYTES_MAX, WireError};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

const MAGIC: [u8; 17] = *b"conclave segment\n";

/// A segment ends with the block with which its blocks reach this size before compression.
pub(crate) const BLOCKS_BYTES: usize = if cfg!(test) { 8 << 10 } else { 16 << 20 };

/// The most rows of clients and applications, and their most bytes.
pub(crate) const ROWS_MAX: (usize, usize) = (4096, 12 << 20);

/// A segment with at most this many signers has the rows of all its clients, and only one large block makes it have more. So many rows
/// of 5 KiB also fit into the 4 MiB that release 0.8 has allowed.
pub(crate) const SIGNERS_MAX: usize = if cfg!(test) { 3 } else { 768 };

/// The longest content: the blocks, and 32 MiB for the headers and rows.
const CONTENT_BYTES_MAX: usize = BLOCKS_BYTES + BLOCK_BYTES_MAX + (32 << 20);

/// The longest object. LZ4 adds a byte to each 255 that it cannot compress.
pub(crate) const OBJECT_BYTES_MAX: u64 = (CONTENT_BYTES_MAX + CONTENT_BYTES_MAX / 128) as u64;

/// The bytes of a [`Head`].
pub(crate) const HEAD_BYTES: usize = 73;

/// The first byte of each kind of record.
const BLOCK: u8 = 0;
const HEADER: u8 = 1;
const CHECKPOINT: u8 = 2;
const ROW: u8 = 3;
const EVENTS: u8 = 4;

/// The bytes before the compressed content.
#[derive(Serialize, Deserialize)]
pub(crate) struct Head {
    magic: [u8; 17],
    format: u32,
    cluster: Digest,
    first: Sequence,
    pub(crate) last: Sequence,
    content_bytes: u32,
}

/// A segment as it was decoded. Nothing in it is proven.
#[derive(Clone, Debug)]
pub struct Segment {
    blocks: Vec<StoredBlock>,
    proof: Proof,
}

/// What proves the last block of a segment, and so all others.
#[derive(Clone, Debug)]
pub(crate) struct Proof {
    /// The headers above the last block.
    pub(crate) headers: Vec<BlockHeader>,
    pub(crate) checkpoint: TransferTarget,
    /// The anchors, and the rows by which a receipt names its client's organization and its application's version.
    pub(crate) rows: Vec<(RowName, RowProof)>,
    /// The row by which a history tells events from other keys.
    pub(crate) events: RowProof,
}

/// A segment whose blocks a quorum has signed. Where replicas sign nothing, it is only consistent with itself.
#[derive(Debug)]
pub struct ProvenSegment {
    /// There is at least one.
    blocks: Vec<StoredBlock>,
    pub(crate) headers: Vec<BlockHeader>,
    pub(crate) state: ProvenState,
    pub(crate) events: EventPrefixes,
}

/// The content of a segment that is being written.
#[derive(Default)]
pub(crate) struct Content(Vec<u8>);

impl Content {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn push(&mut self, block: &StoredBlock) {
        self.record(BLOCK, block);
    }

    /// The object, for the blocks from `first` to `last`.
    pub(crate) fn finish(mut self, first: Sequence, last: &BlockHeader, proof: &Proof) -> Vec<u8> {
        proof.headers.iter().for_each(|header| self.record(HEADER, header));
        self.record(CHECKPOINT, &proof.checkpoint);
        proof.rows.iter().for_each(|row| self.record(ROW, row));
        self.record(EVENTS, &proof.events);
        let (cluster, last, content_bytes) = (last.cluster, last.height, length(self.0.len()));
        let mut object = wire::encode(&Head {
            magic: MAGIC,
            format: FORMAT,
            cluster,
            first,
            last,
            content_bytes,
        });
        object.extend(lz4_flex::block::compress(&self.0));
        with_checksum(object)
    }

    fn record(&mut self, kind: u8, value: &impl Serialize) {
        let bytes = wire::encode(value);
        self.0.push(kind);
        self.0.extend(length(bytes.len()).to_le_bytes());
        self.0.extend(bytes);
    }
}

fn length(bytes: usize) -> u32 {
    u32::try_from(bytes).expect("a segment is far below 4 GiB")
}

impl Head {
    /// Reads the start of the segment whose name has this height.
    pub(crate) fn decode(
        object: &[u8],
        cluster: &Digest,
        first: Sequence,
    ) -> Result<Self, ArchiveError> {
        let name = layout::segment(first);
        let damaged = |why: &str| ArchiveError::damaged(&name, why);
        let bytes = object.get(..HEAD_BYTES).ok_or_else(|| damaged("it is cut short"))?;
        let head = wire::decode::<Self>(bytes, HEAD_BYTES).ok();
        let head = head.filter(|it| (it.magic, it.format) == (MAGIC, FORMAT));
        let head = head.ok_or_else(|| damaged("it is not a segment"))?;
        if head.cluster != *cluster {
            return Err(Cause::Damaged
                .because(format!("{name} belongs to another cluster, {}", head.cluster)));
        }
        if head.first != first || !(first..=folder_end(first)).contains(&head.last) {
            return Err(damaged(&format!(
                "it has the blocks from {} to {}",
                head.first, head.last
            )));
        }
        Ok(head)
    }
}

impl Segment {
    /// Decodes the object whose name has the height `first`. This takes bounded memory, whatever the object claims.
    ///
    /// # Errors
    /// If it is not a whole segment of this cluster that begins there.
    pub fn decode(object: &[u8], cluster: &Digest, first: Sequence) -> Result<Self, ArchiveError> {
        let head = Head::decode(object, cluster, first)?;
        let decoded =
            decompress(object, &head).and_then(|content| Self::of_records(&content, &head));
        decoded.map_err(|why| ArchiveError::damaged(&layout::segment(first), why))
    }

    fn of_records(mut content: &[u8], head: &Head) -> Result<Self, &'static str> {
        const MALFORMED: &str = "a record is malformed";
        let count = (head.last.0 - head.first.0 + 1) as usize;
        let (mut blocks, mut headers, mut rows) = (Vec::new(), Vec::new(), Vec::new());
        let (mut checkpoint, mut events) = (None, None);
        while let Some((kind, rest)) = content.split_first() {
            let (length, rest) = rest.split_first_chunk().ok_or(MALFORMED)?;
            let record;
            (record, content) =
                rest.split_at_checked(u32::from_le_bytes(*length) as usize).ok_or(MALFORMED)?;
            let taken = match *kind {
                BLOCK if blocks.len() < count => decode_block(record).map(|it| blocks.push(it)),
                HEADER if (headers.len() as u64) < HEADERS_MAX => {
                    wire::decode(record, FRAME_BYTES_MAX).map(|it| headers.push(it))
                }
                CHECKPOINT if checkpoint.is_none() => {
                    wire::decode(record, FRAME_BYTES_MAX).map(|it| checkpoint = Some(it))
                }
                ROW if rows.len() < 2 * ROWS_MAX.0 => {
                    wire::decode(record, FRAME_BYTES_MAX).map(|it| rows.push(it))
                }
                EVENTS if events.is_none() => {
                    wire::decode(record, FRAME_BYTES_MAX).map(|it| events = Some(it))
                }
                _ => return Err("it has a record too many"),
            };
            taken.map_err(|_| MALFORMED)?;
        }
        if !blocks.iter().map(|it| it.header.height.0).eq(head.first.0..=head.last.0) {
            return Err("it does not have the blocks that it claims");
        }
        let checkpoint = checkpoint.ok_or("it has no checkpoint")?;
        let events = events.ok_or("it lacks the prefixes of events")?;
        Ok(Self { blocks, proof: Proof { headers, checkpoint, rows, events } })
    }

    /// The checkpoint that it claims. The members have to be known up to that epoch.
    #[must_use]
    pub fn checkpoint(&self) -> &TransferTarget {
        &self.proof.checkpoint
    }

    /// Checks all hashes, and the signatures of the checkpoint.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn prove(self, members: &EpochChain) -> Result<ProvenSegment, ArchiveError> {
        let Self { blocks, proof } = self;
        let (first, last) = (&blocks[0].header, &blocks[blocks.len() - 1].header);
        let damaged = |why: String| ArchiveError::damaged(&layout::segment(first.height), why);
        if let Some(block) = blocks.iter().find(|it| !it.matches_header()) {
            return Err(damaged(format!(
                "block {} does not match its header",
                block.header.height
            )));
        }
        check_chain(blocks.iter().map(|it| &it.header)).map_err(damaged)?;
        let state = proof.verify(members, first.height, last).map_err(damaged)?;
        check_authors(&blocks, &state).map_err(damaged)?;
        let events = proof.events.verify_event_prefixes(state.header());
        let events =
            events.map_err(|_| damaged("its prefixes of events are not proven".to_owned()))?;
        Ok(ProvenSegment { blocks, headers: proof.headers, state, events })
    }
}

fn decompress(object: &[u8], head: &Head) -> Result<Vec<u8>, &'static str> {
    let compressed = without_checksum(object)?.get(HEAD_BYTES..).ok_or("it is cut short")?;
    let length = head.content_bytes as usize;
    if length > CONTENT_BYTES_MAX.min(compressed.len().saturating_mul(255)) {
        return Err("it claims more bytes than a segment can have");
    }
    let mut content = vec![0; length];
    let written = lz4_flex::block::decompress_into(compressed, &mut content);
    written.is_ok_and(|it| it == length).then_some(content).ok_or("it cannot be decompressed")
}

/// A length inside a value may claim as much memory as the decoder's limit, so short blocks get the lower limit.
fn decode_block(record: &[u8]) -> Result<StoredBlock, WireError> {
    if record.len() <= FRAME_BYTES_MAX {
        wire::decode(record, FRAME_BYTES_MAX)
    } else {
        StoredBlock::decode(record)
    }
}

/// Checks that each header is the child of the one before.
fn check_chain<'a>(headers: impl Iterator<Item = &'a BlockHeader> + Clone) -> Result<(), String> {
    let mut pairs = headers.clone().zip(headers.skip(1));
    match pairs.find(|(parent, child)| child.parent != parent.hash()) {
        Some((parent, _)) => {
            Err(format!("block {} is not the parent of the next one", parent.height))
        }
        None => Ok(()),
    }
}

/// The keys that have signed a block's requests, in order.
pub(crate) fn signers(block: &StoredBlock) -> impl Iterator<Item = ClientId> {
    block.batch.requests.iter().map(|it| it.key().client)
}

/// No hash covers the list of rows, so the blocks have to say which ones a store must not remove.
fn check_authors(blocks: &[StoredBlock], state: &ProvenState) -> Result<(), String> {
    let mut unnamed: BTreeSet<_> = blocks.iter().flat_map(signers).collect();
    if unnamed.len() > SIGNERS_MAX {
        return Ok(());
    }
    unnamed.retain(|it| state.organization(it).is_none());
    let lacks_author = |block: &&StoredBlock| {
        block.batch.requests.iter().zip(&block.results).any(|(request, result)| {
            unnamed.contains(&request.key().client) && ran_as_client(request, &result.outcome)
        })
    };
    match blocks.iter().find(lacks_author) {
        Some(block) => Err(format!("it lacks an author of block {}", block.header.height)),
        None => Ok(()),
    }
}

/// The anchors of the blocks from `first` to `last`, whether they exist or not.
pub(crate) fn anchor_names(first: Sequence, last: Sequence) -> impl Iterator<Item = RowName> {
    let multiples = first.0.div_ceil(INTERVAL)..=last.0.div_ceil(INTERVAL);
    multiples.map(|it| RowName::Anchor(Sequence(it * INTERVAL))).chain([RowName::LowestAnchor])
}

/// The header up to which a receipt of the block at this height has to lead.
pub(crate) fn top_above(state: &ProvenState, height: Sequence) -> Anchor {
    state.anchor_above(height).map_or_else(|| Anchor::of(&state.checkpoint().header), |(_, it)| it)
}

impl Proof {
    /// Checks the checkpoint and the rows.
    pub(crate) fn state(
        &self,
        members: &EpochChain,
        last: Sequence,
    ) -> Result<ProvenState, String> {
        let (names, rows): (Vec<_>, _) = self.rows.iter().cloned().unzip();
        let proof = StateProof { checkpoint: self.checkpoint.clone(), rows };
        proof.verify(members, &names, last).map_err(|error| error.to_string())
    }

    /// Checks that it proves `last`, and that each block from `first` on can get a receipt.
    pub(crate) fn verify(
        &self,
        members: &EpochChain,
        first: Sequence,
        last: &BlockHeader,
    ) -> Result<ProvenState, String> {
        let state = self.state(members, last.height)?;
        check_chain([last].into_iter().chain(&self.headers))?;
        let is_signed = members.members().faults().replicas_may_lie();
        if is_signed && anchor_names(first, last.height).any(|name| state.row(&name).is_none()) {
            return Err("it lacks an anchor".to_owned());
        }
        let (top, highest) = (top_above(&state, last.height), self.headers.last().unwrap_or(last));
        if (is_signed || top.height == last.height) && top != Anchor::of(highest) {
            return Err("its blocks do not lead to its checkpoint".to_owned());
        }
        Ok(state)
    }
}

impl ProvenSegment {
    /// Its blocks, the lowest first.
    #[must_use]
    pub fn blocks(&self) -> &[StoredBlock] {
        &self.blocks
    }

    /// The block at this height, if it is one of them.
    #[must_use]
    pub fn block(&self, height: Sequence) -> Option<&StoredBlock> {
        self.blocks.get(usize::try_from(height.0.checked_sub(self.first().height.0)?).ok()?)
    }

    /// The header of its first block.
    #[must_use]
    pub fn first(&self) -> &BlockHeader {
        &self.blocks[0].header
    }

    /// The header of its last block.
    #[must_use]
    pub fn last(&self) -> &BlockHeader {
        &self.blocks[self.blocks.len() - 1].header
    }

    /// The certificate of the state after its last block, if that is its checkpoint.
    #[must_use]
    pub(crate) fn closing_certificate(&self) -> Option<&CheckpointCertificate> {
        let TransferTarget { header, certificate } = self.state.checkpoint();
        (header == self.last()).then_some(certificate)
    }

    /// The name of its object.
    #[must_use]
    pub fn name(&self) -> String {
        layout::segment(self.first().height)
    }

    /// Checks that it continues the block with this hash.
    ///
    /// # Errors
    /// If it is of another history.
    pub(crate) fn check_parent(&self, parent: Option<Digest>) -> Result<(), ArchiveError> {
        if parent.is_none_or(|it| it == self.first().parent) {
            return Ok(());
        }
        let why = format!(
            "{} is of another history: it does not continue block {}",
            self.name(),
            self.first().height.minus(1)
        );
        Err(Cause::Fork.because(why))
    }
}

#[cfg(test)]
impl Segment {
    /// The same blocks under another segment's checkpoint.
    pub(crate) fn with_proof_of(self, other: Self) -> Self {
        Self { proof: other.proof, ..self }
    }

    /// Its object without one of its rows, as a store could make it.
    pub(crate) fn without_row(mut self, draw: usize) -> Vec<u8> {
        self.proof.rows.remove(draw % self.proof.rows.len());
        let mut content = Content::default();
        self.blocks.iter().for_each(|block| content.push(block));
        let (first, last) = (&self.blocks[0], &self.blocks[self.blocks.len() - 1]);
        content.finish(first.header.height, &last.header, &self.proof)
    }
}
