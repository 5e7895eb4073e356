//! Fetches the history of a key, and proves that no version is missing.
//!
//! A *life* of a key lasts from its creation to its deletion. An ordered read gives the key's version and the heights that
//! created and last changed it. No delete lies between these heights, so every put of the key in between belongs to the present
//! life, and its proven result holds its version. The history is complete if these versions fall to 1 without a gap. The
//! replicas' links only say where to look. The creating block may also hold an earlier life with the same versions, so it is read
//! whole.
//!
//! Nothing in the state tells how many lives a key had before, or at which version they ended. Their changes are
//! proven one by one, but the completeness of the list rests only on the replicas' agreement.

use conclave_consensus::clients::frames::browse_wire::{
    Entry, ITEMS_MAX, PageEnd, Query, Reply, Unavailable,
};
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_consensus::clients::receipt::{Receipt, application_words};
use conclave_consensus::common::membership::Member;
use conclave_consensus::common::message::SignedRequest;
use conclave_consensus::common::outcome::Outcome;
use conclave_consensus::common::types::{ClientId, Sequence, Timestamp};
use conclave_consensus::common::wire;
use conclave_consensus::execution::governance;
use conclave_consensus::execution::kv::{KeyChange, KeyValue, changes_of};
use conclave_consensus::execution::sessions::RequestPosition;
use conclave_crypto::Digest;
use serde_bytes::ByteBuf;
use std::collections::BTreeSet;
use std::fmt;

use super::asking::NoReply;
use super::{Author, BrowseError, Browser, Mark};
use crate::error::{ClientError, ErrorKind};
use crate::sealing::Protection;

/// The changes that are collected before the caller picks what it keeps of them.
const BATCH_CHANGES: usize = 4096;

/// The same in bytes of values.
const BATCH_BYTES: usize = 4 << 20;

/// Returns what a caller keeps of a change.
type Keep<'a> = &'a (dyn Fn(Change) -> Option<Change> + Sync);

/// How much of a history is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct HistoryOptions {
    /// The maximum number of versions to list from the key's present life, which began when it was last created.
    pub versions_max: u64,
    /// The oldest version that is wanted.
    pub oldest_version: u64,
    /// The maximum number of changes to list from before the key was last created. They are fetched only if the present life is
    /// listed down to version 1.
    pub earlier_max: usize,
    /// The end of the previous page, as [`History::next`] gives it. Only older changes are listed.
    pub after: Option<HistoryCursor>,
}

/// The end of a page of a history. Its text is `HEIGHT-COUNT`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HistoryCursor {
    /// The block of the oldest change that was listed.
    height: Sequence,
    /// How many of the key's changes in that block were listed; at least one.
    listed: usize,
}

impl fmt::Display for HistoryCursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.height, self.listed)
    }
}

impl HistoryCursor {
    /// Reads the text of a cursor.
    #[must_use]
    pub fn parse(text: &str) -> Option<Self> {
        let (height, listed) = text.split_once('-')?;
        let (height, listed) = (Sequence(height.parse().ok()?), listed.parse().ok()?);
        (height.0 > 0 && listed > 0).then_some(Self { height, listed })
    }

    /// The end of a page that began after `before`, unless no older change can be listed.
    fn at_end_of(history: &History, before: Option<Self>) -> Option<Self> {
        let earlier = history.earlier.iter().flatten();
        let has_versions = history.current.last().is_some_and(|it| it.change.version() > Some(1));
        let has_lives = earlier.clone().any(|it| it.more && it.pruned_below.is_none());
        let heights = history.current.iter().chain(earlier.flat_map(|it| &it.changes));
        let heights = heights.map(|change| change.position.height);
        let height = heights.clone().next_back()?;
        let listed = heights.filter(|it| *it == height).count()
            + before.filter(|it| it.height == height).map_or(0, |it| it.listed);
        ((has_versions && history.gap.is_none()) || has_lives).then_some(Self { height, listed })
    }
}

