//! Proofs of single rows of the state at a stable checkpoint.
//!
//! A quorum's CHECKPOINTs certify the state root, and a [`RowProof`] leads from that root to a row, or to where it would
//! be. So one untrusted replica can supply a whole [`StateProof`]. A proof carries no key: its verifier says by a
//! [`RowName`] which row it means, and the proof of any other row fails.

use super::registry_keys::{EVENT_PREFIXES, client_key, deployed_key, former_client_key};
use super::state_trie::{ProofError, TrieProof};
use super::table::Table;
use super::transfer_target::TransferTarget;
use crate::anchors::{self, Anchor};
use crate::epoch_chain::{ChainError, EpochChain};
use crate::governance::EventPrefixes;
use crate::membership::ClientEntry;
use crate::proven_header::ProvenHeader;
use crate::types::{ClientId, Sequence};
use crate::wire;
use conclave_crypto::mistake;
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;

/// A row that a client can ask to have proven.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum RowName {
    /// A key of the store.
    Store(#[serde(with = "serde_bytes")] Vec<u8>),
    /// The entry of a registered client.
    Client(ClientId),
    /// The organization of a revoked client.
    FormerClient(ClientId),
    /// The deployments of an application.
    Deployed(String),
    /// The anchor at a multiple of [`anchors::INTERVAL`].
    Anchor(Sequence),
    /// The lowest anchor.
    LowestAnchor,
}

/// A row's value, or its absence, with the way to it from a state root.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowProof {
    /// The value; `None` if there is no such row.
    pub value: Option<ByteBuf>,
    /// The nodes of the trie.
    pub nodes: TrieProof,
}

/// A replica's proof of the rows that a client has named.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StateProof {
    /// The checkpoint.
    pub checkpoint: TransferTarget,
    /// The rows, in the order of their names.
    pub rows: Vec<RowProof>,
}

/// A [`StateProof`] that has been checked.
#[derive(Clone, Debug)]
pub struct ProvenState {
    checkpoint: TransferTarget,
    header: ProvenHeader,
    rows: BTreeMap<RowName, RowProof>,
}

/// Why a [`StateProof`] is refused.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StateProofError {
    /// The checkpoint is forged, or of members that the verifier does not know yet.
    #[error(transparent)]
    Checkpoint(#[from] ChainError),
    /// The checkpoint lies below the height that was asked for.
    #[error("the state after block {0} is older than the one that was asked for")]
    Old(Sequence),
    /// A row is false or missing.
    #[error(transparent)]
    Row(#[from] ProofError),
}

impl RowName {
    /// The rows of which one holds the nearest anchor at or above this height, if there is any.
    #[must_use]
    pub fn anchors_above(height: Sequence) -> [Self; 2] {
        let regular = height.0.checked_next_multiple_of(anchors::INTERVAL).unwrap_or(0);
        [Self::Anchor(Sequence(regular)), Self::LowestAnchor]
    }

    /// The row's table and key.
    #[must_use]
    pub fn locate(&self) -> (Table, Vec<u8>) {
        match self {
            Self::Store(key) => (Table::Store, key.clone()),
            Self::Client(client) => (Table::Registry, client_key(client)),
            Self::FormerClient(client) => (Table::Registry, former_client_key(client)),
            Self::Deployed(application) => (Table::Registry, deployed_key(application)),
            Self::Anchor(height) => (Table::Coordination, anchors::key(*height)),
            Self::LowestAnchor => (Table::Coordination, anchors::LOWEST_KEY.to_vec()),
        }
    }
}

impl RowProof {
    /// The value of the named row in the state at this checkpoint; `None` if it is proven to be absent.
    ///
    /// # Errors
    /// If this is not the proof of that row in that state.
    pub fn verify(
        &self,
        checkpoint: &ProvenHeader,
        name: &RowName,
    ) -> Result<Option<&[u8]>, ProofError> {
        self.verify_at(checkpoint, name.locate())
    }

    /// The prefixes of all applications' events in the state at this checkpoint.
    ///
    /// # Errors
    /// If this is not the proof of that row in that state.
    pub fn verify_event_prefixes(
        &self,
        checkpoint: &ProvenHeader,
    ) -> Result<EventPrefixes, ProofError> {
        let row = self.verify_at(checkpoint, (Table::Registry, EVENT_PREFIXES.to_vec()))?;
        Ok(row.and_then(|it| wire::decode_stored(it).ok()).unwrap_or_default())
    }

    fn verify_at(
        &self,
        checkpoint: &ProvenHeader,
        (table, key): (Table, Vec<u8>),
    ) -> Result<Option<&[u8]>, ProofError> {
        let root = checkpoint.state_root().ok_or(ProofError::Root)?;
        let value = self.value.as_deref().map(Vec::as_slice);
        match self.nodes.verify(&root, table, &key, value) {
            Err(error) if !mistake!("row-of-another-key") => Err(error),
            Ok(()) | Err(_) => Ok(value),
        }
    }
}

impl StateProof {
    /// Checks that it proves these rows in a state at or above the height `least`.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn verify(
        self,
        chain: &EpochChain,
        names: &[RowName],
        least: Sequence,
    ) -> Result<ProvenState, StateProofError> {
        let Self { checkpoint, rows } = self;
        if checkpoint.height() < least && !mistake!("proof-of-an-old-state") {
            return Err(StateProofError::Old(checkpoint.height()));
        }
        if rows.len() != names.len() {
            return Err(ProofError::Shape.into());
        }
        let header = checkpoint.prove(chain)?;
        names.iter().zip(&rows).try_for_each(|(name, row)| row.verify(&header, name).map(drop))?;
        Ok(ProvenState { checkpoint, header, rows: names.iter().cloned().zip(rows).collect() })
    }
}

