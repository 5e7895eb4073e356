//! Presents the receipts of a claim to a fence, as their client does and as a bystander would.

use crate::check::store::{Broken, TOKENS};
use crate::fabric::Fabric;
use crate::keys;
use conclave_consensus::clients::lock::{Claim, Fence, TokenFile};
use conclave_consensus::clients::receipt::Receipt;
use conclave_consensus::common::membership::Genesis;
use conclave_consensus::execution::kv::call::Revision;

/// The name of the lock, and the prefix of its keys.
pub(super) const LOCK: (&[u8], &[u8]) = (b"k/lock", b"k/lock/");

/// A call of a claim that ran.
pub(super) struct ClaimCall {
    pub claim: Claim,
    /// Whether it put the claim's key.
    pub puts: bool,
    /// The revision of the store after it.
    pub revision: Revision,
    pub receipt: Receipt,
}

impl ClaimCall {
    /// Presents this call as the one that found the key to be the oldest, and `created` as the key's creation.
    pub(super) fn present(
        &self,
        created: &Self,
        client: u16,
        fabric: &Fabric,
    ) -> Result<(), Broken> {
        let Some(reference) = &fabric.reference else { return Ok(()) };
        let fence = Fence::new(Genesis::clone(&fabric.genesis), LOCK.0, Revision(0));
        let (claim, height) = ((LOCK.1, self.claim.key()), self.receipt.header.height);
        let is_creation = created.puts
            && reference.token_of(claim, self.revision).is_none_or(|it| it == created.revision);
        let is_before_version_3 = fabric.chronicle.version_3_height.is_none_or(|it| height <= it);
        let signed_by = |client| {
            let (created, held) = (created.receipt.clone(), self.receipt.clone());
            TokenFile::sign(created, held, &keys::client(client)).to_json()
        };
        for (what, text, may_prove) in [
            (
                "a token without the key's creation",
                signed_by(client),
                is_creation && !is_before_version_3,
            ),
            ("a token that another client has signed", signed_by(client ^ 1), false),
            ("a bare receipt of version 3", self.receipt.to_json(), is_before_version_3),
        ] {
            let token = fence.verify(text.as_bytes()).ok().map(|it| it.token.revision);
            if may_prove {
                reference.judge_token(claim, self.revision, token)?;
            } else if token.is_some() {
                return Err((TOKENS, format!("a fence admits {what}, of block {height}")));
            }
        }
        Ok(())
    }
}