impl Default for HistoryOptions {
    /// Up to 1,000 versions, and the last delete before them.
    fn default() -> Self {
        Self { versions_max: 1000, oldest_version: 1, earlier_max: 1, after: None }
    }
}

/// The history of a key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct History {
    /// The height at which the key was read.
    pub height: Sequence,
    /// The key's version then; 0 if it was absent.
    pub version: u64,
    /// The versions of the present life, the newest first and without a gap.
    pub current: Vec<Change>,
    /// How certain it is that `current` is correct and has no gap.
    pub mark: Mark,
    /// The older versions that were wanted and that no replica could prove.
    pub gap: Option<Gap>,
    /// The changes from before the key was last created, or why they cannot be listed; `None` if they were not asked for.
    pub earlier: Option<Result<EarlierLives, String>>,
    /// Where the next page begins, if the options have left out older changes.
    pub next: Option<HistoryCursor>,
}

/// Versions that are missing from a history: all from 1 to `newest`.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Gap {
    /// The newest missing version.
    pub newest: u64,
    /// The reason, for each replica.
    pub reason: String,
    /// Whether asking again does not help, as when all replicas have pruned the blocks.
    pub is_permanent: bool,
}

/// The changes of a key before its present life.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct EarlierLives {
    /// The changes, the newest first. The first is a delete, except on a later page.
    pub changes: Vec<Change>,
    /// How certain it is that no change is missing from the list.
    pub mark: Mark,
    /// Whether older changes may exist.
    pub more: bool,
    /// The height below which the replicas have pruned their blocks, if the list ends there.
    pub pruned_below: Option<Sequence>,
}

/// One put or delete of a key.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Change {
    /// The version and value, or the delete. A sealed value is decrypted if the client can do that.
    pub change: KeyChange,
    /// Whether the value is sealed.
    pub protection: Protection,
    /// The request that made it, for [`Browser::receipt`].
    pub position: RequestPosition,
    /// The ledger's time of its block.
    pub timestamp: Timestamp,
    /// The client that signed the request.
    pub author: Author,
    /// The call of an application that made it, in words.
    pub call: Option<String>,
    /// As `call`, but without the idempotency key, which a caller could choose so that it looks like the input.
    pub call_without_key: Option<String>,
    /// How certain these fields are. The author's organization has a mark of its own.
    pub mark: Mark,
}

/// A change from a checked entry.
#[derive(Clone)]
struct Found {
    change: KeyChange,
    position: RequestPosition,
    client: ClientId,
    call: Option<String>,
    call_without_key: Option<String>,
    proposal: Option<Digest>,
    recovered: bool,
}

/// The walk through the present life of a key.
struct Walk<'a> {
    key: &'a [u8],
    created: Sequence,
    /// The changes that are still wanted lie before this position.
    before: RequestPosition,
    /// The version that has to come next.
    next: u64,
    /// The oldest version that is wanted, at least 1.
    oldest: u64,
    /// The bytes that further values may take.
    room: usize,
    found: Batch,
}

/// Changes that the caller has not seen yet.
#[derive(Default)]
struct Batch {
    changes: Vec<Found>,
    bytes: usize,
}

impl Browser {
    /// Fetches the history of a key. Where replicas may lie, this orders one read, which adds a block.
    ///
    /// # Errors
    /// When the key cannot be read. Versions that cannot be fetched are a [`Gap`] in the result.
    pub async fn history(
        &mut self,
        key: &[u8],
        options: HistoryOptions,
    ) -> Result<History, BrowseError> {
        self.history_within(key, options, usize::MAX).await
    }

    /// As [`Self::history`], but each of the two lists ends early once its values have more than `bytes_max` bytes.
    #[doc(hidden)]
    pub async fn history_within(
        &mut self,
        key: &[u8],
        options: HistoryOptions,
        bytes_max: usize,
    ) -> Result<History, BrowseError> {
        self.fetch_history(key, options, bytes_max, &Some).await
    }

