//! From the bytes of a file to the facts that it proves.

use conclave_config::text::decode;
use conclave_config::{Attribution, date};
use conclave_crypto::Digest;
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::receipt::description::Account;
use conclave_protocol::receipt::extract::FORMAT_PREFIX;
use conclave_protocol::receipt::{
    AnyReceipt, Demand, DemandError, EndorsedReceipt, Facts, RECEIPT_BYTES_MAX, ReceiptError,
    RequestFacts, SignerCount, ValueFacts,
};
use conclave_protocol::types::{Epoch, Sequence, Timestamp};
use std::collections::BTreeSet;

use crate::verdict::Verdict;

/// A file that was verified.
pub struct Verified<'a> {
    /// Its content.
    pub file: EndorsedReceipt,
    /// What it proves.
    pub facts: Facts,
    genesis: &'a Genesis,
}

impl<'a> Verified<'a> {
    /// Checks the text of a file, also against `pins`, which the caller has verified.
    pub fn of(
        text: &str,
        genesis: &'a Genesis,
        pins: &[AnyReceipt],
        demand: &Demand,
    ) -> Result<Self, DemandError> {
        let file = EndorsedReceipt::from_json(text)?;
        Ok(Self { facts: file.verify(genesis, pins, demand)?, file, genesis })
    }

    /// What the file proves, in one sentence.
    pub fn verdict(&self) -> Verdict {
        match &self.facts {
            Facts::Request(RequestFacts { receipt, .. }) => {
                Account::new(&receipt.request.body, &receipt.outcome).effect().into()
            }
            Facts::Value(ValueFacts { entry: Some(_), .. }) => Verdict::Value,
            Facts::Value(_) => Verdict::Absent,
        }
    }

    /// A warning, if one of the `pins` shows that the signers have been replaced.
    pub fn replaced_signers(&self, pins: &[AnyReceipt]) -> Option<String> {
        let end = pins.iter().find_map(|pin| self.file.receipt().signers_replaced_at(pin))?;
        Some(format!(
            "the voters that signed this receipt changed in block {}, at {}; it is only as safe as their old keys",
            end.height,
            date(end.timestamp)
        ))
    }

    /// The key and the plain value of a disclosure.
    pub fn disclosed(&self) -> Option<(&[u8], &[u8])> {
        self.file.disclosure().map(|it| (&it.key[..], &it.opening.value[..]))
    }

    /// The paths of the fields that hold a disclosed input. The path of a whole value is empty.
    pub fn disclosed_fields(&self) -> Vec<String> {
        self.file.input_disclosure().map(|it| it.paths(&self.facts)).unwrap_or_default()
    }

    /// The replicas that have signed.
    pub fn signers(&self) -> impl Iterator<Item = Attribution<'_>> {
        Place::of(&self.facts).attested_by.iter().map(|it| Attribution::of(it, self.genesis))
    }
}

/// The block of a request, or the one after which a key had its value.
pub struct Place<'a> {
    /// Its height.
    pub height: Sequence,
    /// Its hash.
    pub hash: Digest,
    /// Its epoch.
    pub epoch: Epoch,
    /// Its time, by the ledger's clock.
    pub timestamp: Timestamp,
    attested_by: &'a [Member],
}

impl<'a> Place<'a> {
    /// The block of these facts.
    pub fn of(facts: &'a Facts) -> Self {
        let (height, hash, epoch, timestamp, attested_by) = match facts {
            Facts::Request(RequestFacts { receipt: it, .. }) => {
                (it.height, it.block, it.epoch, it.timestamp, &it.attested_by)
            }
            Facts::Value(ValueFacts { block, attested_by, .. }) => {
                let it = block.header();
                (it.height, block.hash(), it.epoch, it.timestamp, attested_by)
            }
        };
        Self { height, hash, epoch, timestamp, attested_by }
    }
}

/// The organizations that have signed, and words for the other signers. Only the genesis proves a name, so later keys are counted.
pub fn named_signers<'a>(
    signers: impl Iterator<Item = Attribution<'a>>,
) -> (BTreeSet<&'a str>, Option<String>) {
    let (founders, later): (Vec<_>, Vec<_>) = signers.partition(Attribution::is_in_genesis);
    let later = match later.len() {
        0 => None,
        1 => Some("one key that the members admitted later".to_owned()),
        count => Some(format!("{count} keys that the members admitted later")),
    };
    (founders.iter().map(Attribution::organization).collect(), later)
}

/// The demand for so many signers, and for those with these names.
pub fn demand(
    count: Option<SignerCount>,
    names: &[String],
    genesis: &Genesis,
) -> Result<Demand, DemandError> {
    let counted = count.map_or_else(Demand::default, |count| Demand::default().signers(count));
    names.iter().try_fold(counted, |demand, name| demand.signed_by(name, genesis))
}

/// Refuses a cluster that has no receipts and no evidence. `what` says in the message which of the two was wanted.
pub fn require_proofs(genesis: &Genesis, what: &str) -> Result<(), String> {
    if genesis.faults().replicas_may_lie() {
        return Ok(());
    }
    Err(format!(
        "a cluster of protocol {} has no {what}: its replicas are trusted not to lie, and prove nothing to others",
        genesis.protocol
    ))
}

/// The text of a file, or why it cannot be a receipt.
pub fn text_of(bytes: &[u8]) -> Result<String, String> {
    if bytes.starts_with(FORMAT_PREFIX) {
        return Err("it is an extract, which does not belong here".to_owned());
    }
    if bytes.len() > RECEIPT_BYTES_MAX {
        return Err(
            ReceiptError::Text(format!("longer than {RECEIPT_BYTES_MAX} bytes")).to_string()
        );
    }
    decode(bytes).map_err(|_| "it is not text".to_owned())
}
