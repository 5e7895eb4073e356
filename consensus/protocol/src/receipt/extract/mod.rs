//! An extract: one file that proves all rows under a prefix at a date, or all of their changes in a period.
//!
//! | bytes | content                                        |
//! |-------|------------------------------------------------|
//! | 28    | [`FORMAT`]                                     |
//! | 4 + n | the [`Head`], after its length                 |
//! | 4 + n | each [`SignedPage`], after its length          |
//!
//! The same voters sign a [`PageStatement`] for each page. It says where the page begins and where the next one does, so the
//! pages of a file have no gap, and none can be missing at either end. An [`ExtractReader`] checks one page at a time.

#[cfg(test)]
mod tests;

use super::pin::{can_share_a_chain, membership_after};
use super::{AnyReceipt, Demand, DemandError, ReceiptError, members_after};
use crate::epoch_chain::{EpochLink, MemberKeys};
use crate::membership::{Genesis, Member};
use crate::message::BlockHeader;
use crate::past::{Change, Cursor, PageStatement, Scope};
use crate::types::ReplicaId;
use crate::wire::{self, FRAME_BYTES_MAX};
use conclave_crypto::signature::{Signature, Signed};
use conclave_crypto::{Digest, mistake};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::io::{self, Read};
use std::sync::Arc;

/// The first bytes of the file.
pub const FORMAT: &[u8] = b"conclave extract, version 1\n";

/// The first bytes of every version.
pub const FORMAT_PREFIX: &[u8] = b"conclave extract,";

/// The fields that all pages of an extract share.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Head {
    /// The cluster id.
    pub cluster: Digest,
    /// Every change of members up to the voters that sign.
    pub epochs: Vec<EpochLink>,
    /// The keys and the time.
    pub scope: Scope,
    /// At least f+1 of those voters, in id order.
    pub signers: Vec<ReplicaId>,
}

/// One page.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SignedPage {
    /// The encoding of its list of [`Change`]s.
    #[serde(with = "serde_bytes")]
    pub changes: Vec<u8>,
    /// Where the next page begins; `None` for the last one.
    pub next: Option<Cursor>,
    /// One for each signer.
    pub signatures: Vec<Signature>,
    /// The disclosed values, in the order of their rows. Commitments prove them, and no signature covers them.
    pub openings: Vec<RowOpening>,
}

/// The opening of a sealed value, or of a sealed input within a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RowOpening {
    /// The position of its change on the page, from 0.
    pub row: u32,
    /// The maker and the subject of an input; `None` for the whole value.
    pub labels: Option<(String, String)>,
    /// The blinding factor.
    pub blinding: [u8; 32],
    /// The plaintext.
    #[serde(with = "serde_bytes")]
    pub value: Vec<u8>,
}

/// The changes of a page whose signatures were verified, and its openings, which were not.
pub type ProvenPage = (Vec<Change>, Vec<RowOpening>);

/// Why an extract is refused.
#[derive(Debug, thiserror::Error)]
pub enum ExtractError {
    /// The file cannot be read.
    #[error(transparent)]
    Read(io::Error),
    /// It does not begin with [`FORMAT`].
    #[error("it is an extract of a later release, or was saved as text")]
    Format,
    /// It ends before its last page does.
    #[error("it is cut off")]
    Cut,
    /// A part cannot be decoded, or bytes follow the last page.
    #[error("it is damaged")]
    Malformed,
    /// It belongs to another cluster.
    #[error("the extract is of cluster {found}, but this genesis is of cluster {expected}")]
    Cluster {
        /// The cluster of the genesis.
        expected: Digest,
        /// The cluster of the extract.
        found: Digest,
    },
    /// Its changes of members prove nothing.
    #[error(transparent)]
    Members(ReceiptError),
    /// Its blocks do not fit its dates or its members.
    #[error("its blocks do not fit its dates or its changes of members")]
    Scope,
    /// It names too few signers, one twice, or one that is not a voter.
    #[error("it does not name {0} or more distinct voters as its signers")]
    Signers(usize),
    /// A signature does not verify.
    #[error("page {0} is not what its signers have signed for this place in this extract")]
    Page(u64),
    /// An opening fits no envelope of its row.
    #[error("a disclosed value on page {0} is not the one that was sealed")]
    Opening(u64),
    /// The pin has a later change of members.
    #[error(
        "the pin shows that the voters have changed since it was signed; ask for a new extract"
    )]
    Superseded,
    /// It contradicts the pin.
    #[error("its blocks contradict the pin")]
    Pin,
    /// It is genuine, but lacks a signer.
    #[error(transparent)]
    Demand(DemandError),
}

impl Head {
    /// The bytes with which the file begins.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        [FORMAT, &record(self)].concat()
    }

    /// The voters, and those of them that sign.
    fn verify(&self, genesis: &Genesis) -> Result<(Arc<MemberKeys>, Vec<Member>), ExtractError> {
        let chain = members_after(genesis, self.cluster, &self.epochs).map_err(|error| {
            let ReceiptError::Cluster { expected, found } = error else {
                return ExtractError::Members(error);
            };
            ExtractError::Cluster { expected, found }
        })?;
        // The signers must not be older than the last block.
        let has_members = |it: &BlockHeader| {
            it.membership == membership_after(genesis, &self.epochs, it)
                && self.epochs.iter().all(|link| can_share_a_chain(&link.header, it))
        };
        if !self.scope.is_valid() || !self.scope.headers().all(has_members) {
            return Err(ExtractError::Scope);
        }
        let (voters, needed) = (chain.members(), chain.members().sizes().f_plus_one());
        let signers = voters.members().iter().filter(|it| self.signers.contains(&it.id));
        let signers = Vec::from_iter(signers.cloned());
        let are_enough = signers.len() >= needed || mistake!("extract-with-f-signers");
        if !are_enough || !signers.iter().map(|it| &it.id).eq(&self.signers) {
            return Err(ExtractError::Signers(needed));
        }
        Ok((Arc::clone(voters), signers))
    }

    /// Former voters keep their keys, and could sign any date. Present ones can sign every old block again.
    fn check_pin(&self, genesis: &Genesis, pin: &AnyReceipt) -> Result<(), ExtractError> {
        let pin = pin.excerpt();
        let mut headers = self.epochs.iter().map(|it| &it.header).chain(self.scope.headers());
        if !pin.has_members_of(genesis, &self.epochs) {
            Err(ExtractError::Superseded)
        } else if !headers.all(|it| pin.agrees_with(genesis, it)) {
            Err(ExtractError::Pin)
        } else {
            Ok(())
        }
    }
}

