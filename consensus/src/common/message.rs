//! The data that the cluster agrees on and hands out: requests, batches, blocks, attestations.
//!
//! Nothing here knows an engine. A [`SignedRequest`] keeps the bytes it arrived as, because those are what was signed
//! and hashed; a [`Batch`] is what one slot of the log decides; a [`BlockHeader`] is the result of executing a batch;
//! an [`Attestation`] is one replica's statement that it executed that block, and f+1 of them are a proof.

use crate::common::epoch_ends::EpochEnds;
use crate::common::membership::{Limits, Member, Membership};
use crate::common::quorum::Faults;
use crate::common::types::{
    ClientId, Epoch, ReplicaId, RequestNumber, Sequence, SessionId, Timestamp,
};
use crate::common::version::Switch;
use crate::common::wire::{self, WireError};
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::merkle::MerklePath;
use conclave_crypto::signature::{Signable, Signature, Signed, signing_bytes, signing_prefix};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

pub use super::kind;

/// A client's request. The client signs its encoding once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// The client, whose key verifies the signature.
    pub client: ClientId,
    /// The content of the request.
    pub body: RequestBody,
}

/// The two things a client can ask to have ordered.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RequestBody {
    /// Opens a session and may close one.
    OpenSession {
        /// How many sessions this client has opened so far; a replay names too few and fails.
        opened: u64,
        /// A session of this client to close in the same step.
        close: Option<SessionId>,
        /// Random bytes, by which the requests of two processes of one client differ.
        nonce: [u8; 16],
    },
    /// One atomic transaction of the state machine.
    Submit {
        /// An open session of this client.
        session: SessionId,
        /// The request's number in the session.
        number: RequestNumber,
        /// The client has all answers up to this number, so the ledger may forget them.
        acknowledged: RequestNumber,
        /// Opaque to all but the state machine.
        #[serde(with = "serde_bytes")]
        operations: Vec<u8>,
    },
}

/// A request's numbers may run ahead of what it acknowledges by this many.
pub const REQUEST_WINDOW: u64 = 1024;

/// Identifies a request: at most one body with this key ever executes.
///
/// An OpenSession has session 0 and the number of the session it would open.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct RequestKey {
    /// The client that signed the request.
    pub client: ClientId,
    /// Its session; 0 for OpenSession.
    pub session: SessionId,
    /// Its number in the session.
    pub number: RequestNumber,
}

/// Why a request is refused before it is ordered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum RequestError {
    /// Not the encoding of a request.
    #[error("malformed request: {0}")]
    Wire(#[from] WireError),
    /// `acknowledged < number ≤ acknowledged + 1024` does not hold.
    #[error("request number {number} is outside the window of 1024 above {acknowledged}")]
    Window {
        /// The number it carries.
        number: RequestNumber,
        /// The number up to which it acknowledges answers.
        acknowledged: RequestNumber,
    },
    /// A Submit of session 0, which no client ever has.
    #[error("session 0 is nobody's: open a session first")]
    Session,
    /// The client's key or signature does not verify.
    #[error("the request's signature does not verify")]
    Signature,
}

/// A request as it was signed, with what ordering needs parsed out of it.
///
/// Shape on the wire: the request's encoding as bytes, then the signature (64 bytes).
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignedRequest {
    bytes: Vec<u8>,
    signature: Signature,
    key: RequestKey,
    acknowledged: RequestNumber,
    digest: Digest,
}

/// Offset of the operations in the encoding of a Submit: key 32, variant 4, three numbers, length.
const OPERATIONS_OFFSET: usize = 32 + 4 + 8 * 3 + 8;

/// The zeros that stand in place of a signature where replicas do not lie.
pub(crate) fn unsigned() -> Signature {
    Signature::from([0; 64])
}

impl SignedRequest {
    /// Signs a request of ours.
    #[must_use]
    pub fn sign(
        request: &Request,
        key: &conclave_crypto::keys::SecretKey,
        cluster: &Digest,
    ) -> Self {
        let bytes = wire::encode(request);
        let signature = key.sign(&signing_bytes(cluster, 0, kind::REQUEST, &bytes));
        Self::from_parts(bytes, signature).expect("our own request is well formed")
    }

