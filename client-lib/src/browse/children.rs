//! Lists one level of the tree of keys, in which `/` separates the levels.

use conclave_protocol::frames::browse_wire::{Query, Reply, after_child, child, is_folder};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::kv::prefix_end;
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;

use super::{BrowseError, Browser, Mark};

/// The most keys in one read. Values come with them, and those in a folder are read in vain.
const READ_KEYS_MAX: u32 = 16;

/// A page of the children of a prefix.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Children {
    /// The children, in order.
    pub children: Vec<Child>,
    /// The key from which the next page begins, if there is one.
    pub next: Option<Vec<u8>>,
    /// The mark of the list.
    pub mark: Mark,
    /// Whether deleted keys are listed. They are left out while the replicas are still indexing their older blocks.
    pub has_deleted: bool,
}

/// A child of a prefix.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Child {
    /// The key, or the beginning that all keys in the folder share.
    pub name: Vec<u8>,
    /// Whether it is a folder.
    pub is_folder: bool,
    /// The version of a key; 0 for a folder and for a deleted key.
    pub version: u64,
}

impl Browser {
    /// Lists at most `limit` children of a prefix, from the key `from` on. The reads are stale and add no block.
    ///
    /// # Errors
    /// When the keys cannot be read.
    pub async fn children(
        &mut self,
        prefix: &[u8],
        from: &[u8],
        limit: u8,
    ) -> Result<Children, BrowseError> {
        let (from, limit) = (from.max(prefix), usize::from(limit));
        let client = self.client.clone().with_consistency(Consistency::Stale).with_envelopes();
        let (mut found, end) = (BTreeMap::new(), prefix_end(prefix));
        let (mut next, mut more) = (from.to_vec(), true);
        // One child beyond the limit shows where the next page begins.
        while more && found.len() <= limit {
            let (entries, cut, _) = client.range(&next, end.as_deref(), READ_KEYS_MAX).await?;
            more = cut && !entries.is_empty();
            for entry in entries {
                let name = child(prefix, &entry.key);
                next = after_child(prefix, name);
                found.insert(name.to_vec(), entry.version);
            }
        }
        let query = Query::Deleted {
            prefix: ByteBuf::from(prefix),
            from: ByteBuf::from(from),
            limit: limit as u32 + 1,
        };
        let mut mark = self.core.at_best(Mark::Agreed);
        let mut has_deleted = false;
        if let Some((Reply::Deleted { children, .. }, agreed)) = self.agreed(&query).await {
            (mark, has_deleted) = (mark.min(agreed), true);
            for name in children.into_iter().filter(|name| name.starts_with(prefix)) {
                found.entry(name.into_vec()).or_insert(0);
            }
        }
        let mut children = found.into_iter().map(|(name, version)| {
            let is_folder = is_folder(prefix, &name);
            Child { name, is_folder, version: if is_folder { 0 } else { version } }
        });
        let listed = children.by_ref().take(limit).collect();
        let next = children.next().map(|child| child.name);
        Ok(Children { children: listed, next, mark, has_deleted })
    }
}
