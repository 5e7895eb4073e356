//! Fetching a state: finding out which parts are missing, and staging the parts that were checked.

use super::in_flight::{FLIGHTS_MAX, Peer, PendingRequest};
use super::key_order::KeyOrder;
use super::message::{TransferMessage, WANTS_MAX};
use super::received::Received;
use super::reply_checks::Blame;
use super::response_timeout::ResponseTimeout;
use super::task::{Along, MissingPart, MissingValues, SyncTask};
use crate::staging::own_state::{LocalNode, LocalState};
use crate::staging::table::{ExpectedHash, is_value_of, proven_node, staged_value_key};
use crate::storage::{Snapshot, WriteBatch};
use conclave_crypto::reached;
use conclave_protocol::state_trie::{Leaf, Node, Position, replicated, root_digest};
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The most nodes that one call looks at without waiting for an answer, which bounds the time of the call.
const LOCAL_NODES_MAX: usize = 4096;

/// An action that the caller carries out.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SyncAction {
    /// Send a message, best effort.
    Send {
        /// The destination.
        to: ReplicaId,
        /// The message.
        message: TransferMessage,
    },
    /// Write this batch. Buffered is enough, because staged parts are not used before the swap.
    Stage(WriteBatch),
    /// A peer is faulty; it is not asked again.
    Blame {
        /// The peer.
        peer: ReplicaId,
        /// The fault in its answer.
        what: Blame,
    },
    /// No peer is known to serve this target any more: find a newer one, then [`StateSync::retarget`].
    NeedTarget,
    /// All parts are staged or were here already: sync the storage, then run the [`Swap`](crate::staging::Swap).
    Complete,
}

/// The progress of a transfer.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct SyncProgress {
    /// Rows of the target; 0 until its top node is known.
    pub rows: u64,
    /// Rows that were equal here already, or staged before.
    pub skipped: u64,
    /// Rows fetched by this transfer.
    pub fetched: u64,
    /// Bytes of nodes and values received.
    pub bytes: u64,
}

/// Fetches one certified state.
///
/// Memory: at most `FLIGHTS_MAX` × `WANTS_MAX` parts on their way, `LATE_MAX` × `WANTS_MAX` whose answers are late and,
/// since the newest part is always looked at first, 15 siblings for each of the levels above each of them. A peer's
/// answer is at most one frame. Where rows are fetched by key, a request has up to `ROWS_MAX` parts.
pub struct StateSync {
    target: TransferTarget,
    pub(super) reader: Arc<dyn Snapshot>,
    pub(super) tasks: Vec<SyncTask>,
    /// Parts for which a peer has to be asked.
    pub(super) remote: Vec<MissingPart>,
    key_order: KeyOrder,
    /// Whether a peer has sent a part since this was last reset. Unlike changes to the list, that shows progress.
    pub(super) received: bool,
    pub(super) flights: BTreeMap<u64, PendingRequest>,
    /// Requests that were not answered in time. Their answers are still accepted.
    pub(super) late: BTreeMap<u64, PendingRequest>,
    pub(super) peers: BTreeMap<ReplicaId, Peer>,
    pub(super) next_id: u64,
    pub(super) progress: SyncProgress,
    difference: Option<(Table, Vec<u8>)>,
    finished: bool,
    /// Whether nothing is asked, because no peer is known to serve the target.
    pub(super) starved: bool,
    /// Whether the target was given up. Late answers then do not lead to further requests.
    given_up: bool,
}

impl StateSync {
    /// Begins or resumes a transfer. `reader` shows this replica's tables, the trie updated to them, and the parts that
    /// were staged before. The target must be verified.
    #[must_use]
    pub fn begin(
        target: TransferTarget,
        reader: Arc<dyn Snapshot>,
        peers: impl IntoIterator<Item = ReplicaId>,
    ) -> Self {
        let mut sync = Self {
            tasks: Vec::new(),
            remote: Vec::new(),
            key_order: KeyOrder::default(),
            received: false,
            target,
            reader,
            flights: BTreeMap::new(),
            late: BTreeMap::new(),
            peers: peers.into_iter().map(|peer| (peer, Peer::default())).collect(),
            next_id: 1,
            progress: SyncProgress::default(),
            difference: None,
            finished: false,
            starved: false,
            given_up: false,
        };
        sync.restart();
        sync
    }

