//! Appends the changes of a prefix to a table. Each page is one transaction with the place at which the next one begins, so every
//! change arrives exactly once.

use conclave_client_lib::browse::{BrowseError, Browser, Moment};
use conclave_config::ExitCode;
use conclave_crypto::Digest;
use conclave_protocol::frames::past_wire::CHANGES_MAX;
use conclave_protocol::kv::call::KeyRange;
use conclave_protocol::past::{ChangePlace, Cursor, Selection};
use conclave_protocol::types::Sequence;
use conclave_records::jsonb;
use serde_json::json;
use std::collections::BTreeSet;
use std::time::Duration;

use super::error::Error;
use super::history_table::{HistoryPosition, HistoryTable};
use crate::cli::copies::copy_source::{CopySource, Decryption};
use crate::cli::import::meter::Meter;
use crate::cli::output::{Failure, note, warn};
use crate::cli::past::{ChangeLine, Opener, check_complete, full_block_warning};

/// The time between two looks at the ledger.
const PACE: Duration = Duration::from_millis(500);

pub(super) struct Historian<'a> {
    source: &'a CopySource,
    table: HistoryTable<'a>,
    /// The warnings and notes that it has printed.
    said: BTreeSet<String>,
    /// Whether it goes on past a block that may lack deletes.
    pub(super) allows_incomplete: bool,
}

impl<'a> Historian<'a> {
    /// Makes the table if it is absent, and empties it if the user wants to `reload` it. It begins after the moment `since`.
    pub(super) async fn new(
        source: &'a CopySource,
        mut table: HistoryTable<'a>,
        since: Option<Moment>,
        reload: bool,
    ) -> Result<Self, Error> {
        let words = match since {
            Some(Moment::After(height)) => format!("block:{}", height.next()),
            Some(Moment::Before(time)) => conclave_config::date(time),
            Some(_) => "now".to_owned(),
            None => "block:1".to_owned(),
        };
        let mut browser = Browser::open(&source.client).await?;
        match table.stored.as_ref().filter(|_| !reload) {
            Some(stored) if since.is_some() && stored.since != words => {
                return Err(Error::refused(format!(
                    "the table begins at {}; to begin at {words}, run the mirror once with --reload",
                    stored.since
                )));
            }
            Some(_) => {}
            None => {
                let first = match since {
                    Some(Moment::After(height)) => height,
                    Some(moment) => browser.locate(moment).await.map_err(Error::of_past)?.height,
                    None => Sequence(0),
                }
                .next();
                let tip = browser.locate(Moment::Now).await?.height;
                if first > tip.next() {
                    return Err(Error::of_past(BrowseError::NoBlock {
                        height: first,
                        tip: Some(tip),
                    }));
                }
                // A table must not be made or emptied for blocks that nobody has.
                let probe = Selection::Period {
                    keys: KeyRange::key([]),
                    from: ChangePlace::start_of(first),
                    through: first.min(tip),
                };
                browser.past(&probe, 1).await.map_err(|it| {
                    Error::of_past(it).with_remark("a mirror can also begin later, with --since")
                })?;
                let [hash] = browser.block_hashes([tip]).await;
                let (known, decryption) = ((tip, hash?), options(&source.decryption));
                table.begin().await?;
                table.clear().await?;
                table
                    .commit(HistoryPosition {
                        first,
                        next: ChangePlace::start_of(first),
                        known,
                        since: words,
                        decryption,
                        secrets: None,
                    })
                    .await?;
            }
        }
        Ok(Self { source, table, said: BTreeSet::new(), allows_incomplete: false })
    }

    /// Returns the last block once the table has all that was written before this call.
    pub(super) async fn catch_up(&mut self) -> Result<Sequence, Error> {
        let mut browser = Browser::open(&self.source.client).await?;
        let tip = browser.locate(Moment::Now).await?.height;
        let known = self.progress().known.0;
        if tip < known && self.source.client.observes() {
            let why =
                format!("the observer is only at block {tip}, and the table at block {known}");
            return Err(BrowseError::Unavailable(why).into());
        }
        if tip < known {
            return Err(Error::went_back());
        }
        self.advance(&mut browser, tip).await?;
        self.table.remarks().await?.iter().for_each(|remark| warn(remark));
        Ok(tip)
    }

    pub(super) async fn follow(&mut self) -> Result<(), Error> {
        loop {
            tokio::time::sleep(PACE).await;
            let tip = self.source.client.recent_height().await?;
            if tip > self.progress().known.0 {
                self.advance(&mut Browser::open(&self.source.client).await?, tip).await?;
            }
        }
    }

