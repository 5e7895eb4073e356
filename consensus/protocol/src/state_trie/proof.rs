//! Proofs that a row has a value, or is not there, under a state root.

use super::node::{nibble_of, page_summary};
use super::{
    Child, DEPTH_MAX, Inner, PAGE_LEAVES_MAX, leaf_digest, path, root_digest, value_digest,
};
use crate::table::Table;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use serde::{Deserialize, Serialize};

/// Why a proof proves nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ProofError {
    /// Not the shape of a path through the trie.
    #[error("the proof is not a path to this row in the state trie")]
    Shape,
    /// The nodes do not lead to the root.
    #[error("the proof does not lead to this state root")]
    Root,
    /// The row is there with another value.
    #[error("the row has another value under this state root")]
    Value,
    /// The row is not there.
    #[error("the row does not exist under this state root")]
    Absent,
    /// The row is there.
    #[error("the row exists under this state root")]
    Present,
}

/// The nodes from the top to where a row is, or would be.
///
/// Shape: at most 64 inner nodes of up to 16 children, then the (path, leaf digest) pairs of the page
/// where they lead, if there is one: about 3 KiB in a state of a million rows.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrieProof {
    /// The children of each inner node, from the top.
    pub inner: Vec<Vec<(u8, Child)>>,
    /// The path and the digest of each leaf of the page.
    pub page: Option<Vec<(Digest, Digest)>>,
}

impl TrieProof {
    /// Whether the row has this value (`None`: does not exist) under this root.
    ///
    /// # Errors
    /// [`ProofError`] that says what does not hold.
    pub fn verify(
        &self,
        root: &Digest,
        table: Table,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<(), ProofError> {
        let path = path(table, key);
        let top = self.top(&path)?;
        if root_digest(top) != *root {
            return Err(ProofError::Root);
        }
        let found = self.page.iter().flatten().find(|(other, _)| *other == path);
        match (found, value) {
            (Some((_, digest)), Some(value)) => {
                let expected = leaf_digest(table as u8, key, &value_digest(value));
                if *digest == expected { Ok(()) } else { Err(ProofError::Value) }
            }
            (None, None) => Ok(()),
            (Some(_), None) => Err(ProofError::Present),
            (None, Some(_)) => Err(ProofError::Absent),
        }
    }

    /// The summary of the top node that follows from the proof's nodes.
    fn top(&self, path: &Digest) -> Result<Option<Child>, ProofError> {
        if self.inner.len() > DEPTH_MAX {
            return Err(ProofError::Shape);
        }
        let mut below = match &self.page {
            Some(lines) => {
                let sorted = lines.windows(2).all(|pair| pair[0].0 < pair[1].0);
                if !sorted || lines.is_empty() || lines.len() > PAGE_LEAVES_MAX {
                    return Err(ProofError::Shape);
                }
                Some(page_summary(lines.iter().map(|(path, digest)| (path, digest))))
            }
            None => None,
        };
        for (depth, children) in self.inner.iter().enumerate().rev() {
            let sorted = children.windows(2).all(|pair| pair[0].0 < pair[1].0);
            let mut inner = Inner::default();
            for (nibble, child) in children {
                let slot = inner.children.get_mut(usize::from(*nibble)).ok_or(ProofError::Shape)?;
                // An empty child hashes like none, so the same proof could be written in two ways.
                if child.count == 0 {
                    return Err(ProofError::Shape);
                }
                *slot = Some(*child);
            }
            // The child on the path must be the node just computed, or absent if the proof shows that the row is
            // absent.
            let fits = inner.children[usize::from(nibble_of(path, depth))] == below
                || (below.is_none() && mistake!("trie-proof-ends-early"));
            if !sorted || !fits {
                return Err(ProofError::Shape);
            }
            below = Some(Child { count: inner.count(), hash: inner.hash() });
        }
        Ok(below)
    }
}
