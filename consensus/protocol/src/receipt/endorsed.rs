//! A receipt with the attestations of further replicas, and the check of a [`Demand`].
//!
//! | field          | content                                                                      |
//! |----------------|------------------------------------------------------------------------------|
//! | `format`       | [`FORMAT`]                                                                   |
//! | `receipt`      | the receipt, token file or disclosure, unchanged                             |
//! | `attestations` | further attestations of the request's block, in id order, as in the receipt |
//!
//! An attestation covers a header, and so a request and its result. Only a CHECKPOINT covers the state, from which values, a
//! client's organization and an application's version come. A quorum could attach a false state to a true header.

use super::json::{AttestationText, Outline, embedded, parse, pretty, with_lines_of};
use super::{
    AnyReceipt, Demand, DemandError, Disclosure, Facts, InputDisclosure, ReceiptError,
    RequestFacts, members_up_to, named,
};
use crate::membership::{Genesis, Member};
use crate::message::BlockHeader;
use crate::proven_header::Signers;
use crate::types::ReplicaId;
use conclave_crypto::signature::Signature;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use std::collections::BTreeMap;

/// Names the format and its version.
const FORMAT: &str = "conclave endorsed receipt, version 1";

/// The beginning of the name of every version.
const FORMAT_PREFIX: &str = "conclave endorsed receipt,";

/// A receipt, a token file or a disclosure, with any number of further attestations.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EndorsedReceipt {
    /// The text of the file inside.
    text: String,
    receipt: AnyReceipt,
    disclosure: Option<Disclosure>,
    input: Option<InputDisclosure>,
    attestations: BTreeMap<ReplicaId, Signature>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Text<'a> {
    format: String,
    #[serde(borrow)]
    receipt: &'a RawValue,
    attestations: Vec<AttestationText>,
}

impl EndorsedReceipt {
    /// Reads an endorsed receipt, or any file that can be endorsed. Only [`Self::verify`] checks what it proves.
    ///
    /// # Errors
    /// As [`AnyReceipt::from_json`].
    pub fn from_json(json: &str) -> Result<Self, ReceiptError> {
        let Outline { format, .. } = parse(json)?;
        if !format.starts_with(FORMAT_PREFIX) {
            return Self::wrapping(json, Vec::new());
        }
        if format != FORMAT {
            return Err(ReceiptError::Text(format!("the format is not {FORMAT:?}")));
        }
        let Text { receipt, attestations, .. } = parse(json)?;
        if !attestations.is_sorted_by(|one, next| one.replica < next.replica) {
            return Err(ReceiptError::Text("its attestations are not in id order".to_owned()));
        }
        let mut endorsed = Self::wrapping(&with_lines_of(json, receipt.get()), attestations)?;
        endorsed.text = receipt.get().replace("\n  ", "\n");
        Ok(endorsed)
    }

    fn wrapping(json: &str, attestations: Vec<AttestationText>) -> Result<Self, ReceiptError> {
        let input = InputDisclosure::from_json(json)?;
        let disclosure = if input.is_some() { None } else { Disclosure::from_json(json)? };
        let receipt = match (&disclosure, &input) {
            (Some(Disclosure { proof, .. }), _) | (_, Some(InputDisclosure { proof, .. })) => {
                proof.clone()
            }
            (None, None) => AnyReceipt::from_json(json)?,
        };
        if receipt.request().is_none() && !attestations.is_empty() {
            return Err(ReceiptError::Text("no attestation covers a value".to_owned()));
        }
        let attestations = attestations.into_iter().map(|it| (it.replica, it.signature)).collect();
        Ok(Self { text: json.trim().to_owned(), receipt, disclosure, input, attestations })
    }

    /// The text form.
    #[must_use]
    pub fn to_json(&self) -> String {
        let text = |(replica, signature)| AttestationText { replica, signature };
        let attestations = self.attestations.clone().into_iter().map(text).collect();
        pretty(&Text { format: FORMAT.to_owned(), receipt: &embedded(&self.text), attestations })
    }

    /// The receipt, or the proof within the disclosure.
    #[must_use]
    pub fn receipt(&self) -> &AnyReceipt {
        &self.receipt
    }

    /// The disclosure, if the file is one.
    #[must_use]
    pub fn disclosure(&self) -> Option<&Disclosure> {
        self.disclosure.as_ref()
    }

    /// The disclosure of a sealed input, if the file is one.
    #[must_use]
    pub fn input_disclosure(&self) -> Option<&InputDisclosure> {
        self.input.as_ref()
    }

