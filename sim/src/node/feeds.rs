//! The feeds and the pages that a simulated process serves. A node has a thread for each; here they run at once.

use super::Node;
use crate::check::Fact;
use crate::disk::LedgerDisk;
use crate::engine::Simulated;
use crate::fabric::Fabric;
use conclave_consensus::host::{
    FeedHost, FeedLinks, PagesServed, Paging, RecentChanges, feed_request,
};
use conclave_ledger::blocks::LedgerHandle;
use conclave_protocol::frames::feed_wire::FeedReport;
use conclave_protocol::frames::page_wire::{PageBatch, PageReply};
use conclave_protocol::outcome::ReadOutcome;
use conclave_protocol::table::StorageError;
use conclave_protocol::types::ClientId;
use std::sync::Arc;

/// The heartbeat of feeds, milliseconds. It is shorter than a node's, as the timeouts are.
pub(crate) const HEARTBEAT_MS: u64 = 100;

/// The feeds of a process.
pub(crate) struct Feeds {
    host: FeedHost<LedgerDisk, u16>,
    pub recent: Arc<RecentChanges>,
}

/// The reports of one turn, each with its client.
#[derive(Default)]
struct Reports(Vec<(u16, FeedReport)>);

impl Feeds {
    pub(crate) fn new(ledger: LedgerHandle<LedgerDisk>) -> Self {
        let recent = Arc::<RecentChanges>::default();
        Self { host: FeedHost::new(ledger, Arc::clone(&recent), HEARTBEAT_MS), recent }
    }

    /// Ends the feeds of a connection that is replaced.
    pub(crate) fn close(&mut self, client: u16) {
        self.host.close(client);
    }
}

impl FeedLinks<u16> for Reports {
    fn has_capacity(&self, _: u16) -> Option<bool> {
        Some(true)
    }

    fn send(&mut self, client: u16, report: FeedReport) {
        self.0.push((client, report));
    }

    fn unreadable(&mut self, error: StorageError) {
        panic!("a feed cannot read the changelog: {error}");
    }
}

impl<E: Simulated> Node<E> {
    /// Handles a client's frame about a feed.
    pub(crate) fn feed_frame(
        &mut self,
        fabric: &mut Fabric,
        (client, id): (u16, ClientId),
        frame: &[u8],
    ) {
        let (request, charge) = feed_request(frame);
        if let (Some(process), Some(request)) = (&mut self.process, request) {
            process.feeds.host.request(client, id, request);
        }
        self.charge(fabric, &id, charge);
        self.serve_feeds(fabric);
    }

    /// Gives each feed a turn.
    pub(crate) fn serve_feeds(&mut self, fabric: &mut Fabric) {
        let (now_ms, mut reports) = (self.monotonic_ms(fabric), Reports::default());
        let Some(process) = self.process.as_mut().filter(|it| it.ended.is_none()) else { return };
        process.feeds.host.serve(now_ms, &mut reports);
        for (client, mut report) in reports.0 {
            if self.traitor.as_mut().is_none_or(|traitor| traitor.report(&mut report)) {
                self.tell(fabric, client, report.encode());
            }
        }
    }

    /// Sends the pages that are ready, and runs the scan for the others.
    pub(crate) fn serve_pages(
        &mut self,
        fabric: &mut Fabric,
        (served, scan): Paging<u16>,
    ) -> Result<(), StorageError> {
        if let Some(PagesServed { read, mut found, charge, .. }) = served {
            self.charge(fabric, &read.client, charge);
            if let ReadOutcome::State(state) = &mut found {
                let mut reply = PageReply::decode(&state.answer).expect("our own reply");
                if let Some(traitor) = &mut self.traitor {
                    traitor.page(&mut reply);
                    state.answer = reply.encode();
                } else if let Some(asked) = &PageBatch::decode(&read.question.operations) {
                    fabric.saw(&Fact::ServedPages { replica: self.id, asked, reply: &reply });
                }
            }
            self.answer_read_with(fabric, &read, found);
        }
        scan.map_or(Ok(()), |scan| self.serve_pages(fabric, scan.step()?))
    }
}