    /// As [`Self::history`], but the lists have only what `keep` returns of each change, and no more stays in memory. All changes
    /// are checked. There is no next page.
    #[doc(hidden)]
    pub async fn history_keeping(
        &mut self,
        key: &[u8],
        options: HistoryOptions,
        keep: impl Fn(Change) -> Option<Change> + Sync,
    ) -> Result<History, BrowseError> {
        Ok(History { next: None, ..self.fetch_history(key, options, usize::MAX, &keep).await? })
    }

    async fn fetch_history(
        &mut self,
        key: &[u8],
        options: HistoryOptions,
        bytes_max: usize,
        keep: Keep<'_>,
    ) -> Result<History, BrowseError> {
        // The walk begins at the read's height, which a liar could lower in a quorum read.
        let client = self.client.clone().with_quorum_reads(false).with_envelopes();
        let client = client.with_consistency(Consistency::Linearizable);
        let (row, read) = client.get(key).await?;
        let height = read.height;
        // The read may have shown the client new members.
        self.follow_members().await?;
        let mut walk = self.begin(key, row, height).await?;
        let version = walk.next;
        let (mut present, mut former) = (Vec::new(), None);
        if let Some(after) = options.after {
            let rest = self.resume(&mut walk, after).await?;
            if walk.next > 0 { present = rest } else { former = Some(rest) }
        }
        let fitting = walk.next.saturating_sub(options.versions_max).saturating_add(1);
        walk.oldest = options.oldest_version.max(fitting);
        walk.room = bytes_max;
        let begin = if former.is_some() { walk.before } else { end_of(height) };
        let first = walk.next;
        walk.take(present);
        let read = if self.replicas_may_lie() { Mark::Proven } else { Mark::Reported };
        // The read's own block counts too, if it decided where the walk began.
        let mut mark = self.headers.get(&height).map_or(read, |attested| read.min(attested.mark));
        let mut current = Vec::new();
        let gap = loop {
            self.walk(&mut walk).await;
            let goes_on = !walk.is_done() && walk.found.is_full();
            let gap = (!walk.is_done()).then(|| Gap {
                newest: walk.next,
                reason: self.reasons(),
                is_permanent: self.is_hopeless(),
            });
            let changes = self.complete(key, &mut walk.found).await?;
            mark = changes.iter().map(|change| change.mark).fold(mark, Mark::min);
            current.extend(changes.into_iter().filter_map(keep));
            if !goes_on {
                break gap;
            }
        };
        let earlier = if walk.next == 0 && options.earlier_max > 0 {
            let including = |RequestPosition { height, index }| RequestPosition {
                height,
                index: index.saturating_add(1),
            };
            let before = if walk.next < first { including(walk.before) } else { begin };
            let most = (options.earlier_max, bytes_max);
            Some(self.earlier_lives(key, before, former, most, keep).await)
        } else {
            None
        };
        let mut history = History { height, version, current, mark, gap, earlier, next: None };
        history.next = HistoryCursor::at_end_of(&history, options.after);
        let earlier = history.earlier.iter_mut().flatten().flat_map(|it| &mut it.changes);
        self.name_authors(history.current.iter_mut().chain(earlier).collect()).await;
        Ok(history)
    }

    /// Empties a batch, and returns its changes with their headers' facts and their decrypted values.
    async fn complete(
        &mut self,
        key: &[u8],
        batch: &mut Batch,
    ) -> Result<Vec<Change>, ClientError> {
        let is_full = batch.is_full();
        let mut changes = self.described(std::mem::take(batch).changes).await;
        let Some(oldest) = changes.last().map(|it| it.position.height) else { return Ok(changes) };
        if is_full {
            // A long walk would otherwise collect a header for each version.
            self.headers.retain(|height, _| *height <= oldest);
        }
        Box::pin(self.decrypt(key, &mut changes)).await?;
        Ok(changes)
    }

