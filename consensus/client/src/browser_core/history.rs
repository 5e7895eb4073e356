//! Checks the history of a key, and proves that no version is missing.
//!
//! A *life* of a key lasts from its creation to its deletion. An ordered read gives the key's version and the heights that
//! created and last changed it. No delete lies between these heights, so every put of the key in between belongs to the present
//! life, and its proven result holds its version. The history is complete if these versions fall to 1 without a gap. The
//! replicas' links only say where to look. The creating block may also hold an earlier life with the same versions, so it is read
//! whole.
//!
//! Nothing in the state tells how many lives a key had before, or at which version they ended. Their changes are
//! proven one by one, but the completeness of the list rests only on the replicas' agreement.

use super::{BrowserCore, NoReply};
use crate::header_claims::Mark;
use conclave_crypto::digest::Digest;
use conclave_protocol::frames::browse_wire::{
    BlockEntry, ITEMS_MAX, PageEnd, Query, Reply, Unavailable,
};
use conclave_protocol::key_changes::{KeyChange, changes_of};
use conclave_protocol::kv::KeyValue;
use conclave_protocol::membership::Member;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::application_words;
use conclave_protocol::types::{ClientId, RequestPosition, Sequence};
use conclave_protocol::{governance, wire};
use serde_bytes::ByteBuf;

/// The changes that are collected before the caller picks what it keeps of them.
const BATCH_CHANGES: usize = 4096;

/// The same in bytes of values.
const BATCH_BYTES: usize = 4 << 20;

/// A put or delete of a key, from a request that was checked against its header.
#[derive(Clone, Debug)]
pub struct ProvenChange {
    /// The version and value, or the delete.
    pub change: KeyChange,
    /// The request that made it.
    pub position: RequestPosition,
    /// The client that signed the request.
    pub client: ClientId,
    /// The call of an application that made it, in words: with its idempotency key, and without.
    pub call: (Option<String>, Option<String>),
    /// The proposal of the deployment or recovery that made it.
    pub proposal: Option<Digest>,
    /// Whether it was a recovery.
    pub recovered: bool,
}

/// Changes that the caller has not seen yet.
#[derive(Debug, Default)]
pub struct ChangeBatch {
    /// The changes, the newest first.
    pub changes: Vec<ProvenChange>,
    bytes: usize,
}

/// The walk through the present life of a key, from its newest version down.
#[derive(Debug)]
pub struct LifeWalk<'a> {
    /// The key.
    pub key: &'a [u8],
    /// The block that created it.
    pub created: Sequence,
    /// The version that has to come next.
    pub next: u64,
    /// The versions that were taken.
    pub found: ChangeBatch,
    /// The changes that are still wanted lie before this position.
    before: RequestPosition,
    /// The earlier lives lie before this position.
    earlier: RequestPosition,
    /// The rest of the block in which the last page ended, if that was in an earlier life.
    former: Option<Vec<ProvenChange>>,
    /// The oldest version that is wanted, at least 1.
    oldest: u64,
    /// The bytes that further values may take.
    room: usize,
}

/// The walk through the earlier lives of a key, from the last delete or from the end of the last page.
#[derive(Debug)]
pub struct EarlierWalk<'a> {
    /// The changes that were taken.
    pub found: ChangeBatch,
    /// How certain it is that no change is missing.
    pub mark: Mark,
    /// Whether older changes may exist.
    pub more: bool,
    /// The height below which the replicas have pruned their blocks, if the list ends there.
    pub pruned_below: Option<Sequence>,
    key: &'a [u8],
    before: RequestPosition,
    /// Whether the present life lies behind it.
    has_begun: bool,
    has_changes: bool,
    /// The changes and the bytes that it may still take.
    room: (usize, usize),
}

