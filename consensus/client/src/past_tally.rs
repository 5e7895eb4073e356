//! Finds the page of the past on which enough replicas agree, without IO.
//!
//! Correct replicas may end their pages at different points, since their indexes have different later keys to pass over. So pages
//! are compared on the part that both cover. A liar could then slow a reader down with tiny pages, and so a page that is shorter
//! than another one is taken only once 2f+1 replicas have replied, or no further reply will come.

use conclave_crypto::mistake;
use conclave_protocol::membership::Member;
use conclave_protocol::past::{Page, Selection};

/// The replies to one query for a page.
#[derive(Debug)]
pub struct PastTally<'a> {
    selection: &'a Selection,
    /// The longest first.
    heard: Vec<(Member, Page)>,
}

/// A page that enough replicas have stated.
#[derive(Debug)]
pub struct AgreedPage {
    /// The page.
    pub page: Page,
    /// The replicas that have stated it.
    pub witnesses: Vec<Member>,
    /// The replicas whose pages contradict it.
    pub dissenters: Vec<Member>,
}

impl<'a> PastTally<'a> {
    /// No reply yet.
    #[must_use]
    pub fn new(selection: &'a Selection) -> Self {
        Self { selection, heard: Vec::new() }
    }

    /// Counts a replica's first page. Returns false if no correct replica can have sent it.
    pub fn count(&mut self, replica: Member, page: Page) -> bool {
        let advances = page.next.as_ref().is_none_or(|next| self.selection.rest(next).is_some());
        let is_possible = advances && page.is_within_its_end();
        if is_possible && self.heard.iter().all(|(known, _)| known.id != replica.id) {
            let at = self.heard.partition_point(|(_, it)| it.reaches(page.next.as_ref()));
            self.heard.insert(at, (replica, page));
        }
        is_possible
    }

    /// The replicas that were counted.
    pub fn heard(&self) -> impl Iterator<Item = &Member> {
        self.heard.iter().map(|(replica, _)| replica)
    }

    /// The longest page whose witnesses `are_enough`. Unless `is_final`, no other page may be longer.
    pub fn agreed(
        &mut self,
        are_enough: impl Fn(&[Member]) -> bool,
        is_final: bool,
    ) -> Option<AgreedPage> {
        let longest = self.heard.first()?.1.next.clone();
        let candidates = self.heard.iter().map(|(_, page)| page).enumerate();
        let mut candidates = candidates.filter(|(_, page)| is_final || page.next == longest);
        let (at, witnesses) = candidates.find_map(|(at, page)| {
            let end = page.next.as_ref();
            let witnesses = self.replicas_whose(|other| {
                other.reaches(end)
                    && (other.agrees_before(page, end) || mistake!("past-pages-not-compared"))
            });
            are_enough(&witnesses).then_some((at, witnesses))
        })?;
        let (_, page) = self.heard.remove(at);
        let dissenters = self.replicas_whose(|other| !other.agrees_with(&page));
        Some(AgreedPage { page, witnesses, dissenters })
    }

    fn replicas_whose(&self, test: impl Fn(&Page) -> bool) -> Vec<Member> {
        let found = self.heard.iter().filter(|(_, page)| test(page));
        found.map(|(replica, _)| replica.clone()).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::SecretKey;
    use conclave_protocol::kv::call::{KeyRange, PutLease};
    use conclave_protocol::past::{Change, ChangePlace, Cursor};
    use conclave_protocol::types::{ReplicaId, Sequence};

    /// A page such as `ab|c`, which has the keys a and b, and whose rest begins at c.
    fn page(text: &str) -> Page {
        let (keys, next) =
            text.split_once('|').map_or((text, None), |(keys, next)| (keys, Some(next)));
        let change = |key| Change {
            key: vec![key],
            put: None,
            lease: PutLease::None,
            place: ChangePlace::default(),
            origin: None,
        };
        let next = next.map(|it| Cursor::Key(it.as_bytes().to_vec().into()));
        Page { changes: keys.bytes().map(change).collect(), full_votes: Vec::new(), next }
    }

    /// The page on which two of these agree, and the replicas that contradict it.
    fn tally(pages: &[&str], is_final: bool) -> Option<(Page, Vec<u16>)> {
        let selection = Selection::Rows { keys: KeyRange::prefix([]), at: Sequence(1) };
        let mut tally = PastTally::new(&selection);
        for (id, text) in (0..).zip(pages) {
            let key = SecretKey::from_seed([1; 32]).public();
            tally.count(
                Member {
                    id: ReplicaId(id),
                    key,
                    ..conclave_protocol::fixture::genesis().membership.members[0].clone()
                },
                page(text),
            );
        }
        let agreed = tally.agreed(|it| it.len() >= 2, is_final)?;
        Some((agreed.page, agreed.dissenters.iter().map(|it| it.id.0).collect()))
    }

    #[test]
    fn a_page_that_omits_or_invents_a_row_gets_no_witness() {
        for lie in ["ac", "abcd", "a|c"] {
            assert_eq!(tally(&[lie, "abc"], true), None, "{lie}");
            assert_eq!(tally(&[lie, "abc", "abc"], false), Some((page("abc"), vec![0])), "{lie}");
        }
    }

    #[test]
    fn a_liar_cannot_shorten_the_page_that_two_others_have_sent() {
        assert_eq!(tally(&["|a", "ab|c"], false), None);
        assert_eq!(tally(&["|a", "ab|c", "abc|d"], true), Some((page("ab|c"), vec![])));
    }

    #[test]
    fn a_liar_cannot_move_a_reader_beyond_its_period() {
        let (from, through) = (ChangePlace::default(), Sequence(7));
        let selection = Selection::Period { keys: KeyRange::prefix([]), from, through };
        let liar = conclave_protocol::fixture::genesis().membership.members[0].clone();
        for (height, is_possible) in [(7, true), (8, false)] {
            let next = Some(Cursor::Place(ChangePlace::start_of(Sequence(height))));
            let page = Page { next, ..Page::default() };
            assert_eq!(PastTally::new(&selection).count(liar.clone(), page), is_possible);
        }
    }

    #[test]
    fn a_page_has_to_advance_and_to_stay_within_its_end() {
        assert_eq!(tally(&["|", "|"], true), None);
        assert_eq!(tally(&["az|b", "a|b"], true), None);
    }
}
