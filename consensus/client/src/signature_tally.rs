//! Collects the signatures of an extract's signers on one page, without IO.
//!
//! Correct replicas usually end a page at the same point. If they do not, the client fixes the earliest end, and asks the others
//! again. So each round that does not finish the page shortens it.

use conclave_crypto::Digest;
use conclave_crypto::signature::{Signature, Signed};
use conclave_protocol::epoch_chain::MemberKeys;
use conclave_protocol::frames::past_wire::SignedQuery;
use conclave_protocol::past::{Change, Page, PageStatement};
use conclave_protocol::receipt::extract::SignedPage;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// The replies to the queries for one page.
#[derive(Debug)]
pub struct SignatureTally<'a> {
    query: SignedQuery,
    cluster: Digest,
    voters: &'a MemberKeys,
    /// Each page with the encoding of its changes.
    heard: BTreeMap<ReplicaId, (Page, Vec<u8>, Signature)>,
}

/// The result of a round in which all signers have replied.
#[derive(Debug)]
pub enum Round {
    /// All have signed this page.
    Signed(Vec<Change>, SignedPage),
    /// This replica has ended its page first, and the others have to sign that one.
    Shortened {
        /// The replica.
        by: ReplicaId,
        /// Whether its page has at most half the changes of another.
        is_much_shorter: bool,
    },
    /// Two pages contradict each other. [`SignatureTally::judge`] finds the liar.
    Disputed,
}

impl<'a> SignatureTally<'a> {
    /// No reply yet.
    #[must_use]
    pub fn new(query: SignedQuery, cluster: Digest, voters: &'a MemberKeys) -> Self {
        Self { query, cluster, voters, heard: BTreeMap::new() }
    }

    /// The query of this round.
    #[must_use]
    pub fn query(&self) -> &SignedQuery {
        &self.query
    }

    /// Whether this signer still has to be asked.
    #[must_use]
    pub fn lacks(&self, replica: ReplicaId) -> bool {
        !self.heard.contains_key(&replica)
    }

    /// Counts a signer's reply. Returns false if no correct replica can have sent it.
    pub fn count(&mut self, replica: ReplicaId, page: Page, signature: Signature) -> bool {
        let SignedQuery { voters, scope, start, end, .. } = &self.query;
        let selection = scope.selection(start.as_ref());
        let advances = page
            .next
            .as_ref()
            .is_none_or(|next| selection.is_some_and(|it| it.rest(next).is_some()));
        let ends_in_time =
            end.as_ref().is_none_or(|end| page.next.as_ref().is_some_and(|next| next <= end));
        let (changes, ends) = (wire::encode(&page.changes), [start.as_ref(), page.next.as_ref()]);
        let signed = Signed {
            value: PageStatement::new((*voters, replica), scope, ends, &changes),
            signature,
        };
        let is_possible = advances
            && ends_in_time
            && page.is_within_its_end()
            && page.full_votes.is_empty()
            && self
                .voters
                .key(replica)
                .is_some_and(|key| signed.verify(key, &self.cluster).is_ok());
        if is_possible {
            self.heard.insert(replica, (page, changes, signature));
        }
        is_possible
    }

    /// Ends a round.
    ///
    /// # Panics
    /// If no reply was counted.
    pub fn end_round(&mut self) -> Round {
        let pages = || self.heard.iter().map(|(id, (page, ..))| (*id, page));
        let shortest = pages()
            .reduce(|one, other| if other.1.reaches(one.1.next.as_ref()) { one } else { other });
        let (by, shortest) = shortest.expect("an extract has signers");
        if !pages().all(|(_, it)| it.agrees_with(shortest)) {
            return Round::Disputed;
        }
        let longer = pages().filter(|(_, it)| it.next != shortest.next);
        if let Some(most) = longer.map(|(_, it)| it.changes.len()).max() {
            let is_much_shorter = 2 * shortest.changes.len() <= most;
            self.query.end = shortest.next.clone();
            self.heard.retain(|_, (it, ..)| it.next == self.query.end);
            return Round::Shortened { by, is_much_shorter };
        }
        let signatures = self.heard.values().map(|(.., signature)| *signature).collect();
        let (page, changes, _) = self.heard.remove(&by).expect("it was just seen");
        Round::Signed(
            page.changes,
            SignedPage { changes, next: page.next, signatures, openings: Vec::new() },
        )
    }

    /// The signers that contradict a page on which f+1 voters agree. If there are none, the dispute lies beyond its end, and the
    /// next round ends there.
    pub fn judge(&mut self, mut agreed: Page) -> Vec<ReplicaId> {
        self.query.scope.filter(&mut agreed);
        self.query.end.iter().for_each(|end| agreed.cut(end));
        let heard = std::mem::take(&mut self.heard).into_iter();
        let liars =
            heard.filter(|(_, (page, ..))| !page.agrees_with(&agreed)).map(|(id, _)| id).collect();
        self.query.end = agreed.next;
        liars
    }
}
