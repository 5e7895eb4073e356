//! Establishes the members of each epoch and the headers of blocks, against which all contents are checked.

use conclave_consensus::clients::frames::browse_wire::{
    Entry, ITEMS_MAX, Query, Reply, Unavailable,
};
use conclave_consensus::common::epoch_chain::{EpochLink, MemberKeys};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::message::{Attestation, BlockHeader};
use conclave_consensus::common::types::{ReplicaId, Sequence};
use conclave_crypto::signature::{Signature, Signed};
use std::collections::{BTreeMap, BTreeSet};

use super::asking::NoReply;
use super::{BrowseError, Browser, Mark};

/// A header, and how certain it is.
#[derive(Clone, Debug)]
pub(super) struct Attested {
    pub(super) header: BlockHeader,
    pub(super) mark: Mark,
    /// Exactly f+1 attestations in id order if the header is proven.
    pub(super) attestations: Vec<(ReplicaId, Signature)>,
}

/// The replicas that name one header for a height.
struct Claim {
    header: BlockHeader,
    by: Vec<Member>,
    /// The signatures that verify.
    signatures: BTreeMap<ReplicaId, Signature>,
}

impl Browser {
    /// Follows the ends of epochs until f+1 replicas know of no later one. The replicas that reply first are asked
    /// first for contents.
    pub(super) async fn learn_epochs(&mut self) -> Result<(), BrowseError> {
        // Each round but the last proves a later epoch, and only a quorum can end an epoch.
        loop {
            let known = self.chain.newest();
            let mut replies = self.ask_all(&Query::EpochEnds(known));
            let mut heard = Vec::new();
            while let Some((replica, reply)) = self.next(&mut replies).await {
                if let Reply::EpochEnds(ends) = reply {
                    // The chain keeps the ends before one that proves nothing.
                    let mut links = ends.iter().map(EpochLink::from);
                    let _ = links.try_for_each(|link| self.chain.extend(link).map(drop));
                }
                heard.push(replica);
                if self.agreement(heard.iter()).is_some() {
                    break;
                }
            }
            if heard.is_empty() {
                return Err(self.unreachable());
            }
            self.replicas.sort_by_key(|replica| !heard.contains(replica));
            if self.chain.newest() == known {
                return Ok(());
            }
        }
    }

    /// The header of one block.
    pub(super) async fn header(&mut self, height: Sequence) -> Result<Attested, BrowseError> {
        if height == Sequence(0) {
            return Err(BrowseError::NoBlock { height, tip: None });
        }
        self.attest([height]).await;
        let attested = self.headers.get(&height);
        // Where f+1 replicas are below a block that only one replica names, that one may have invented it.
        let mut tips: Vec<Sequence> = self.failures.values().filter_map(tip_of).collect();
        tips.sort_unstable_by(|one, other| other.cmp(one));
        let tip = tips.get(self.chain.members().sizes().f_plus_one() - 1).copied();
        let is_doubtful = |it: &Attested| it.mark == Mark::Reported && self.replicas_may_lie();
        if attested.is_none_or(is_doubtful) && tip.is_some_and(|tip| tip < height) {
            return Err(BrowseError::NoBlock { height, tip });
        }
        attested.cloned().ok_or_else(|| self.unavailable(&format!("block {height}")))
    }

    /// Checks entries against the headers of their blocks, and returns how many of them hold, from the first on, with
    /// the reason why the next one does not.
    pub(super) async fn check(&mut self, entries: &[Entry]) -> (usize, Option<NoReply>) {
        self.attest(Vec::from_iter(entries.iter().map(|entry| entry.height))).await;
        for (count, entry) in entries.iter().enumerate() {
            let height = entry.height;
            let why = match self.headers.get(&height) {
                Some(attested) if entry.is_in(&attested.header) => continue,
                Some(attested) if attested.mark > Mark::Reported => {
                    NoReply::Wrong(format!("invented a transaction of block {height}"))
                }
                // A single replica's header may be the lie, so it accuses nobody.
                Some(_) | None => NoReply::Unavailable(Unavailable::Missing(height)),
            };
            return (count, Some(why));
        }
        (entries.len(), None)
    }

