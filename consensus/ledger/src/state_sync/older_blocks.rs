//! Asking peers for the blocks below a transferred state.
//!
//! One request is sent at a time, from the certified block downwards, to the peer that was asked longest ago. Nothing
//! is urgent: the next request waits until the last answer is on the disk, and longer if the caller pauses. A peer that began with
//! a transferred state itself may lack the blocks; it is left alone for a while and others are asked. So is a peer that
//! does not answer in time, but its late answer is still accepted while the blocks are missing. Whether the blocks are
//! the right ones is not decided here: the ledger checks the chain of hashes ([`crate::blocks::LedgerHandle::fill`]),
//! and the caller checks the certificates. If either check fails, the caller reports the peer by
//! [`OlderBlocks::faulty`].

use super::message::{PART_BYTES_MAX, TransferMessage};
use super::response_timeout::ResponseTimeout;
use crate::blocks::{BLOCK_BYTES_MAX, StoredBlock};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::{BTreeMap, VecDeque};

/// The pause between storing an answer and sending the next request.
const PAUSE_MS: u64 = 50;

/// A peer that is busy is asked again after this.
const BUSY_MS: u64 = 250;

/// The parts of a block that a peer sent are dropped if it sends no further part for this long. A correct peer may be
/// busy for minutes after each part: it reads the whole block for each, and may share its rate among a hundred peers.
const PART_MS_MAX: u64 = 30 * 60_000;

/// A peer that lacks the blocks, or did not answer, is asked again after this.
const LACKING_MS: u64 = 10_000;

/// The most late requests whose answers are still accepted.
const LATE_MAX: usize = 16;

#[derive(Default)]
struct Peer {
    timeout: ResponseTimeout,
    rest_until_ms: u64,
    last_asked: u64,
    faulty: bool,
    /// Whether its last answer was that it lacks the blocks, or did not come in time.
    lacking: bool,
}

struct BlockRequestInFlight {
    id: u64,
    peer: ReplicaId,
    at: Sequence,
    /// Bytes of the block that had arrived before.
    offset: u64,
    sent_ms: u64,
    due_ms: u64,
}

/// A block that arrives in parts. Only one peer can complete it, because the certificates of peers differ.
struct PartialBlock {
    peer: ReplicaId,
    at: Sequence,
    bytes: Vec<u8>,
    /// The time at which the last part arrived.
    since_ms: u64,
}

/// The result of an answer.
#[derive(Debug, PartialEq, Eq)]
pub enum OlderAnswer {
    /// Nothing to be done.
    Nothing,
    /// Blocks of the heights that were asked for, the highest first; not proven yet.
    Blocks(Vec<StoredBlock>),
    /// The answer is one that no correct peer sends. Its sender is not asked again.
    Blame,
}

/// Asks for older blocks.
///
/// Memory: one answer, or one block in parts of at most [`BLOCK_BYTES_MAX`].
#[derive(Default)]
pub struct OlderBlocks {
    peers: BTreeMap<ReplicaId, Peer>,
    /// The highest missing block; `None` while it is not known, since the last answer is not stored yet.
    missing: Option<Sequence>,
    asked: Option<BlockRequestInFlight>,
    /// Requests that were not answered in time.
    late: VecDeque<BlockRequestInFlight>,
    parts: Option<PartialBlock>,
    next_id: u64,
    not_before_ms: u64,
    /// Every peer has at least this long to answer, whatever its earlier answers took.
    patience_ms: u64,
}

impl OlderBlocks {
    /// Gives every peer at least this long to answer.
    pub fn with_patience(patience_ms: u64) -> Self {
        Self { patience_ms, ..Self::default() }
    }

    /// Gives the peers the time to answer that earlier requests learned.
    #[must_use]
    pub(super) fn with_timeouts(mut self, learned: &BTreeMap<ReplicaId, ResponseTimeout>) -> Self {
        for (id, peer) in &mut self.peers {
            peer.timeout = learned.get(id).copied().unwrap_or_default();
        }
        self
    }

