//! Keeps the votes that come before this replica can count them: one bounded buffer for each peer, so that no peer fills
//! another's.

use super::{Core, Hooks};
use crate::engine::Reject;
use conclave_crypto::{mistake, reached};
use conclave_protocol::types::ReplicaId;

/// The most messages in one buffer, and their bytes.
const MESSAGES_MAX: usize = 256;
const BYTES_MAX: usize = 8 << 20;
/// The bytes that a message counts for beside its batch.
const VOTE_BYTES: usize = 128;

/// The buffer of one peer.
pub(super) struct Early<M> {
    messages: Vec<M>,
    bytes: usize,
}

impl<E: Hooks> Core<E> {
    /// Keeps a message of this epoch that came early, with a batch of so many bytes.
    pub(crate) fn buffer(&mut self, from: ReplicaId, message: E::Message, batch_bytes: usize) {
        let bytes = batch_bytes + VOTE_BYTES;
        let early = self.early.entry(from).or_insert(Early { messages: Vec::new(), bytes: 0 });
        let is_full = early.messages.len() >= MESSAGES_MAX || early.bytes + bytes > BYTES_MAX;
        if is_full && !mistake!("early-votes-unbounded") {
            reached!("the buffer of later views is full");
            return self.reject(from, Reject::Cap("votes that came early"));
        }
        early.bytes += bytes;
        early.messages.push(message);
    }

    /// The number of messages in all buffers.
    pub(crate) fn buffered(&self) -> usize {
        self.early.values().map(|early| early.messages.len()).sum()
    }

    /// Empties the buffers into the engine's handler, which keeps again what is still early.
    pub(crate) fn replay_buffered(engine: &mut E, handle: fn(&mut E, ReplicaId, E::Message)) {
        let senders: Vec<ReplicaId> = engine.core().early.keys().copied().collect();
        for from in senders {
            let Some(early) = engine.core_mut().early.remove(&from) else { continue };
            for message in early.messages {
                reached!("a message of a later view was kept for it");
                handle(engine, from, message);
            }
        }
    }
}
