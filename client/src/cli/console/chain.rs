//! The route for the chain of blocks, which also has the signatures that a replay shows.

use axum::extract::{Path, State};
use axum::routing::get;
use axum::{Json, Router};
use conclave_client_lib::browse::{BrowseError, Browser, Signer};
use conclave_config::Attribution;
use conclave_protocol::types::Sequence;
use serde_json::json;

use super::site::{Reply, Site};

/// The most blocks in one reply.
const BLOCKS_MAX: u64 = 5;

pub(super) fn routes() -> Router<Site> {
    Router::new().route("/chain/{last}/{count}", get(chain))
}

/// Replies with `count` blocks up to the height `last`, without their requests.
async fn chain(State(site): State<Site>, Path((last, count)): Path<(u64, u64)>) -> Reply {
    let mut browser = Browser::open(&site.client).await?;
    let first = last.saturating_sub(count.clamp(1, BLOCKS_MAX) - 1).max(1);
    let signer = |it: &Signer| {
        let in_genesis = Attribution::of(&it.member, site.client.genesis()).is_in_genesis();
        json!({ "id": it.member.id.0, "key": it.member.key.to_string(), "signature": it.signature.to_string(), "in_genesis": in_genesis })
    };
    let mut blocks = Vec::new();
    for height in first..=last {
        let block = match browser.block(Sequence(height), 0, 0).await {
            // The chain begins at the replicas' floor.
            Err(BrowseError::NotFound(_)) if height < last => continue,
            block => block?,
        };
        blocks.push(json!({
            "height": height,
            "hash": block.header.hash().to_string(),
            "parent": block.header.parent.to_string(),
            "requests": block.count,
            "mark": block.mark.to_string(),
            "members": block.members,
            "signers": site.signers.of(&block).iter().map(signer).collect::<Vec<_>>(),
        }));
    }
    Ok(Json(json!(blocks)))
}
