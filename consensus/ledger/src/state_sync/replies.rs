//! Taking in a peer's reply: staging the parts that are proven, and blaming the peer for any other.

use super::message::Item;
use super::missing_parts::{StateSync, SyncAction};
use super::received::Received;
use super::reply_checks::{Blame, check_node};
use super::task::{MissingPart, SyncTask};
use crate::staging::own_state::LocalState;
use crate::staging::table::staged_value_key;
use crate::storage::WriteBatch;
use conclave_crypto::reached;
use conclave_protocol::state_trie::Node;
use conclave_protocol::table::{StorageError, Table};
use serde_bytes::ByteBuf;

impl StateSync {
    /// Handles the reply to an open request.
    pub(super) fn on_reply(
        &mut self,
        id: u64,
        reply: impl ExactSizeIterator<Item = Received>,
        now_ms: u64,
        actions: &mut Vec<SyncAction>,
    ) -> Result<(), StorageError> {
        let Some(mut request) = self.close(id) else { return Ok(()) };
        let from = request.peer;
        let answered = reply.len();
        let fits = answered > 0 && answered <= request.tasks.len();
        let mut missing = request.tasks.split_off(if fits { answered } else { 0 });
        let mut what = (!fits).then_some(Blame::Answer);
        let mut proven = Vec::new();
        for (part, received) in request.tasks.into_iter().zip(reply) {
            // Another peer has sent this part meanwhile, or it belongs to an earlier target.
            let Some(part) = part else { continue };
            match received.check(&part) {
                // The parts before the first bad one are proven, so they are kept although their sender is faulty.
                Ok(node) if what.is_none() => proven.push((part, node, received)),
                Ok(_) => missing.push(Some(part)),
                Err(error) => {
                    what = what.or(Some(error));
                    missing.push(Some(part));
                }
            }
        }
        self.settle(request.shared, proven.iter().map(|(part, ..)| part));
        let mut batch = WriteBatch::default();
        for (part, node, Received { item, below }) in proven {
            match part {
                MissingPart::Trie(task) => {
                    let others = self.tasks.len();
                    self.accept(task, node, item, &mut batch)?;
                    what = what.or(self.accept_below(others, below, &mut batch)?);
                }
                MissingPart::Row(row) => {
                    for (_, value) in item.values {
                        self.stage_value(row.staged_key(), value, &mut batch);
                    }
                }
            }
        }
        if !request.shared {
            self.remote.extend(missing.into_iter().flatten());
        }
        let peer = self.peers.entry(from).or_default();
        match what {
            Some(what) => {
                reached!("a peer is blamed for a chunk");
                peer.faulty = true;
                actions.push(SyncAction::Blame { peer: from, what });
            }
            None => {
                let took_ms = now_ms.saturating_sub(request.sent_ms);
                peer.timeout.answered(took_ms);
                peer.timeout
                    .measured(batch.writes.iter().map(|write| write.bytes()).sum(), took_ms);
                (peer.unavailable, peer.busy_since_ms, peer.rest_until_ms) = (false, None, 0);
            }
        }
        if !batch.writes.is_empty() {
            // If the answer was late, the peer does serve the target, only slowly.
            (peer.served, self.received) = (true, true);
            self.hope_again();
            actions.push(SyncAction::Stage(batch));
        }
        Ok(())
    }

    /// Stages a checked part and adds the tasks that follow from it.
    fn accept(
        &mut self,
        task: SyncTask,
        node: Option<Node>,
        item: Item,
        batch: &mut WriteBatch,
    ) -> Result<(), StorageError> {
        let SyncTask { position, expected, own, page, .. } = task;
        let (leaves, mut missing) = match (node, page) {
            (Some(node), _) => {
                let bytes = item.node.unwrap_or_default().into_vec();
                self.progress.bytes += bytes.len() as u64;
                batch.put(Table::Staging, position.key(), bytes);
                let own = own.look(&*self.reader, &position)?;
                match self.expand(&position, node, &own)? {
                    Some(page) => page,
                    None => return Ok(()),
                }
            }
            (None, Some(page)) => page,
            (None, None) => return Ok(()),
        };
        for (index, value) in item.values {
            if missing & 1 << index != 0 {
                missing &= !(1 << index);
                self.stage_value(staged_value_key(&leaves[usize::from(index)].path), value, batch);
            }
        }
        if missing != 0 {
            let task = SyncTask::node(position, expected, LocalState::Nothing);
            self.remote.push(MissingPart::Trie(SyncTask { page: Some((leaves, missing)), ..task }));
        }
        Ok(())
    }

    /// Checks and stages the nodes below one that was just accepted, whose children are the tasks after the first
    /// `others`. This replica has nothing of the subtree, so each of its nodes becomes a task before it is reached.
    fn accept_below(
        &mut self,
        others: usize,
        nodes: Vec<ByteBuf>,
        batch: &mut WriteBatch,
    ) -> Result<Option<Blame>, StorageError> {
        let mut children = others;
        for bytes in nodes {
            // The next node is the first child of the last one, or else the next sibling of that or of one above it.
            self.tasks[children..].reverse();
            let Some(task) = self.tasks[others..].last() else { return Ok(Some(Blame::Answer)) };
            let node = match check_node(task, &bytes) {
                Ok(node) => node,
                Err(what) => return Ok(Some(what)),
            };
            children = self.tasks.len() - 1;
            let task = self.tasks.remove(children);
            self.accept(task, Some(node), Item { node: Some(bytes), values: Vec::new() }, batch)?;
        }
        Ok(None)
    }

    fn stage_value(&mut self, key: Vec<u8>, value: ByteBuf, batch: &mut WriteBatch) {
        self.progress.fetched += 1;
        self.progress.bytes += value.len() as u64;
        batch.put(Table::Staging, key, value.into_vec());
    }
}
