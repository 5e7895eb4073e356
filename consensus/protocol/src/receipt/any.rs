//! A receipt of any version.

use super::json::{FOURTH_FORMAT, Outline, parse, pretty};
use super::pin::Excerpt;
use super::token_file::TokenFile;
use super::{
    CertifiedReceipt, Facts, Receipt, ReceiptError, RequestFacts, ValueProof, VerifiedReceipt,
    state_json,
};
use crate::epoch_chain::EpochLink;
use crate::membership::Genesis;
use crate::message::BlockHeader;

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
    /// The token file of a lock, which stands for the receipt that shows the lock as held.
    Token(Box<TokenFile>),
}

impl AnyReceipt {
    /// The text form.
    #[must_use]
    pub fn to_json(&self) -> String {
        match self {
            Self::Attested(it) => it.to_json(),
            Self::Certified(it) => it.to_json(),
            Self::Value(it) => it.to_json(),
            Self::Token(it) => it.to_json(),
        }
    }

    /// As [`Self::to_json`], but in version 4 if JavaScript would round the request's numbers.
    #[must_use]
    pub fn to_portable_json(&self) -> String {
        let large = self.request().map(Receipt::text).filter(|text| text.has_large_numbers());
        match (self, large) {
            (Self::Attested(_), Some(mut text)) => {
                text.make_fourth();
                pretty(&text)
            }
            (Self::Certified(it), Some(_)) => it.to_fourth_json(),
            _ => self.to_json(),
        }
    }

    /// Reads the text form. Checks that its fields agree with each other; only [`Self::verify`] checks what they prove.
    ///
    /// # Errors
    /// As [`Receipt::from_json`].
    pub fn from_json(json: &str) -> Result<Self, ReceiptError> {
        let Outline { format, key, checkpoint } = parse(json)?;
        if format == state_json::FORMAT && key.is_some() {
            ValueProof::from_json(json).map(Self::Value)
        } else if format == state_json::FORMAT || (format == FOURTH_FORMAT && checkpoint.is_some())
        {
            CertifiedReceipt::from_json(json).map(Self::Certified)
        } else if let Some(file) = TokenFile::from_json(json)? {
            Ok(Self::Token(Box::new(file)))
        } else {
            Receipt::from_attested_json(json).map(Self::Attested)
        }
    }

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
            Self::Token(it) => {
                let held = it.receipt()?.verify(genesis, &[])?;
                it.created.verify_against(genesis, std::slice::from_ref(&it.held))?;
                Facts::Request(RequestFacts::new(held, genesis))
            }
        };
        check_pins(&self.excerpt(), genesis, pins)?;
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
            Self::Token(it) => Some(&it.held),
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
            Self::Token(it) => &it.held.epochs,
        }
    }

    pub(super) fn excerpt(&self) -> Excerpt<'_> {
        match self {
            Self::Attested(it) => it.excerpt(),
            Self::Certified(it) => it.excerpt(),
            Self::Value(it) => it.excerpt(),
            Self::Token(it) => it.held.excerpt(),
        }
    }
}

impl Receipt {
    /// Reads the text form. Checks that its fields agree with each other; only [`Self::verify`] checks what they prove.
    /// Of version 3 it reads the part that attestations prove, and of a token file the receipt that shows the lock as
    /// held; [`AnyReceipt::from_json`] reads all.
    ///
    /// # Errors
    /// [`ReceiptError::Text`] when the text is no receipt, [`ReceiptError::NotCanonical`] when a value is not what
    /// follows from the signed parts, [`ReceiptError::Request`] when the request is malformed.
    pub fn from_json(json: &str) -> Result<Self, ReceiptError> {
        match AnyReceipt::from_json(json)? {
            AnyReceipt::Attested(receipt) => Ok(receipt),
            AnyReceipt::Token(file) => file.receipt().cloned(),
            AnyReceipt::Certified(it) if it.is_attested() => Ok(it.receipt),
            AnyReceipt::Certified(_) | AnyReceipt::Value(_) => Err(ReceiptError::Text(
                "it rests on a checkpoint, and attestations are needed here".to_owned(),
            )),
        }
    }

    /// As [`Self::verify_against`], with pins of any version.
    pub(crate) fn verify_pinned(
        &self,
        genesis: &Genesis,
        pins: &[AnyReceipt],
    ) -> Result<VerifiedReceipt, ReceiptError> {
        let verified = self.verify(genesis, &[])?;
        check_pins(&self.excerpt(), genesis, pins).map(|()| verified)
    }
}

fn check_pins(
    own: &Excerpt<'_>,
    genesis: &Genesis,
    pins: &[AnyReceipt],
) -> Result<(), ReceiptError> {
    pins.iter().try_for_each(|pin| own.check_pin(genesis, &pin.excerpt()))
}
