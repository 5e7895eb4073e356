//! Has the voters sign the pages of an extract.
//!
//! The same voters sign all pages. So the extract begins again with others if one of them fails, lies or holds it up.

use conclave_client_core::browser_core::NoReply;
use conclave_client_core::signature_tally::{Round, SignatureTally};
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::past_wire::{CHANGES_MAX, Query, Reply, SignedQuery};
use conclave_protocol::membership::Member;
use conclave_protocol::past::{Change, Cursor, Edge, Moment, Page, Scope};
use conclave_protocol::receipt::extract::{Head, SignedPage};
use conclave_protocol::receipt::{Demand, DemandError};
use conclave_protocol::types::{ReplicaId, Sequence};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

use super::asking::ask_past;
use super::{BrowseError, Browser};
use crate::client::Client;
use crate::error::ClientError;

/// A signer that shortens one page this often is replaced.
const ROUNDS_MAX: usize = 8;

/// An extract in the making.
#[derive(Debug)]
pub struct Extraction {
    scope: Scope,
    demand: Demand,
    voters: Arc<MemberKeys>,
    /// The voters that have failed, each with the reason.
    failed: BTreeMap<ReplicaId, NoReply>,
    /// The signers of this attempt; none before it has begun.
    signers: Vec<Member>,
    /// The time by which each of them has held it up.
    delays: BTreeMap<ReplicaId, Duration>,
    /// A signer is replaced after this delay. It doubles each time, so that the extract ends even if all voters are slow.
    delay_max: Duration,
    /// Where the next page begins.
    start: Option<Cursor>,
    is_complete: bool,
}

/// A part of an extract's file.
#[derive(Debug)]
pub enum ExtractPart {
    /// The start of the file. It voids all parts before it.
    Head(Box<Head>),
    /// The next page, with its changes.
    Page(Vec<Change>, SignedPage),
}

#[doc(hidden)]
impl Browser {
    /// As [`Self::open`], for an extract.
    pub async fn for_extract(client: &Client) -> Result<Self, BrowseError> {
        Ok(Self { needs_signatures: true, ..Self::open(client).await? })
    }

    /// The blocks around a moment, which was [located](Self::locate) after this height.
    pub async fn edge(&mut self, moment: Moment, height: Sequence) -> Result<Edge, BrowseError> {
        let before = self.certain_header(height).await?;
        let Moment::Before(time) = moment else { return Ok(Edge { before, date: None }) };
        Ok(Edge { before, date: self.certain_header(height.next()).await?.map(|it| (time, it)) })
    }

    /// Begins an extract whose signers meet this demand, and include one of the home's own replicas if it lists any.
    #[must_use]
    pub fn extraction(&self, scope: Scope, demand: Demand) -> Extraction {
        let own = self.core.chain.own_replicas();
        Extraction {
            scope,
            demand: if own.is_empty() {
                demand
            } else {
                demand.signed_by_any("your own replica", own)
            },
            voters: Arc::clone(self.core.chain.members()),
            failed: BTreeMap::new(),
            signers: Vec::new(),
            delays: BTreeMap::new(),
            delay_max: self.client.timeout(),
            start: None,
            is_complete: false,
        }
    }

    /// The next part of the file; `None` after the last one.
    pub async fn extract(
        &mut self,
        it: &mut Extraction,
    ) -> Result<Option<ExtractPart>, BrowseError> {
        if it.is_complete {
            return Ok(None);
        }
        if !it.signers.is_empty()
            && !self.replaces_slow_signer(it)
            && let Some((changes, page)) = self.signed_page(it).await?
        {
            (it.start, it.is_complete) = (page.next.clone(), page.next.is_none());
            return Ok(Some(ExtractPart::Page(changes, page)));
        }
        self.begin(it).await.map(|head| Some(ExtractPart::Head(Box::new(head))))
    }

    async fn begin(&mut self, it: &mut Extraction) -> Result<Head, BrowseError> {
        if !it.failed.is_empty() {
            self.learn_epochs().await?;
            self.follow_members().await?;
        }
        if it.voters.digest() != self.core.chain.members().digest() {
            it.voters = Arc::clone(self.core.chain.members());
            it.failed.clear();
        }
        it.signers = self.choose_signers(it).map_err(|error| self.no_extract(it, &error))?;
        (it.start, it.delays) = (None, BTreeMap::new());
        let chain = &self.core.chain;
        Ok(Head {
            cluster: chain.cluster(),
            epochs: chain.links_before(chain.newest()).to_vec(),
            scope: it.scope.clone(),
            signers: it.signers.iter().map(|it| it.id).collect(),
        })
    }

    /// Prefers the replicas that have replied first.
    fn choose_signers(&self, it: &Extraction) -> Result<Vec<Member>, DemandError> {
        let voters = it.voters.members().iter().filter(|voter| !it.failed.contains_key(&voter.id));
        let mut voters = Vec::from_iter(voters.cloned());
        voters.sort_by_key(|voter| self.core.replicas.iter().position(|it| it.id == voter.id));
        it.demand.choose(&voters, it.voters.sizes())
    }

