//! The check of fencing tokens, which a storage system runs without a connection to the cluster.

use conclave_crypto::mistake;

use super::TokenFile;
use super::proven_call::ProvenCall;
use crate::kv::call::{Entry, Revision};
use crate::membership::Genesis;
use crate::receipt::{AnyReceipt, Receipt, ReceiptError, VerifiedReceipt};
use crate::types::{ClientId, Sequence};

/// Guards a resource against former holders of a lock: it admits a token only if it has seen no higher one.
///
/// A process can be paused beyond its lease, and cannot tell before it writes. So the resource has to refuse the write.
/// For that it must admit the token and apply the write in one atomic step, and store [`Self::highest`] with the data.
#[derive(Clone, Debug)]
pub struct Fence {
    genesis: Genesis,
    name: Vec<u8>,
    highest: Revision,
    is_strict: bool,
    pins: Vec<AnyReceipt>,
}

/// Proof that a key held a lock. It does not say that the key still does.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FencingToken {
    /// The token: the create revision of the key. Every later holder of the lock has a higher one.
    pub revision: Revision,
    /// The key.
    pub key: Vec<u8>,
    /// The holder, if it has signed the token. For a bare receipt, the client that asked for the proof.
    pub client: ClientId,
    /// The height at which the key held the lock.
    pub height: Sequence,
}

/// A token that a [`Fence`] would admit, and how well it is proven.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct VerifiedToken {
    /// The token.
    pub token: FencingToken,
    /// Whether the holder has signed it. If not, it is a bare receipt from before cluster version 3, which any client
    /// can get.
    pub is_signed: bool,
    /// The height of a pinned change of members, if members from before it attest that the key held the lock.
    pub signers_replaced: Option<Sequence>,
}

/// Why a token is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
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
    /// A bare receipt of cluster version 3 or later.
    #[error(
        "the receipt lacks the holder's signature, which cluster version 3 requires; the holder must present its token \
         file, made by release 0.5 or later"
    )]
    Unsigned,
    /// A bare receipt from before cluster version 3, at a strict fence.
    #[error(
        "the receipt is from before cluster version 3 and lacks the holder's signature, which a strict fence requires"
    )]
    Strict,
    /// The first receipt of a token file did not create the key.
    #[error("the token file lacks the receipt of the call that created the holder's key")]
    NotTheCreation,
    /// Somebody else has signed the token file, or its receipts were exchanged.
    #[error("the token file is not signed by the client that created the holder's key")]
    Signature,
    /// Former members attest a token above the highest one.
    #[error(
        "token {token} is attested by the voters from before the pinned change in block {changed}, who may not raise \
         the highest token; the holder must take the lock again"
    )]
    FormerMembers {
        /// The token.
        token: Revision,
        /// The height of the change.
        changed: Sequence,
    },
}

impl Fence {
    /// A fence for the lock `name` of this cluster. `highest` is the highest token admitted so far; 0 at first.
    #[must_use]
    pub fn new(genesis: Genesis, name: &[u8], highest: Revision) -> Self {
        Self { genesis, name: name.to_vec(), highest, is_strict: false, pins: Vec::new() }
    }

