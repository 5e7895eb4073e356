//! Establishes the members of each epoch and the headers of blocks, against which all contents are checked.

use conclave_client_core::browser_core::{NoHeader, NoReply};
use conclave_client_core::header_chain::HeaderChain;
use conclave_client_core::header_claims::{HeaderClaims, MarkedHeader};
use conclave_crypto::Digest;
use conclave_protocol::anchors;
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::frames::browse_wire::{BlockEntry, ITEMS_MAX, Query, Reply};
use conclave_protocol::receipt::HEADERS_MAX;
use conclave_protocol::state_proof::RowName;
use conclave_protocol::types::Sequence;
use std::collections::{BTreeMap, BTreeSet};

use super::asking::Replies;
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
            let known = self.core.chain.newest();
            let mut replies = self.ask_all(&Query::EpochEnds(known));
            let mut heard = Vec::new();
            while let Some((replica, reply)) = self.next(&mut replies).await {
                if let Reply::EpochEnds(ends) = reply {
                    // The chain keeps the ends before one that proves nothing.
                    let mut links = ends.iter().map(EpochLink::from);
                    let _ = links.try_for_each(|link| self.core.chain.extend(link).map(drop));
                }
                heard.push(replica);
                if self.core.agreement(heard.iter()).is_some() {
                    break;
                }
            }
            if heard.is_empty() {
                return Err(self.unreachable());
            }
            self.core.replicas.sort_by_key(|replica| !heard.contains(replica));
            if self.core.chain.newest() == known {
                return Ok(());
            }
        }
    }

    /// Turns to the members that the client has learned of meanwhile, and returns whether there are any.
    pub(super) async fn follow_members(&mut self) -> Result<bool, BrowseError> {
        let members = super::asking::members(&self.client).await?;
        let has_new = members.iter().any(|member| !self.core.replicas.contains(member));
        if has_new {
            (self.core.replicas, self.observers) = (members, None);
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
            let found = self.core.headers.get(&height).filter(|it| self.core.is_certain(it));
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
        self.core.header(height, &self.voters()).cloned().map_err(|why| match why {
            NoHeader::LedgerEnds(tip) => BrowseError::NoBlock { height, tip: Some(tip) },
            NoHeader::OwnReplicaEnds(tip) => BrowseError::Unavailable(format!(
                "cannot fetch block {height}: your own replica is behind: its ledger ends at block {tip}"
            )),
            NoHeader::Unavailable => self.unavailable(&format!("block {height}")),
        })
    }

    /// Establishes the headers against which these entries are checked. The steps grow, so that invented entries cause work only
    /// in proportion to the true ones before them.
    pub(super) async fn establish_for(&mut self, entries: &[BlockEntry]) {
        let mut step = 0..0;
        while entries[step.end..].iter().any(|it| !self.core.headers.contains_key(&it.height))
            && entries[step.clone()].iter().all(|it| self.core.check(it).is_ok())
        {
            step = step.end..entries.len().min(FIRST_STEP.max(4 * step.end));
            self.establish(Vec::from_iter(entries[step.clone()].iter().map(|it| it.height))).await;
        }
    }

    /// Establishes the headers at these heights as well as it can: by attestations, then by the present voters'
    /// checkpoint, and last by an observer's word.
    async fn establish(&mut self, heights: impl IntoIterator<Item = Sequence>) {
        let unknown = heights.into_iter().filter(|height| !self.core.headers.contains_key(height));
        let unknown = Vec::from_iter(unknown.collect::<BTreeSet<_>>());
        for heights in unknown.chunks(ITEMS_MAX) {
            let mut open =
                heights.iter().map(|height| (*height, HeaderClaims::default())).collect();
            let query = Query::Attest(heights.to_vec());
            let mut replies = self.ask_each(self.voters(), &query);
            if self.core.replicas_may_lie() {
                // A silent voter must not hold up a block that the checkpoint proves as well.
                let slowest = self.core.chain.members().sizes().f_plus_one() - 1;
                self.tally(&mut replies, slowest, &mut open).await;
                if self.core.voters_have_replied() {
                    let failures = self.core.failures.clone();
                    // The attestations that follow may still prove what this cannot.
                    let _ = self.prove_by_checkpoint(&mut open).await;
                    self.core.failures = failures;
                }
            }
            self.tally(&mut replies, 0, &mut open).await;
            open.retain(|height, _| !self.core.headers.contains_key(height));
            if !open.is_empty() && self.core.voters_have_replied() {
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

    /// Counts attestations until each header is proven, or all but the `slowest` replicas have replied.
    async fn tally(&mut self, replies: &mut Replies, slowest: usize, open: &mut Unproven) {
        let best = self.core.at_best(Mark::Proven);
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
                claims.count(&self.core.chain, &replica, header, signature);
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
                self.core.keep(marked);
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
        self.core.keep(best);
        Some(mark)
    }
}