    /// Decrypts those values of a key that are sealed, as far as the client can.
    async fn decrypt(&self, key: &[u8], changes: &mut [Change]) -> Result<(), ClientError> {
        if self.client.keeps_envelopes() {
            return Ok(());
        }
        for Change { change, protection, .. } in changes {
            let KeyChange::Put { value, .. } = change else { continue };
            match self.client.open(key, value).await {
                Ok(None) => {}
                Ok(Some(opening)) => (*value, *protection) = (opening.value, Protection::Readable),
                Err(error) if error.kind() == ErrorKind::Sealed => {
                    *protection = Protection::Unreadable
                }
                Err(error) => return Err(error),
            }
        }
        Ok(())
    }

    /// Adds the authors' names. They are optional, so a failure to read them is ignored.
    async fn name_authors(&self, changes: Vec<&mut Change>) {
        let clients = changes.iter().map(|change| change.author.client).collect();
        let names = Box::pin(self.client.names(clients)).await.unwrap_or_default();
        for Change { author, .. } in changes {
            author.name = names.get(&author.client).cloned();
        }
    }

    /// All changes of a key in one block, the newest first, with their values as the block has them. This adds no block.
    ///
    /// # Errors
    /// As [`Self::block`].
    pub async fn changes_in(
        &mut self,
        key: &[u8],
        height: Sequence,
    ) -> Result<Vec<Change>, BrowseError> {
        let found = self.found_in(key, height).await?;
        Ok(self.described(found).await)
    }

