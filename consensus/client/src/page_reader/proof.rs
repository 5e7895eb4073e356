//! The replies to one query for a page, and what they prove.

use super::{Freshness, Paged};
use crate::read_tally::{Tally, Vote};
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;
use conclave_protocol::frames::page_wire::{PageQuery, PageResult, Tip};
use conclave_protocol::kv::call::{CallError, Revision};
use conclave_protocol::own_voters::OwnVoters;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire::{self, FRAME_BYTES_MAX};
use std::ops::RangeInclusive;

/// One query with at most one result of each voter.
pub(super) struct PageProof {
    pub(super) query: PageQuery,
    pub(super) freshness: Freshness,
    /// The number of voters that include a correct one.
    f_plus_one: usize,
    quorum: usize,
    own: OwnVoters,
    tally: Tally<PageClaim>,
}

/// What a voter says beside its page.
struct PageClaim {
    /// The voter's tip in its first reply.
    first: Tip,
    /// Its tip in its latest reply.
    latest: Tip,
    coverage: Coverage,
}

/// A [`PageResult`] without its content.
#[derive(PartialEq, Eq)]
enum Coverage {
    /// The voter vouches for its page at these revisions.
    Revisions(RangeInclusive<Revision>),
    Behind,
    Dropped,
}

impl PageProof {
    pub(super) fn new(
        query: PageQuery,
        freshness: Freshness,
        (f_plus_one, quorum): (usize, usize),
        own: OwnVoters,
    ) -> Self {
        Self { query, freshness, f_plus_one, quorum, own, tally: Tally::default() }
    }

    /// Adds a voter's result, in place of its earlier one.
    pub(super) fn add(&mut self, voter: ReplicaId, tip: Tip, result: PageResult) {
        let first = self.tally.claim(voter).map_or(tip, |claim| claim.first);
        let (coverage, content) = match result {
            PageResult::Page { since, revision, content } => {
                (Coverage::Revisions(since..=revision), Some(content))
            }
            PageResult::Behind => (Coverage::Behind, None),
            PageResult::Dropped => (Coverage::Dropped, None),
        };
        let mut vote = Vote::new(voter, PageClaim { first, latest: tip, coverage }, content);
        if mistake!("pages-not-compared") {
            vote.digest = vote.digest.and(Some(Digest::ZERO));
        }
        self.tally.add(vote);
    }

    /// The outcome of the read, once the replies prove one.
    pub(super) fn outcome(&self) -> Option<Result<Paged, CallError>> {
        let (tip, proven) = (self.tip()?, self.proven()?);
        if tip.revision == Revision(0) && self.freshness == Freshness::Linearizable {
            return Some(Err(CallError::NotSwitched));
        }
        if let Some(revision) = self.query.revision {
            if revision < proven.compacted {
                return Some(Err(CallError::Compacted { oldest: proven.compacted }));
            }
            if revision > tip.revision && self.freshness == Freshness::Linearizable {
                return Some(Err(CallError::FutureRevision { current: tip.revision }));
            }
        }
        self.agreed(tip).find_map(|(revision, digest)| {
            let page = wire::decode(self.tally.whole(digest)?, FRAME_BYTES_MAX).ok()?;
            let current = self.query.revision.map_or(revision, |past| past.max(tip.revision));
            Some(Ok(Paged { tip: Tip { revision: current, ..tip }, revision, page }))
        })
    }

    /// The error for a revision of which no page was proven, once further replies are not worth waiting for.
    pub(super) fn refusal(&self) -> Option<CallError> {
        let current = self.tip()?.revision;
        if current == Revision(0) && self.freshness == Freshness::Stale {
            return Some(CallError::NotSwitched);
        }
        let revision = self.query.revision?;
        if revision > current && self.freshness == Freshness::Stale {
            return Some(CallError::FutureRevision { current });
        }
        // Once all correct voters have replied, either f+1 lack the changes or f+1 prove the page.
        let lacks = |claim: &&PageClaim| claim.coverage == Coverage::Dropped;
        let own_lack =
            self.own.are_demanded() && self.tally.own_claims(&self.own).all(|it| lacks(&it));
        let is_lost = (self.tally.claims().filter(lacks).count() >= self.f_plus_one || own_lack)
            && !self.lacks_only_content();
        is_lost.then(|| CallError::Compacted { oldest: current.max(revision.next()) })
    }

