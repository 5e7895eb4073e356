//! Asks the replicas about the block of a receipt: collects the attestations of all voters, or compares the block with that of
//! the client's own replicas.

use super::{BrowseError, Browser};
use crate::error::ClientError;
use conclave_client_core::browser_core::NoReply;
use conclave_crypto::Signature;
use conclave_protocol::frames::browse_wire::{Query, Reply, Unavailable};
use conclave_protocol::membership::Member;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::receipt::EndorsedReceipt;

/// The result of [`Browser::endorse`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Endorsement {
    /// The members of the block's epoch whose attestations the file has now.
    pub attested_by: Vec<Member>,
    /// For each voter whose attestation is missing, the reason, such as `replica 2 cannot be reached`.
    pub missing: Vec<String>,
}

/// The result of comparing a receipt's block with that of one of the client's own replicas.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Comparison {
    /// This replica has the same block. That confirms a request and its result, but no value or row.
    Same(Member),
    /// This replica has another block at that height.
    Differs(Member),
}

/// A replica's header at one height with its signature, or the reason why it has sent none.
type Attested = Result<(BlockHeader, Signature), NoReply>;

impl Browser {
    /// Adds the attestations of all voters that have the receipt's block. Verify the receipt before you call this.
    ///
    /// # Errors
    /// When the receipt is the proof of a value, or no voter attests its block.
    pub async fn endorse(&self, receipt: &mut EndorsedReceipt) -> Result<Endorsement, BrowseError> {
        if receipt.receipt().request().is_none() {
            let why = "the proof of a value cannot be endorsed, because an attestation covers no state; endorse the \
                       receipt of its write";
            return Err(ClientError::Invalid(why.to_owned()).into());
        }
        let header = receipt.header().clone();
        let replies = self.attestations(self.voters(), &header).await;
        let same = replies.iter().filter_map(|(by, reply)| {
            let (_, signature) = reply.as_ref().ok().filter(|(theirs, _)| *theirs == header)?;
            Some((by.id, *signature))
        });
        let same = Vec::from_iter(same);
        let attested_by = receipt
            .endorse(self.genesis(), &same)
            .map_err(|error| ClientError::Invalid(error.to_string()))?;

        let height = header.height;
        let absent =
            replies.iter().filter(|(voter, _)| !attested_by.iter().any(|it| it.key == voter.key));
        let missing = Vec::from_iter(absent.map(|(Member { id, .. }, reply)| match reply {
            Ok((theirs, _)) if *theirs == header => {
                format!("replica {id} had no vote with its present key in block {height}")
            }
            Ok(_) => format!("replica {id} has another block {height}"),
            Err(why) => format!("replica {id} {why}"),
        }));
        if same.is_empty() {
            let each = replies.iter().map(|(Member { id, .. }, reply)| match reply {
                Ok(_) => format!("replica {id} has another one"),
                Err(why) => format!("replica {id} {why}"),
            });
            let why =
                format!("no replica attests block {height}: {}", Vec::from_iter(each).join("; "));
            let may_pass = replies.iter().any(|(_, it)| it.as_ref().is_err_and(NoReply::may_pass));
            return Err(if may_pass {
                BrowseError::Unavailable(why)
            } else {
                BrowseError::NotFound(why)
            });
        }
        Ok(Endorsement { attested_by, missing })
    }

    /// Compares the block of a receipt with that of the home's own replicas. If any of them differs, the result names that one.
    ///
    /// # Errors
    /// When the home lists no own replica, or none of them reports a block at that height.
    pub async fn compare(&self, receipt: &EndorsedReceipt) -> Result<Comparison, BrowseError> {
        let own = Vec::from_iter(self.voters().into_iter().filter(|it| self.core.is_own(it)));
        let (header, height) = (receipt.header(), receipt.header().height);
        compare(header, self.attestations(own, header).await)
            .map_err(|why| BrowseError::Unavailable(format!("cannot check block {height}: {why}")))
    }

    /// Waits for the reply of each of these replicas about the height of a header. The replies are in id order.
    async fn attestations(
        &self,
        replicas: Vec<Member>,
        header: &BlockHeader,
    ) -> Vec<(Member, Attested)> {
        let height = header.height;
        let attested = |reply| {
            let Reply::Attest(headers) = reply else { return Err(NoReply::unfitting()) };
            let found = headers.into_iter().find(|(it, _)| it.height == height);
            found.ok_or(NoReply::Unavailable(Unavailable::Missing(height)))
        };
        let mut replies = self.ask_each(replicas, &Query::Attest(vec![height])).join_all().await;
        replies.sort_by_key(|(replica, _)| replica.id);
        replies.into_iter().map(|(replica, reply)| (replica, reply.and_then(attested))).collect()
    }
}

/// Compares a header with the replies of the client's own replicas.
fn compare(header: &BlockHeader, replies: Vec<(Member, Attested)>) -> Result<Comparison, String> {
    let mut found =
        Err("this home lists no replica of its own; give your replica's home, or run `conclave-node independent`"
            .to_owned());
    for (replica, reply) in replies {
        match reply {
            Ok((ours, _)) if ours == *header => found = Ok(Comparison::Same(replica)),
            Ok(_) => return Ok(Comparison::Differs(replica)),
            Err(why) => found = found.map_err(|_| format!("your own replica {} {why}", replica.id)),
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::{Digest, SecretKey};
    use conclave_protocol::types::{Epoch, ReplicaId, Sequence, Timestamp};

    fn header(time: u64) -> BlockHeader {
        BlockHeader {
            cluster: Digest::ZERO,
            epoch: Epoch(0),
            height: Sequence(7),
            parent: Digest::ZERO,
            timestamp: Timestamp(time),
            batch: Digest::ZERO,
            results_root: Digest::ZERO,
            membership: Digest::ZERO,
            next_epoch: Epoch(0),
        }
    }

    fn member(id: u16) -> Member {
        let (organization, address, client_address) = Default::default();
        let key = SecretKey::from_seed([1; 32]).public();
        Member { id: ReplicaId(id), organization, key, address, client_address }
    }

    /// Compares a block of the time 1 with those that own replicas have, if they reply.
    fn compared(times: &[Option<u64>]) -> Result<Comparison, String> {
        let attested = |time| (header(time), Signature::from([0; 64]));
        let replies = times.iter().map(|time| time.map(attested).ok_or(NoReply::Silent));
        compare(&header(1), (0..).map(member).zip(replies).collect())
    }

    #[test]
    fn one_own_replica_with_another_block_outweighs_those_with_the_same() {
        assert_eq!(compared(&[Some(1), Some(2), Some(1)]), Ok(Comparison::Differs(member(1))));
    }

    #[test]
    fn a_silent_own_replica_neither_confirms_a_block_nor_undoes_a_confirmation() {
        assert_eq!(compared(&[None]).unwrap_err(), "your own replica 0 did not reply in time");
        assert_eq!(compared(&[Some(1), None]), Ok(Comparison::Same(member(0))));
        assert!(compared(&[]).is_err());
    }
}