    /// Finds the version and the heights with which the walk begins.
    ///
    /// A read reports heights that are one too low if its own block changes the key again. In that case the walk begins
    /// at the end of that block.
    async fn begin<'a>(
        &mut self,
        key: &'a [u8],
        row: Option<KeyValue>,
        height: Sequence,
    ) -> Result<Walk<'a>, BrowseError> {
        let (mut created, mut modified, mut version) = row.map_or((height, height, 0), |row| {
            (row.create_revision, row.mod_revision, row.version)
        });
        if version > 0 && modified.next() >= height {
            let own = self.found_in(key, height).await?;
            if let Some(last) = own.first() {
                (modified, version) = (height, last.change.version().unwrap_or(0));
            }
            if own.iter().any(|found| found.change.creates()) {
                created = height;
            }
        }
        let before = end_of(modified);
        Ok(Walk {
            key,
            created,
            before,
            next: version,
            oldest: 1,
            room: usize::MAX,
            found: Batch::default(),
        })
    }

    /// Moves a walk to the end of the page before, and returns the older changes in that block. They are of an earlier life if the
    /// walk has no version left.
    async fn resume(
        &mut self,
        walk: &mut Walk<'_>,
        after: HistoryCursor,
    ) -> Result<Vec<Found>, BrowseError> {
        let HistoryCursor { height, listed } = after;
        let mut changes = self.found_in(walk.key, height).await?;
        if listed > changes.len() || height > walk.before.height {
            return Err(BrowseError::NotFound(format!(
                "no page of this key's history ends at {after}"
            )));
        }
        let rest = changes.split_off(listed);
        let is_present = walk.next > 0
            && height >= walk.created
            && changes.iter().all(|it| it.change != KeyChange::Delete);
        let version = changes[listed - 1].change.version().filter(|_| is_present);
        (walk.next, walk.before) =
            (version.map_or(0, |it| it.saturating_sub(1)), RequestPosition { height, index: 0 });
        Ok(rest)
    }

    /// Takes versions from one replica for as long as they hold, and then from the next one. It pauses when its batch is full.
    async fn walk(&mut self, walk: &mut Walk<'_>) {
        let mut creating: Option<Vec<Found>> = None;
        let mut asked = BTreeSet::new();
        while let Some(replica) = self.next_source(&mut asked).await {
            let stopped = self.follow(&replica, walk).await;
            if walk.is_done() || (stopped.is_ok() && walk.found.is_full()) {
                return;
            }
            if creating.is_none() {
                creating = self.found_in(walk.key, walk.created).await.ok();
            }
            // Of the creating block, only the changes from the last version 1 on belong to the present life.
            let newest = creating.iter().flatten().next().map(|found| found.change.version());
            if newest == Some(Some(walk.next)) {
                return walk.take(creating.into_iter().flatten());
            }
            // A single replica's header may be the lie, so it accuses nobody.
            let is_certain = !self.replicas_may_lie()
                || self.headers.get(&walk.created).is_some_and(|it| it.mark > Mark::Reported);
            match stopped {
                Err(why) => self.pass_over(&replica, why),
                Ok(()) if newest.is_some() && is_certain => {
                    self.pass_over(&replica, walk.left_out())
                }
                Ok(()) => return,
            }
        }
    }

    /// Follows one replica's links until it claims that only the creating block is left.
    async fn follow(&mut self, replica: &Member, walk: &mut Walk<'_>) -> Result<(), NoReply> {
        // Each round takes at least one version, or ends.
        while !walk.is_done() && !walk.found.is_full() && walk.before.height > walk.created {
            let limit = u32::try_from(walk.next - walk.oldest + 1).unwrap_or(u32::MAX);
            let (key, before) = (ByteBuf::from(walk.key), walk.before);
            let query = Query::Changes { key, before, limit, earlier_lives: false };
            let Reply::Changes { mut entries, end } = self.ask(replica, &query).await? else {
                return Err(NoReply::unfitting());
            };
            let above = entries.iter().take_while(|entry| entry.height > walk.created).count();
            let is_last = entries.is_empty() || above < entries.len();
            entries.truncate(above.min(limit as usize));
            if entries.iter().any(|entry| entry.position() >= before) {
                return Err(walk.left_out());
            }
            let (holding, fault) = self.check(&entries).await;
            for entry in &entries[..holding] {
                let changes = found_in_entry(walk.key, entry);
                let newest = changes.first().and_then(|found| found.change.version());
                if walk.is_done() {
                    return Ok(());
                } else if newest != Some(walk.next) {
                    return Err(walk.left_out());
                }
                walk.take(changes);
            }
            match (fault, end) {
                (Some(why), _) => return Err(why),
                (None, PageEnd::Unavailable(why)) => return Err(NoReply::Unavailable(why)),
                (None, PageEnd::More) if !is_last => {}
                (None, PageEnd::More | PageEnd::Complete) => break,
            }
        }
        Ok(())
    }

    /// Lists the changes from the last delete before a position on, from pages on which the replicas agree. If the list is
    /// resumed, it begins with the changes in `resumed` instead of at a delete.
    async fn earlier_lives(
        &mut self,
        key: &[u8],
        mut before: RequestPosition,
        resumed: Option<Vec<Found>>,
        (changes_max, bytes_max): (usize, usize),
        keep: Keep<'_>,
    ) -> Result<EarlierLives, String> {
        let is_resumed = resumed.is_some();
        let (mut batch, mut changes) = (Batch::default(), Vec::new());
        resumed.into_iter().flatten().for_each(|found| batch.push(found));
        let (mut count, mut bytes) = (batch.changes.len(), batch.bytes);
        let (mut mark, mut more, mut pruned_below) = (Mark::Agreed, true, None);
        // Only the request that created the key and the read's own block add no change, so the list grows.
        while more && count < changes_max && bytes < bytes_max {
            if batch.is_full() {
                let full = self.complete(key, &mut batch).await.map_err(|it| it.to_string())?;
                changes.extend(full.into_iter().filter_map(keep));
            }
            let limit = u32::try_from(changes_max - count).unwrap_or(u32::MAX);
            let (key_bytes, limit) = (ByteBuf::from(key), limit.saturating_add(1));
            let query = Query::Changes { key: key_bytes, before, limit, earlier_lives: true };
            let Some((Reply::Changes { entries, end }, agreed)) =
                self.page_of_changes(&query, changes_max > 1).await
            else {
                return Err(self.reasons());
            };
            let unproven = || "the replicas do not agree on them".to_owned();
            let is_stuck = entries.is_empty() && end == PageEnd::More;
            if is_stuck || self.check(&entries).await.1.is_some() {
                return Err(unproven());
            }
            for entry in &entries {
                let found = found_in_entry(key, entry);
                if found.is_empty() || entry.position() >= before {
                    return Err(unproven());
                }
                before = entry.position();
                // The puts after the last delete belong to the present life.
                let is_first = count == 0 && !is_resumed;
                let is_present = |it: &Found| is_first && it.change != KeyChange::Delete;
                for found in found.into_iter().skip_while(is_present) {
                    (count, bytes) = (count + 1, bytes + found.bytes());
                    batch.push(found);
                }
            }
            match end {
                PageEnd::Unavailable(Unavailable::Pruned(floor)) if count > 0 => {
                    pruned_below = Some(floor);
                }
                PageEnd::Unavailable(why) => {
                    return Err(format!("each replica that replied {why}"));
                }
                PageEnd::Complete | PageEnd::More => {}
            }
            (mark, more) = (mark.min(agreed), end == PageEnd::More);
        }
        let excess = count.saturating_sub(changes_max);
        pruned_below.take_if(|_| excess > 0);
        more |= excess > 0 || pruned_below.is_some();
        batch.changes.truncate(batch.changes.len() - excess);
        let last = self.complete(key, &mut batch).await.map_err(|it| it.to_string())?;
        changes.extend(last.into_iter().filter_map(keep));
        Ok(EarlierLives { changes, mark, more, pruned_below })
    }

    /// The page on which the voters agree. If it ends at their floor, an observer's longer page is taken, as its word.
    /// Only a caller that `needs_all` waits for connections to the observers.
    async fn page_of_changes(&mut self, query: &Query, needs_all: bool) -> Option<(Reply, Mark)> {
        let agreed = self.agreed(query).await?;
        let Reply::Changes { entries: known, end: PageEnd::Unavailable(Unavailable::Pruned(_)) } =
            &agreed.0
        else {
            return Some(agreed);
        };
        if needs_all {
            self.add_observers().await;
        }
        let mut replies = self.ask_each(self.observers(), query);
        while let Some((observer, reply)) = self.next(&mut replies).await {
            if let Reply::Changes { entries, end } = &reply
                && self.takes_word_of(&observer)
                && entries.starts_with(known)
                && answers(query, entries)
                && (entries.len() > known.len() || *end == PageEnd::Complete)
                && self.check(entries).await.1.is_none()
            {
                return Some((reply, Mark::Reported));
            }
        }
        Some(agreed)
    }

    /// Reads a whole block, and returns its changes of a key, the newest first.
    async fn found_in(&mut self, key: &[u8], height: Sequence) -> Result<Vec<Found>, BrowseError> {
        let mut found = Vec::new();
        self.visit(height, |entry| found.extend(found_in_entry(key, entry).into_iter().rev()))
            .await?;
        found.reverse();
        Ok(found)
    }

    async fn described(&mut self, found: Vec<Found>) -> Vec<Change> {
        self.learn_clients(Vec::from_iter(found.iter().map(|found| found.client))).await;
        let describe =
            |Found { change, position, client, call, call_without_key, proposal, recovered }| {
                let attested = self.headers.get(&position.height)?;
                let (timestamp, mark) = (attested.header.timestamp, attested.mark);
                let author =
                    Author { proposal, recovered, ..self.author(client, proposal.is_none()) };
                let protection = Protection::Plain;
                Some(Change {
                    change,
                    protection,
                    position,
                    timestamp,
                    author,
                    call,
                    call_without_key,
                    mark,
                })
            };
        found.into_iter().filter_map(describe).collect()
    }
}

