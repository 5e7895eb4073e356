//! Establishes the members of each epoch and the headers of blocks, against which all contents are checked.

use conclave_consensus::clients::client::header_chain::HeaderChain;
use conclave_consensus::clients::client::header_claims::{HeaderClaims, MarkedHeader};
use conclave_consensus::clients::frames::browse_wire::{
    Entry, ITEMS_MAX, Query, Reply, Unavailable,
};
use conclave_consensus::clients::receipt::HEADERS_MAX;
use conclave_consensus::common::epoch_chain::{EpochLink, MemberKeys};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::message::BlockHeader;
use conclave_consensus::common::types::Sequence;
use conclave_consensus::execution::anchors;
use conclave_consensus::execution::state_proof::RowName;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::asking::NoReply;
use super::{BrowseError, Browser, Mark};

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
    pub(super) async fn header(&mut self, height: Sequence) -> Result<MarkedHeader, BrowseError> {
        if height == Sequence(0) {
            return Err(BrowseError::NoBlock { height, tip: None });
        }
        self.establish([height]).await;
        let attested = self.headers.get(&height);
        // Where f+1 replicas are below a block that only one replica names, that one may have invented it.
        let mut tips = self.tips();
        tips.sort_unstable_by(|one, other| other.cmp(one));
        let tip = tips.get(self.chain.members().sizes().f_plus_one() - 1).copied();
        let is_doubtful = |it: &MarkedHeader| it.mark == Mark::Reported && self.replicas_may_lie();
        if attested.is_none_or(is_doubtful) && tip.is_some_and(|tip| tip < height) {
            return Err(BrowseError::NoBlock { height, tip });
        }
        attested.cloned().ok_or_else(|| self.unavailable(&format!("block {height}")))
    }

    /// Checks entries against the headers of their blocks, and returns how many of them hold, from the first on, with
    /// the reason why the next one does not.
    pub(super) async fn check(&mut self, entries: &[Entry]) -> (usize, Option<NoReply>) {
        self.establish(Vec::from_iter(entries.iter().map(|entry| entry.height))).await;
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
    pub(super) fn members_at(&self, header: &BlockHeader) -> Option<Arc<MemberKeys>> {
        let members = Arc::clone(self.chain.signers(header).ok()?.members());
        (header.epoch <= self.chain.newest() || header.membership == members.digest())
            .then_some(members)
    }

    /// Establishes the headers at these heights as well as it can: by attestations, then by the present voters'
    /// checkpoint, and last by an observer's word.
    async fn establish(&mut self, heights: impl IntoIterator<Item = Sequence>) {
        let unknown = heights.into_iter().filter(|height| !self.headers.contains_key(height));
        let unknown = Vec::from_iter(unknown.collect::<BTreeSet<_>>());
        for heights in unknown.chunks(ITEMS_MAX) {
            let mut open = self.attest(self.replicas.clone(), heights).await;
            // Blocks that do not exist yet, and voters that are down, are not waited for a second time.
            let has_replied =
                |it: &&Member| self.failures.get(&it.id).is_none_or(|it| !it.may_pass());
            let replied = self.replicas.iter().filter(has_replied);
            if open.is_empty() || self.agreement(replied).is_none() {
                continue;
            }
            if self.replicas_may_lie() {
                let failures = self.failures.clone();
                self.prove_by_checkpoint(&open).await;
                self.failures = failures;
            }
            open.retain(|height| !self.headers.contains_key(height));
            if !open.is_empty() {
                self.add_observers().await;
                self.attest(self.observers(), &open).await;
            }
        }
    }

    /// Asks these replicas for headers until each is proven or all have replied. Returns the heights that are not proven.
    async fn attest(&mut self, replicas: Vec<Member>, heights: &[Sequence]) -> Vec<Sequence> {
        let best = if self.replicas_may_lie() { Mark::Proven } else { Mark::Reported };
        let mut open: BTreeMap<Sequence, HeaderClaims> =
            heights.iter().map(|height| (*height, HeaderClaims::default())).collect();
        let mut replies = self.ask_each(replicas, &Query::Attest(heights.to_vec()));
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
                claims.count(&self.chain, &replica, header, signature);
                if self.note(height, claims) == Some(best) {
                    open.remove(&height);
                }
            }
        }
        open.into_keys().collect()
    }

    /// Proves the headers at these ascending heights by their hashes, from the highest on and until one fails.
    async fn prove_by_checkpoint(&mut self, heights: &[Sequence]) -> Option<()> {
        let mut last: Option<HeaderChain> = None;
        for height in heights.iter().copied().rev() {
            let mut chain = match last.take() {
                Some(near) if near.top().minus(anchors::INTERVAL) < height => near,
                far => {
                    let names = RowName::anchors_above(height);
                    let state =
                        self.state(&names, Sequence(0), |it| it.is_near(height)).await.ok()?;
                    let new = HeaderChain::above(height, &state);
                    far.filter(|it| (height..=new.top()).contains(&it.top())).unwrap_or(new)
                }
            };
            if chain.top().minus(HEADERS_MAX) > height {
                return None;
            }
            self.extend(&mut chain, height).await.ok()?;
            // A block above the checkpoint has to do without.
            self.headers.extend(chain.get(height).map(|it| (height, MarkedHeader::of(it))));
            last = Some(chain);
        }
        Some(())
    }

    /// Keeps the most certain header of a height, notes who contradicts it, and returns its mark.
    fn note(&mut self, height: Sequence, claims: &HeaderClaims) -> Option<Mark> {
        for liar in claims.liars() {
            let fault = format!("named another header for block {height}");
            self.pass_over(liar, NoReply::Wrong(fault));
        }
        let best = claims.best()?;
        let mark = best.mark;
        self.headers.insert(height, best);
        Some(mark)
    }

    /// The last blocks of the replicas that said that they are behind. Where replicas may lie, only voters count.
    fn tips(&self) -> Vec<Sequence> {
        let counts = |it: &&Member| !self.replicas_may_lie() || self.chain.members().contains(it);
        let counted = self.replicas.iter().filter(counts);
        counted.filter_map(|replica| tip_of(self.failures.get(&replica.id)?)).collect()
    }
}

fn tip_of(why: &NoReply) -> Option<Sequence> {
    let NoReply::Unavailable(Unavailable::Behind(tip)) = why else { return None };
    Some(*tip)
}
