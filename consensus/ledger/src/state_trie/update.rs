//! Applying changes: one pass down the changed paths and up again.

use super::{DirtyLeaf, NodeCache, load, load_child};
use crate::storage::{Snapshot, WriteBatch};
use conclave_crypto::digest::Digest;
use conclave_protocol::state_trie::{
    Child, Inner, Leaf, Node, PAGE_LEAVES_MAX, Position, leaf_digest, nibble_of, root_digest,
};
use conclave_protocol::table::{StorageError, Table};
use std::collections::VecDeque;

/// Applies changes to the stored trie. Returns the new root and the write batch that updates the stored trie.
///
/// Each node on a changed path is read once and written once; nothing else is touched. Of several
/// changes of one path the last counts. A change that changes nothing writes nothing.
///
/// # Errors
/// When the storage fails or holds something that is no trie.
pub fn update(
    reader: &dyn Snapshot,
    changes: impl IntoIterator<Item = (Digest, DirtyLeaf)>,
) -> Result<(Digest, WriteBatch), StorageError> {
    update_cached(reader, &mut NodeCache::default(), changes)
}

/// As [`update`], but takes nodes from the cache where it can, and leaves those that it passed there.
pub(crate) fn update_cached(
    reader: &dyn Snapshot,
    cache: &mut NodeCache,
    changes: impl IntoIterator<Item = (Digest, DirtyLeaf)>,
) -> Result<(Digest, WriteBatch), StorageError> {
    let mut changes: Vec<LeafChange> = changes.into_iter().map(LeafChange::from).collect();
    changes.sort_by_key(|change| change.path);
    // The sort is stable, so the last of several changes of one path is the newest. It replaces the others.
    changes.dedup_by(|later, kept| {
        let equal = later.path == kept.path;
        if equal {
            std::mem::swap(later, kept);
        }
        equal
    });
    let mut update =
        Update { reader, cache, fetched: VecDeque::new(), batch: WriteBatch::default() };
    let top = Position::default();
    let old = load(reader, &top)?;
    let before = old.as_ref().map(Node::summary);
    update.cache.begin(root_digest(before));
    if let Some(top) = &old {
        update.fetch(&top.encode(), &changes)?;
    }
    let new = update.apply(&top, old, &mut changes)?;
    let after = new.as_ref().map(Node::summary);
    update.write(&top, before, after.zip(new));
    let root = root_digest(after);
    update.cache.end(root);
    Ok((root, update.batch))
}

struct LeafChange {
    path: Digest,
    leaf: Option<Leaf>,
}

impl From<(Digest, DirtyLeaf)> for LeafChange {
    fn from((path, dirty): (Digest, DirtyLeaf)) -> Self {
        let DirtyLeaf { table, key, value } = dirty;
        let leaf = value.map(|value| {
            let digest = leaf_digest(table, &key, &value);
            Leaf { path, digest, table, key }
        });
        Self { path, leaf }
    }
}

struct Update<'a> {
    reader: &'a dyn Snapshot,
    cache: &'a mut NodeCache,
    /// Stored nodes that were read ahead, in the order in which the update reaches them.
    fetched: VecDeque<(Position, Vec<u8>)>,
    batch: WriteBatch,
}

