//! Turns dates into blocks, and fetches the pages of a selection from replicas or from an archive.

use conclave_archive::{Archive, ArchiveError};
use conclave_client_lib::Client;
use conclave_client_lib::browse::{Browser, Located, Mark, Moment};
use conclave_config::ExitCode;
use conclave_protocol::frames::past_wire::CHANGES_MAX;
use conclave_protocol::kv::call::{KeyRange, PutLease};
use conclave_protocol::past::{Change, ChangePlace, Page, Selection};
use conclave_protocol::types::{Sequence, Timestamp};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::sync::mpsc;

use super::{When, Zone};
use crate::cli::common::archive_option::ArchiveSource;
use crate::cli::common::run_blocking;
use crate::cli::output::Failure;

/// One visit to the past.
pub(crate) struct Reader {
    backend: Backend,
    pub(crate) zone: Zone,
    /// The blocks between which each date has fallen, in words.
    pub(crate) edges: Vec<String>,
    /// The full blocks in which leases have ended.
    pub(crate) full_blocks: Vec<Sequence>,
    /// Whether a period may include such a block.
    pub(crate) allows_incomplete: bool,
    observes: bool,
    /// The observer's last block, if that had to stand for the present.
    observed_tip: Option<Sequence>,
}

/// The time that a reader asks about.
#[derive(Clone, Copy)]
pub(crate) enum Span {
    /// The rows at its end.
    At(When),
    /// The changes from the start of the first to the end of the second.
    Period(Option<When>, Option<When>),
}

enum Backend {
    Cluster(Box<Browser>),
    Archive(Arc<SharedArchive>),
}

struct SharedArchive {
    source: ArchiveSource,
    archive: Mutex<Archive>,
}

/// The pages of a selection that are still to come.
pub(crate) struct Pages {
    /// The part of the selection that the replicas still have to send.
    pub(crate) rest: Option<Selection>,
    /// An archive's pages, and then `None`.
    stream: Option<mpsc::Receiver<Result<Option<Page>, Failure>>>,
}

impl Reader {
    pub(crate) async fn of_cluster(client: &Client, zone: Zone) -> Result<Self, Failure> {
        let backend = Backend::Cluster(Box::new(Browser::open(client).await?));
        Ok(Self { observes: client.observes(), ..Self::new(backend, zone) })
    }

    pub(crate) async fn for_extract(client: &Client, zone: Zone) -> Result<Self, Failure> {
        Ok(Self::new(Backend::Cluster(Box::new(Browser::for_extract(client).await?)), zone))
    }

    /// The browser, unless it reads an archive.
    pub(crate) fn browser(&mut self) -> Option<&mut Browser> {
        if let Backend::Cluster(browser) = &mut self.backend { Some(browser) } else { None }
    }

    pub(crate) async fn select(
        &mut self,
        keys: KeyRange,
        span: Span,
    ) -> Result<Selection, Failure> {
        match span {
            Span::At(at) => self.rows(keys, at).await,
            Span::Period(since, until) => self.period(keys, since, until).await,
        }
    }

    pub(crate) async fn of_archive(source: ArchiveSource, zone: Zone) -> Result<Self, Failure> {
        let opened =
            run_blocking(move || Ok(SharedArchive { archive: Mutex::new(source.open()?), source }));
        Ok(Self::new(Backend::Archive(Arc::new(opened.await?)), zone))
    }

    fn new(backend: Backend, zone: Zone) -> Self {
        let (edges, full_blocks) = (Vec::new(), Vec::new());
        Self {
            backend,
            zone,
            edges,
            full_blocks,
            allows_incomplete: false,
            observes: false,
            observed_tip: None,
        }
    }

    /// The selection of these keys as they were at the end of `at`.
    pub(crate) async fn rows(&mut self, keys: KeyRange, at: When) -> Result<Selection, Failure> {
        Ok(Selection::Rows { keys, at: self.last_block(at).await? })
    }

    /// The selection of their changes from the start of `since` to the end of `until`.
    pub(crate) async fn period(
        &mut self,
        keys: KeyRange,
        since: Option<When>,
        until: Option<When>,
    ) -> Result<Selection, Failure> {
        let until = until.unwrap_or(When::Now);
        let reversed = |since| {
            Failure::invalid(format!("the period ends at {until}, before it begins at {since}"))
        };
        if let Some(since) = since {
            let start = since.start(&self.zone).map_err(Failure::invalid)?;
            let is_reversed = match (start, until.end(&self.zone).map_err(Failure::invalid)?) {
                (Moment::Before(start), Moment::Before(end)) => start >= end,
                (Moment::After(start), Moment::After(end)) => start >= end,
                _ => false,
            };
            if is_reversed {
                return Err(reversed(since));
            }
        }
        let before = match since
            .map(|it| it.start(&self.zone))
            .transpose()
            .map_err(Failure::invalid)?
            .zip(since)
        {
            None => Sequence(0),
            // That block may be pruned.
            Some((Moment::After(height), _)) => height,
            Some((moment, since)) => {
                self.locate(moment, format!("the start of {since}")).await?.height
            }
        };
        let through = self.last_block(until).await?;
        match since {
            Some(since) if before > through => Err(reversed(since)),
            Some(_) | None => {
                Ok(Selection::Period { keys, from: ChangePlace::start_of(before.next()), through })
            }
        }
    }

