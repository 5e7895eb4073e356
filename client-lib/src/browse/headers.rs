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
use conclave_crypto::Digest;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::asking::{NoReply, Replies};
use super::{BrowseError, Browser, Mark};

/// The entries whose headers are established before the first one is checked.
const FIRST_STEP: usize = 16;

/// The heights whose headers are not proven yet.
type Unproven = BTreeMap<Sequence, HeaderClaims>;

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

    /// Turns to the members that the client has learned of meanwhile, and returns whether there are any.
    pub(super) async fn follow_members(&mut self) -> Result<bool, BrowseError> {
        let members = super::asking::members(&self.client).await?;
        let has_new = members.iter().any(|member| !self.replicas.contains(member));
        if has_new {
            (self.replicas, self.observers) = (members, None);
            self.learn_epochs().await?;
        }
        Ok(has_new)
    }

    /// The hashes of some blocks, which are asked for together. Where replicas may lie, f+1 of them vouch for each, or the
    /// client's observer does.
    #[doc(hidden)]
    pub async fn block_hashes<const N: usize>(
        &mut self,
        heights: [Sequence; N],
    ) -> [Result<Digest, BrowseError>; N] {
        self.establish(heights).await;
        heights.map(|height| {
            let found = self
                .headers
                .get(&height)
                .filter(|it| it.mark > Mark::Reported || self.takes_one_word());
            found
                .map(|it| it.header.hash())
                .ok_or_else(|| self.unavailable(&format!("block {height}")))
        })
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
        let voters = self.chain.members();
        let needed = if voters.own().are_demanded() { 1 } else { voters.sizes().f_plus_one() };
        let tip = tips.get(needed - 1).copied();
        let is_doubtful = |it: &MarkedHeader| it.mark == Mark::Reported && self.replicas_may_lie();
        if attested.is_none_or(is_doubtful)
            && let Some(last) = tip.filter(|tip| *tip < height)
        {
            if voters.own().are_demanded() && self.others_are_ahead() {
                let why = format!("your own replica is behind: its ledger ends at block {last}");
                return Err(BrowseError::Unavailable(format!(
                    "cannot fetch block {height}: {why}"
                )));
            }
            return Err(BrowseError::NoBlock { height, tip });
        }
        attested.cloned().ok_or_else(|| self.unavailable(&format!("block {height}")))
    }

    /// Checks entries against the headers of their blocks, and returns how many of them hold, from the first on, with
    /// the reason why the next one does not.
    pub(super) async fn check(&mut self, entries: &[Entry]) -> (usize, Option<NoReply>) {
        let mut established = 0;
        for (count, entry) in entries.iter().enumerate() {
            // The steps grow, so that invented entries cause work only in proportion to the true ones before them.
            if count == established {
                established = entries.len().min(FIRST_STEP.max(4 * count));
                let step = entries[count..established].iter().map(|entry| entry.height);
                self.establish(Vec::from_iter(step)).await;
            }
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
            let mut open =
                heights.iter().map(|height| (*height, HeaderClaims::default())).collect();
            let query = Query::Attest(heights.to_vec());
            let mut replies = self.ask_each(self.voters(), &query);
            if self.replicas_may_lie() {
                // A silent voter must not hold up a block that the checkpoint proves as well.
                self.tally(&mut replies, self.chain.members().sizes().f_plus_one() - 1, &mut open)
                    .await;
                if self.voters_have_replied() {
                    let failures = self.failures.clone();
                    // The attestations that follow may still prove what this cannot.
                    let _ = self.prove_by_checkpoint(&mut open).await;
                    self.failures = failures;
                }
            }
            self.tally(&mut replies, 0, &mut open).await;
            open.retain(|height, _| !self.headers.contains_key(height));
            if !open.is_empty() && self.voters_have_replied() {
                self.add_observers().await;
                self.tally(&mut self.ask_each(self.observers(), &query), 0, &mut open).await;
            }
        }
    }

    /// Waits for the attestations of all voters, also for a header that is proven without them.
    pub(super) async fn await_attestations(&mut self, height: Sequence) {
        let mut replies = self.ask_each(self.voters(), &Query::Attest(vec![height]));
        self.tally(&mut replies, 0, &mut [(height, HeaderClaims::default())].into()).await;
    }

    /// Whether it is worth asking further: not for blocks that do not exist yet, and not while the voters are down.
    fn voters_have_replied(&self) -> bool {
        let has_replied = |it: &&Member| self.failures.get(&it.id).is_none_or(|it| !it.may_pass());
        self.agreement(self.replicas.iter().filter(has_replied)).is_some()
    }

    /// Counts attestations until each header is proven, or all but the `slowest` replicas have replied.
    async fn tally(&mut self, replies: &mut Replies, slowest: usize, open: &mut Unproven) {
        let best = if self.replicas_may_lie() { Mark::Proven } else { Mark::Reported };
        while !open.is_empty()
            && let Some((replica, reply)) = self.next_but(replies, slowest).await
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
    }

    /// Proves headers by their hashes, from the highest on. Those above the newest checkpoint stay open.
    async fn prove_by_checkpoint(&mut self, open: &mut Unproven) -> Result<(), BrowseError> {
        let heights = Vec::from_iter(open.keys().copied());
        let interval = |height: &Sequence| height.0.div_ceil(anchors::INTERVAL);
        for near in heights.chunk_by(|one, other| interval(one) == interval(other)).rev() {
            let (lowest, highest) = (near[0], near[near.len() - 1]);
            let names = RowName::anchors_above(highest);
            let state = self.state(&names, Sequence(0), |it| it.is_near(highest)).await?;
            let chain = self
                .chain_down_to(HeaderChain::above(highest, &state), lowest, HEADERS_MAX)
                .await?;
            let proven = near.iter().filter_map(|height| chain.get(*height)).map(MarkedHeader::of);
            for marked in Vec::from_iter(proven) {
                open.remove(&marked.header.height);
                self.headers.insert(marked.header.height, marked);
            }
        }
        Ok(())
    }

    /// Keeps the most certain header of a height, notes who contradicts it, and returns its mark.
    fn note(&mut self, height: Sequence, claims: &HeaderClaims) -> Option<Mark> {
        for liar in claims.liars() {
            let fault = format!("named another header for block {height}");
            self.pass_over(liar, NoReply::Wrong(fault));
        }
        let best = claims.best()?;
        let mark = best.mark;
        if self.headers.get(&height).is_none_or(|known| known.mark <= mark) {
            self.headers.insert(height, best);
        }
        Some(mark)
    }

    /// Whether f+1 voters have replied to the last query for a block.
    fn others_are_ahead(&self) -> bool {
        let having = self.voters().into_iter().filter(|it| !self.failures.contains_key(&it.id));
        having.count() >= self.chain.members().sizes().f_plus_one()
    }

    /// The last blocks of the replicas that said that they are behind. Where replicas may lie, only voters count, or own ones.
    fn tips(&self) -> Vec<Sequence> {
        let counts = |it: &&Member| !self.replicas_may_lie() || self.chain.members().contains(it);
        let counted = self.replicas.iter().filter(counts).filter(|it| self.takes_word_of(it));
        counted.filter_map(|replica| tip_of(self.failures.get(&replica.id)?)).collect()
    }
}

fn tip_of(why: &NoReply) -> Option<Sequence> {
    let NoReply::Unavailable(Unavailable::Behind(tip)) = why else { return None };
    Some(*tip)
}