impl Update<'_> {
    /// Reads the nodes just below the cached ones in one go.
    fn fetch(&mut self, top: &[u8], changes: &[LeafChange]) -> Result<(), StorageError> {
        let mut positions: Vec<Position> = changes
            .iter()
            .filter_map(|change| self.cache.first_missing(top, &change.path))
            .collect();
        positions.dedup();
        let keys: Vec<Vec<u8>> = positions.iter().map(Position::key).collect();
        let found = positions.into_iter().zip(self.reader.get_sorted(Table::Trie, &keys)?);
        self.fetched = found.filter_map(|(position, bytes)| Some((position, bytes?))).collect();
        Ok(())
    }

    /// The node at `position` after these changes. All nodes below it are written; the node itself is not, because its
    /// parent may take its leaves into a page. Recursion: at most 64 deep.
    fn apply(
        &mut self,
        position: &Position,
        old: Option<Node>,
        changes: &mut [LeafChange],
    ) -> Result<Option<Node>, StorageError> {
        match old {
            Some(Node::Inner(inner)) => self.apply_inner(position, inner, changes),
            Some(Node::Page(leaves)) => Ok(self.build(position, merge(leaves, changes))),
            None => Ok(self.build(position, merge(Vec::new(), changes))),
        }
    }

    fn apply_inner(
        &mut self,
        position: &Position,
        mut inner: Box<Inner>,
        changes: &mut [LeafChange],
    ) -> Result<Option<Node>, StorageError> {
        let depth = position.depth();
        let mut touched: Vec<(u8, Option<Child>, Option<Node>)> = Vec::with_capacity(16);
        let groups =
            changes.chunk_by_mut(|a, b| nibble_of(&a.path, depth) == nibble_of(&b.path, depth));
        for group in groups {
            let nibble = nibble_of(&group[0].path, depth);
            let place = position.child(nibble);
            let before = inner.children[usize::from(nibble)];
            let old = before.map(|_| self.load(&place)).transpose()?;
            let new = self.apply(&place, old, group)?;
            inner.children[usize::from(nibble)] = new.as_ref().map(Node::summary);
            touched.push((nibble, before, new));
        }
        if inner.count() <= PAGE_LEAVES_MAX as u64 {
            return self.collapse(position, &inner, touched);
        }
        for (nibble, before, new) in touched {
            let after = inner.children[usize::from(nibble)];
            self.write(&position.child(nibble), before, after.zip(new));
        }
        Ok(Some(Node::Inner(inner)))
    }

    /// Takes all leaves below an inner node into one page. All its children are pages or gone.
    fn collapse(
        &mut self,
        position: &Position,
        inner: &Inner,
        touched: Vec<(u8, Option<Child>, Option<Node>)>,
    ) -> Result<Option<Node>, StorageError> {
        let mut touched = touched.into_iter().peekable();
        let mut page = Vec::with_capacity(PAGE_LEAVES_MAX);
        for nibble in 0..16 {
            let place = position.child(nibble);
            let node = match touched.next_if(|(other, ..)| *other == nibble) {
                Some((_, before, new)) => {
                    if before.is_some() {
                        self.remove(&place);
                    }
                    new
                }
                None if inner.children[usize::from(nibble)].is_some() => {
                    let page = self.load(&place)?;
                    self.remove(&place);
                    Some(page)
                }
                None => None,
            };
            match node {
                Some(Node::Page(leaves)) => page.extend(leaves),
                Some(Node::Inner(_)) => {
                    return Err(super::damaged(&place, "more leaves than its parent counts"));
                }
                None => {}
            }
        }
        Ok((!page.is_empty()).then_some(Node::Page(page)))
    }

    /// The node over these leaves at a place where nothing is stored below.
    fn build(&mut self, position: &Position, leaves: Vec<Leaf>) -> Option<Node> {
        if leaves.len() <= PAGE_LEAVES_MAX {
            return (!leaves.is_empty()).then_some(Node::Page(leaves));
        }
        let depth = position.depth();
        let mut inner = Inner::default();
        let mut leaves = leaves.into_iter().peekable();
        while let Some(first) = leaves.next() {
            let nibble = nibble_of(&first.path, depth);
            let mut group = vec![first];
            while let Some(leaf) = leaves.next_if(|leaf| nibble_of(&leaf.path, depth) == nibble) {
                group.push(leaf);
            }
            let place = position.child(nibble);
            let node = self.build(&place, group);
            let summary = node.as_ref().map(Node::summary);
            inner.children[usize::from(nibble)] = summary;
            self.write(&place, None, summary.zip(node));
        }
        Some(Node::Inner(Box::new(inner)))
    }

    /// The node at a position where its parent names a child.
    fn load(&mut self, position: &Position) -> Result<Node, StorageError> {
        if let Some(bytes) = self.cache.get(position) {
            return super::decode(position, bytes);
        }
        let is_fetched = self.fetched.front().is_some_and(|(next, _)| next == position);
        if is_fetched && let Some((_, bytes)) = self.fetched.pop_front() {
            return super::decode(position, &bytes);
        }
        load_child(self.reader, position)
    }

    /// Writes the node at a position if its summary changed.
    fn write(&mut self, position: &Position, before: Option<Child>, new: Option<(Child, Node)>) {
        let Some((after, node)) = new else {
            if before.is_some() {
                self.remove(position);
            }
            return;
        };
        let bytes = node.encode();
        self.cache.keep(position, &bytes);
        if before != Some(after) {
            self.batch.put(Table::Trie, position.key(), bytes);
        }
    }

    fn remove(&mut self, position: &Position) {
        self.cache.forget(position);
        self.batch.delete(Table::Trie, position.key());
    }
}

/// The leaves of a page after these changes, both in the order of paths.
fn merge(leaves: Vec<Leaf>, changes: &mut [LeafChange]) -> Vec<Leaf> {
    let mut merged = Vec::with_capacity(leaves.len() + changes.len());
    let mut leaves = leaves.into_iter().peekable();
    for change in changes {
        while let Some(leaf) = leaves.next_if(|leaf| leaf.path < change.path) {
            merged.push(leaf);
        }
        // The change replaces or removes the old leaf at this path.
        leaves.next_if(|leaf| leaf.path == change.path);
        merged.extend(change.leaf.take());
    }
    merged.extend(leaves);
    merged
}
