//! Barriers and pages show a revision of the model that covers all that was decided when the read began.

use super::calls::is_selected;
use super::{Broken, COMPACTED, PAGES, Reference, Roles};
use crate::check::receipt_facts;
use crate::structure::decode;
use conclave_client_core::page_reader::Paged;
use conclave_protocol::frames::page_wire::{
    Page, PageBatch, PageQuery, PageReply, PageResult, Tip,
};
use conclave_protocol::frames::read_batch::ReadResult;
use conclave_protocol::kv::KeyValue;
use conclave_protocol::kv::call::{CallError, Entry, KeyRange, Revision};
use conclave_protocol::receipt::ValueFacts;
use conclave_protocol::types::Sequence;

/// The revision and the compaction that were decided at some time.
#[derive(Clone, Copy, Debug, Default)]
pub struct DecidedRevision {
    /// The revision.
    pub revision: Revision,
    /// The oldest revision that could be read.
    pub compacted: Revision,
}

impl Reference {
    /// The state of the model.
    #[must_use]
    pub fn decided(&self) -> DecidedRevision {
        DecidedRevision { revision: self.model.revision, compacted: self.model.compacted }
    }

    /// Judges the outcome of a read that has to cover `began`.
    ///
    /// # Errors
    /// If it breaks a property.
    pub(crate) fn judge_read(
        &self,
        began: DecidedRevision,
        query: &PageQuery,
        outcome: &Result<Paged, CallError>,
        roles: &Roles,
    ) -> Result<(), Broken> {
        let now = self.decided();
        let is_current = |revision| (began.revision..=now.revision).contains(&revision);
        match (outcome, query.revision) {
            (Ok(paged), asked) => {
                let Tip { revision, compacted, height } = paged.tip;
                if !is_current(revision)
                    || !(began.compacted..=now.compacted).contains(&compacted)
                    || height > self.height
                {
                    return Err((PAGES, format!("{:?} is not {began:?} to {now:?}", paged.tip)));
                }
                let is_asked = |asked| asked == paged.revision && asked >= began.compacted;
                if !asked.map_or(is_current(paged.revision), is_asked) {
                    let shown = paged.revision;
                    return Err((
                        PAGES,
                        format!("a read of {asked:?} after {began:?} shows {shown}"),
                    ));
                }
                self.judge_page(query, paged.revision, &paged.page)
            }
            (Err(CallError::FutureRevision { current }), Some(asked))
                if is_current(*current) && asked > *current =>
            {
                Ok(())
            }
            (Err(CallError::Compacted { oldest }), Some(asked)) => {
                self.judge_compaction(asked, *oldest, self.may_lack_changes(roles))
            }
            (Err(error), asked) => {
                Err((PAGES, format!("a read of {asked:?} from {began:?} to {now:?}: {error}")))
            }
        }
    }

    /// Judges the proof of a value. Until the switch of versions the model has no past, and judges only the present.
    pub(super) fn judge_value(&self, facts: &ValueFacts) -> Result<(), Broken> {
        let (height, key) = (facts.block.header().height, &facts.key);
        let entry = match self.heights.iter().rfind(|(_, first)| **first <= height) {
            Some((revision, _)) => self.model.at(*revision, &KeyRange::key(key.clone())).pop(),
            None if height == self.height => self.model.draft(height).get(key),
            None => return Ok(()),
        };
        let truth = entry.map(|it| KeyValue {
            create_revision: self.height_of(it.create_revision),
            mod_revision: self.height_of(it.mod_revision),
            key: it.key,
            value: it.value,
            version: it.version,
        });
        if facts.entry == truth {
            return Ok(());
        }
        let what = format!("a proof shows {:?} for {truth:?} after block {height}", facts.entry);
        Err((receipt_facts::NAME, what))
    }

    /// The block of a revision. Before the switch, heights serve as revisions.
    fn height_of(&self, revision: Revision) -> Sequence {
        let is_counted = self.heights.first_key_value().is_some_and(|(first, _)| *first < revision);
        let block = self.heights.range(revision..).next().filter(|_| is_counted);
        block.map_or(Sequence(revision.0), |(_, height)| *height)
    }

    /// Judges the claim that a revision is gone, and that a client may go on at `oldest`. `is_excused` says whether
    /// that may be so above the compaction.
    pub(super) fn judge_compaction(
        &self,
        asked: Revision,
        oldest: Revision,
        is_excused: bool,
    ) -> Result<(), Broken> {
        let DecidedRevision { revision, compacted } = self.decided();
        if asked >= compacted && !is_excused {
            return Err((
                COMPACTED,
                format!("{asked} is refused after a compaction at {compacted}"),
            ));
        }
        if oldest <= asked || oldest > revision.next() {
            return Err((
                COMPACTED,
                format!("{asked} is refused in favour of {oldest}, at {revision}"),
            ));
        }
        Ok(())
    }

    /// Judges the first and the last revision for which one replica vouches. A client shows a false one only if a liar
    /// happens to back it.
    pub(super) fn judge_served(&self, asked: &PageBatch, reply: &PageReply) -> Result<(), Broken> {
        for (number, result) in &reply.results {
            if let PageResult::Page { since, revision, content: ReadResult::Whole(page) } = result
                && let Some((_, query)) = asked.queries.iter().find(|(it, _)| it == number)
                && *revision <= self.model.revision
            {
                let page = decode(page).expect("a replica's own page");
                let first = (*since).max(self.model.compacted).min(*revision);
                [first, *revision]
                    .into_iter()
                    .try_for_each(|it| self.judge_page(query, it, &page))?;
            }
        }
        Ok(())
    }

    /// A page may end anywhere after its first key. It has to be right about the keys that it covers.
    fn judge_page(&self, query: &PageQuery, revision: Revision, page: &Page) -> Result<(), Broken> {
        let to = page.next.clone().or_else(|| query.keys.to.clone());
        let covered = self.model.at(revision, &KeyRange { from: query.keys.from.clone(), to });
        let count = covered.len() as u64;
        let selected =
            covered.into_iter().filter(|entry| is_selected(entry, query.created, query.modified));
        let expected: Vec<Entry> = selected
            .take(query.entries_max as usize)
            .map(|entry| if query.values { entry } else { Entry { value: Vec::new(), ..entry } })
            .collect();
        if page.count == count
            && (count > 0 || page.next.is_none())
            && page.entries.iter().map(|found| &found.entry).eq(&expected)
        {
            return Ok(());
        }
        Err((PAGES, format!("{query:?} at {revision} has {page:?} for {expected:?} of {count}")))
    }
}
