//! Moves a table from one revision of the ledger to a later one: by a watch where it can, and otherwise by a listing.

use conclave_client_lib::browse::Browser;
use conclave_client_lib::{Client, WatchError, WatchOptions, Watcher};
use conclave_config::ExitCode;
use conclave_crypto::envelope::is_marked;
use conclave_protocol::frames::page_wire::Tip;
use conclave_protocol::kv::call::{Entry, EventKind, Revision};
use conclave_protocol::sealing::inputs::envelopes_in;
use conclave_records::jsonb;
use conclave_sheet::Flaw;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

use super::error::Error;
use super::row::Row;
use super::table::{Table, TableProgress};
use crate::cli::copies::copy_source::CopySource;
use crate::cli::copies::provenance::LastWrite;
use crate::cli::import::meter::Meter;
use crate::cli::output::{Failure, note, warn};

/// The least time between two transactions, each of which costs the replicas a signature.
const PACE: Duration = Duration::from_millis(100);

/// The least time for which changes are gathered.
const GATHERING: Duration = Duration::from_millis(20);

/// A transaction takes no further revision once its changes have so many bytes.
const BATCH_BYTES: usize = 8 << 20;

/// A watch reports its progress every five seconds. After this long without a word, the mirror asks why.
const SILENCE: Duration = Duration::from_secs(15);

pub(super) struct Follower<'a> {
    source: &'a CopySource,
    table: Table<'a>,
    /// A recent state of the ledger.
    tip: TableProgress,
    /// The revision of the table; `None` if the keys have to be listed.
    revision: Option<Revision>,
    watcher: Option<Watcher>,
    /// The earliest time for the next transaction.
    due: Instant,
    /// The warnings and notes that it has printed while following.
    said: BTreeSet<String>,
}

/// The changes of some whole revisions, with the last entry of each key; `None` if it was deleted.
struct Batch {
    changes: BTreeMap<Vec<u8>, Option<Entry>>,
    revision: Revision,
}

impl<'a> Follower<'a> {
    /// Checks that the ledger still has what the table shows, unless the user wants to `reload` it.
    pub(super) async fn new(
        source: &'a CopySource,
        table: Table<'a>,
        reload: bool,
    ) -> Result<Self, Error> {
        let stored = table.progress().filter(|_| !reload);
        let (tip, continues) = read_tip(&source.client, stored).await?;
        let revision = stored.filter(|_| continues && table.is_alike()).map(|it| it.revision);
        Ok(Self {
            source,
            table,
            tip,
            revision,
            watcher: None,
            due: Instant::now(),
            said: BTreeSet::new(),
        })
    }

    /// Returns once the table has all that was written before this follower began.
    pub(super) async fn catch_up(&mut self) -> Result<Revision, Error> {
        let wanted = self.tip.revision;
        loop {
            self.step().await?;
            if let Some(revision) = self.revision.filter(|it| *it >= wanted) {
                self.reopen().await?;
                self.table.remarks().await?.iter().for_each(|remark| warn(remark));
                return Ok(revision);
            }
        }
    }

    pub(super) async fn follow(&mut self) -> Result<(), Error> {
        loop {
            self.step().await?;
            self.reopen().await?;
        }
    }

    async fn step(&mut self) -> Result<(), Error> {
        let Some(revision) = self.revision else { return self.list().await };
        let client = &self.source.client;
        let watcher = match &mut self.watcher {
            Some(watcher) => watcher,
            none => none.insert(watch(self.source, revision).await?),
        };
        match gather(watcher, self.due).await {
            Ok(Some(batch)) => return self.apply(batch).await,
            Ok(None) => watcher.request_progress().await?,
            Err(WatchError::Compacted(_)) => {
                note("the next changes were compacted, so the mirror lists all keys again");
                (self.revision, self.watcher) = (None, None);
            }
            Err(stopped @ WatchError::Stopped) => {
                // A read tells why.
                client.barrier().await?;
                return Err(Error::Outage(Failure::new(ExitCode::Error, stopped.to_string())));
            }
        }
        Ok(())
    }

    async fn list(&mut self) -> Result<(), Error> {
        (self.tip, _) = read_tip(&self.source.client, Some(self.tip)).await?;
        let (mut pages, meter, mut count) =
            (self.source.pages(Some(self.tip.revision)), Meter::new(0), 0);
        // A secret that arrives during the listing has to count as new.
        let secrets = self.secrets().await?;
        self.table.begin().await?;
        self.table.clear().await?;
        let mut next = pages.next().await?;
        while let Some(paged) = next {
            count += paged.page.entries.len() as u64;
            let entries = paged
                .page
                .entries
                .into_iter()
                .map(|it| (it.entry, LastWrite::InBlock(it.mod_height)))
                .collect();
            (next, _) = tokio::try_join!(async { Ok(pages.next().await?) }, self.put(entries))?;
            meter.show(count);
        }
        meter.finish();
        self.commit(self.tip.revision, secrets).await
    }