    async fn last_block(&mut self, when: When) -> Result<Sequence, Failure> {
        let edge = if matches!(when, When::Month(_) | When::Day(_)) {
            format!("the end of {when}")
        } else {
            when.to_string()
        };
        let Located { height, next_time, .. } =
            self.locate(when.end(&self.zone).map_err(Failure::invalid)?, edge.clone()).await?;
        match next_time.filter(|_| height == Sequence(0)) {
            Some(first) => {
                let why = format!("the ledger begins at {}, after {edge}", self.zone.show(first));
                Err(Failure::new(ExitCode::Error, why))
            }
            None => Ok(height),
        }
    }

    async fn locate(&mut self, moment: Moment, edge: String) -> Result<Located, Failure> {
        let (located, edge) = match &mut self.backend {
            Backend::Cluster(browser) => (browser.locate(moment).await?, edge),
            Backend::Archive(opened) => {
                let opened = Arc::clone(opened);
                let located =
                    run_blocking(move || opened.with(|archive| locate_in(archive, moment))).await?;
                (located, if moment == Moment::Now { "the archive's end".to_owned() } else { edge })
            }
        };
        if self.observes && moment == Moment::Now {
            self.observed_tip = Some(located.height);
        }
        let block = |height: Sequence, time: Timestamp| {
            format!("block {height} ({})", self.zone.show(time))
        };
        let before = located.time.map(|time| block(located.height, time));
        self.edges.extend(
            match (before, located.next_time.map(|time| block(located.height.next(), time))) {
                (Some(before), Some(after)) => {
                    Some(format!("{edge} lies between {before} and {after}"))
                }
                (None, Some(after)) => Some(format!("{edge} lies before {after}")),
                (Some(before), None) => Some(format!("{edge} is the state after {before}")),
                (None, None) => None,
            },
        );
        Ok(located)
    }

    /// Begins to read a selection.
    pub(crate) fn pages(&self, selection: &Selection) -> Pages {
        let Backend::Archive(opened) = &self.backend else {
            return Pages { rest: Some(selection.clone()), stream: None };
        };
        let (opened, selection, (sender, stream)) =
            (Arc::clone(opened), selection.clone(), mpsc::channel(2));
        // An interrupted command does not wait for a thread of its own.
        std::thread::spawn(move || {
            let mut sink = |page| sender.blocking_send(Ok(Some(page))).is_ok();
            let end =
                opened.with(|archive| archive.past(&opened.source.genesis, &selection, &mut sink));
            let _ = sender.blocking_send(end.map(|()| None));
        });
        Pages { rest: None, stream: Some(stream) }
    }

    /// The next page; `None` after the last one. A page of replicas has at most `limit` changes.
    pub(crate) async fn next(
        &mut self,
        pages: &mut Pages,
        limit: u32,
    ) -> Result<Option<Page>, Failure> {
        let page = match (&mut self.backend, pages.rest.take(), &mut pages.stream) {
            (Backend::Cluster(browser), Some(selection), _) => {
                let mut page = browser.past(&selection, limit).await?;
                if matches!(selection, Selection::Rows { .. }) {
                    for row in page.changes.iter_mut().filter(|it| it.lease == PutLease::Keep) {
                        row.lease = kept_lease(browser, row).await?;
                    }
                }
                pages.rest = page.next.as_ref().and_then(|next| selection.rest(next));
                Some(page)
            }
            (_, _, Some(stream)) => {
                let ended =
                    || Failure::new(ExitCode::Error, "the reading of the archive has ended early");
                stream.recv().await.ok_or_else(ended)??
            }
            (_, _, None) => None,
        };
        self.full_blocks.extend(page.iter().flat_map(|it| &it.full_votes).map(|vote| vote.height));
        self.full_blocks.dedup();
        check_complete(&self.full_blocks, self.allows_incomplete)?;
        Ok(page)
    }

    pub(crate) fn is_of_archive(&self) -> bool {
        matches!(self.backend, Backend::Archive(_))
    }

    /// How certain the pages are.
    pub(crate) fn mark(&self) -> Mark {
        match &self.backend {
            Backend::Cluster(browser) => browser.mark_of_past(),
            Backend::Archive(opened) if opened.source.genesis.faults().replicas_may_lie() => {
                Mark::Proven
            }
            Backend::Archive(_) => Mark::Reported,
        }
    }