    fn progress(&self) -> HistoryPosition {
        self.table.stored.clone().expect("the table was made")
    }

    async fn advance(&mut self, browser: &mut Browser, tip: Sequence) -> Result<(), Error> {
        let HistoryPosition { known: (height, hash), next, .. } = self.progress();
        let [tip_hash, earlier] = browser.block_hashes([tip, height]).await;
        // If that block is pruned, the error of the next page says more.
        if earlier.as_ref().is_ok_and(|it| *it != hash) {
            return Err(Error::went_back());
        }
        if let Err(error) = earlier {
            browser.past(&self.selection(next, tip), 1).await.map_err(Error::of_past)?;
            return Err(error.into());
        }
        self.rewrite(browser).await?;
        self.copy(browser, self.selection(next, tip), Some((tip, tip_hash?))).await
    }

    /// Writes rows again if the options have changed, or if the home can now decrypt other things than before.
    async fn rewrite(&mut self, browser: &mut Browser) -> Result<(), Error> {
        let (stored, decryption) = (self.progress(), options(&self.source.decryption));
        let secrets = self.source.secrets().await?.map(|it| it.to_string());
        if stored.decryption != decryption {
            let written = self.selection(
                ChangePlace::start_of(stored.first),
                stored.next.position.height.min(stored.known.0),
            );
            self.copy(browser, written, None).await.map_err(|it| {
                it.with_remark(
                    "other options of decryption make the mirror read all its rows again",
                )
            })?;
        } else if stored.secrets == secrets {
            return Ok(());
        } else if let Some((first, last)) = self.table.sealed_blocks().await? {
            // They are read from the ledger, since whoever can write the table could plant an envelope there.
            match self.copy(browser, self.selection(ChangePlace::start_of(first), last), None).await
            {
                Err(Error::Fatal(Failure { code: ExitCode::Error, message, .. })) => {
                    warn(&format!("the sealed rows stay as they are: {message}"))
                }
                copied => copied?,
            }
        }
        self.table.begin().await?;
        self.table.commit(HistoryPosition { decryption, secrets, ..stored }).await
    }

    /// Writes the changes of a period. If that ends with a new `tip` they are appended, and otherwise only written again.
    async fn copy(
        &mut self,
        browser: &mut Browser,
        period: Selection,
        tip: Option<(Sequence, Digest)>,
    ) -> Result<(), Error> {
        let (mut rest, meter, mut count) = (Some(period), Meter::new(0), 0);
        while let Some(selection) = rest {
            let mut page = browser.past(&selection, CHANGES_MAX).await.map_err(Error::of_past)?;
            let mut progress = self.progress();
            match (tip, &page.next) {
                (Some(known), Some(Cursor::Place(next))) => {
                    (progress.known, progress.next) = (known, *next)
                }
                (Some(known), _) => {
                    (progress.known, progress.next) = (known, ChangePlace::start_of(known.0.next()))
                }
                (None, _) => page.changes.retain(|change| change.place < progress.next),
            }
            rest = page.next.and_then(|next| selection.rest(&next));
            let full_blocks = Vec::from_iter(page.full_votes.iter().map(|vote| vote.height));
            if tip.is_some() {
                check_complete(&full_blocks, self.allows_incomplete).map_err(Error::Fatal)?;
            }
            let lines =
                ChangeLine::of(page.changes, true, Opener::Copy(self.source, jsonb::fits)).await?;
            self.table.begin().await?;
            self.table.put(&lines, &full_blocks).await?;
            self.table.commit(progress).await?;
            count += lines.len() as u64;
            meter.show(count);
            let suspects =
                browser.suspects().iter().map(|it| format!("{it}; its reply was not used"));
            let warnings = full_blocks.into_iter().map(full_block_warning).chain(suspects);
            warnings.filter(|it| self.said.insert(it.clone())).for_each(|it| warn(&it));
            self.source
                .opened_seals()
                .filter(|it| self.said.insert(it.clone()))
                .iter()
                .for_each(|it| note(it));
        }
        meter.finish();
        Ok(())
    }

    fn selection(&self, from: ChangePlace, through: Sequence) -> Selection {
        Selection::Period { keys: KeyRange::prefix(&self.source.prefix[..]), from, through }
    }
}

/// The options that shape the rows.
fn options(Decryption { decrypt, only_seal }: &Decryption) -> String {
    json!({"decrypt": decrypt, "only_seal": BTreeSet::from_iter(only_seal)}).to_string()
}
