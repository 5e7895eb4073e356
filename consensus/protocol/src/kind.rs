//! The kinds of messages that a signature can cover. A number is never given to another kind.

/// A client's request. It is signed for epoch 0 in every epoch, because it stays valid when the epoch changes.
pub const REQUEST: u8 = 1;
/// OSDI'99 §4.2 PRE-PREPARE, and Tendermint's PROPOSAL.
pub const PRE_PREPARE: u8 = 2;
/// OSDI'99 §4.2 PREPARE, and Tendermint's PREVOTE.
pub const PREPARE: u8 = 3;
/// OSDI'99 §4.2 COMMIT, and Tendermint's PRECOMMIT.
pub const COMMIT: u8 = 4;
/// OSDI'99 §4.3 CHECKPOINT.
pub const CHECKPOINT: u8 = 5;
/// OSDI'99 §4.4 VIEW-CHANGE.
pub const VIEW_CHANGE: u8 = 6;
/// OSDI'99 §4.4 NEW-VIEW.
pub const NEW_VIEW: u8 = 7;
/// A replica's request to vote again after it lost its journal.
pub const REJOIN: u8 = 8;
/// A replica's statement that it executed a block after it was committed-local (OSDI'99 §4.2); one per block and
/// replica.
pub const ATTESTATION: u8 = 9;
/// An operator's order to its own replica to let another one lead.
pub const TRANSFER_LEADERSHIP: u8 = 10;
/// An operator's consent to a version of the cluster. It is signed for epoch 0 in every epoch.
pub(crate) const CONSENT: u8 = 11;
/// A key's statement that it belongs to an organization. It is signed for epoch 0 and a cluster id of zeros.
pub const JOIN: u8 = 12;
/// The Merkle root over several requests of a client. It is signed for epoch 0 in every epoch.
pub(crate) const BUNDLE: u8 = 13;
/// An operator's order to its own replica to send a snapshot.
pub const SAVE_SNAPSHOT: u8 = 14;
/// As [`JOIN`], of a key that may become nothing but an owner.
pub(crate) const OWNER_JOIN: u8 = 15;
/// The statement of a lock's holder that a fencing token is its own. It is signed for epoch 0, and no replica sees it.
pub const TOKEN: u8 = 16;
/// A first client's signature over its organization's whole join file. It is signed as [`JOIN`] is, and no replica sees it.
pub const COMPLETE_JOIN: u8 = 17;
/// An owner's statement that an encryption key is its organization's. It is signed for epoch 0.
pub const RECIPIENT: u8 = 18;
/// An owner's choice of the recipients of a sealed prefix. It is signed for epoch 0.
pub(crate) const GENERATION: u8 = 19;
/// An operator's order to its own replica to echo the survivors.
pub const ECHO_SURVIVORS: u8 = 20;
/// A voter's statement that a page of the past is complete. It is signed for epoch 0, and names the voters.
pub const PAGE: u8 = 21;
