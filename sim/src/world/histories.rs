//! The part of a [visit](super::browsing) that asks a replica for the history of a key, and who wrote it.

use crate::engine::Simulated;
use crate::keys;
use crate::node::Node;
use crate::random::Random;
use conclave_consensus::clients::frames::browse_wire::{Entry, Query, Reply};
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::kv::{KeyChange, changes};
use conclave_consensus::execution::sessions::RequestPosition;
use conclave_crypto::reached;

/// Checks that the history of a key is in order, that each of its entries is in its block and changes the key, and that a
/// key with a delete in its history is listed as deleted.
pub(super) fn judge<E: Simulated>(node: &Node<E>, random: &mut Random) -> Result<(), String> {
    let key = format!("k{}", random.below(2)).into_bytes();
    let mut before = RequestPosition { height: Sequence(u64::MAX), index: 0 };
    let query = Query::Changes { key: key.clone().into(), before, limit: 4, earlier_lives: true };
    let Some(Reply::Changes { entries, .. }) = node.browse(&query) else { return Ok(()) };
    for entry in entries {
        reached!("the history of a key is read");
        let is_in_block = node.linked_header(entry.height).is_none_or(|it| entry.is_in(&it));
        let change = changes(&entry.request, &entry.result).into_iter().rfind(|(it, _)| *it == key);
        let Some((_, change)) = change.filter(|_| is_in_block && entry.position() < before) else {
            return Err(format!("r{} has a false entry in the history of a key", node.id));
        };
        before = entry.position();
        if change == KeyChange::Delete {
            judge_deleted(node, &key)?;
        }
        judge_author(node, &entry)?;
    }
    Ok(())
}

fn judge_deleted<E: Simulated>(node: &Node<E>, key: &[u8]) -> Result<(), String> {
    let query = Query::Deleted { prefix: Vec::new().into(), from: key.to_vec().into(), limit: 1 };
    match node.browse(&query) {
        Some(Reply::Deleted { children, .. }) if children.first().is_none_or(|it| it != key) => {
            Err(format!("r{} does not list a deleted key", node.id))
        }
        _ => Ok(()),
    }
}

fn judge_author<E: Simulated>(node: &Node<E>, entry: &Entry) -> Result<(), String> {
    let author = entry.request.key().client;
    match node.browse(&Query::Organizations(vec![author])) {
        Some(Reply::Organizations(names))
            if author == keys::client(0).public() && names != [Some(keys::organization(0))] =>
        {
            Err(format!("r{} names {names:?} as the first client's organization", node.id))
        }
        _ => Ok(()),
    }
}