impl ProvenState {
    /// The organization of a client or a former client, if one of its rows was proven.
    #[must_use]
    pub fn organization(&self, client: &ClientId) -> Option<String> {
        let value = |name| self.row(&name)?.value.as_deref();
        let entry =
            value(RowName::Client(*client)).map(|it| wire::decode_stored::<ClientEntry>(it));
        let former = || String::from_utf8(value(RowName::FormerClient(*client))?.clone()).ok();
        entry.and_then(Result::ok).map(|it| it.organization).or_else(former)
    }

    /// The checkpoint with its certificate.
    #[must_use]
    pub fn checkpoint(&self) -> &TransferTarget {
        &self.checkpoint
    }

    /// The header of the checkpoint's block.
    #[must_use]
    pub fn header(&self) -> &ProvenHeader {
        &self.header
    }

    /// The proof of a row that was asked for.
    #[must_use]
    pub fn row(&self, name: &RowName) -> Option<&RowProof> {
        self.rows.get(name)
    }

    /// The proof of a row that was asked for and exists.
    #[must_use]
    pub fn existing_row(&self, name: &RowName) -> Option<&RowProof> {
        self.row(name).filter(|row| row.value.is_some())
    }

    /// Whether the checkpoint or an anchor lies at most [`anchors::INTERVAL`] blocks above this height.
    #[must_use]
    pub fn is_near(&self, height: Sequence) -> bool {
        let top = self.anchor_above(height).map_or(self.checkpoint.height(), |(_, it)| it.height);
        (top.minus(anchors::INTERVAL)..=top).contains(&height)
    }

    /// The nearest anchor at or above this height, with its row. [`RowName::anchors_above`] must have been asked for.
    #[must_use]
    pub fn anchor_above(&self, height: Sequence) -> Option<(RowName, Anchor)> {
        let anchors = RowName::anchors_above(height).into_iter().filter_map(|name| {
            let anchor: Anchor = wire::decode_stored(self.row(&name)?.value.as_ref()?).ok()?;
            (anchor.height >= height).then_some((name, anchor))
        });
        anchors.min_by_key(|(_, anchor)| anchor.height)
    }
}
