//! A replica's notices to the cluster: who its owner is, and that it is ready to vote.
//!
//! A notice is a request that the replica signs with its own key and hands to its own engine. It is sent again, less and
//! less often, until the roster shows that it was executed.

use conclave_crypto::digest::Digest;
use conclave_crypto::keys::SecretKey;
use conclave_crypto::signature::Signed;
use conclave_protocol::governance::{Notice, Operation};
use conclave_protocol::join::Join;
use conclave_protocol::membership::Member;
use conclave_protocol::message::{Request, RequestBody, SignedRequest};
use conclave_protocol::quorum::Faults;
use conclave_protocol::roster::{LearnerStage, Roster};
use conclave_protocol::rules::Rules;
use conclave_protocol::types::{ReplicaId, RequestNumber, SessionId, Timestamp};
use conclave_protocol::version::ClusterVersion;
use std::sync::Arc;

/// The wait before a notice is sent a second time, milliseconds. It doubles each time.
const FIRST_WAIT_MS: u64 = 500;
/// The longest wait before a notice is sent again, milliseconds.
const WAIT_MS_MAX: u64 = 8_000;

/// The source of one replica's notices.
pub struct Notices {
    id: ReplicaId,
    key: Arc<SecretKey>,
    cluster: Digest,
    faults: Faults,
    owner: Option<(u64, Signed<Join>)>,
    /// The first version that accepts the owner's join. An earlier one would use up the notice's number to deny it.
    owner_since: ClusterVersion,
    /// The notice that was sent last, when it is due again, and the wait before that.
    sent: Option<(Notice, u64, u64)>,
    number: RequestNumber,
}

impl Notices {
    /// The notices of the replica with this id and key.
    #[must_use]
    pub fn new(id: ReplicaId, key: Arc<SecretKey>, cluster: Digest, faults: Faults) -> Self {
        let (owner_since, number) = (ClusterVersion::GOVERNED, RequestNumber(0));
        Self { id, key, cluster, faults, owner: None, owner_since, sent: None, number }
    }

    /// Names the replica's owner. `number` is higher than it was for each earlier owner.
    pub(super) fn set_owner(&mut self, number: u64, owner: Signed<Join>) {
        self.owner_since = if Join::is_for_owner(&owner) {
            Rules::since(|it| it.has_owner_joins)
        } else {
            ClusterVersion::GOVERNED
        };
        self.owner = Some((number, owner));
    }

    /// The request to send now, if any. `may_vote` says whether the engine could take a vote.
    pub(super) fn due(
        &mut self,
        roster: &Roster,
        may_vote: bool,
        (monotonic_ms, wall): (u64, Timestamp),
    ) -> Option<SignedRequest> {
        let notice = self.missing(roster, may_vote)?;
        let wait_ms = match &self.sent {
            Some((sent, due_ms, _)) if *sent == notice && monotonic_ms < *due_ms => return None,
            Some((sent, _, wait_ms)) if *sent == notice => WAIT_MS_MAX.min(2 * wait_ms),
            Some(_) | None => FIRST_WAIT_MS,
        };
        self.sent = Some((notice.clone(), monotonic_ms + wait_ms, wait_ms));
        // Queues drop a request whose number they know to be decided. The clock keeps the numbers rising across restarts.
        self.number = self.number.next().max(RequestNumber(wall.0));
        Some(self.sign(SessionId(1), self.number, Operation::Notice(notice).encode()))
    }

    /// A request under the replica's key, which acknowledges the earlier ones of its session.
    pub(super) fn sign(
        &self,
        session: SessionId,
        number: RequestNumber,
        operations: Vec<u8>,
    ) -> SignedRequest {
        let acknowledged = number.minus(1);
        let body = RequestBody::Submit { session, number, acknowledged, operations };
        let request = Request { client: self.key.public(), body };
        SignedRequest::issue(&request, &self.key, &self.cluster, self.faults)
    }

    /// Whether the replica is one of these members, with the key that it signs by.
    pub(super) fn is_among(&self, members: &[Member]) -> bool {
        members.iter().any(|member| member.id == self.id && member.key == self.key.public())
    }

    /// The first notice that the ledger lacks.
    fn missing(&self, roster: &Roster, may_vote: bool) -> Option<Notice> {
        if !roster.configuration.is_governed() || !roster.senders.contains(&self.key.public()) {
            return None;
        }
        let known = roster.owner_notices.get(&self.id).copied().unwrap_or(0);
        if let Some((number, owner)) = self.owner.as_ref().filter(|(number, _)| *number > known)
            && roster.configuration.has(self.owner_since)
        {
            return Some(Notice::Owner { number: *number, owner: Box::new(owner.clone()) });
        }
        let catches_up =
            roster.learner(self.id).is_some_and(|it| it.stage == LearnerStage::CatchingUp);
        (catches_up && may_vote).then_some(Notice::Ready)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::fixture::{genesis, key};

    #[test]
    fn the_join_of_an_owner_is_sent_only_to_a_cluster_that_accepts_it() {
        let mut notices = Notices::new(ReplicaId(0), Arc::new(key(0)), Digest::ZERO, Faults::Crash);
        notices.set_owner(
            1,
            Join::try_sign_for_owner(&key(9), "organization-0").expect("the key is not external"),
        );
        let mut roster = Roster::of_genesis(&genesis());
        Arc::make_mut(&mut roster.senders).insert(key(0).public());
        let is_sent = [ClusterVersion::GOVERNED, ClusterVersion::THIRD].map(|version| {
            Arc::make_mut(&mut roster.configuration).version = version;
            notices.missing(&roster, false).is_some()
        });
        assert_eq!(is_sent, [false, true]);
    }
}