    /// The header of the request's block, or of the block after which the key had its value.
    #[must_use]
    pub fn header(&self) -> &BlockHeader {
        match &self.receipt {
            AnyReceipt::Attested(it) => &it.header,
            AnyReceipt::Certified(it) => &it.receipt.header,
            AnyReceipt::Token(it) => &it.held.header,
            AnyReceipt::Value(it) => &it.checkpoint.header,
        }
    }

    /// Adds the attestations that are valid for this block and come from members of its epoch. Returns all members that now
    /// attest the block. The proof of a value takes none.
    ///
    /// # Errors
    /// If the receipt's changes of members prove nothing.
    pub fn endorse(
        &mut self,
        genesis: &Genesis,
        attestations: &[(ReplicaId, Signature)],
    ) -> Result<Vec<Member>, ReceiptError> {
        let Some(receipt) = self.receipt.request() else { return Ok(Vec::new()) };
        let block = self.tally(genesis, self.header())?;
        let is_new = |id: &ReplicaId| receipt.attestations.iter().all(|(known, _)| known != id);
        let valid =
            attestations.iter().filter(|(id, it)| is_new(id) && block.verify(*id, it).is_ok());
        self.attestations.extend(valid.copied());
        self.attesters(&block)
    }

    /// Checks the file as [`AnyReceipt::verify`] does, and that its signers meet the demand. The facts name all signers, and
    /// leave out the rows of a checkpoint whose signers do not meet it.
    ///
    /// # Errors
    /// [`DemandError`] that names what fails first.
    pub fn verify(
        &self,
        genesis: &Genesis,
        pins: &[AnyReceipt],
        demand: &Demand,
    ) -> Result<Facts, DemandError> {
        let facts = match (&self.disclosure, &self.input) {
            (Some(disclosure), _) => disclosure.verify(genesis, pins)?,
            (_, Some(input)) => input.verify(genesis, pins)?,
            (None, None) => self.receipt.verify(genesis, pins)?,
        };
        let checkpoint = match &self.receipt {
            AnyReceipt::Certified(it) => Some(&it.checkpoint),
            AnyReceipt::Value(it) => Some(&it.checkpoint),
            AnyReceipt::Attested(_) | AnyReceipt::Token(_) => None,
        };
        let state_meets = checkpoint.map_or(Ok(()), |it| {
            let tally = self.tally(genesis, &it.header)?;
            demand.check(&named(&tally, &it.certificate.signatures), tally.members().sizes())
        });
        let Facts::Request(mut request) = facts else { return state_meets.map(|()| facts) };

        let block = self.tally(genesis, self.header())?;
        let attesters = self.attesters(&block)?;
        // A receipt without attestations is proven by its checkpoint, whose signers therefore vouch for the block.
        if self.is_attested() || state_meets.is_err() {
            let block_meets = demand.check(&attesters, block.members().sizes());
            block_meets.or_else(|error| {
                if attesters.is_empty() { state_meets.clone() } else { Err(error) }
            })?;
        }
        let signers = &mut request.receipt.attested_by;
        let further = Vec::from_iter(
            attesters.into_iter().filter(|it| signers.iter().all(|known| known.key != it.key)),
        );
        signers.extend(further);
        signers.sort_by_key(|it| it.id);
        Ok(Facts::Request(match state_meets {
            Ok(()) => request,
            Err(_) => RequestFacts::new(request.receipt, genesis),
        }))
    }

    /// The voters whose signatures prove the block, as the receipt's changes of members name them.
    ///
    /// # Errors
    /// If those changes prove nothing.
    pub fn voters(&self, genesis: &Genesis) -> Result<Vec<Member>, ReceiptError> {
        Ok(self.tally(genesis, self.signed())?.members().members().to_vec())
    }

    /// The members that attest the request's block, in the receipt and beside it.
    fn attesters(&self, block: &Signers) -> Result<Vec<Member>, ReceiptError> {
        let mut all = self.receipt.request().map(|it| it.attestations.clone()).unwrap_or_default();
        for (replica, signature) in &self.attestations {
            block.verify(*replica, signature)?;
            all.push((*replica, *signature));
        }
        Ok(named(block, &all))
    }

    fn signed(&self) -> &BlockHeader {
        match &self.receipt {
            AnyReceipt::Certified(it) => it.signed(),
            AnyReceipt::Attested(_) | AnyReceipt::Token(_) | AnyReceipt::Value(_) => self.header(),
        }
    }

    fn is_attested(&self) -> bool {
        self.receipt.request().is_some_and(|it| !it.attestations.is_empty())
    }

    /// The empty tally of one of the receipt's headers, by the changes of members that it lists.
    fn tally(&self, genesis: &Genesis, header: &BlockHeader) -> Result<Signers, ReceiptError> {
        let chain = members_up_to(genesis, self.receipt.epochs(), self.signed())?;
        chain.signers(header).map_err(ReceiptError::Header)
    }
}