impl SignedPage {
    /// Its bytes in the file.
    #[must_use]
    pub fn to_bytes(&self) -> Vec<u8> {
        record(self)
    }
}

/// Reads and verifies an extract. The rows are complete only once [`Self::next_page`] has returned `None`.
///
/// Memory: the head and one page.
pub struct ExtractReader<R> {
    file: R,
    head: Head,
    voters: Arc<MemberKeys>,
    signers: Vec<Member>,
    /// Where the next page begins.
    start: Option<Cursor>,
    pages: u64,
    /// The first page, until the caller takes it.
    first: Option<ProvenPage>,
}

impl<R: Read> ExtractReader<R> {
    /// Verifies the head and the first page, also against the demand and the `pins`, which the caller has verified.
    ///
    /// # Errors
    /// The first check that fails.
    pub fn open(
        mut file: R,
        genesis: &Genesis,
        pins: &[AnyReceipt],
        demand: &Demand,
    ) -> Result<Self, ExtractError> {
        if read_bytes(&mut file, FORMAT.len())? != FORMAT {
            return Err(ExtractError::Format);
        }
        let head: Head = read_record(&mut file)?;
        let (voters, signers) = head.verify(genesis)?;
        let mut reader = Self { file, head, voters, signers, start: None, pages: 0, first: None };
        // A head that nobody has signed must not be taken for a contradiction.
        reader.first = Some(reader.read_page()?);
        pins.iter().try_for_each(|pin| reader.head.check_pin(genesis, pin))?;
        demand.check(&reader.signers, reader.voters.sizes()).map_err(ExtractError::Demand)?;
        Ok(reader)
    }

    /// The keys and the time.
    pub fn scope(&self) -> &Scope {
        &self.head.scope
    }

    /// The voters that sign every page.
    pub fn signers(&self) -> &[Member] {
        &self.signers
    }

    /// The number of all voters.
    pub fn voters(&self) -> usize {
        self.voters.members().len()
    }

    /// The number of the page that was returned last, from 1.
    pub fn page_number(&self) -> u64 {
        self.pages
    }

    /// The next page; `None` after the last one.
    ///
    /// # Errors
    /// The first check that fails. The pages before then prove nothing about the whole.
    pub fn next_page(&mut self) -> Result<Option<ProvenPage>, ExtractError> {
        if self.first.is_some() {
            return Ok(self.first.take());
        }
        if self.start.is_some() {
            return self.read_page().map(Some);
        }
        match read_bytes(&mut self.file, 1) {
            Ok(_) => Err(ExtractError::Malformed),
            Err(ExtractError::Cut) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn read_page(&mut self) -> Result<ProvenPage, ExtractError> {
        let SignedPage { changes, next, signatures, openings } = read_record(&mut self.file)?;
        self.pages += 1;
        let Head { cluster, scope, signers, .. } = &self.head;
        let (by, ends) =
            ((self.voters.digest(), ReplicaId(0)), [self.start.as_ref(), next.as_ref()]);
        let mut signed = Signed {
            value: PageStatement::new(by, scope, ends, &changes),
            signature: Signature::from([0; 64]),
        };
        let verifies = |(replica, signature): (&ReplicaId, &Signature)| {
            (signed.value.replica, signed.signature) = (*replica, *signature);
            self.voters.key(*replica).is_some_and(|key| signed.verify(key, cluster).is_ok())
        };
        if signatures.len() != signers.len() || !signers.iter().zip(&signatures).all(verifies) {
            return Err(ExtractError::Page(self.pages));
        }
        self.start = next;
        let changes =
            wire::decode(&changes, FRAME_BYTES_MAX).map_err(|_| ExtractError::Malformed)?;
        Ok((changes, openings))
    }
}

fn record(value: &impl Serialize) -> Vec<u8> {
    let mut bytes = vec![0; 4];
    wire::append(&mut bytes, value);
    let length = u32::try_from(bytes.len() - 4).expect("a page is made of one frame");
    bytes[..4].copy_from_slice(&length.to_le_bytes());
    bytes
}

fn read_record<T: DeserializeOwned>(file: &mut impl Read) -> Result<T, ExtractError> {
    let length =
        read_bytes(file, 4)?.try_into().map(u32::from_le_bytes).expect("four bytes") as usize;
    if length > FRAME_BYTES_MAX {
        return Err(ExtractError::Malformed);
    }
    wire::decode(&read_bytes(file, length)?, length).map_err(|_| ExtractError::Malformed)
}

fn read_bytes(file: &mut impl Read, length: usize) -> Result<Vec<u8>, ExtractError> {
    let mut bytes = Vec::new();
    file.take(length as u64).read_to_end(&mut bytes).map_err(ExtractError::Read)?;
    if bytes.len() == length { Ok(bytes) } else { Err(ExtractError::Cut) }
}