    /// Signs a request of ours if replicas may lie, since one of them may pass it on. Otherwise the connection on which
    /// it arrives identifies its client, and the signature is all zeros.
    #[must_use]
    pub fn issue(
        request: &Request,
        key: &conclave_crypto::keys::SecretKey,
        cluster: &Digest,
        faults: Faults,
    ) -> Self {
        if faults.replicas_may_lie() {
            return Self::sign(request, key, cluster);
        }
        Self::from_parts(wire::encode(request), unsigned()).expect("our own request is well formed")
    }

    /// Parses the signed bytes; checks shape and window, not the signature.
    ///
    /// # Errors
    /// [`RequestError`] when the bytes are no request or its numbers break the window.
    pub fn from_parts(bytes: Vec<u8>, signature: Signature) -> Result<Self, RequestError> {
        let request: Request = wire::decode(&bytes, wire::FRAME_BYTES_MAX)?;
        let (key, acknowledged) = match &request.body {
            RequestBody::OpenSession { opened, .. } => (
                RequestKey {
                    client: request.client,
                    session: SessionId(0),
                    number: RequestNumber(opened.saturating_add(1)),
                },
                RequestNumber(*opened),
            ),
            RequestBody::Submit { session, number, acknowledged, .. } => {
                if *session == SessionId(0) {
                    return Err(RequestError::Session);
                }
                if number <= acknowledged || *number > acknowledged.plus(REQUEST_WINDOW) {
                    return Err(RequestError::Window {
                        number: *number,
                        acknowledged: *acknowledged,
                    });
                }
                (
                    RequestKey { client: request.client, session: *session, number: *number },
                    *acknowledged,
                )
            }
        };
        let digest = digest("request", &[&bytes]);
        Ok(Self { bytes, signature, key, acknowledged, digest })
    }

    /// Decodes a whole signed request.
    ///
    /// # Errors
    /// As [`Self::from_parts`].
    pub fn decode(bytes: &[u8], limit: usize) -> Result<Self, RequestError> {
        Ok(wire::decode::<Self>(bytes, limit)?)
    }

    /// Whether the signature is the client's over these bytes.
    ///
    /// # Errors
    /// [`RequestError::Signature`] when the key is unusable or the signature is not its.
    pub fn verify(
        &self,
        keys: &conclave_crypto::keys::KeyCache,
        cluster: &Digest,
    ) -> Result<(), RequestError> {
        let key = keys.get(&self.key.client).map_err(|_| RequestError::Signature)?;
        key.verify_parts(&[&Self::prefix(cluster), &self.bytes], &self.signature)
            .map_err(|_| RequestError::Signature)
    }

    /// The bytes that the signature of every request covers in front of the request's own.
    #[must_use]
    pub fn prefix(cluster: &Digest) -> Vec<u8> {
        signing_prefix(cluster, 0, kind::REQUEST, 0)
    }

    /// The key that identifies this request.
    #[must_use]
    pub fn key(&self) -> RequestKey {
        self.key
    }

    /// The number up to which the client has all answers of its session.
    #[must_use]
    pub fn acknowledged(&self) -> RequestNumber {
        self.acknowledged
    }

    /// The digest of the signed bytes (without the signature), to which results are bound.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }

    /// The signed bytes.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The client's signature over them.
    #[must_use]
    pub fn signature(&self) -> Signature {
        self.signature
    }

    /// Size on the wire, bytes.
    #[must_use]
    pub fn wire_bytes(&self) -> usize {
        8 + self.bytes.len() + 64
    }

    /// The request, parsed again.
    ///
    /// # Panics
    /// Never: the bytes were parsed when this was made.
    #[must_use]
    pub fn request(&self) -> Request {
        wire::decode(&self.bytes, wire::FRAME_BYTES_MAX).expect("parsed when it was made")
    }

    /// The operations of a Submit, for the state machine; `None` for an OpenSession.
    #[must_use]
    pub fn operations(&self) -> Option<&[u8]> {
        (self.key.session != SessionId(0)).then(|| &self.bytes[OPERATIONS_OFFSET..])
    }
}

