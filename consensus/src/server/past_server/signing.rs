//! Signs the pages of extracts.

use super::{PastQueryStop, PastServer, STEP_BYTES};
use conclave_crypto::mistake;
use conclave_ledger::storage::Storage;
use conclave_protocol::frames::past_wire::{NoSignature, Reply, SignedQuery};
use conclave_protocol::past::PageStatement;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;

/// A signature counts as this many bytes of work.
const SIGNATURE_BYTES: usize = 16 << 10;

impl From<NoSignature> for PastQueryStop {
    fn from(why: NoSignature) -> Self {
        Self::Unsigned(why)
    }
}

impl<S: Storage, I: Storage> PastServer<S, I> {
    /// A voter signs for all blocks that it has, also for those from before its present key.
    pub(super) fn signed_page(
        &mut self,
        query: &SignedQuery,
        votes: bool,
    ) -> Result<Reply, PastQueryStop> {
        let SignedQuery { voters, scope, start, end, limit } = query;
        if !votes || !self.ledger.faults().replicas_may_lie() {
            return Err(NoSignature::NoVote.into());
        }
        let selection = scope.is_valid().then(|| scope.selection(start.as_ref())).flatten();
        let selection = selection
            .filter(|it| end.as_ref().is_none_or(|end| it.rest(end).is_some()))
            .ok_or(NoSignature::Malformed)?;
        let mut page = self.page(&selection, *limit)?;
        end.iter().for_each(|end| page.cut(end));
        scope.filter(&mut page);
        if let Some(vote) = page.full_votes.first() {
            return Err(NoSignature::FullBlock(vote.height).into());
        }
        // These checks come last, so that they also cover a ledger that was replaced while it was read.
        self.check_blocks(query)?;
        let (changes, ends) = (wire::encode(&page.changes), [start.as_ref(), page.next.as_ref()]);
        self.work_bytes += SIGNATURE_BYTES + changes.len();
        let signature =
            self.ledger.sign_page(|id| PageStatement::new((*voters, id), scope, ends, &changes));
        Ok(Reply::Signed(page, signature))
    }

    /// Checks that the query names this ledger's blocks, and its present voters.
    fn check_blocks(
        &mut self,
        SignedQuery { voters, scope, .. }: &SignedQuery,
    ) -> Result<(), PastQueryStop> {
        for named in scope.headers() {
            self.work_bytes += STEP_BYTES;
            self.require(named.height.max(Sequence(1)), named.height)?;
            let own = self.ledger.header(named.height)?;
            if own.as_ref() != Some(named) && !mistake!("extract-of-any-block") {
                return Err(NoSignature::OtherBlock(named.height).into());
            }
        }
        // A ledger without blocks has nothing that later voters could dispute.
        let tip = self.ledger.header(self.ledger.height()?)?;
        if tip.is_some_and(|it| it.membership != *voters) {
            return Err(NoSignature::OtherVoters.into());
        }
        Ok(())
    }
}