    /// Numbers its requests from `id` on, so that a late answer to an earlier transfer of this process is not taken for
    /// an answer to this one, and its sender is not blamed.
    #[must_use]
    pub(crate) fn numbered_from(mut self, id: u64) -> Self {
        self.next_id = id;
        self
    }

    /// Lets the transfer fetch rows in key order, given the storage to which its batches are written. The caller has to
    /// write each batch before its next call.
    #[must_use]
    pub(super) fn with_storage(mut self, storage: Option<Arc<dyn Snapshot>>) -> Self {
        self.key_order.storage = storage;
        self
    }

    /// Gives the peers the time to answer that earlier transfers learned.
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

    /// Goes on with a newer target, and keeps staged parts that still fit, or goes on with the same one. `reader` is as
    /// for [`Self::begin`].
    pub fn retarget(&mut self, target: TransferTarget, reader: Arc<dyn Snapshot>) {
        let is_same =
            target.header == self.target.header && target.state_root() == self.target.state_root();
        self.target = target;
        (self.starved, self.given_up) = (false, false);
        for peer in self.peers.values_mut() {
            if std::mem::take(&mut peer.unavailable) {
                peer.rest_until_ms = 0;
            }
            peer.busy_since_ms = None;
        }
        if !is_same {
            self.reader = reader;
            self.restart();
        }
    }

    fn restart(&mut self) {
        self.remote.clear();
        self.key_order.restart();
        // Late answers no longer bring parts, but still tell how long the peers need.
        self.late.append(&mut self.flights);
        self.late.values_mut().for_each(|request| request.tasks.fill_with(|| None));
        self.progress = SyncProgress::default();
        self.finished = false;
        for peer in self.peers.values_mut() {
            (peer.flights, peer.served) = (0, false);
        }
        let root = self.target.state_root();
        let top = SyncTask::node(Position::default(), ExpectedHash::Root(root), LocalState::Stored);
        // The trie of an empty state has no top node.
        self.tasks = if root == root_digest(None) { Vec::new() } else { vec![top] };
    }

    /// The state that is fetched.
    #[must_use]
    pub fn target(&self) -> &TransferTarget {
        &self.target
    }

    /// The progress so far.
    #[must_use]
    pub fn progress(&self) -> SyncProgress {
        self.progress
    }

    /// The smallest row of the target, of those met so far, that this replica's state lacks or has with another value.
    #[must_use]
    pub fn first_difference(&self) -> Option<&(Table, Vec<u8>)> {
        self.difference.as_ref()
    }