#[derive(Serialize)]
struct SignedRequestRef<'a>(#[serde(with = "serde_bytes")] &'a [u8], Signature);

#[derive(Deserialize)]
struct SignedRequestOwned(#[serde(with = "serde_bytes")] Vec<u8>, Signature);

impl Serialize for SignedRequest {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        SignedRequestRef(&self.bytes, self.signature).serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for SignedRequest {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let SignedRequestOwned(bytes, signature) = SignedRequestOwned::deserialize(deserializer)?;
        Self::from_parts(bytes, signature).map_err(serde::de::Error::custom)
    }
}

/// A replica's request to vote again after it lost its journal. It may do so in the next epoch, which has the same
/// members and new reservations.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rejoin {
    /// The epoch it is signed for; void in any other.
    pub epoch: Epoch,
    /// The replica that lost its journal.
    pub replica: ReplicaId,
    /// Drawn anew for each lost journal.
    pub nonce: Digest,
}

impl Signable for Rejoin {
    const KIND: u8 = kind::REJOIN;
    fn epoch(&self) -> u64 {
        self.epoch.0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

/// The voters and limits of the next epoch. It takes effect only if they follow from a pending change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configure {
    /// The number of the pending change.
    pub pending: u64,
    /// All voters, in id order.
    pub members: Vec<Member>,
    /// All limits.
    pub limits: Limits,
}

/// A change in a batch that can end the epoch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Change {
    /// A replica that lost its journal comes back.
    Rejoin(Signed<Rejoin>),
    /// The cluster moves to a higher version.
    Version(Switch),
    /// The voters or the limits change; from cluster version 2 on.
    Configure(Configure),
}

impl Change {
    /// Returns the membership that follows this change if it takes effect under `current`.
    ///
    /// | change    | the first primary                                                                        |
    /// |-----------|------------------------------------------------------------------------------------------|
    /// | Rejoin    | the member after the one that rejoins                                                    |
    /// | Version   | as in `current`, or the next member that has consented                                   |
    /// | Configure | the next member that stays as it is, since one that is new or restarts may not be ready  |
    #[must_use]
    pub fn next(&self, current: &Membership) -> Option<Membership> {
        let count = current.members.len();
        let first = usize::try_from(current.first).ok()?.checked_rem(count)?;
        let from = |start: usize| current.members.iter().cycle().skip(start).take(count);
        let (members, leader) = match self {
            Change::Rejoin(rejoin) => {
                let index = current.ids().position(|id| id == rejoin.value.replica)?;
                (&current.members, from(index + 1).next()?)
            }
            Change::Version(switch) => {
                (&current.members, from(first).find(|it| switch.has_consent_of(it.id))?)
            }
            Change::Configure(Configure { members, .. }) => {
                (members, from(first + 1).find(|it| members.contains(it)).or(members.first())?)
            }
        };
        let first = members.iter().position(|member| member == leader)? as u64;
        Some(Membership { epoch: current.epoch.next(), first, members: members.clone() })
    }
}

#[derive(Serialize, Deserialize)]
struct BatchBody {
    timestamp: Timestamp,
    checkpoint: bool,
    change: Option<Change>,
    requests: Vec<Arc<SignedRequest>>,
}

/// The content of one slot of the log, on which the replicas agree.
///
/// Shape on the wire: timestamp u64, checkpoint bool, change option, requests as a list.
/// Its digest covers all of it, each request's signature included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Batch {
    /// The primary's clock when it proposed; 0 in a null batch, which takes its parent's time.
    pub timestamp: Timestamp,
    /// Asks for a checkpoint after this batch.
    pub checkpoint: bool,
    /// A change that may end the epoch; execution decides whether it does.
    pub change: Option<Change>,
    /// In the order they execute.
    pub requests: Vec<Arc<SignedRequest>>,
    bytes: Vec<u8>,
    digest: Digest,
}

impl Batch {
    /// Seals a batch: encodes and hashes it.
    #[must_use]
    pub fn new(
        timestamp: Timestamp,
        checkpoint: bool,
        change: Option<Change>,
        requests: Vec<Arc<SignedRequest>>,
    ) -> Self {
        let body = BatchBody { timestamp, checkpoint, change, requests };
        let bytes = wire::encode(&body);
        Self::seal(body, bytes)
    }

