//! The reasons for which governance refuses an operation.

use super::state::Closing;
use super::{APPLICATIONS_MAX, SETUP_BYTES_MAX};
use crate::types::ReplicaId;
use conclave_crypto::digest::Digest;
use serde::{Deserialize, Serialize};

/// Why an operation changed nothing; every replica denies alike. Its encoding holds no sentence, so the wording may
/// change between releases.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
pub enum Denial {
    /// The bytes are not an operation, or a text in it is empty, too long or has control characters.
    #[error("the operation is malformed, or a name, address or prefix in it is not valid")]
    Malformed,
    /// The sender's kind of key cannot do this.
    #[error("this key is not authorized to do that; it takes the key of an owner")]
    NotAuthorized,
    /// The sender owns no voter.
    #[error("this key owns no voting replica, so it can neither propose nor vote")]
    NoVote,
    /// The sender does not own this replica.
    #[error("this key is not the owner of replica {0}")]
    NotOwnerOf(ReplicaId),
    /// The sender manages another organization, or none.
    #[error("this key is not authorized to manage the clients of {0:?}")]
    NotManagerOf(String),
    /// An admin adds or revokes an admin.
    #[error("only an owner may add or revoke an admin")]
    AdminNeedsOwner,
    /// The client's prefix does not lie within those of the sender.
    #[error("the client's prefix lies outside the prefixes that this key manages")]
    Prefix,
    /// The organization has as many clients as it may.
    #[error(
        "the organization has reached its quota of {0} clients; revoke one, or propose a higher quota"
    )]
    Quota(u32),
    /// The key's signature does not verify.
    #[error("the join file is not signed by its key; it was altered")]
    JoinSignature,
    /// A replica's join file where another is needed, or the other way round.
    #[error(
        "the join file is of the wrong kind: only that of a new replica has an id and addresses"
    )]
    JoinKind,
    /// The join file names another organization than the one that it is used for.
    #[error("the join file is not of the organization {0:?}")]
    JoinOrganization(String),
    /// The key is or was a replica's, or is a client's or an owner's.
    #[error(
        "this key is in use in the cluster, or was a replica's or another organization's; make a new one"
    )]
    KeyTaken,
    /// The id is or was a replica's.
    #[error("the id {0} is or was that of a replica, and ids never return")]
    IdTaken(ReplicaId),
    /// The name is that of a removed organization.
    #[error("{0:?} is the name of a removed organization, and names never return")]
    NameTaken(String),
    /// No such replica.
    #[error("the cluster has no replica {0}")]
    UnknownReplica(ReplicaId),
    /// No such voter.
    #[error("replica {0} is not a voter")]
    NotVoter(ReplicaId),
    /// No such organization.
    #[error("the cluster has no organization {0:?}")]
    UnknownOrganization(String),
    /// No such client.
    #[error("the cluster has no client with this key: it is revoked already, or was never added")]
    UnknownClient,
    /// No such proposal, as far as is remembered.
    #[error("there is no open proposal with this id")]
    UnknownProposal,
    /// The proposal is no longer open.
    #[error("this proposal is closed: {0}")]
    Closed(Closing),
    /// The sender's vote is there already.
    #[error("this owner has already voted for this proposal")]
    VotedTwice,
    /// The sender has neither proposed nor voted.
    #[error("this owner has not voted for this proposal")]
    NotVoted,
    /// The sender has too many open proposals.
    #[error("this owner has {0} open proposals already; withdraw one")]
    TooManyProposals(u32),
    /// Too few voters would be left.
    #[error("the cluster needs at least {0} voters; replace the replica instead of removing it")]
    TooFewVoters(u32),
    /// There are as many voters, learners or organizations as there may be.
    #[error("the cluster has as many replicas, learners or organizations as it may have")]
    Full,
    /// An organization would newly have more than f voters, and the motion does not say so.
    #[error(
        "{0:?} would run more voters than may be faulty, and could fork the ledger alone; the proposal has to say so"
    )]
    Concentrates(String),
    /// The organization still runs a replica.
    #[error("the organization still runs replica {0}; remove that first")]
    HasReplica(ReplicaId),
    /// Another change of this replica has not ended.
    #[error("another change of replica {0} has not ended yet")]
    InProgress(ReplicaId),
    /// The replica's key or address changed too recently.
    #[error("replica {0} may get one new key and two new addresses a day")]
    TooOften(ReplicaId),
    /// No such limit, or one that is fixed.
    #[error("{0:?} is not a limit that can be changed")]
    FixedLimit(String),
    /// This limit would be out of range, or would not fit the others or the number of voters.
    #[error("the limit {0:?} would be out of range, or would not fit the other limits")]
    Limit(String),
    /// A timeout would fall below half of its value.
    #[error("one proposal may at most halve a timeout; this one may fall to {0} ms")]
    TimeoutFalls(u64),
    /// The operation would change nothing.
    #[error("already done: this would change nothing")]
    NoChange,
    /// The replica has no waiting notice with this key.
    #[error("replica {0} has not named that key as its next owner")]
    NoNotice(ReplicaId),
    /// The results of the block have become too large.
    #[error("the results of this block are too large; try again")]
    BlockFull,
    /// No application may have this name.
    #[error("an application's name has 1 to 64 of the characters a-z, 0-9, - and _")]
    ApplicationName,
    /// No application may have this prefix.
    #[error("an application's prefix has to end in / and must not overlap that of another one")]
    ApplicationPrefix,
    /// The application has this prefix, and the motion names another.
    #[error("the application has the prefix {0:?}, which cannot change")]
    OtherPrefix(String),
    /// Clients have written under the prefix.
    #[error("the prefix has keys; choose another one, or first reserve it for the application")]
    PrefixHasKeys,
    /// The version is not higher than this one.
    #[error("version {0} of the application is in force, and an upgrade needs a higher one")]
    VersionInForce(u32),
    /// No version of such an application is in force.
    #[error("no application of this name is deployed")]
    UnknownApplication,
    /// There are as many applications as there may be.
    #[error("a cluster may have at most {} applications", APPLICATIONS_MAX)]
    TooManyApplications,
    /// The setup is too large.
    #[error("a setup may have at most {} bytes; load more data by calls", SETUP_BYTES_MAX)]
    SetupTooLarge,
    /// An open proposal names this key.
    #[error("an open proposal names this key; wait until that is closed, or make a new key")]
    KeyProposed,
    /// The version's `deploy` has run and failed, with another digest than the motion's.
    #[error("version {0} has run before with another source; give the new code a higher version")]
    VersionRan(u32),
    /// The headers are not a chain that ends at the lowest anchor.
    #[error(
        "the headers do not lead to the lowest anchor; another owner may just have anchored them"
    )]
    Unanchored,
    /// No recovery has passed.
    #[error(
        "the owners have not voted for a recovery; see `conclave propose recover` and `conclave proposals`"
    )]
    NoRecovery,
    /// The part is not the one that is due.
    #[error(
        "these are not the rows for which the owners voted; their state has the digest {state}"
    )]
    OtherPart {
        /// The digest of the recovery's first part.
        state: Digest,
        /// The digest of the part that is due; zero once all are written.
        next: Digest,
    },
    /// A recovered row has an empty key, or exceeds a limit.
    #[error("a row does not fit key_bytes_max or value_bytes_max; raise the limit, and try again")]
    RowTooLarge,
    /// A compaction names a revision that is gone or has not come.
    #[error(
        "the revision has to be above {compacted}, where the store is compacted, and at most {current}, its newest"
    )]
    Revision {
        /// The oldest revision that can be read.
        compacted: u64,
        /// The store's revision.
        current: u64,
    },
    /// A vote for a deployment came while a recovery has parts left.
    #[error("a recovery has passed but is not finished; run `conclave recover` before you deploy")]
    RecoveryUnfinished,
}