    /// Whether [`Self::poll`] has more to look at right now, without any answer.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        (!self.tasks.is_empty() && self.remote.len() < WANTS_MAX * FLIGHTS_MAX)
            || self.key_order.can_refill(&self.remote)
    }

    /// Whether the transfer stands still until a peer serves the target or there is another one.
    #[must_use]
    pub(crate) fn is_starved(&self) -> bool {
        self.starved && !self.finished
    }

    /// How many peers may serve the target, as far as their answers tell.
    #[must_use]
    pub fn servers(&self, now_ms: u64) -> usize {
        self.peers.values().filter(|peer| !peer.declines(now_ms)).count()
    }

    /// Gives the target up: nothing is asked until [`Self::retarget`], though parts that still arrive are kept.
    pub fn give_up(&mut self) {
        (self.starved, self.given_up) = (true, true);
    }

    /// Asks again, since a peer may serve the target after all, unless the target was given up.
    pub(super) fn hope_again(&mut self) {
        self.starved = self.given_up;
    }

    /// Does all that is possible without an answer: passes the parts of late requests on to other peers, looks for
    /// parts that are here already, and asks for more. To be called every few hundred milliseconds, and at once while
    /// [`Self::is_busy`].
    ///
    /// # Errors
    /// When the storage fails.
    pub fn poll(&mut self, now_ms: u64) -> Result<Vec<SyncAction>, StorageError> {
        let mut actions = Vec::new();
        if self.finished {
            return Ok(actions);
        }
        self.key_order.begin(&*self.reader)?;
        self.time_out(now_ms);
        for _ in 0..LOCAL_NODES_MAX {
            if self.remote.len() >= WANTS_MAX * FLIGHTS_MAX || self.key_order.is_full() {
                break;
            }
            let Some(task) = self.tasks.pop() else { break };
            self.look(task)?;
        }
        self.progress.skipped += self.key_order.refill(&mut self.remote)?;
        self.ask(now_ms, &mut actions);
        let waits = self.flights.values().any(PendingRequest::is_useful);
        if self.tasks.is_empty() && self.remote.is_empty() && !waits {
            self.finished = self.key_order.advance(&*self.reader, &self.target.state_root())?;
        }
        actions.extend(self.key_order.take_writes().map(SyncAction::Stage));
        if self.finished {
            actions.push(SyncAction::Complete);
        } else if self.starves(now_ms) {
            reached!("no peer serves the target any more");
            self.starved = true;
            actions.push(SyncAction::NeedTarget);
        }
        Ok(actions)
    }

    /// Whether parts are missing and no peer is likely to send them.
    fn starves(&self, now_ms: u64) -> bool {
        let waits = self.starved || !self.flights.is_empty() || self.remote.is_empty();
        !waits && self.peers.values().all(|peer| peer.hopeless(now_ms))
    }

    /// Handles a peer's answer, in time or late. Messages that answer no request of that peer are ignored.
    ///
    /// # Errors
    /// When the storage fails.
    pub fn on_message(
        &mut self,
        from: ReplicaId,
        message: TransferMessage,
        now_ms: u64,
    ) -> Result<Vec<SyncAction>, StorageError> {
        let mut actions = Vec::new();
        match message {
            TransferMessage::Chunk { id, items } if self.is_open(id, from) => {
                self.on_reply(id, items.into_iter().map(Received::item), now_ms, &mut actions)?;
            }
            TransferMessage::Subtrees { id, subtrees } if self.is_open(id, from) => {
                let reply = subtrees.into_iter().map(Received::subtree);
                self.on_reply(id, reply, now_ms, &mut actions)?;
            }
            TransferMessage::Rows { id, values } if self.is_open(id, from) => {
                self.on_reply(id, values.into_iter().map(Received::row), now_ms, &mut actions)?;
            }
            TransferMessage::Unavailable { id } if self.is_open(id, from) => {
                self.unavailable(id, from, now_ms);
            }
            TransferMessage::Busy { id } if self.is_open(id, from) => self.busy(id, from, now_ms),
            TransferMessage::Chunk { .. }
            | TransferMessage::Unavailable { .. }
            | TransferMessage::Busy { .. }
            | TransferMessage::AskTarget
            | TransferMessage::Target(_)
            | TransferMessage::Request(_)
            | TransferMessage::AskBlocks { .. }
            | TransferMessage::Blocks { .. }
            | TransferMessage::Part { .. }
            | TransferMessage::AskSubtrees { .. }
            | TransferMessage::Subtrees { .. }
            | TransferMessage::AskRows { .. }
            | TransferMessage::AskEpochEnds(_)
            | TransferMessage::EpochEnds(_)
            | TransferMessage::Rows { .. } => return Ok(actions),
        }
        actions.append(&mut self.poll(now_ms)?);
        Ok(actions)
    }

    /// Settles a part without a peer, if it is equal in this replica's state or was staged before.
    fn look(&mut self, mut task: SyncTask) -> Result<(), StorageError> {
        let own = task.own.clone().look(&*self.reader, &task.position)?;
        if let Some(summary) = own.summary()
            && task.expected.holds(summary)
        {
            if task.position.depth() == 0 {
                self.progress.rows = summary.count;
            }
            self.progress.skipped += summary.count;
            return Ok(());
        }
        let staged = self.reader.get(Table::Staging, &task.position.key())?;
        if let Some(node) = staged.as_ref().and_then(|bytes| proven_node(bytes, &task.expected)) {
            let Some(page) = self.expand(&task.position, node, &own)? else { return Ok(()) };
            task.page = Some(page);
        } else if matches!(task.own, LocalState::Nothing) {
            if !self.key_order.is_listing() {
                task.along = Along::Values;
            } else if staged.is_none() {
                // Below a node of an older target, most nodes would be staged already.
                task.along = Along::Subtree;
            }
        }
        self.remote.push(MissingPart::Trie(task));
        Ok(())
    }

    /// Adds the tasks that follow from a known node of the target. Returns the values that are to be fetched with it,
    /// if it is a page.
    pub(super) fn expand(
        &mut self,
        position: &Position,
        node: Node,
        own: &LocalNode,
    ) -> Result<Option<MissingValues>, StorageError> {
        if position.depth() == 0 {
            self.progress.rows = node.summary().count;
            let lacks_most = own.summary().map_or(0, |own| own.count) <= self.progress.rows / 2;
            self.key_order.choose(&*self.reader, lacks_most)?;
        }
        let leaves = match node {
            Node::Inner(inner) => {
                for (nibble, child) in (0u8..).zip(inner.children) {
                    let Some(child) = child else { continue };
                    let (below, summary) = own.child(position, nibble);
                    if summary == Some(child) {
                        reached!("an equal subtree is skipped");
                        self.progress.skipped += child.count;
                        continue;
                    }
                    let expected = ExpectedHash::Child(child);
                    self.tasks.push(SyncTask::node(position.child(nibble), expected, below));
                }
                return Ok(None);
            }
            Node::Page(leaves) => leaves,
        };
        let mut missing = 0;
        for (index, leaf) in (0u8..).zip(&leaves) {
            if self.is_own(position, leaf, own)? {
                self.progress.skipped += 1;
            } else if self.key_order.is_listing() {
                self.key_order.list(position, index, leaf);
            } else if self.is_staged(leaf)? {
                self.progress.skipped += 1;
            } else {
                missing |= 1 << index;
            }
        }
        Ok((missing != 0).then(|| (Arc::new(leaves), missing)))
    }

    /// Whether the value of a leaf is in this replica's table. If not, the row may be the first difference.
    fn is_own(
        &mut self,
        position: &Position,
        leaf: &Leaf,
        own: &LocalNode,
    ) -> Result<bool, StorageError> {
        let mine = own.leaf(&*self.reader, position, &leaf.path)?;
        let Some(table) = replicated(leaf.table) else { return Ok(false) };
        // The trie does not know of a row that was damaged on disk, and the swap would refuse that row.
        if mine.is_some_and(|mine| mine.digest == leaf.digest)
            && self.reader.get(table, &leaf.key)?.is_some_and(|value| is_value_of(leaf, &value))
        {
            return Ok(true);
        }
        if self.difference.as_ref().is_none_or(|(t, key)| (*t, key) > (table, &leaf.key)) {
            self.difference = Some((table, leaf.key.clone()));
        }
        Ok(false)
    }

    /// Whether the value of a leaf is staged under its path.
    fn is_staged(&self, leaf: &Leaf) -> Result<bool, StorageError> {
        let staged = self.reader.get(Table::Staging, &staged_value_key(&leaf.path))?;
        Ok(staged.is_some_and(|value| is_value_of(leaf, &value)))
    }
}