impl Change {
    /// The changes of a key by the request of a verified receipt, the newest first. A sealed value stays as the block has it.
    #[doc(hidden)]
    #[must_use]
    pub fn proven_by(key: &[u8], receipt: &Receipt, organization: Option<&str>) -> Vec<Self> {
        let position = RequestPosition { height: receipt.header.height, index: receipt.path.index };
        let describe =
            |Found { change, position, client, call, call_without_key, proposal, recovered }| {
                let organization = organization.map(|name| (name.to_owned(), Mark::Proven));
                let author =
                    Author { client, organization, name: None, replica: None, proposal, recovered };
                let (protection, timestamp) = (Protection::Plain, receipt.header.timestamp);
                Self {
                    change,
                    protection,
                    position,
                    timestamp,
                    author,
                    call,
                    call_without_key,
                    mark: Mark::Proven,
                }
            };
        found_in_request(key, position, &receipt.request, &receipt.result)
            .into_iter()
            .map(describe)
            .collect()
    }
}

impl Found {
    fn bytes(&self) -> usize {
        let value = if let KeyChange::Put { value, .. } = &self.change { value.len() } else { 0 };
        value + 2 * self.call.as_ref().map_or(0, String::len)
    }
}

impl Batch {
    fn push(&mut self, found: Found) {
        self.bytes += found.bytes();
        self.changes.push(found);
    }

