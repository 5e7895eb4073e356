//! Fetches blocks with their signers.

use conclave_client_core::browser_core::NoReply;
use conclave_client_core::header_claims::MarkedHeader;
use conclave_crypto::signature::Signature;
use conclave_protocol::frames::browse_wire::{BlockEntry, Query, Reply};
use conclave_protocol::membership::{Member, Membership};
use conclave_protocol::message::{BlockHeader, SignedRequest};
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::types::{RequestPosition, Sequence};
use std::collections::BTreeSet;

use super::{Author, BrowseError, Browser, Mark};

/// A block, with all of its requests or some of them.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Block {
    /// Its header.
    pub header: BlockHeader,
    /// The mark of the header, the count and the requests.
    pub mark: Mark,
    /// The quorum whose signatures decided the batch; this client checked them. Later votes are not kept, so a replica
    /// that is not listed did nothing wrong. Empty where replicas sign nothing.
    pub signers: Vec<Signer>,
    /// The number of members in the block's epoch.
    pub members: usize,
    /// The number of requests in the block.
    pub count: u32,
    /// The requests that were asked for, in order.
    pub requests: Vec<BlockRequest>,
}

/// A signature of a commit certificate.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Signer {
    /// The replica that signed.
    pub member: Member,
    /// Its signature.
    pub signature: Signature,
}

/// A request of a block.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BlockRequest {
    /// Its index in the block, from 0.
    pub index: u32,
    /// The client that signed it.
    pub author: Author,
    /// The request.
    pub request: SignedRequest,
    /// Its [`Outcome`](conclave_protocol::outcome::Outcome), in canonical encoding.
    pub result: Vec<u8>,
}

impl Browser {
    /// Fetches a block with at most `limit` of its requests, starting at index `from`.
    ///
    /// # Errors
    /// [`BrowseError::NoBlock`] if the ledger has not reached the height, or when no replica has the block.
    pub async fn block(
        &mut self,
        height: Sequence,
        from: u32,
        limit: u32,
    ) -> Result<Block, BrowseError> {
        self.block_within(height, from, limit, usize::MAX).await
    }

    /// As [`Self::block`], but the requests end early once they and their results have more than `bytes_max` bytes.
    #[doc(hidden)]
    pub async fn block_within(
        &mut self,
        height: Sequence,
        from: u32,
        limit: u32,
        bytes_max: usize,
    ) -> Result<Block, BrowseError> {
        let MarkedHeader { header, mark, .. } = self.header(height).await?;
        // The path of the first request proves the count.
        let mut signers = Vec::new();
        let first = self.page(&header, 0, 1, |browser, certificate, _| {
            signers = browser.signers(&header, certificate)?;
            Ok(())
        });
        let first = first.await?;
        let count = first.first().map_or(0, |entry| entry.path.count);
        let mut first = (from == 0).then_some(first);
        let (mut entries, mut next, mut bytes) = (Vec::new(), from, 0);
        let end = count.min(from.saturating_add(limit));
        while next < end && bytes <= bytes_max {
            let page = match first.take() {
                Some(first) => first,
                None => self.page(&header, next, end - next, |_, _, _| Ok(())).await?,
            };
            next = page.last().map_or(end, |last| last.path.index + 1);
            let size =
                |it: &BlockEntry| it.request.operations().map_or(0, <[u8]>::len) + it.result.len();
            bytes += page.iter().map(size).sum::<usize>();
            entries.extend(page);
        }
        let clients = entries.iter().map(|entry| entry.request.key().client);
        self.learn_clients(Vec::from_iter(clients)).await;
        let request = |BlockEntry { request, result, path, .. }| {
            let author = self.author(request.key().client, self.sent_as_client(&request, &result));
            BlockRequest { index: path.index, author, request, result }
        };
        let requests = entries.into_iter().map(request).collect();
        let members = self.core.chain.signers(&header).map_or(0, |it| it.members().members().len());
        Ok(Block { header, mark, signers, members, count, requests })
    }

    /// All requests of a block, one page at a time, so that a large block is never in memory as a whole.
    pub(super) async fn visit(
        &mut self,
        height: Sequence,
        mut visitor: impl FnMut(&BlockEntry),
    ) -> Result<(), BrowseError> {
        let header = self.header(height).await?.header;
        let mut next = 0;
        // Each page but that of an empty block ends at a higher index.
        loop {
            let page = self.page(&header, next, u32::MAX, |_, _, _| Ok(())).await?;
            page.iter().for_each(&mut visitor);
            match page.last() {
                Some(last) if last.path.index + 1 < last.path.count => next = last.path.index + 1,
                Some(_) | None => return Ok(()),
            }
        }
    }

    /// Asks one replica after another for consecutive requests of a block until a reply is right. It has at least one
    /// request unless the block is empty. `accept` makes further checks of the certificate and the entries.
    pub(super) async fn page(
        &mut self,
        header: &BlockHeader,
        index: u32,
        limit: u32,
        mut accept: impl FnMut(&Self, &[u8], &[BlockEntry]) -> Result<(), NoReply>,
    ) -> Result<Vec<BlockEntry>, BrowseError> {
        let height = header.height;
        let query = Query::Block { from: RequestPosition { height, index }, limit };
        let mut asked = BTreeSet::new();
        while let Some(replica) = self.next_source(&mut asked).await {
            let why = match self.ask(&replica, &query).await {
                Ok(Reply::Block { certificate, mut entries }) => {
                    entries.truncate(limit as usize);
                    let checked = self.core.check_page(header, index, &entries);
                    match checked.and_then(|()| accept(self, &certificate, &entries)) {
                        Ok(()) => return Ok(entries),
                        Err(why) => why,
                    }
                }
                Ok(_) => NoReply::unfitting(),
                Err(why) => why,
            };
            self.pass_over(&replica, why);
        }
        Err(self.unavailable(&format!("block {height}")))
    }

    /// Checks a commit certificate with the members of the block's epoch.
    fn signers(&self, header: &BlockHeader, certificate: &[u8]) -> Result<Vec<Signer>, NoReply> {
        let protocol = EngineKind::of(self.client.genesis());
        let Some(members) = self.core.members_at(header) else {
            return Ok(Vec::new());
        };
        // A commit certificate does not depend on which replica led first.
        let membership = Membership { epoch: header.epoch, first: 0, members };
        let forged = |_| self.core.blame("forged the certificate", header.height);
        let signatures = protocol.signers(&membership, header, certificate).map_err(forged)?;
        let signer =
            |(id, signature)| Some(Signer { member: membership.member(id)?.clone(), signature });
        Ok(signatures.into_iter().filter_map(signer).collect())
    }
}
