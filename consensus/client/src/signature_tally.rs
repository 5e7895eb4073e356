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
use std::time::Duration;

/// A reply is late if it takes twice as long as the fastest one for its page, and this much more.
const LATE_AFTER: Duration = Duration::from_millis(400);

/// The replies to the queries for one page.
#[derive(Debug)]
pub struct SignatureTally<'a> {
    query: SignedQuery,
    cluster: Digest,
    voters: &'a MemberKeys,
    /// Each page with the encoding of its changes.
    heard: BTreeMap<ReplicaId, (Page, Vec<u8>, Signature)>,
    /// The time of the fastest reply in any round. A signer that is asked again alone must not be its own measure.
    fastest: Option<Duration>,
    late: Vec<(ReplicaId, Duration)>,
    /// The most changes of any reply.
    longest: usize,
    /// The signer that has last ended its page before the others.
    shortener: Option<ReplicaId>,
}

/// The result of a round in which all signers have replied.
#[derive(Debug)]
pub enum Round {
    /// All have signed this page.
    Signed(Vec<Change>, SignedPage),
    /// One signer has ended its page first, and the others have to sign that one.
    Shortened,
    /// Two pages contradict each other. [`SignatureTally::judge`] finds the liar.
    Disputed,
}

impl<'a> SignatureTally<'a> {
    /// No reply yet.
    #[must_use]
    pub fn new(query: SignedQuery, cluster: Digest, voters: &'a MemberKeys) -> Self {
        Self {
            query,
            cluster,
            voters,
            heard: BTreeMap::new(),
            fastest: None,
            late: Vec::new(),
            longest: 0,
            shortener: None,
        }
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

    /// The signers whose replies were late, each with its delay.
    #[must_use]
    pub fn late(&self) -> &[(ReplicaId, Duration)] {
        &self.late
    }

    /// The signer that has shortened the page last, if it has only so many `changes` left and another had twice as many. That
    /// other one may have lied, so compare the page with an agreed one before you blame anybody.
    #[must_use]
    pub fn shortener(&self, changes: usize) -> Option<ReplicaId> {
        self.shortener.filter(|_| 2 * changes <= self.longest)
    }

    /// Counts a signer's reply, which `took` so long. Returns false if no correct replica can have sent it.
    pub fn count(
        &mut self,
        replica: ReplicaId,
        (page, signature): (Page, Signature),
        took: Duration,
    ) -> bool {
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
            let fastest = *self.fastest.get_or_insert(took);
            self.late.extend((took > 2 * fastest + LATE_AFTER).then(|| (replica, took - fastest)));
            self.longest = self.longest.max(page.changes.len());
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
        if pages().any(|(_, it)| it.next != shortest.next) {
            (self.query.end, self.shortener) = (shortest.next.clone(), Some(by));
            self.heard.retain(|_, (it, ..)| it.next == self.query.end);
            return Round::Shortened;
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
        self.query.end.iter().for_each(|end| agreed.cut(end));
        let heard = std::mem::take(&mut self.heard).into_iter();
        let liars =
            heard.filter(|(_, (page, ..))| !page.agrees_with(&agreed)).map(|(id, _)| id).collect();
        self.query.end = agreed.next;
        liars
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::epoch_chain::EpochChain;
    use conclave_protocol::fixture::{genesis, key};
    use conclave_protocol::kv::call::PutLease;
    use conclave_protocol::past::{ChangePlace, Cursor, Edge, Scope};

    /// A page such as `ab|c`, which has the keys a and b, and whose rest begins at c.
    fn page(text: &str) -> Page {
        let (keys, next) = text.split_once('|').expect("an end");
        let (lease, place) = (PutLease::None, ChangePlace::default());
        let changes = keys.bytes().map(|key| Change {
            key: vec![key],
            put: None,
            lease,
            place,
            origin: None,
        });
        Page {
            changes: changes.collect(),
            full_votes: Vec::new(),
            next: Some(Cursor::Key(Vec::from(next).into())),
        }
    }

    fn with_tally(test: impl FnOnce(&mut SignatureTally<'_>)) {
        let chain = EpochChain::new(&genesis()).unwrap();
        let scope = Scope {
            key: Vec::new(),
            is_prefix: true,
            omits_bookkeeping: false,
            start: None,
            end: Edge::default(),
        };
        let query = SignedQuery {
            voters: chain.members().digest(),
            scope,
            start: None,
            end: None,
            limit: 9,
        };
        test(&mut SignatureTally::new(query, chain.cluster(), chain.members()));
    }

    fn reply(tally: &mut SignatureTally<'_>, id: u8, text: &str, took_ms: u64) -> bool {
        let (page, SignedQuery { voters, scope, .. }) = (page(text), tally.query());
        let statement = PageStatement::new(
            (*voters, ReplicaId(id.into())),
            scope,
            [None, page.next.as_ref()],
            &wire::encode(&page.changes),
        );
        let signature = Signed::sign(statement, &key(id), &genesis().cluster()).signature;
        tally.count(ReplicaId(id.into()), (page, signature), Duration::from_millis(took_ms))
    }

    #[test]
    fn a_liar_that_has_itself_asked_again_is_charged_for_the_wait_and_cannot_pass_the_fixed_end() {
        with_tally(|tally| {
            assert!(reply(tally, 0, "ab|c", 10) && reply(tally, 1, "ab|z", 10));
            assert!(matches!(tally.end_round(), Round::Shortened));
            assert!(
                tally.lacks(ReplicaId(1))
                    && !reply(tally, 1, "ab|z", 10)
                    && reply(tally, 1, "ab|c", 9_010)
            );
            assert!(
                matches!(tally.end_round(), Round::Signed(_, page) if page.signatures.len() == 2)
            );
            assert_eq!(
                (tally.late(), tally.shortener(2)),
                (&[(ReplicaId(1), Duration::from_secs(9))][..], None)
            );
        });
    }

    #[test]
    fn a_page_that_is_shortened_in_small_steps_is_compared_with_the_first() {
        with_tally(|tally| {
            assert!(
                reply(tally, 0, "abcdef|g", 10)
                    && reply(tally, 1, "abc|d", 10)
                    && reply(tally, 2, "abcdef|g", 10)
            );
            tally.end_round();
            assert!(reply(tally, 0, "abc|d", 10) && reply(tally, 2, "ab|c", 10));
            tally.end_round();
            assert_eq!(tally.shortener(2), Some(ReplicaId(2)));
        });
    }

    #[test]
    fn an_agreed_page_names_the_liar_or_moves_the_end_before_the_dispute() {
        for (agreed, liars) in [("abc|d", &[ReplicaId(1)][..]), ("a|b", &[])] {
            with_tally(|tally| {
                assert!(reply(tally, 0, "abc|d", 10) && reply(tally, 1, "ac|d", 10));
                assert!(matches!(tally.end_round(), Round::Disputed));
                assert_eq!(
                    (&tally.judge(page(agreed))[..], &tally.query().end),
                    (liars, &page(agreed).next)
                );
            });
        }
    }
}
