//! Connects the [`PageReader`] to the driver's callers, links and clock.

use conclave_consensus::clients::client::page_reader::{Freshness, PageEvent, PageReader, Paged};
use conclave_consensus::clients::frames::page_wire::PageQuery;
use conclave_consensus::clients::frames::read_wire;
use conclave_consensus::common::epoch_chain::EpochChain;
use std::sync::Arc;
use std::time::Instant;
use tokio::sync::{OwnedSemaphorePermit, oneshot};

use super::Driver;
use crate::call_failure::CallFailure;
use crate::error::ClientError;
use crate::shared_home::SharedHome;

/// The read of one page, with the channel to the caller that waits for it.
#[derive(Debug)]
pub(crate) struct PageRead {
    pub(crate) query: PageQuery,
    pub(crate) freshness: Freshness,
    pub(crate) called: Instant,
    pub(crate) deadline: Instant,
    /// Gets `None` if a barrier has to be ordered.
    pub(crate) reply: oneshot::Sender<Result<Option<Paged>, CallFailure>>,
    pub(crate) _permit: OwnedSemaphorePermit,
}

/// A reader for the newest voters of this chain.
pub(super) fn reader(home: &SharedHome, chain: &EpochChain) -> PageReader<PageRead> {
    let timeout_ms = home.genesis.limits.view_change_timeout_ms;
    PageReader::new(Arc::clone(chain.members()), timeout_ms, rand::random::<u16>().into())
}

impl Driver {
    /// A linearizable read keeps half of the caller's time for the ordered barrier that may have to follow.
    pub(super) fn read_page(&mut self, read: PageRead) {
        let PageRead { freshness, called, deadline, .. } = read;
        let parts = if freshness == Freshness::Linearizable { 2 } else { 1 };
        let latest_ms = self.ms_at(called + deadline.saturating_duration_since(called) / parts);
        let query = read.query.clone();
        self.page_reader.read(read, query, freshness, latest_ms);
    }

    /// Tells the reader which voters it can ask, after a connection or the members have changed.
    pub(super) fn update_page_reader(&mut self) {
        self.page_reader.set_members(self.epochs.chain().members());
        self.page_reader.set_timeout(self.view_change_timeout_ms);
        let now_ms = self.now_ms();
        for (id, replica) in &self.replicas {
            self.page_reader.set_reach(*id, replica.reach(replica.coordinates), now_ms);
        }
    }

    /// Carries out the reader's actions. While `more_follow`, queries go on gathering until a batch is full.
    pub(super) fn serve_pages(&mut self, more_follow: bool) {
        if !more_follow || self.page_reader.has_batch() {
            self.page_reader.flush(self.now_ms());
        }
        while let Some(event) = self.page_reader.poll() {
            let (read, outcome) = match event {
                PageEvent::Ask(id, question) => {
                    self.queue(id, &read_wire::encode(&question));
                    continue;
                }
                PageEvent::Done(read, outcome) => {
                    if let (Freshness::Linearizable, Ok(paged)) = (read.freshness, &outcome) {
                        let height = paged.tip.height;
                        self.proven.read(height);
                        self.continuity.on_result(self.ms_at(read.called), height, height);
                    }
                    let checked = self.check_continuity().map_err(CallFailure::from);
                    (read, checked.and_then(|()| Ok(Some(outcome?))))
                }
                PageEvent::Unproven(read) if read.freshness == Freshness::Linearizable => {
                    (read, Ok(None))
                }
                PageEvent::Unproven(read) => {
                    let error = self.unreachable(read.called, false);
                    (read, Err(error.into()))
                }
            };
            // A caller that gave up has dropped its end.
            let _ = read.reply.send(outcome);
        }
    }

    /// Answers all reads of pages with an error, because no replica will answer them.
    pub(super) fn fail_pages(&mut self, error: impl Fn() -> ClientError) {
        for read in self.page_reader.take_callers() {
            let _ = read.reply.send(Err(error().into()));
        }
    }
}
