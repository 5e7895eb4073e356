//! The text form of version 3. A request has the fields of the earlier versions, and these:
//!
//! | field        | content                                                            |
//! |--------------|--------------------------------------------------------------------|
//! | `headers`    | the encoding of each header above the block                        |
//! | `checkpoint` | its header and its certificate                                     |
//! | `rows`       | by their kind: the row's value, and the encoding of the trie's nodes |
//!
//! The proof of a value has `format`, `reading`, `key`, `row`, `checkpoint` and `epochs`.

use super::json::{FOURTH_FORMAT, Text, check_canonical, hex_bytes, parse, pretty};
use super::reading::Reading;
use super::{CertifiedReceipt, HEADERS_MAX, ReceiptError, RowKind, ValueProof};
use crate::epoch_chain::EpochLink;
use crate::state_proof::RowProof;
use crate::transfer_target::TransferTarget;
use crate::wire;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

pub(super) const FORMAT: &str = "conclave receipt, version 3";

#[derive(Serialize, Deserialize)]
struct CertifiedText {
    #[serde(flatten)]
    request: Text,
    headers: Vec<Hex>,
    checkpoint: TransferTarget,
    rows: StateRows,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct ValueText {
    format: String,
    reading: Reading,
    key: Hex,
    row: RowText,
    checkpoint: TransferTarget,
    epochs: Vec<EpochLink>,
}

/// A map would accept a name twice, and other programs might then read the row that was not checked.
#[derive(Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct StateRows {
    #[serde(skip_serializing_if = "Option::is_none")]
    client: Option<RowText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    former_client: Option<RowText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    deployed: Option<RowText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    anchor: Option<RowText>,
    #[serde(skip_serializing_if = "Option::is_none")]
    lowest_anchor: Option<RowText>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct RowText {
    value: Option<Hex>,
    nodes: Hex,
}

#[derive(Serialize, Deserialize)]
struct Hex(#[serde(with = "hex_bytes")] Vec<u8>);

impl CertifiedReceipt {
    pub(super) fn to_json(&self) -> String {
        pretty(&CertifiedText::of(self))
    }

    pub(super) fn to_fourth_json(&self) -> String {
        let mut text = CertifiedText::of(self);
        text.request.make_fourth();
        pretty(&text)
    }

    pub(super) fn from_json(json: &str) -> Result<Self, ReceiptError> {
        let given = parse::<CertifiedText>(json)?;
        let is_fourth = given.request.format == FOURTH_FORMAT;
        let receipt = given.read()?;
        let mut written = CertifiedText::of(&receipt);
        if is_fourth {
            written.request.make_fourth();
        }
        check_canonical(json, &written).map(|()| receipt)
    }
}

impl ValueProof {
    pub(super) fn to_json(&self) -> String {
        pretty(&ValueText::of(self))
    }

    pub(super) fn from_json(json: &str) -> Result<Self, ReceiptError> {
        let proof = parse::<ValueText>(json)?.read()?;
        check_canonical(json, &ValueText::of(&proof)).map(|()| proof)
    }
}

impl CertifiedText {
    fn of(certified: &CertifiedReceipt) -> Self {
        let mut rows = StateRows::default();
        for (kind, field) in rows.fields() {
            *field = certified.rows.get(&kind).map(RowText::of);
        }
        let mut request = certified.receipt.text();
        request.format = FORMAT.to_owned();
        let headers = certified.headers.iter().map(Hex::of).collect();
        Self { request, headers, checkpoint: certified.checkpoint.clone(), rows }
    }

    fn read(mut self) -> Result<CertifiedReceipt, ReceiptError> {
        if self.headers.len() as u64 > HEADERS_MAX {
            return Err(ReceiptError::Text(format!("it has more than {HEADERS_MAX} headers")));
        }
        let mut rows = BTreeMap::new();
        for (kind, field) in self.rows.fields() {
            rows.extend(field.take().map(RowText::read).transpose()?.map(|row| (kind, row)));
        }
        let headers =
            self.headers.iter().map(|it| it.read("a header")).collect::<Result<_, _>>()?;
        let (receipt, checkpoint) = (self.request.read()?, self.checkpoint);
        Ok(CertifiedReceipt { receipt, headers, checkpoint, rows })
    }
}

impl ValueText {
    fn of(proof: &ValueProof) -> Self {
        Self {
            format: FORMAT.to_owned(),
            reading: Reading::of_value(proof),
            key: Hex(proof.key.clone()),
            row: RowText::of(&proof.row),
            checkpoint: proof.checkpoint.clone(),
            epochs: proof.epochs.clone(),
        }
    }

    fn read(self) -> Result<ValueProof, ReceiptError> {
        let Self { key, row, checkpoint, epochs, .. } = self;
        Ok(ValueProof { key: key.0, row: row.read()?, checkpoint, epochs })
    }
}

impl StateRows {
    fn fields(&mut self) -> [(RowKind, &mut Option<RowText>); 5] {
        [
            (RowKind::Client, &mut self.client),
            (RowKind::FormerClient, &mut self.former_client),
            (RowKind::Deployed, &mut self.deployed),
            (RowKind::Anchor, &mut self.anchor),
            (RowKind::LowestAnchor, &mut self.lowest_anchor),
        ]
    }
}

impl RowText {
    fn of(row: &RowProof) -> Self {
        Self { value: row.value.as_ref().map(|it| Hex(it.to_vec())), nodes: Hex::of(&row.nodes) }
    }

    fn read(self) -> Result<RowProof, ReceiptError> {
        let nodes = self.nodes.read("the proof of a row")?;
        Ok(RowProof { value: self.value.map(|it| it.0.into()), nodes })
    }
}

impl Hex {
    fn of(value: &impl Serialize) -> Self {
        Self(wire::encode(value))
    }

    fn read<T: Serialize + DeserializeOwned>(&self, what: &str) -> Result<T, ReceiptError> {
        let decoded = wire::decode(&self.0, wire::CONTROL_BYTES_MAX);
        decoded.map_err(|_| ReceiptError::Text(format!("{what} is not in the expected encoding")))
    }
}