    /// Writes the rows with envelopes again, if the home can now decrypt other things than before.
    async fn reopen(&mut self) -> Result<(), Error> {
        let secrets = self.secrets().await?;
        let Some(revision) = self.revision.filter(|_| secrets != self.table.secrets()) else {
            return Ok(());
        };
        self.table.begin().await?;
        // They are read from the ledger, since whoever can write the table could plant an envelope there.
        let mut pages = (!self.table.is_complete()).then(|| self.source.pages(Some(revision)));
        while let Some(pages) = &mut pages
            && let Some(paged) = pages.next().await?
        {
            let sealed = paged.page.entries.into_iter().filter(|it| has_envelope(&it.entry.value));
            let sealed =
                Vec::from_iter(sealed.map(|it| (it.entry, LastWrite::InBlock(it.mod_height))));
            self.table.uncount(&Vec::from_iter(sealed.iter().map(|(it, _)| &it.key[..]))).await?;
            self.put(sealed).await?;
        }
        self.commit(revision, secrets).await
    }

    async fn secrets(&self) -> Result<Option<String>, Error> {
        Ok(self.source.secrets().await?.map(|it| it.to_string()))
    }

    async fn apply(&mut self, Batch { changes, revision }: Batch) -> Result<(), Error> {
        self.due = Instant::now() + PACE;
        let write = async {
            self.table.begin().await?;
            self.table.uncount(&Vec::from_iter(changes.keys().map(Vec::as_slice))).await?;
            self.table
                .delete(
                    changes
                        .iter()
                        .filter(|(_, it)| it.is_none())
                        .map(|(key, _)| &key[..])
                        .collect(),
                )
                .await?;
            let written = |entry: Entry| {
                let revision = entry.mod_revision;
                (entry, LastWrite::AtRevision(revision))
            };
            self.put(changes.into_values().flatten().map(written).collect()).await
        };
        let known = TableProgress { revision, ..self.tip };
        let ((tip, continues), flaws) =
            tokio::try_join!(read_tip(&self.source.client, Some(known)), write)?;
        if !continues {
            let why = format!(
                "the replicas do not confirm block {}, from which it would go on",
                known.height
            );
            return Err(Error::Outage(Failure::new(ExitCode::Unreachable, why)));
        }
        self.tip = tip;
        for flaw in flaws {
            let words = format!(
                "the column incomplete marks new {}",
                self.source.decryption.rows_with(flaw)
            );
            if self.said.insert(words.clone()) {
                warn(&words);
            }
        }
        self.commit(revision, self.table.secrets()).await
    }

    /// Returns the flaws that the rows have.
    async fn put(&self, rows: Vec<(Entry, LastWrite)>) -> Result<BTreeSet<Flaw>, Error> {
        let (mut entries, written): (Vec<_>, Vec<_>) = rows.into_iter().unzip();
        let inputs = self.source.open(&mut entries, &written, jsonb::fits).await?;
        let rows =
            Vec::from_iter(entries.iter().zip(&inputs).map(|(entry, it)| Row::new(entry, it)));
        self.table.put(&rows).await?;
        Ok(rows.iter().filter_map(|it| it.flaw).collect())
    }

    async fn commit(&mut self, revision: Revision, secrets: Option<String>) -> Result<(), Error> {
        if let Some(seals) = self.source.opened_seals().filter(|it| self.said.insert(it.clone())) {
            note(&seals);
        }
        self.table.commit(TableProgress { revision, ..self.tip }, secrets).await?;
        self.revision = Some(revision);
        Ok(())
    }
}

fn has_envelope(value: &[u8]) -> bool {
    let json = str::from_utf8(value)
        .map(conclave_sheet::escapes::without_lone_surrogates)
        .unwrap_or_default();
    is_marked(value) || !envelopes_in(json.as_bytes()).is_empty()
}

/// The ledger's revision with a block whose hash covers it, and whether it is proven to continue a known state. It is not if
/// that state's block is pruned; a listing is right in any case.
async fn read_tip(
    client: &Client,
    known: Option<TableProgress>,
) -> Result<(TableProgress, bool), Error> {
    let (tip, browser) = tokio::join!(client.barrier(), Browser::open(client));
    let Tip { revision, height, .. } = tip?;
    let [block, earlier] =
        browser?.block_hashes([height, known.map_or(height, |it| it.height)]).await;
    // A ledger that went back may have grown again.
    let is_lost = |it: TableProgress| {
        height < it.height
            || revision < it.revision
            || earlier.as_ref().is_ok_and(|hash| *hash != it.block)
    };
    if known.is_some_and(is_lost) {
        return Err(Error::went_back());
    }
    Ok((TableProgress { revision, height, block: block? }, earlier.is_ok()))
}

async fn watch(source: &CopySource, after: Revision) -> Result<Watcher, Error> {
    let options = WatchOptions {
        start: Some(after.next()),
        progress_notify: true,
        ..WatchOptions::prefix(&source.prefix[..])
    };
    let watcher = source.client.watch(options).await?;
    watcher.request_progress().await?;
    Ok(watcher)
}

/// The next changes; `None` if the watch stays silent.
async fn gather(watcher: &mut Watcher, due: Instant) -> Result<Option<Batch>, WatchError> {
    let Ok(first) = timeout(SILENCE, watcher.next()).await else { return Ok(None) };
    let (mut next, mut changes, mut bytes, end) =
        (first?, BTreeMap::new(), 0, due.max(Instant::now() + GATHERING));
    loop {
        for event in &next.events {
            let entry = &event.entry;
            bytes += size_of::<Entry>() + entry.key.len() + entry.value.len();
            changes
                .insert(entry.key.clone(), (event.kind == EventKind::Put).then(|| entry.clone()));
        }
        if bytes < BATCH_BYTES
            && let Ok(more) = timeout_at(end, watcher.next()).await
        {
            next = more?;
        } else {
            return Ok(Some(Batch { changes, revision: next.revision }));
        }
    }
}
