//! Fetches the rows of a range of keys after any block, and its changes in a period, one page at a time.

use conclave_client_core::browser_core::NoReply;
use conclave_client_core::past_tally::{AgreedPage, PastTally};
use conclave_protocol::frames::browse_wire::Unavailable;
use conclave_protocol::frames::past_wire::{Query, Reply};
use conclave_protocol::membership::Member;
use conclave_protocol::past::{ChangeCause, Page, Selection};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;
use tokio::time::timeout;

use super::asking::ask_past;
use super::{BrowseError, Browser, Mark};

/// The replicas that were asked first are slow if none has replied within this time.
const FIRST_REPLY_TIME: Duration = Duration::from_secs(2);

/// After one reply, the next may take as long again, and this much more.
const FURTHER_REPLY_TIME: Duration = Duration::from_millis(400);

impl Browser {
    /// The first page of a selection, with at most `limit` changes. [`Selection::rest`] goes on from it. Where replicas may lie,
    /// f+1 voters agree on it, unless the client reads from an observer.
    ///
    /// # Errors
    /// If too few replicas have all of it. A page never lacks a change.
    pub async fn past(&mut self, selection: &Selection, limit: u32) -> Result<Page, BrowseError> {
        let mut agreed = self.agreed_page(selection, limit).await;
        // A long listing may outlast the members with which it began.
        if agreed.is_none() && self.follow_members().await? {
            agreed = self.agreed_page(selection, limit).await;
        }
        let Some(AgreedPage { mut page, witnesses, dissenters, .. }) = agreed else {
            return Err(self.past_unavailable(&selection.to_string()));
        };
        self.core.replicas.sort_by_key(|replica| !witnesses.contains(replica));
        for replica in dissenters {
            self.pass_over(&replica, NoReply::Wrong("left out or invented a change".to_owned()));
        }
        // Before cluster version 2, only the genesis lists the clients.
        for origin in page.changes.iter_mut().filter_map(|change| change.origin.as_mut()) {
            if origin.organization.is_none() && origin.cause == ChangeCause::Write {
                let known = self.organizations.get(&origin.signer).cloned().flatten();
                origin.organization = known.map(|(name, _)| name);
            }
        }
        Ok(page)
    }

    /// How certain the pages of [`Self::past`] are.
    #[must_use]
    pub fn mark_of_past(&self) -> Mark {
        if self.core.takes_one_word() { Mark::Reported } else { Mark::Agreed }
    }

    pub(super) async fn agreed_page(
        &mut self,
        selection: &Selection,
        limit: u32,
    ) -> Option<AgreedPage> {
        let (members, needed) = (self.core.chain.members(), self.core.witnesses_needed());
        let mut unasked = self.voters();
        unasked.sort_by_key(|it| (!self.core.is_own(it), !members.contains(it)));
        let (mut tally, mut replies) = (PastTally::new(selection), JoinSet::new());
        let (mut patience, start) = (FIRST_REPLY_TIME, Instant::now());
        self.core.failures.clear();
        // A page is much work, so the other replicas are asked only if these fail, disagree or are slow.
        self.ask_for_page(
            unasked.drain(..needed.min(unasked.len())),
            (selection, limit),
            &mut replies,
        );
        loop {
            let Ok(joined) = timeout(patience, replies.join_next()).await else {
                self.ask_for_page(unasked.drain(..), (selection, limit), &mut replies);
                continue;
            };
            patience = start.elapsed() + FURTHER_REPLY_TIME;
            let (replica, reply) = joined?.ok()?;
            let counted = reply.and_then(|reply| {
                let Reply::Page(page) = reply else { return Err(NoReply::unfitting()) };
                let is_possible = page.changes.len() <= limit.max(1) as usize
                    && tally.count(replica.clone(), page);
                is_possible.then_some(()).ok_or_else(NoReply::unfitting)
            });
            let needs_others = counted.is_err() || replies.is_empty();
            if let Err(why) = counted {
                self.pass_over(&replica, why);
            }
            let is_final = replies.is_empty() && unasked.is_empty();
            if let Some(agreed) = self.core.agreed_page(&mut tally, is_final) {
                return Some(agreed);
            }
            if needs_others {
                self.ask_for_page(unasked.drain(..), (selection, limit), &mut replies);
            }
        }
    }

    fn ask_for_page(
        &self,
        replicas: impl Iterator<Item = Member>,
        (selection, limit): (&Selection, u32),
        replies: &mut JoinSet<(Member, Result<Reply, NoReply>)>,
    ) {
        for replica in replicas {
            let (client, selection) = (self.client.clone(), selection.clone());
            replies.spawn(async move {
                let reply = ask_past(&client, &replica, Query::Page { selection, limit }).await;
                (replica, reply)
            });
        }
    }

    /// The error after too few replicas have given a part of the past. It says who else may have that.
    pub(super) fn past_unavailable(&self, what: &str) -> BrowseError {
        let has = |test: fn(&NoReply) -> bool| self.core.failures.values().any(test);
        let first = if has(|why| matches!(why, NoReply::Indexing(..))) {
            "try again later or with a longer --timeout, or "
        } else if has(|why| matches!(why, NoReply::Unavailable(Unavailable::Behind(_)))) {
            "try again later, or "
        } else {
            ""
        };
        let others =
            self.voters().into_iter().filter(|it| !self.core.failures.contains_key(&it.id));
        let reasons = match (self.core.failures.is_empty(), others.count()) {
            (true, _) => "the replicas disagree".to_owned(),
            (false, count) if count >= self.core.witnesses_needed() => {
                format!("{}, and the others disagree", self.core.reasons())
            }
            (false, _) => self.core.reasons(),
        };
        if self.needs_signatures {
            return self.failure(format!(
                "cannot make an extract, for which the voters need {what}: {reasons}"
            ));
        }
        let observer = if self.client.observes() {
            ""
        } else {
            "ask an observer that has all blocks (--observer ID), or "
        };
        self.failure(format!(
            "cannot fetch {what}: {reasons}; {first}{observer}let `conclave get`, `export` or `history` read an archive (--archive URL)"
        ))
    }
}