    fn no_extract(&mut self, it: &Extraction, error: &DemandError) -> BrowseError {
        if let Err(error) = it.demand.choose(it.voters.members(), it.voters.sizes()) {
            return ClientError::Invalid(format!(
                "the present voters cannot meet that demand, since even with all of them {error}"
            ))
            .into();
        }
        self.core.failures = it.failed.clone();
        let who = if matches!(error, DemandError::TooFew { .. }) {
            "too few voters sign"
        } else {
            "a demanded signer does not sign"
        };
        self.failure(format!("cannot make an extract, since {who} it: {}", self.core.reasons()))
    }

    /// Whether a signer has held up the extract for too long, and another can take its place.
    fn replaces_slow_signer(&mut self, it: &mut Extraction) -> bool {
        let Some((slow, _)) = it.delays.iter().find(|(_, delay)| **delay > it.delay_max) else {
            return false;
        };
        self.core.replicas.sort_by_key(|replica| replica.id == *slow);
        let is_replaced =
            self.choose_signers(it).is_ok_and(|others| others.iter().all(|it| it.id != *slow));
        it.delay_max = it.delay_max.saturating_mul(2);
        is_replaced
    }

    /// The next page with all signatures; `None` if a signer has failed.
    async fn signed_page(
        &mut self,
        it: &mut Extraction,
    ) -> Result<Option<(Vec<Change>, SignedPage)>, BrowseError> {
        let (voters, began) = (Arc::clone(&it.voters), Instant::now());
        let query = SignedQuery {
            voters: voters.digest(),
            scope: it.scope.clone(),
            start: it.start.clone(),
            end: None,
            limit: CHANGES_MAX,
        };
        let mut tally = SignatureTally::new(query, self.core.chain.cluster(), &voters);
        for _ in 0..ROUNDS_MAX {
            if !self.ask_signers(it, &mut tally).await {
                return Ok(None);
            }
            match tally.end_round() {
                Round::Signed(changes, page) => {
                    let mut delays = tally.late().to_vec();
                    if let Some(id) = tally.shortener(changes.len()) {
                        let agreed = self.page_to_compare(it).await?;
                        let is_longer =
                            agreed.next != page.next && agreed.reaches(page.next.as_ref());
                        delays.extend(
                            (is_longer && 2 * changes.len() <= agreed.changes.len())
                                .then(|| (id, began.elapsed())),
                        );
                    }
                    delays
                        .into_iter()
                        .for_each(|(id, delay)| *it.delays.entry(id).or_default() += delay);
                    return Ok(Some((changes, page)));
                }
                Round::Shortened => {}
                Round::Disputed => {
                    let liars = tally.judge(self.page_to_compare(it).await?);
                    for liar in &liars {
                        self.fail(
                            it,
                            *liar,
                            NoReply::Wrong("left out or invented a change".to_owned()),
                        );
                    }
                    if !liars.is_empty() {
                        return Ok(None);
                    }
                }
            }
        }
        self.fail(it, tally.shortener(0).unwrap_or(it.signers[0].id), NoReply::Silent);
        Ok(None)
    }

    /// The next page as f+1 of all voters give it.
    async fn page_to_compare(&mut self, it: &Extraction) -> Result<Page, BrowseError> {
        let rest = it.scope.selection(it.start.as_ref()).expect("its signers have signed it");
        let agreed = self.agreed_page(&rest, CHANGES_MAX).await;
        let mut page = agreed.ok_or_else(|| self.past_unavailable(&rest.to_string()))?.page;
        it.scope.filter(&mut page);
        Ok(page)
    }

    /// Asks the signers whose signatures are missing. Returns false if one has failed.
    async fn ask_signers(&mut self, it: &mut Extraction, tally: &mut SignatureTally<'_>) -> bool {
        let (mut replies, began) = (JoinSet::new(), Instant::now());
        for signer in it.signers.iter().filter(|it| tally.lacks(it.id)).cloned() {
            let (client, query) =
                (self.client.clone(), Query::Signed(Box::new(tally.query().clone())));
            replies.spawn(async move {
                (signer.id, ask_past(&client, &signer, query).await, began.elapsed())
            });
        }
        let failed = it.failed.len();
        while let Some(joined) = replies.join_next().await {
            let Ok((id, reply, took)) = joined else { return false };
            let counted = reply.and_then(|reply| {
                let Reply::Signed(page, signature) = reply else {
                    return Err(NoReply::unfitting());
                };
                tally
                    .count(id, (page, signature), took)
                    .then_some(())
                    .ok_or_else(NoReply::unfitting)
            });
            if let Err(why) = counted {
                self.fail(it, id, why);
            }
        }
        it.failed.len() == failed
    }

    fn fail(&mut self, it: &mut Extraction, id: ReplicaId, why: NoReply) {
        let signer = it.signers.iter().find(|it| it.id == id).expect("only signers are asked");
        self.pass_over(signer, why.clone());
        it.failed.insert(id, why);
    }
}