    /// The time that each peer has to answer.
    pub(super) fn timeouts(&self) -> impl Iterator<Item = (ReplicaId, ResponseTimeout)> + '_ {
        self.peers.iter().map(|(id, peer)| (*id, peer.timeout))
    }

    /// Numbers its requests above `next_id`, so that answers to other requests of this replica do not fit them.
    #[must_use]
    pub(crate) fn numbered_from(self, next_id: u64) -> Self {
        Self { next_id, ..self }
    }

    /// Adds a peer that has connected.
    pub fn add_peer(&mut self, peer: ReplicaId) {
        let peer = self.peers.entry(peer).or_default();
        (peer.rest_until_ms, peer.lacking) = (0, false);
        peer.timeout.connected();
    }

    /// Removes a peer that has disconnected. Other peers are asked for the blocks that it did not deliver.
    pub fn remove_peer(&mut self, peer: ReplicaId) {
        self.asked.take_if(|asked| asked.peer == peer);
        self.parts.take_if(|parts| parts.peer == peer);
        self.late.retain(|late| late.peer != peer);
        // A faulty peer stays known, or it could come back as a new one.
        self.peers.retain(|id, known| *id != peer || known.faulty);
    }

    /// Marks a peer that sent a block that is not proven. It is not asked again.
    pub fn faulty(&mut self, peer: ReplicaId) {
        self.peers.entry(peer).or_default().faulty = true;
    }

    /// Records that the last answer is on the disk. The next request follows after a pause.
    pub fn stored(&mut self, now_ms: u64) {
        self.not_before_ms = now_ms.saturating_add(PAUSE_MS);
    }

    /// Drops the unanswered request and the parts of a block, for example because another state is being fetched.
    pub fn abandon(&mut self) {
        (self.missing, self.asked, self.parts) = (None, None, None);
    }

    /// The next request and the peer to send it to, if it is time for one; `missing` is the highest missing block.
    pub fn poll(&mut self, missing: Sequence, now_ms: u64) -> Option<(ReplicaId, TransferMessage)> {
        self.missing = Some(missing);
        if self.asked.as_ref().is_some_and(|asked| now_ms < asked.due_ms) {
            return None;
        }
        self.time_out(now_ms);
        self.parts.take_if(|parts| parts.at != missing);
        let lacking = |peer: ReplicaId| self.peers.get(&peer).is_some_and(|peer| peer.lacking);
        let peer = match self.parts.as_ref().filter(|parts| !lacking(parts.peer)) {
            Some(parts) if !self.is_ready(parts.peer, now_ms) => return None,
            Some(parts) => parts.peer,
            None if now_ms < self.not_before_ms => return None,
            None => self.next_peer(now_ms)?,
        };
        self.next_id += 1;
        let id = self.next_id;
        let offset = self.parts_of(peer);
        let known = self.peers.entry(peer).or_default();
        known.last_asked = id;
        let due_ms = now_ms.saturating_add(known.timeout.wait_ms().max(self.patience_ms));
        self.asked =
            Some(BlockRequestInFlight { id, peer, at: missing, offset, sent_ms: now_ms, due_ms });
        Some((peer, TransferMessage::AskBlocks { id, at: missing, offset }))
    }

    /// Whether no peer is likely to send the blocks: each of them lacks them, or did not answer in time, or is faulty.
    #[must_use]
    pub fn is_exhausted(&self) -> bool {
        self.peers.values().all(|peer| peer.faulty || peer.lacking)
    }

    fn is_ready(&self, peer: ReplicaId, now_ms: u64) -> bool {
        self.peers.get(&peer).is_some_and(|peer| !peer.faulty && peer.rest_until_ms <= now_ms)
    }

    /// The peer that was asked longest ago. Peers that did not answer the last request in time come after all others.
    fn next_peer(&self, now_ms: u64) -> Option<ReplicaId> {
        let ready = self.peers.iter().filter(|(id, _)| self.is_ready(**id, now_ms));
        let first = ready.min_by_key(|(_, peer)| (peer.timeout.is_missing(), peer.last_asked));
        first.map(|(id, _)| *id)
    }

    /// The bytes of the missing block that this peer has sent in parts, if it can go on after them.
    fn parts_of(&self, peer: ReplicaId) -> u64 {
        let parts = self.parts.as_ref().filter(|parts| parts.peer == peer);
        parts.map_or(0, |parts| parts.bytes.len() as u64)
    }

    /// Passes on to other peers, since the asked one did not answer in time. Its parts of a block are kept until
    /// another peer sends one in time, since the next part may only be late.
    fn time_out(&mut self, now_ms: u64) {
        let Some(asked) = self.asked.take() else { return };
        self.parts.take_if(|parts| now_ms >= parts.since_ms.saturating_add(PART_MS_MAX));
        if let Some(peer) = self.peers.get_mut(&asked.peer) {
            (peer.lacking, peer.rest_until_ms) = (true, now_ms.saturating_add(LACKING_MS));
            peer.timeout.missed();
        }
        self.late.push_back(asked);
        if self.late.len() > LATE_MAX {
            self.late.pop_front();
        }
    }

    /// Records that blocks arrived, in time or late. If a late answer can bring the missing block, its request takes
    /// the place of the open one.
    fn answered(&mut self, id: u64, from: ReplicaId, now_ms: u64) {
        let is_answered = |asked: &BlockRequestInFlight| asked.id == id && asked.peer == from;
        let late = self.late.iter().position(is_answered).and_then(|at| self.late.remove(at));
        let Some(asked) = late.as_ref().or(self.asked.as_ref().filter(|it| is_answered(it))) else {
            return;
        };
        if let Some(peer) = self.peers.get_mut(&from) {
            peer.timeout.answered(now_ms.saturating_sub(asked.sent_ms));
            (peer.lacking, peer.rest_until_ms) = (false, 0);
        }
        let is_useful = |late: &BlockRequestInFlight| {
            let continues = self.parts.as_ref().is_none_or(|parts| parts.peer == from);
            self.missing == Some(late.at) && continues && late.offset == self.parts_of(from)
        };
        if let Some(late) = late.filter(is_useful) {
            self.late.extend(self.asked.replace(late));
        }
    }

    /// Ends the unanswered request, since its peer lacks the blocks. Others are asked first.
    fn lacks(&mut self, now_ms: u64) {
        if let Some(asked) = &self.asked {
            self.parts.take_if(|parts| parts.peer == asked.peer);
            self.peers.entry(asked.peer).or_default().lacking = true;
        }
        self.back_off(LACKING_MS, now_ms);
    }

    /// Ends the unanswered request, and does not ask its peer again for `pause_ms`.
    fn back_off(&mut self, pause_ms: u64, now_ms: u64) {
        if let Some(asked) = self.asked.take() {
            let peer = self.peers.entry(asked.peer).or_default();
            peer.rest_until_ms = now_ms.saturating_add(pause_ms);
        }
    }

    /// Handles a peer's answer, in time or late. Messages that answer no request of that peer are ignored.
    pub fn on_message(
        &mut self,
        from: ReplicaId,
        message: TransferMessage,
        now_ms: u64,
    ) -> OlderAnswer {
        let (id, found) = match message {
            TransferMessage::Blocks { id, blocks } => (id, OlderBlocksReply::Blocks(blocks)),
            TransferMessage::Part { id, total, bytes } => {
                (id, OlderBlocksReply::Part(total, bytes))
            }
            TransferMessage::Unavailable { id } => (id, OlderBlocksReply::None),
            TransferMessage::Busy { id } => (id, OlderBlocksReply::Later),
            TransferMessage::AskTarget
            | TransferMessage::Target(_)
            | TransferMessage::Request(_)
            | TransferMessage::AskSubtrees { .. }
            | TransferMessage::Subtrees { .. }
            | TransferMessage::AskRows { .. }
            | TransferMessage::Rows { .. }
            | TransferMessage::AskEpochEnds(_)
            | TransferMessage::EpochEnds(_)
            | TransferMessage::Chunk { .. }
            | TransferMessage::AskBlocks { .. } => return OlderAnswer::Nothing,
        };
        if matches!(found, OlderBlocksReply::Blocks(_) | OlderBlocksReply::Part(..)) {
            self.answered(id, from, now_ms);
        }
        let open = self.asked.as_ref().filter(|asked| asked.id == id && asked.peer == from);
        let Some(at) = open.map(|asked| asked.at) else { return OlderAnswer::Nothing };
        let blocks = match found {
            OlderBlocksReply::None => {
                self.lacks(now_ms);
                return OlderAnswer::Nothing;
            }
            OlderBlocksReply::Later => {
                self.parts.take_if(|parts| now_ms >= parts.since_ms.saturating_add(PART_MS_MAX));
                self.back_off(BUSY_MS, now_ms);
                return OlderAnswer::Nothing;
            }
            OlderBlocksReply::Blocks(blocks) => {
                blocks.iter().map(|bytes| StoredBlock::decode(bytes)).collect::<Result<_, _>>()
            }
            OlderBlocksReply::Part(total, bytes) => match self.part(from, at, total, &bytes) {
                Some(whole) if whole.len() as u64 == total => {
                    StoredBlock::decode(&whole).map(|block| vec![block])
                }
                Some(whole) => {
                    self.parts =
                        Some(PartialBlock { peer: from, at, bytes: whole, since_ms: now_ms });
                    self.asked = None;
                    return OlderAnswer::Nothing;
                }
                None => return self.blame(from),
            },
        };
        self.abandon();
        let heights = (0..).map_while(|depth| at.0.checked_sub(depth)).map(Sequence);
        match blocks {
            Ok(blocks) if blocks_are_at(&blocks, heights) => OlderAnswer::Blocks(blocks),
            Ok(_) | Err(_) => self.blame(from),
        }
    }

    /// Appends a part to the bytes of a block so far, and returns them all; `None` when the part does not fit.
    fn part(&mut self, from: ReplicaId, at: Sequence, total: u64, more: &[u8]) -> Option<Vec<u8>> {
        let before = self.parts.take().filter(|parts| parts.peer == from && parts.at == at);
        let mut bytes = before.map_or_else(Vec::new, |parts| parts.bytes);
        // Every part except the last must have the full length, so that a block takes few of them.
        let rest = total.checked_sub(bytes.len() as u64).filter(|rest| *rest > 0)?;
        if total > BLOCK_BYTES_MAX as u64 || more.len() as u64 != rest.min(PART_BYTES_MAX as u64) {
            return None;
        }
        bytes.extend_from_slice(more);
        Some(bytes)
    }

    fn blame(&mut self, peer: ReplicaId) -> OlderAnswer {
        self.abandon();
        self.faulty(peer);
        OlderAnswer::Blame
    }
}

enum OlderBlocksReply {
    Blocks(Vec<serde_bytes::ByteBuf>),
    Part(u64, serde_bytes::ByteBuf),
    /// This peer does not have it.
    None,
    /// This peer has no time for it now.
    Later,
}

fn blocks_are_at(blocks: &[StoredBlock], mut heights: impl Iterator<Item = Sequence>) -> bool {
    !blocks.is_empty() && blocks.iter().all(|block| heights.next() == Some(block.header.height))
}

#[cfg(test)]
#[path = "older_blocks_tests.rs"]
mod tests;