    /// Refuses all bare receipts, also those from before cluster version 3.
    #[must_use]
    pub fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }

    /// Trusts the text of a receipt of this cluster. From now on the fence refuses tokens that contradict it, and lets
    /// no earlier members than those of this receipt raise [`Self::highest`]. The fence keeps all its pins.
    ///
    /// # Errors
    /// If the receipt does not verify, or contradicts an earlier pin. The fence is then unchanged.
    pub fn pin(&mut self, receipt: &[u8]) -> Result<(), ReceiptError> {
        let pin = AnyReceipt::from_json(as_text(receipt)?)?;
        pin.verify(&self.genesis, &self.pins)?;
        if !self.pins.contains(&pin) {
            self.pins.push(pin);
        }
        Ok(())
    }

    /// Checks the text that a holder presents, and from then on refuses all earlier holders. The text is a
    /// [`TokenFile`], or a bare receipt from before cluster version 3.
    ///
    /// # Errors
    /// If the text proves no token of this lock, or the token is stale. The fence is then unchanged.
    pub fn admit(&mut self, receipt: &[u8]) -> Result<FencingToken, TokenError> {
        let token = self.verify(receipt)?.token;
        self.highest = token.revision;
        Ok(token)
    }

    /// Checks as [`Self::admit`] does, but leaves the fence unchanged, and tells how well the token is proven.
    ///
    /// # Errors
    /// As [`Self::admit`].
    pub fn verify(&self, text: &[u8]) -> Result<VerifiedToken, TokenError> {
        let text = as_text(text)?;
        let file = TokenFile::from_json(text)?;
        let token = match &file {
            Some(file) => self.verify_signed(file)?,
            None => self.verify_bare(text)?,
        };
        if token.revision < self.highest {
            return Err(TokenError::Stale { token: token.revision, highest: self.highest });
        }
        // A holder that was admitted before the change goes on. But with a higher token, former members could fence
        // out every holder for ever.
        let signers_replaced = self.members_changed().filter(|changed| token.height <= *changed);
        if let Some(changed) = signers_replaced.filter(|_| token.revision > self.highest) {
            return Err(TokenError::FormerMembers { token: token.revision, changed });
        }
        Ok(VerifiedToken { token, is_signed: file.is_some(), signers_replaced })
    }

    /// The highest token admitted so far.
    #[must_use]
    pub fn highest(&self) -> Revision {
        self.highest
    }

    /// The height of the last change of members in its pins.
    fn members_changed(&self) -> Option<Sequence> {
        self.pins.iter().filter_map(|pin| Some(pin.epochs().last()?.header.height)).max()
    }

    fn verify_signed(&self, file: &TokenFile) -> Result<FencingToken, TokenError> {
        let held = file.held.verify_pinned(&self.genesis, &self.pins)?;
        let (token, stamp) = read_token(&held, &self.name)?;
        // A claim may wait through changes of members, so former members may attest its creation. The stamp and the
        // changes in the later receipt confine them to the keys that were created while they voted.
        let created = if file.created == file.held {
            held
        } else {
            file.created.verify_against(&self.genesis, std::slice::from_ref(&file.held))?
        };
        let is_creation = stamp == Some(created.height)
            && ProvenCall::of(&created).is_some_and(|it| it.has_put(&token.key, token.revision));
        if !is_creation && !mistake!("token-without-creation") {
            return Err(TokenError::NotTheCreation);
        }
        if !file.is_signed_by_creator() && !mistake!("token-signed-by-anybody") {
            return Err(TokenError::Signature);
        }
        Ok(FencingToken { client: created.request.client, ..token })
    }

    fn verify_bare(&self, text: &str) -> Result<FencingToken, TokenError> {
        let receipt = Receipt::from_json(text)?;
        // The token rests on the attestations alone, but no verifier accepts a file that is false in part.
        if let certified @ AnyReceipt::Certified(_) = AnyReceipt::from_json(text)? {
            certified.verify(&self.genesis, &[])?;
        }
        let (token, stamp) =
            read_token(&receipt.verify_pinned(&self.genesis, &self.pins)?, &self.name)?;
        if stamp.is_some() && !mistake!("token-is-a-bare-receipt") {
            return Err(TokenError::Unsigned);
        }
        if self.is_strict {
            return Err(TokenError::Strict);
        }
        Ok(token)
    }
}

fn as_text(bytes: &[u8]) -> Result<&str, ReceiptError> {
    str::from_utf8(bytes).map_err(|_| ReceiptError::Text("it is not text".to_owned()))
}

/// The token of the key that a receipt shows as the holder of the lock `name`, and the stamp of its call.
pub(super) fn read_token(
    receipt: &VerifiedReceipt,
    name: &[u8],
) -> Result<(FencingToken, Option<Sequence>), TokenError> {
    let call = ProvenCall::of(receipt).ok_or(TokenError::NotAClaim)?;
    let [oldest, own] = call.evidence(name).ok_or(TokenError::NotAClaim)?;
    let own = own.filter(|own| is_oldest(own, oldest)).ok_or(TokenError::NotTheHolder)?;
    let token = FencingToken {
        revision: own.create_revision,
        key: own.key.clone(),
        client: receipt.request.client,
        height: receipt.height,
    };
    if mistake!("token-is-a-height") {
        return Ok((FencingToken { revision: Revision(receipt.height.0), ..token }, call.stamp));
    }
    Ok((token, call.stamp))
}

/// A waiter's key is newer than the holder's, so its token would fence out the holder.
fn is_oldest(own: &Entry, oldest: Option<&Entry>) -> bool {
    oldest == Some(own) || mistake!("token-of-a-waiter")
}