    /// The replicas that were caught lying, and what the result may lack.
    pub(crate) fn warnings(&self) -> Vec<String> {
        let suspects =
            if let Backend::Cluster(browser) = &self.backend { browser.suspects() } else { &[] };
        let suspects = suspects.iter().map(|suspect| format!("{suspect}; its reply was not used"));
        let full_blocks = self.full_blocks.iter().map(|height| full_block_warning(*height));
        suspects.chain(full_blocks).chain(self.observed_tip.map(observed_tip_warning)).collect()
    }

    /// Where the dates have fallen, and on whose word the result rests.
    pub(crate) fn notes(&self) -> Vec<String> {
        let word = match (self.mark(), self.is_of_archive()) {
            (Mark::Proven, _) => {
                "proven from the genesis; only `conclave-node archive verify --pin` excludes that former members have forged the archive"
            }
            (Mark::Agreed, _) => "agreed: f+1 replicas say the same",
            (_, true) => {
                "reported: replicas of this protocol sign nothing, so the archive is only consistent with itself"
            }
            (_, false) => "reported: this is one replica's word",
        };
        self.edges.iter().cloned().chain([word.to_owned()]).collect()
    }
}

/// The lease of a row whose last put has kept the lease of the put before. An archive resolves that by itself.
async fn kept_lease(browser: &mut Browser, row: &Change) -> Result<PutLease, Failure> {
    let (keys, mut place, mut lease) = (KeyRange::key(row.key.clone()), row.place, row.lease);
    while lease == PutLease::Keep {
        let height = place.position.height;
        let block = Selection::Period {
            keys: keys.clone(),
            from: ChangePlace::start_of(height),
            through: height,
        };
        let earlier = Selection::Rows { keys: keys.clone(), at: height.minus(1) };
        let before = match last_before(browser, block, place).await? {
            Some(before) => Some(before),
            None => last_before(browser, earlier, place).await?,
        };
        (place, lease) = before.map_or((place, PutLease::None), |it| (it.place, it.lease));
    }
    Ok(lease)
}

async fn last_before(
    browser: &mut Browser,
    selection: Selection,
    place: ChangePlace,
) -> Result<Option<Change>, Failure> {
    let (mut rest, mut last) = (Some(selection), None);
    while let Some(selection) = rest {
        let page = browser.past(&selection, CHANGES_MAX).await?;
        rest = page.next.and_then(|next| selection.rest(&next));
        last = page.changes.into_iter().rfind(|it| it.place < place).or(last);
    }
    Ok(last)
}

/// Refuses a history with a full block in which leases have ended, unless the user allows it.
pub(crate) fn check_complete(full_blocks: &[Sequence], is_allowed: bool) -> Result<(), Failure> {
    let Some(height) = full_blocks.first().filter(|_| !is_allowed) else { return Ok(()) };
    let why = format!("{}, or accept that with --accept-incomplete", full_block_warning(*height));
    Err(Failure::new(ExitCode::Error, why))
}

pub(crate) fn full_block_warning(height: Sequence) -> String {
    format!(
        "block {height} was full, and may not list all keys whose lease ended in it; compare the keys at block:{} and block:{height}",
        height.minus(1)
    )
}

fn observed_tip_warning(height: Sequence) -> String {
    format!(
        "the observer's last block, {height}, stands for now, and the voters may be further; name a time or a block to be sure of the end"
    )
}

impl SharedArchive {
    /// This blocks.
    fn with<T>(
        &self,
        read: impl FnOnce(&mut Archive) -> Result<T, ArchiveError>,
    ) -> Result<T, Failure> {
        read(&mut self.archive.lock()).map_err(|error| self.source.failed(&error))
    }
}

fn locate_in(archive: &mut Archive, moment: Moment) -> Result<Located, ArchiveError> {
    let height = match moment {
        Moment::Before(time) => {
            let (before, after) = archive.around(time)?;
            return Ok(Located::new(
                after.height.minus(1),
                before.map(|it| it.timestamp),
                Some(after.timestamp),
            ));
        }
        Moment::After(height) => height,
        Moment::Now => archive.claimed_height()?.unwrap_or(archive.first_block()),
    };
    Ok(Located::new(height, Some(archive.header(height)?.timestamp), None))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_history_that_may_lack_deletes_needs_the_users_consent() {
        assert!(check_complete(&[], false).is_ok() && check_complete(&[Sequence(7)], true).is_ok());
        let refusal = check_complete(&[Sequence(7)], false).unwrap_err().message;
        assert!(
            refusal.contains("block 7") && refusal.contains("--accept-incomplete"),
            "{refusal}"
        );
    }
}
