//! A receipt of any version.

use super::pin::Excerpt;
use super::{CertifiedReceipt, Facts, Receipt, ReceiptError, RequestFacts, ValueProof};
use crate::common::epoch_chain::EpochLink;
use crate::common::membership::Genesis;
use crate::common::message::BlockHeader;

/// The content of a receipt file.
#[derive(Clone, Debug, PartialEq, Eq)]
#[expect(clippy::large_enum_variant, reason = "programs hold few receipts")]
pub enum AnyReceipt {
    /// A request, in version 1 or 2.
    Attested(Receipt),
    /// A request, in version 3.
    Certified(CertifiedReceipt),
    /// A key's value or absence, in version 3.
    Value(ValueProof),
}

impl AnyReceipt {
    /// Checks everything, from genesis on, and that it contradicts none of the `pins`, which the caller has verified
    /// and trusts.
    ///
    /// # Errors
    /// [`ReceiptError`] that names what fails first.
    pub fn verify(&self, genesis: &Genesis, pins: &[Self]) -> Result<Facts, ReceiptError> {
        let facts = match self {
            Self::Attested(it) => {
                Facts::Request(RequestFacts::new(it.verify(genesis, &[])?, genesis))
            }
            Self::Certified(it) => Facts::Request(it.verify(genesis)?),
            Self::Value(it) => Facts::Value(it.verify(genesis)?),
        };
        let own = self.excerpt();
        pins.iter().try_for_each(|pin| own.check_pin(genesis, &pin.excerpt()))?;
        Ok(facts)
    }

    /// The last block of the members that signed this receipt, if the pin proves that they have changed since. Their
    /// old keys can forge a receipt of any block before that one. The caller has verified both receipts.
    #[must_use]
    pub fn signers_replaced_at<'a>(&self, pin: &'a Self) -> Option<&'a BlockHeader> {
        self.excerpt().signers_replaced_in(pin.epochs())
    }

    /// The request with its answer and its block, unless this is the proof of a value.
    #[must_use]
    pub fn request(&self) -> Option<&Receipt> {
        match self {
            Self::Attested(receipt) | Self::Certified(CertifiedReceipt { receipt, .. }) => {
                Some(receipt)
            }
            Self::Value(_) => None,
        }
    }

    /// The changes of members that it lists.
    #[must_use]
    pub fn epochs(&self) -> &[EpochLink] {
        match self {
            Self::Attested(it) => &it.epochs,
            Self::Certified(it) => &it.receipt.epochs,
            Self::Value(it) => &it.epochs,
        }
    }

    fn excerpt(&self) -> Excerpt<'_> {
        match self {
            Self::Attested(it) => it.excerpt(),
            Self::Certified(it) => it.excerpt(),
            Self::Value(it) => it.excerpt(),
        }
    }
}
