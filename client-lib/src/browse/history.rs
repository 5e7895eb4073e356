//! Fetches the history of a key. A [`LifeWalk`] proves that no version is missing, and an [`EarlierWalk`] checks what came before.

use conclave_client_core::browser_core::{
    ChangeBatch, EarlierWalk, LifeWalk, NoReply, ProvenChange,
};
use conclave_protocol::frames::browse_wire::{BlockEntry, PageEnd, Query, Reply, Unavailable};
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::key_changes::KeyChange;
use conclave_protocol::membership::Member;
use conclave_protocol::receipt::Receipt;
use conclave_protocol::types::{RequestPosition, Sequence, Timestamp};
use std::collections::BTreeSet;
use std::fmt;

use super::{Author, BrowseError, Browser, Mark};
use crate::error::{ClientError, ErrorKind};
use crate::sealing::Protection;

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
    /// The request that made it, for [`Browser::fetch_receipt`].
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
        let mut walk = LifeWalk::new(key, row, height);
        if walk.needs_block(height) {
            walk.begin_after(&self.found_in(key, height).await?);
        }
        let (version, mut present) = (walk.next, Vec::new());
        if let Some(after) = options.after {
            let unknown = || format!("no page of this key's history ends at {after}");
            let rest = walk.resume(self.found_in(key, after.height).await?, after.listed);
            present = rest.ok_or_else(|| BrowseError::NotFound(unknown()))?;
        }
        walk.limit(options.oldest_version, options.versions_max, bytes_max);
        walk.take(present);
        let read = self.core.at_best(Mark::Proven);
        // The read's own block counts too, if it decided where the walk began.
        let mut mark =
            self.core.headers.get(&height).map_or(read, |attested| read.min(attested.mark));
        let mut current = Vec::new();
        let gap = loop {
            self.walk(&mut walk).await;
            let goes_on = !walk.is_done() && walk.found.is_full();
            let gap = (!walk.is_done()).then(|| Gap {
                newest: walk.next,
                reason: self.core.reasons(),
                is_permanent: self.core.is_hopeless(),
            });
            let changes = self.complete(key, &mut walk.found).await?;
            mark = changes.iter().map(|change| change.mark).fold(mark, Mark::min);
            current.extend(changes.into_iter().filter_map(keep));
            if !goes_on {
                break gap;
            }
        };
        let earlier = match walk.earlier(&self.core, (options.earlier_max, bytes_max)) {
            Some(walk) if options.earlier_max > 0 => {
                Some(self.earlier_lives(key, walk, options.earlier_max > 1, keep).await)
            }
            Some(_) | None => None,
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
        batch: &mut ChangeBatch,
    ) -> Result<Vec<Change>, ClientError> {
        let is_full = batch.is_full();
        let mut changes = self.described(std::mem::take(batch).changes).await;
        let Some(oldest) = changes.last().map(|it| it.position.height) else { return Ok(changes) };
        if is_full {
            // A long walk would otherwise collect a header for each version.
            self.core.headers.retain(|height, _| *height <= oldest);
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

    /// Takes versions from one replica for as long as they hold, and then from the next one. It pauses when its batch is full.
    async fn walk(&mut self, walk: &mut LifeWalk<'_>) {
        let (mut creating, mut asked) = (None, BTreeSet::new());
        while let Some(replica) = self.next_source(&mut asked).await {
            let stopped = self.follow(&replica, walk).await;
            if walk.is_done() || (stopped.is_ok() && walk.found.is_full()) {
                return;
            }
            if creating.is_none() {
                creating = self.found_in(walk.key, walk.created).await.ok();
            }
            let block = creating.as_deref().unwrap_or_default();
            let Some(why) = walk.take_creating(&self.core, block, stopped) else { return };
            self.pass_over(&replica, why);
        }
    }

    /// Follows one replica's links until it claims that only the creating block is left.
    async fn follow(&mut self, replica: &Member, walk: &mut LifeWalk<'_>) -> Result<(), NoReply> {
        // Each round takes at least one version, or ends.
        while let Some(query) = walk.query() {
            let page = walk.page_of(self.ask(replica, &query).await?)?;
            self.establish_for(&page.0).await;
            if !walk.take_page(&self.core, page)? {
                break;
            }
        }
        Ok(())
    }

    /// Lists the earlier lives from pages on which the replicas agree. Only a caller that `needs_all` waits for connections to the
    /// observers.
    async fn earlier_lives(
        &mut self,
        key: &[u8],
        mut walk: EarlierWalk<'_>,
        needs_all: bool,
        keep: Keep<'_>,
    ) -> Result<EarlierLives, String> {
        let mut changes = Vec::new();
        loop {
            let query = walk.query();
            if walk.found.is_full() || query.is_none() {
                let full =
                    self.complete(key, &mut walk.found).await.map_err(|it| it.to_string())?;
                changes.extend(full.into_iter().filter_map(keep));
            }
            let Some(query) = query else { break };
            let page = self.page_of_changes(&walk, &query, needs_all).await;
            let page = page.ok_or_else(|| self.core.reasons())?;
            self.establish_for(&page.0).await;
            walk.take_page(&self.core, page)?;
        }
        let EarlierWalk { mark, more, pruned_below, .. } = walk;
        Ok(EarlierLives { changes, mark, more: more || pruned_below.is_some(), pruned_below })
    }

    /// The page on which the voters agree. If it ends at their floor, an observer's longer page is taken, as its word.
    async fn page_of_changes(
        &mut self,
        walk: &EarlierWalk<'_>,
        query: &Query,
        needs_all: bool,
    ) -> Option<(Vec<BlockEntry>, PageEnd, Mark)> {
        let (Reply::Changes { entries: known, end }, mark) = self.agreed(query).await? else {
            return None;
        };
        if !matches!(end, PageEnd::Unavailable(Unavailable::Pruned(_))) {
            return Some((known, end, mark));
        }
        if needs_all {
            self.add_observers().await;
        }
        let mut replies = self.ask_each(self.observers(), query);
        while let Some((observer, reply)) = self.next(&mut replies).await {
            if let Reply::Changes { entries, end } = reply
                && walk.is_longer(&self.core, (&observer, &entries, end), &known)
            {
                self.establish_for(&entries).await;
                if entries.iter().all(|it| self.core.check(it).is_ok()) {
                    return Some((entries, end, Mark::Reported));
                }
            }
        }
        Some((known, end, mark))
    }

    /// Reads a whole block, and returns its changes of a key, the newest first.
    async fn found_in(
        &mut self,
        key: &[u8],
        height: Sequence,
    ) -> Result<Vec<ProvenChange>, BrowseError> {
        let mut found = Vec::new();
        self.visit(height, |entry| {
            found.extend(ProvenChange::in_entry(key, entry).into_iter().rev())
        })
        .await?;
        found.reverse();
        Ok(found)
    }

    async fn described(&mut self, found: Vec<ProvenChange>) -> Vec<Change> {
        self.learn_clients(Vec::from_iter(found.iter().map(|found| found.client))).await;
        let describe = |found: ProvenChange| {
            let attested = self.core.headers.get(&found.position.height)?;
            let author = self.author(found.client, found.proposal.is_none());
            Some(Change::new(found, author, attested.header.timestamp, attested.mark))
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
        let describe = |found: ProvenChange| {
            let organization = organization.map(|name| (name.to_owned(), Mark::Proven));
            let author = Author { organization, ..Author::of(found.client) };
            Self::new(found, author, receipt.header.timestamp, Mark::Proven)
        };
        let found = ProvenChange::in_request(key, position, &receipt.request, &receipt.result);
        found.into_iter().map(describe).collect()
    }

    fn new(found: ProvenChange, author: Author, timestamp: Timestamp, mark: Mark) -> Self {
        let ProvenChange { change, position, call, proposal, recovered, .. } = found;
        let (author, protection) = (Author { proposal, recovered, ..author }, Protection::Plain);
        let (call, call_without_key) = call;
        Self { change, protection, position, timestamp, author, call, call_without_key, mark }
    }
}