    /// The batch with which a new primary fills a gap (OSDI'99 §4.4).
    #[must_use]
    pub fn null() -> Self {
        Self::new(Timestamp(0), false, None, Vec::new())
    }

    fn seal(body: BatchBody, bytes: Vec<u8>) -> Self {
        let digest = digest("batch", &[&bytes]);
        let BatchBody { timestamp, checkpoint, change, requests } = body;
        Self { timestamp, checkpoint, change, requests, bytes, digest }
    }

    /// Parses a batch; checks shape, not signatures.
    ///
    /// # Errors
    /// [`WireError`] when the bytes are no batch.
    pub fn decode(bytes: &[u8], limit: usize) -> Result<Self, WireError> {
        let body: BatchBody = wire::decode(bytes, limit)?;
        Ok(Self::seal(body, bytes.to_vec()))
    }

    /// The canonical encoding.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The digest that votes name.
    #[must_use]
    pub fn digest(&self) -> Digest {
        self.digest
    }
}

impl Serialize for Batch {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serde_bytes::serialize(&self.bytes, serializer)
    }
}

impl<'de> Deserialize<'de> for Batch {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let bytes: Vec<u8> = serde_bytes::deserialize(deserializer)?;
        Self::decode(&bytes, wire::FRAME_BYTES_MAX).map_err(serde::de::Error::custom)
    }
}

/// The header of an executed batch. It holds the hash of its parent, and so forms a chain.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockHeader {
    /// The cluster id.
    pub cluster: Digest,
    /// The epoch that decided it.
    pub epoch: Epoch,
    /// Its sequence number.
    pub height: Sequence,
    /// The hash of the header before it; the cluster id for height 1.
    pub parent: Digest,
    /// The later one of the parent's timestamp and the batch's.
    pub timestamp: Timestamp,
    /// The digest of the batch that was agreed on.
    pub batch: Digest,
    /// The Merkle root over [`result_leaf`] of each request, in order.
    pub results_root: Digest,
    /// The digest of the members in force after this block.
    pub membership: Digest,
    /// The epoch in force after this block; `epoch` unless this block ends it.
    pub next_epoch: Epoch,
}

impl BlockHeader {
    /// The block's identity.
    #[must_use]
    pub fn hash(&self) -> Digest {
        digest("header", &[&wire::encode(self)])
    }
}

/// The leaf that binds a result to the request that asked for it.
#[must_use]
pub fn result_leaf(request: &Digest, result: &[u8]) -> Digest {
    conclave_crypto::merkle::merkle_leaf(&[request.as_bytes(), result])
}

/// One replica's statement that it executed this block after the block committed there. It never says that the block is
/// durable there.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Attestation {
    /// The epoch of the block.
    pub epoch: Epoch,
    /// Its height.
    pub height: Sequence,
    /// Its header's hash.
    pub header: Digest,
    /// The replica that makes the statement.
    pub replica: ReplicaId,
}

impl Signable for Attestation {
    const KIND: u8 = kind::ATTESTATION;
    fn epoch(&self) -> u64 {
        self.epoch.0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

/// The state at a height. A replica signs it in a [`CheckpointVote`] once its disk holds that state.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The epoch of the block.
    pub epoch: Epoch,
    /// The height of the checkpoint.
    pub height: Sequence,
    /// The hash of the block's header.
    pub header: Digest,
    /// The root of the state trie after it.
    pub state_root: Digest,
}

/// The signed part of a CHECKPOINT message: the checkpoint and the replica that signs it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointVote {
    /// The checkpoint.
    pub checkpoint: Checkpoint,
    /// The replica that signs it.
    pub replica: ReplicaId,
}

impl Signable for CheckpointVote {
    const KIND: u8 = kind::CHECKPOINT;
    fn epoch(&self) -> u64 {
        self.checkpoint.epoch.0
    }
    fn body(&self) -> Vec<u8> {
        wire::encode(self)
    }
}