    /// The members that decided a block, if they are proven. The digest in a header names the members after the block,
    /// so it vouches for an unproven epoch only inside that epoch.
    pub(super) fn members_at(&self, header: &BlockHeader) -> Option<&MemberKeys> {
        let members = self.chain.members_of(header.epoch);
        (header.epoch <= self.chain.newest() || header.membership == members.digest())
            .then_some(&**members)
    }

    /// Asks all replicas for the headers at these heights, and waits until each is proven or all have replied.
    async fn attest(&mut self, heights: impl IntoIterator<Item = Sequence>) {
        let unknown = heights.into_iter().filter(|height| !self.headers.contains_key(height));
        let unknown = Vec::from_iter(unknown.collect::<BTreeSet<_>>());
        let best = if self.replicas_may_lie() { Mark::Proven } else { Mark::Reported };
        for heights in unknown.chunks(ITEMS_MAX) {
            let mut open: BTreeMap<Sequence, Vec<Claim>> =
                heights.iter().map(|height| (*height, Vec::new())).collect();
            let mut replies = self.ask_all(&Query::Attest(heights.to_vec()));
            while !open.is_empty()
                && let Some((replica, reply)) = self.next(&mut replies).await
            {
                let Reply::Attest(headers) = reply else {
                    self.pass_over(&replica, NoReply::unfitting());
                    continue;
                };
                for (header, signature) in headers {
                    let height = header.height;
                    let Some(claims) = open.get_mut(&height) else { continue };
                    if self.count(claims, &replica, header, signature) == Some(best) {
                        open.remove(&height);
                    }
                }
            }
        }
    }

    /// Adds a replica's statement to the claims about its height, keeps the most certain header, and returns the mark
    /// of this one.
    fn count(
        &mut self,
        claims: &mut Vec<Claim>,
        replica: &Member,
        header: BlockHeader,
        signature: Signature,
    ) -> Option<Mark> {
        if claims.iter().any(|claim| claim.by.contains(replica)) {
            return None;
        }
        let at = claims.iter().position(|claim| claim.header == header).unwrap_or_else(|| {
            claims.push(Claim { header, by: Vec::new(), signatures: BTreeMap::new() });
            claims.len() - 1
        });
        let claim = &mut claims[at];
        claim.by.push(replica.clone());
        let members = self.members_at(&claim.header).filter(|_| self.replicas_may_lie());
        if members.is_some_and(|it| self.is_attestation(it, replica.id, &claim.header, signature)) {
            claim.signatures.insert(replica.id, signature);
        }
        let is_proven = members.is_some_and(|it| claim.signatures.len() >= it.sizes().f_plus_one());
        let agreed = self.agreement(claim.by.iter()).unwrap_or(Mark::Reported);
        let mark = if is_proven { Mark::Proven } else { agreed };
        let height = claim.header.height;
        if self.headers.get(&height).is_none_or(|known| known.mark < mark) {
            let attestations = claim.signatures.clone().into_iter().collect();
            let header = claim.header.clone();
            self.headers.insert(height, Attested { header, mark, attestations });
        }
        if is_proven {
            let others = claims.iter().enumerate().filter(|(other, _)| *other != at);
            for replica in others.flat_map(|(_, claim)| &claim.by) {
                let fault = format!("named another header for block {height}");
                self.pass_over(replica, NoReply::Wrong(fault));
            }
        }
        Some(mark)
    }

    fn is_attestation(
        &self,
        members: &MemberKeys,
        replica: ReplicaId,
        header: &BlockHeader,
        signature: Signature,
    ) -> bool {
        let BlockHeader { epoch, height, .. } = *header;
        let value = Attestation { epoch, height, header: header.hash(), replica };
        let signed = Signed { value, signature };
        members.key(replica).is_some_and(|key| signed.verify(key, &self.chain.cluster()).is_ok())
    }
}

fn tip_of(why: &NoReply) -> Option<Sequence> {
    let NoReply::Unavailable(Unavailable::Behind(tip)) = why else { return None };
    Some(*tip)
}