impl<'a> LifeWalk<'a> {
    /// Begins with the row that an ordered read has found in this block.
    #[must_use]
    pub fn new(key: &'a [u8], row: Option<KeyValue>, height: Sequence) -> Self {
        let (created, modified, next) =
            row.map_or((height, height, 0), |it| (it.create_revision, it.mod_revision, it.version));
        let (before, earlier, found) = (end_of(modified), end_of(height), ChangeBatch::default());
        let (former, oldest, room) = (None, 1, usize::MAX);
        Self { key, created, next, found, before, earlier, former, oldest, room }
    }

    /// Whether it has to [see the read's block](Self::begin_after). A read reports heights that are one too low if its own block
    /// changes the key again.
    #[must_use]
    pub fn needs_block(&self, height: Sequence) -> bool {
        self.next > 0 && self.before.height.next() >= height
    }

    /// Begins at the end of the read's block instead, if that has these changes of the key.
    pub fn begin_after(&mut self, block: &[ProvenChange]) {
        let Some(ProvenChange { change, position, .. }) = block.first() else { return };
        (self.before, self.next) = (end_of(position.height), change.version().unwrap_or(0));
        if block.iter().any(|it| it.change.creates()) {
            self.created = position.height;
        }
    }

    /// Moves to the end of a page that has `listed` so many of these changes of one block. Returns the others as far as they may
    /// belong to the present life, or `None` if no page ends there.
    pub fn resume(
        &mut self,
        mut block: Vec<ProvenChange>,
        listed: usize,
    ) -> Option<Vec<ProvenChange>> {
        let last = block.get(listed.checked_sub(1)?)?;
        let (height, version) = (last.position.height, last.change.version());
        if height > self.before.height {
            return None;
        }
        let rest = block.split_off(listed);
        let is_present = self.next > 0
            && height >= self.created
            && block.iter().all(|it| it.change != KeyChange::Delete);
        self.next = version.filter(|_| is_present).map_or(0, |it| it.saturating_sub(1));
        self.before = RequestPosition { height, index: 0 };
        if self.next > 0 {
            return Some(rest);
        }
        (self.earlier, self.former) = (self.before, Some(rest));
        Some(Vec::new())
    }

    /// Makes it end at this version, after so many versions, or after so many bytes.
    pub fn limit(&mut self, oldest: u64, versions_max: u64, bytes_max: usize) {
        let fitting = self.next.saturating_sub(versions_max).saturating_add(1);
        (self.oldest, self.room) = (oldest.max(fitting), bytes_max);
    }