    /// Whether enough voters agree on a page, so that only its content is missing.
    pub(super) fn lacks_only_content(&self) -> bool {
        self.tip().is_some_and(|tip| self.agreed(tip).next().is_some())
    }

    /// Whether a voter is behind a revision that another one says it has.
    pub(super) fn awaits_catching_up(&self) -> bool {
        let is_behind = |claim: &PageClaim| claim.coverage == Coverage::Behind;
        self.tally.claims().any(is_behind) && !self.tally.claims().all(is_behind)
    }

    pub(super) fn has_quorum(&self) -> bool {
        self.tally.len() >= self.quorum
    }

    /// The query for the next round. It names a revision as soon as one is known, because replicas whose ledgers move
    /// may never have the same current one.
    pub(super) fn next_query(&self) -> PageQuery {
        let known = match self.freshness {
            Freshness::Linearizable => self.barrier(),
            Freshness::Stale | Freshness::Decided => self.proven(),
        };
        let revision = self.query.revision.or(known.map(|tip| tip.revision));
        PageQuery { revision, ..self.query.clone() }
    }

    /// The state at which the read takes effect.
    fn tip(&self) -> Option<Tip> {
        let proven = self.proven()?;
        match self.freshness {
            Freshness::Linearizable => self
                .barrier()
                .filter(|barrier| proven.has_reached(*barrier) || mistake!("barrier-unconfirmed")),
            Freshness::Stale | Freshness::Decided => Some(proven),
        }
    }

    /// The least tip that a quorum's replies do not exceed. It covers all that was decided before the read began,
    /// because one of any quorum has waited for that. A liar can make it as high as it likes.
    fn barrier(&self) -> Option<Tip> {
        let place = self.barrier_place();
        let tips = self.tally.claims().map(|claim| claim.first);
        if mistake!("tips-ranked-by-height") {
            let mut tips: Vec<Tip> = tips.collect();
            tips.sort_by_key(|tip| tip.height);
            return tips.get(place - 1).copied();
        }
        let barrier = Tip::nth_lowest(tips, place - 1).filter(|_| self.has_quorum())?;
        let own =
            self.tally.own_claims(&self.own).filter(|_| !mistake!("barrier-below-own-replica"));
        own.map(|claim| claim.first)
            .try_fold(barrier, |one, other| Tip::nth_lowest([one, other].into_iter(), 1))
    }

    /// The place of the barrier among the tips, counted from the lowest.
    fn barrier_place(&self) -> usize {
        if mistake!("barrier-too-low") {
            return self.f_plus_one;
        }
        self.quorum
    }

    /// The greatest tip that a correct voter has certainly reached.
    fn proven(&self) -> Option<Tip> {
        let place = self.tally.len().checked_sub(self.f_plus_one)?;
        let reached = Tip::nth_lowest(self.tally.claims().map(|claim| claim.latest), place)?;
        if !self.own.are_demanded() {
            return Some(reached);
        }
        let own = self
            .tally
            .own_claims(&self.own)
            .map(|claim| claim.latest)
            .max_by_key(|it| it.height)?;
        Tip::nth_lowest([reached, own].into_iter(), 0)
    }

    /// The revisions that the read may return and at which f+1 voters found the same page, with its digest.
    fn agreed(&self, tip: Tip) -> impl Iterator<Item = (Revision, Digest)> {
        let wanted = match (self.query.revision, self.freshness) {
            (Some(revision), _) => revision..=revision,
            (None, Freshness::Linearizable) => tip.revision..=Revision(u64::MAX),
            (None, Freshness::Stale | Freshness::Decided) => Revision(1)..=Revision(u64::MAX),
        };
        let preferred = self.query.revision.unwrap_or(tip.revision);
        let newest = self.tally.claims().filter_map(PageClaim::revisions).map(|valid| *valid.end());
        let revisions = [preferred].into_iter().chain(newest);
        revisions.filter(move |revision| wanted.contains(revision)).filter_map(move |revision| {
            let vouches =
                |claim: &PageClaim| claim.revisions().is_some_and(|it| it.contains(&revision));
            Some((revision, self.tally.agreed(self.f_plus_one, &self.own, vouches)?))
        })
    }
}

impl PageClaim {
    /// The revisions at which the voter vouches for its page.
    fn revisions(&self) -> Option<&RangeInclusive<Revision>> {
        match &self.coverage {
            Coverage::Revisions(revisions) => Some(revisions),
            Coverage::Behind | Coverage::Dropped => None,
        }
    }
}