/// A quorum of CHECKPOINTs: the certificate of a stable checkpoint.
///
/// Invariant when checked: distinct signers in id order, exactly a quorum of the epoch's members.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct CheckpointCertificate {
    /// The certified checkpoint.
    pub checkpoint: Checkpoint,
    /// The signers and their signatures, in id order.
    pub signatures: Vec<(ReplicaId, Signature)>,
}

/// The end of an epoch. It proves the next epoch's members to anybody who knows those of this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct EpochEnd {
    /// The last block of the epoch.
    pub header: BlockHeader,
    /// A quorum of the epoch's CHECKPOINTs at that block.
    pub certificate: CheckpointCertificate,
    /// The members that start after it; their digest stands in the header.
    pub next: Membership,
    /// The last block's batch, whose digest stands in the header. It carries the change that took
    /// effect (a rejoined replica votes only in an epoch its nonce began) and no requests.
    pub batch: Arc<Batch>,
}

/// An epoch that starts because a change in a block took effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NextEpoch {
    /// The header of the last block of the previous epoch.
    pub header: BlockHeader,
    /// Members and first primary of the new epoch.
    pub membership: Membership,
    /// The batch of that block: it carries the change and no requests.
    pub batch: Arc<Batch>,
}

/// The state of the ledger from which an engine starts.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LedgerTip {
    /// The last executed height.
    pub height: Sequence,
    /// Its header's hash; the cluster id at height 0.
    pub header: Digest,
    /// The engine's proof that this height was decided. Empty at height 0, and where the state was transferred and
    /// signatures certify it.
    pub proof: Vec<u8>,
    /// Members, epoch and first primary in force after it.
    pub membership: Membership,
    /// The epoch's base: 0, or the last block of the epoch before.
    pub base: Sequence,
    /// The newest stable checkpoint at or below the tip.
    pub stable: Option<CheckpointCertificate>,
    /// The newest checkpoint that this ledger executed and synced. This replica's own CHECKPOINT is for it.
    pub checkpoint: Option<Checkpoint>,
    /// The change that took effect at the tip, when the tip ends an epoch whose end is not yet stable.
    pub pending_epoch: Option<NextEpoch>,
    /// The ends of earlier epochs.
    pub epoch_ends: EpochEnds,
}

/// One answered request of a block.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ResultEntry {
    /// The request's digest.
    pub request: Digest,
    /// The answer: an [`Outcome`](crate::common::outcome::Outcome) in canonical encoding.
    #[serde(with = "serde_bytes")]
    pub result: Vec<u8>,
    /// The Merkle path from [`result_leaf`] to the header's results root.
    pub path: MerklePath,
}

/// All of one block's answers to one connection: one header, one attestation, many results.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct BlockReplies {
    /// The block that answered.
    pub header: BlockHeader,
    /// The replica that answers.
    pub replica: ReplicaId,
    /// Its signature over the [`Attestation`] that follows from the header and the replica.
    pub attestation: Signature,
    /// The answers, in block order.
    pub results: Vec<ResultEntry>,
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::keys::SecretKey;

    #[test]
    fn a_request_with_inconsistent_numbers_is_refused() {
        let key = SecretKey::from_seed([1; 32]);
        let parsed = |session, number, acknowledged| {
            let body = RequestBody::Submit {
                session: SessionId(session),
                number: RequestNumber(number),
                acknowledged: RequestNumber(acknowledged),
                operations: Vec::new(),
            };
            let bytes = wire::encode(&Request { client: key.public(), body });
            SignedRequest::from_parts(bytes, Signature::from([0; 64])).map(|request| request.key())
        };
        assert!(parsed(1, 1, 0).is_ok());
        assert!(parsed(1, 1_030, 6).is_ok());
        for (number, acknowledged) in [(0, 0), (6, 6), (5, 6), (1_031, 6)] {
            let (number, acknowledged) = (RequestNumber(number), RequestNumber(acknowledged));
            assert_eq!(
                parsed(1, number.0, acknowledged.0),
                Err(RequestError::Window { number, acknowledged })
            );
        }
        assert_eq!(parsed(0, 1, 0), Err(RequestError::Session), "session 0 is OpenSession's");
    }
}