    /// Whether it has all versions that are wanted.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.next < self.oldest || self.room == 0
    }

    /// The query for the next versions; `None` if it is done, its batch is full, or only the creating block is left.
    #[must_use]
    pub fn query(&self) -> Option<Query> {
        let goes_on = !self.is_done() && !self.found.is_full() && self.before.height > self.created;
        let (key, before) = (ByteBuf::from(self.key), self.before);
        goes_on.then(|| Query::Changes { key, before, limit: self.wanted(), earlier_lives: false })
    }

    /// The page in a reply to that query, without the creating block. The caller establishes its headers.
    pub fn page_of(&self, reply: Reply) -> Result<(Vec<BlockEntry>, PageEnd), NoReply> {
        let Reply::Changes { mut entries, end } = reply else { return Err(NoReply::unfitting()) };
        let above = entries.iter().take_while(|entry| entry.height > self.created).count();
        let is_last = entries.is_empty() || above < entries.len();
        entries.truncate(above.min(self.wanted() as usize));
        if entries.iter().any(|entry| entry.position() >= self.before) {
            return Err(self.left_out());
        }
        Ok((entries, if is_last && end == PageEnd::More { PageEnd::Complete } else { end }))
    }

    /// Takes the versions of such a page for as long as they hold. Returns whether the replica has more.
    pub fn take_page(
        &mut self,
        core: &BrowserCore,
        (entries, end): (Vec<BlockEntry>, PageEnd),
    ) -> Result<bool, NoReply> {
        for entry in &entries {
            if self.is_done() {
                return Ok(false);
            }
            core.check(entry)?;
            let changes = ProvenChange::in_entry(self.key, entry);
            if changes.first().and_then(|it| it.change.version()) != Some(self.next) {
                return Err(self.left_out());
            }
            self.take(changes);
        }
        match end {
            PageEnd::Unavailable(why) => Err(NoReply::Unavailable(why)),
            PageEnd::More | PageEnd::Complete => Ok(end == PageEnd::More),
        }
    }

    /// Takes the changes of the creating block after a replica has `stopped`, if they come next. Otherwise it returns why another
    /// replica has to be asked, unless that would not help.
    pub fn take_creating(
        &mut self,
        core: &BrowserCore,
        block: &[ProvenChange],
        stopped: Result<(), NoReply>,
    ) -> Option<NoReply> {
        // Of the creating block, only the changes from the last version 1 on belong to the present life.
        if block.first().is_some_and(|it| it.change.version() == Some(self.next)) {
            self.take(block.iter().cloned());
            return None;
        }
        // A single replica's header may be the lie, so it accuses nobody.
        let is_certain = !core.replicas_may_lie()
            || core.headers.get(&self.created).is_some_and(|it| it.mark > Mark::Reported);
        stopped.err().or_else(|| (!block.is_empty() && is_certain).then(|| self.left_out()))
    }

    /// Takes changes, the newest first, for as long as each is the next version and is wanted.
    pub fn take(&mut self, changes: impl IntoIterator<Item = ProvenChange>) {
        for found in changes {
            if self.is_done() || found.change.version() != Some(self.next) {
                return;
            }
            (self.before, self.next) = (found.position, self.next - 1);
            // The request that created the key may have deleted it before.
            self.earlier =
                RequestPosition { index: self.before.index.saturating_add(1), ..self.before };
            self.room = self.room.saturating_sub(found.bytes());
            self.found.push(found);
        }
    }

    /// The walk that follows, with `room` for so many changes and bytes; `None` if this one has not reached version 1.
    #[must_use]
    pub fn earlier(self, core: &BrowserCore, room: (usize, usize)) -> Option<EarlierWalk<'a>> {
        let Self { key, earlier: before, next: 0, former, .. } = self else { return None };
        let (found, mark, has_begun) =
            (ChangeBatch::default(), core.at_best(Mark::Agreed), former.is_some());
        let (more, pruned_below, has_changes) = (true, None, false);
        let mut walk = EarlierWalk {
            found,
            mark,
            more,
            pruned_below,
            key,
            before,
            has_begun,
            has_changes,
            room,
        };
        walk.take(former.unwrap_or_default());
        Some(walk)
    }

    fn wanted(&self) -> u32 {
        u32::try_from(self.next - self.oldest + 1).unwrap_or(u32::MAX)
    }

    fn left_out(&self) -> NoReply {
        NoReply::Wrong(format!("left out version {}", self.next))
    }
}

