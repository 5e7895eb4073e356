//! The check of fencing tokens, which a storage system runs without a connection to the cluster.

use conclave_crypto::mistake;

use super::{evidence, first_entry};
use crate::clients::receipt::{Receipt, ReceiptError, VerifiedReceipt};
use crate::common::membership::Genesis;
use crate::common::message::RequestBody;
use crate::common::outcome::Outcome;
use crate::common::types::{ClientId, Sequence};
use crate::execution::kv::call::{Call, Entry, Op, OpResult, Reply, Response, Revision};

/// Guards a resource against former holders of a lock: it admits a token only if it has seen no higher one.
///
/// A process can be paused beyond its lease, and cannot tell before it writes. So the resource has to refuse the write.
/// For that it must admit the token and apply the write in one atomic step, and store [`Self::highest`] with the data.
#[derive(Clone, Debug)]
pub struct Fence {
    genesis: Genesis,
    name: Vec<u8>,
    highest: Revision,
}

/// Proof that a key held a lock. It does not say that the key still does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencingToken {
    /// The token: the create revision of the key. Every later holder of the lock has a higher one.
    pub revision: Revision,
    /// The key.
    pub key: Vec<u8>,
    /// The client that asked for the proof.
    pub client: ClientId,
    /// The height at which the key held the lock.
    pub height: Sequence,
}

/// Why a token is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TokenError {
    /// The receipt is damaged, forged, or of another cluster.
    #[error(transparent)]
    Receipt(#[from] ReceiptError),
    /// The receipt is of another lock, or of a request that claims none.
    #[error("the receipt is not that of a claim on this lock")]
    NotAClaim,
    /// The claim was waiting, or had been removed.
    #[error("the receipt shows a claim that did not hold the lock")]
    NotTheHolder,
    /// A later holder is known.
    #[error("token {token} is stale: the lock has passed to the holder of token {highest}")]
    Stale {
        /// The token of the receipt.
        token: Revision,
        /// The highest token that was seen.
        highest: Revision,
    },
}

impl Fence {
    /// A fence for the lock `name` of this cluster. `highest` is the highest token admitted so far; 0 at first.
    #[must_use]
    pub fn new(genesis: Genesis, name: &[u8], highest: Revision) -> Self {
        Self { genesis, name: name.to_vec(), highest }
    }

    /// Checks the text of a holder's receipt, and from then on refuses all earlier holders.
    ///
    /// # Errors
    /// If the receipt proves no token of this lock, or the token is stale. The fence is then unchanged.
    pub fn admit(&mut self, receipt: &[u8]) -> Result<FencingToken, TokenError> {
        let text =
            str::from_utf8(receipt).map_err(|_| ReceiptError::Text("it is not text".to_owned()))?;
        let verified = Receipt::from_json(text)?.verify(&self.genesis, &[])?;
        let token = FencingToken::of(&verified, &self.name)?.at_least(self.highest)?;
        self.highest = token.revision;
        Ok(token)
    }

    /// The highest token admitted so far.
    #[must_use]
    pub fn highest(&self) -> Revision {
        self.highest
    }
}

impl FencingToken {
    /// The token that a receipt proves for the lock `name`.
    ///
    /// # Errors
    /// [`TokenError::NotAClaim`] or [`TokenError::NotTheHolder`].
    pub fn of(receipt: &VerifiedReceipt, name: &[u8]) -> Result<Self, TokenError> {
        let (oldest, own) = read_evidence(receipt, name).ok_or(TokenError::NotAClaim)?;
        let own = first_entry(&own).filter(|own| is_oldest(own, first_entry(&oldest)));
        let own = own.ok_or(TokenError::NotTheHolder)?;
        let height = Revision(receipt.height.0);
        Ok(Self {
            revision: if mistake!("token-is-a-height") { height } else { own.create_revision },
            key: own.key.clone(),
            client: receipt.request.client,
            height: receipt.height,
        })
    }

    /// The same token, unless it is lower than the highest one that was seen.
    ///
    /// # Errors
    /// [`TokenError::Stale`].
    pub fn at_least(self, highest: Revision) -> Result<Self, TokenError> {
        if self.revision < highest {
            return Err(TokenError::Stale { token: self.revision, highest });
        }
        Ok(self)
    }
}

/// The results of a claim's [`evidence`], if the receipt's call ends with exactly those reads. With a filter on
/// revisions or a narrower range, any waiter could show its key as the oldest.
fn read_evidence(receipt: &VerifiedReceipt, name: &[u8]) -> Option<(OpResult, OpResult)> {
    let RequestBody::Submit { operations, .. } = &receipt.request.body else { return None };
    let Outcome::Executed(result) = &receipt.outcome else { return None };
    let Call::Op(Op::Txn(txn)) = Call::decode(operations).ok()? else { return None };
    let Response::Op(OpResult::Txn(mut ran)) = Reply::decode(result).ok()?.ok()?.response else {
        return None;
    };
    let branch = txn.branch(ran.succeeded);
    let Op::Range(own) = branch.last()? else { return None };
    if !branch.ends_with(&evidence(name, own.keys.single()?)) {
        return None;
    }
    let own = ran.results.pop()?;
    Some((ran.results.pop()?, own))
}

/// A waiter's key is newer than the holder's, so its token would fence out the holder.
fn is_oldest(own: &Entry, oldest: Option<&Entry>) -> bool {
    oldest == Some(own) || mistake!("token-of-a-waiter")
}