    fn is_full(&self) -> bool {
        self.changes.len() >= BATCH_CHANGES || self.bytes >= BATCH_BYTES
    }
}

impl Walk<'_> {
    fn is_done(&self) -> bool {
        self.next < self.oldest || self.room == 0
    }

    /// Takes changes, the newest first, for as long as each is the next version and is wanted.
    fn take(&mut self, changes: impl IntoIterator<Item = Found>) {
        for found in changes {
            if self.is_done() || found.change.version() != Some(self.next) {
                return;
            }
            (self.before, self.next) = (found.position, self.next - 1);
            self.room = self.room.saturating_sub(found.bytes());
            self.found.push(found);
        }
    }

    fn left_out(&self) -> NoReply {
        NoReply::Wrong(format!("left out version {}", self.next))
    }
}

/// Whether these entries, if they are true, are changes of the kind and in the order that the query asks for.
fn answers(query: &Query, entries: &[Entry]) -> bool {
    let Query::Changes { key, before, limit, .. } = query else { return false };
    let positions = std::iter::once(*before).chain(entries.iter().map(Entry::position));
    entries.len() <= ITEMS_MAX.min(*limit as usize)
        && positions.is_sorted_by(|newer, older| newer > older)
        && entries.iter().all(|entry| !found_in_entry(key, entry).is_empty())
}

/// The changes of a key by one request, the newest first.
fn found_in_entry(key: &[u8], entry: &Entry) -> Vec<Found> {
    found_in_request(key, entry.position(), &entry.request, &entry.result)
}

fn found_in_request(
    key: &[u8],
    position: RequestPosition,
    request: &SignedRequest,
    result: &[u8],
) -> Vec<Found> {
    let (client, changes) = (request.key().client, changes_of(key, request, result).into_iter());
    let asked = |words: fn(&[u8]) -> Option<String>| request.operations().and_then(words);
    let (call, call_without_key) =
        (asked(application_words::asked), asked(application_words::asked_without_key));
    let (proposal, recovered) = match governance_reply(result) {
        Some(governance::Reply::Deployed { proposal, .. }) => (Some(proposal), false),
        Some(governance::Reply::Recovered { proposal, .. }) => (Some(proposal), true),
        _ => (None, false),
    };
    changes
        .rev()
        .map(|change| Found {
            change,
            position,
            client,
            call: call.clone(),
            call_without_key: call_without_key.clone(),
            proposal,
            recovered,
        })
        .collect()
}

fn governance_reply(result: &[u8]) -> Option<governance::Reply> {
    let outcome = wire::decode(result, wire::FRAME_BYTES_MAX).ok()?;
    let Outcome::Executed(result) = outcome else { return None };
    governance::Reply::decode(&result)
}

fn end_of(height: Sequence) -> RequestPosition {
    RequestPosition { height, index: u32::MAX }
}