impl EarlierWalk<'_> {
    /// The query for the next changes; `None` if it is done.
    #[must_use]
    pub fn query(&self) -> Option<Query> {
        let (key, before, limit) = (ByteBuf::from(self.key), self.before, self.wanted());
        (self.more && self.room.0 > 0 && self.room.1 > 0).then_some(Query::Changes {
            key,
            before,
            limit,
            earlier_lives: true,
        })
    }

    /// Whether an observer's page goes on where the voters' `known` one ends, if its entries are true.
    #[must_use]
    pub fn is_longer(
        &self,
        core: &BrowserCore,
        (observer, entries, end): (&Member, &[BlockEntry], PageEnd),
        known: &[BlockEntry],
    ) -> bool {
        let positions =
            std::iter::once(self.before).chain(entries.iter().map(BlockEntry::position));
        core.takes_word_of(observer)
            && entries.starts_with(known)
            && (entries.len() > known.len() || end == PageEnd::Complete)
            && entries.len() <= ITEMS_MAX.min(self.wanted() as usize)
            && positions.is_sorted_by(|newer, older| newer > older)
            && entries.iter().all(|entry| !ProvenChange::in_entry(self.key, entry).is_empty())
    }

    /// Takes a page with this mark, or says why the earlier lives cannot be listed.
    pub fn take_page(
        &mut self,
        core: &BrowserCore,
        (entries, end, mark): (Vec<BlockEntry>, PageEnd, Mark),
    ) -> Result<(), String> {
        let (unproven, mut is_cut) = ("the replicas do not agree on them", false);
        // Each page has to advance, so the walk ends.
        if entries.is_empty() && end == PageEnd::More {
            return Err(unproven.to_owned());
        }
        for entry in &entries {
            let found = ProvenChange::in_entry(self.key, entry);
            if found.is_empty() || entry.position() >= self.before || core.check(entry).is_err() {
                return Err(unproven.to_owned());
            }
            self.before = entry.position();
            is_cut |= self.take(found);
        }
        match end {
            PageEnd::Unavailable(Unavailable::Pruned(floor)) if self.has_changes => {
                self.pruned_below = (!is_cut).then_some(floor);
            }
            PageEnd::Unavailable(why) => return Err(format!("each replica that replied {why}")),
            PageEnd::Complete | PageEnd::More => {}
        }
        (self.mark, self.more) = (self.mark.min(mark), is_cut || end == PageEnd::More);
        Ok(())
    }

    /// Returns whether any of the changes found no room.
    fn take(&mut self, changes: Vec<ProvenChange>) -> bool {
        for found in changes {
            // The puts after the last delete belong to the present life.
            self.has_begun |= found.change == KeyChange::Delete;
            if self.has_begun {
                let Some(room) = self.room.0.checked_sub(1) else { return true };
                self.room = (room, self.room.1.saturating_sub(found.bytes()));
                self.has_changes = true;
                self.found.push(found);
            }
        }
        false
    }

    /// One more than fits, for the request that created the key.
    fn wanted(&self) -> u32 {
        u32::try_from(self.room.0).unwrap_or(u32::MAX).saturating_add(1)
    }
}

impl ProvenChange {
    /// The changes of a key by a checked entry, the newest first.
    #[must_use]
    pub fn in_entry(key: &[u8], entry: &BlockEntry) -> Vec<Self> {
        Self::in_request(key, entry.position(), &entry.request, &entry.result)
    }

    /// The same for a request and its result.
    #[must_use]
    pub fn in_request(
        key: &[u8],
        position: RequestPosition,
        request: &SignedRequest,
        result: &[u8],
    ) -> Vec<Self> {
        let asked = |words: fn(&[u8]) -> Option<String>| request.operations().and_then(words);
        let call = (asked(application_words::asked), asked(application_words::asked_without_key));
        let (proposal, recovered) = match governance_reply(result) {
            Some(governance::Reply::Deployed { proposal, .. }) => (Some(proposal), false),
            Some(governance::Reply::Recovered { proposal, .. }) => (Some(proposal), true),
            _ => (None, false),
        };
        let client = request.key().client;
        let proven =
            |change| Self { change, position, client, call: call.clone(), proposal, recovered };
        changes_of(key, request, result).into_iter().rev().map(proven).collect()
    }

    fn bytes(&self) -> usize {
        let value = if let KeyChange::Put { value, .. } = &self.change { value.len() } else { 0 };
        value + 2 * self.call.0.as_ref().map_or(0, String::len)
    }
}

impl ChangeBatch {
    /// Whether the caller has to empty it before the walk goes on.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.changes.len() >= BATCH_CHANGES || self.bytes >= BATCH_BYTES
    }

    fn push(&mut self, found: ProvenChange) {
        self.bytes += found.bytes();
        self.changes.push(found);
    }
}

fn governance_reply(result: &[u8]) -> Option<governance::Reply> {
    let outcome = wire::decode(result, wire::FRAME_BYTES_MAX).ok()?;
    let Outcome::Executed(result) = outcome else { return None };
    governance::Reply::decode(&result)
}

fn end_of(height: Sequence) -> RequestPosition {
    RequestPosition { height, index: u32::MAX }
}
