//! Decides which headers count, and checks the contents of blocks against them.

use super::{BrowserCore, NoReply};
use crate::header_chain::HeaderChain;
use crate::header_claims::{Mark, MarkedHeader};
use conclave_crypto::merkle::MerkleTree;
use conclave_protocol::frames::browse_wire::{BlockEntry, Reply, Unavailable};
use conclave_protocol::membership::Member;
use conclave_protocol::message::BlockHeader;
use conclave_protocol::types::{RequestPosition, Sequence};

/// The reason why a height has no header.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum NoHeader {
    /// The ledger ends at this block.
    LedgerEnds(Sequence),
    /// The client's own replica ends at this block, while the others are ahead.
    OwnReplicaEnds(Sequence),
    /// The replicas have failed for other reasons.
    Unavailable,
}

impl BrowserCore {
    /// Keeps a header, unless a more certain one is known at its height.
    pub fn keep(&mut self, marked: MarkedHeader) {
        let height = marked.header.height;
        if self.headers.get(&height).is_none_or(|known| known.mark <= marked.mark) {
            self.headers.insert(height, marked);
        }
    }

    /// The header at a height, after these `voters` were asked for it.
    pub fn header(&self, height: Sequence, voters: &[Member]) -> Result<&MarkedHeader, NoHeader> {
        let (members, attested) = (self.chain.members(), self.headers.get(&height));
        let (has_own, f_plus_one) = (members.own().are_demanded(), members.sizes().f_plus_one());
        // Where f+1 replicas are below a block that only one replica names, that one may have invented it.
        let tip = self.tips().into_iter().nth_back(if has_own { 0 } else { f_plus_one - 1 });
        let is_doubtful = |it: &MarkedHeader| it.mark == Mark::Reported && self.replicas_may_lie();
        let ahead = voters.iter().filter(|it| !self.failures.contains_key(&it.id)).count();
        match tip.filter(|tip| *tip < height && attested.is_none_or(is_doubtful)) {
            Some(tip) if has_own && ahead >= f_plus_one => Err(NoHeader::OwnReplicaEnds(tip)),
            Some(tip) => Err(NoHeader::LedgerEnds(tip)),
            None => attested.ok_or(NoHeader::Unavailable),
        }
    }

    /// Whether a header may be passed on without its mark.
    #[must_use]
    pub fn is_certain(&self, marked: &MarkedHeader) -> bool {
        marked.mark > Mark::Reported || self.takes_one_word()
    }

    /// The members that decided a block, if they are proven. The digest in a header names the members after the block,
    /// so it vouches for an unproven epoch only inside that epoch.
    #[must_use]
    pub fn members_at(&self, header: &BlockHeader) -> Option<Vec<Member>> {
        let signers = self.chain.signers(header).ok()?;
        let members = signers.members();
        (header.epoch <= self.chain.newest() || header.membership == members.digest())
            .then(|| members.members().to_vec())
    }

    /// Whether it is worth asking further: not for blocks that do not exist yet, and not while the voters are down.
    #[must_use]
    pub fn voters_have_replied(&self) -> bool {
        let has_replied = |it: &&Member| self.failures.get(&it.id).is_none_or(|it| !it.may_pass());
        self.agreement(self.replicas.iter().filter(has_replied)).is_some()
    }

    /// Checks that the entries are the requests of this block from `index` on, and at least one unless the block is empty.
    pub fn check_page(
        &self,
        header: &BlockHeader,
        index: u32,
        entries: &[BlockEntry],
    ) -> Result<(), NoReply> {
        let height = header.height;
        let positions = (index..u32::MAX).map(|index| RequestPosition { height, index });
        if entries.is_empty() && header.results_root != MerkleTree::new(Vec::new()).root() {
            Err(NoReply::Unavailable(Unavailable::Missing(height)))
        } else if entries.iter().map(BlockEntry::position).eq(positions.take(entries.len())) {
            entries.iter().try_for_each(|entry| self.check(entry))
        } else {
            Err(NoReply::Wrong(format!("left out a transaction of block {height}")))
        }
    }

    /// Checks an entry against the header of its block.
    pub fn check(&self, entry: &BlockEntry) -> Result<(), NoReply> {
        let holds = self.headers.get(&entry.height).is_some_and(|it| entry.is_in(&it.header));
        if holds { Ok(()) } else { Err(self.blame("invented a transaction", entry.height)) }
    }

    /// The fault of a replica that contradicts a header. A single replica's header may be the lie, so it accuses nobody.
    #[must_use]
    pub fn blame(&self, fault: &str, height: Sequence) -> NoReply {
        match self.headers.get(&height) {
            Some(known) if known.mark > Mark::Reported => {
                NoReply::Wrong(format!("{fault} of block {height}"))
            }
            Some(_) | None => NoReply::Unavailable(Unavailable::Missing(height)),
        }
    }

    /// The last blocks of the replicas that said that they are behind, in order. Where replicas may lie, only voters count, or own ones.
    fn tips(&self) -> Vec<Sequence> {
        let counts = |it: &&Member| !self.replicas_may_lie() || self.chain.members().contains(it);
        let counted = self.replicas.iter().filter(counts).filter(|it| self.takes_word_of(it));
        let mut tips = Vec::from_iter(counted.filter_map(|it| match self.failures.get(&it.id) {
            Some(NoReply::Unavailable(Unavailable::Behind(tip))) => Some(*tip),
            Some(_) | None => None,
        }));
        tips.sort_unstable();
        tips
    }
}

/// Takes the reply to a chain's query for `limit` headers. The chain keeps those before a false one.
pub fn extend_headers(chain: &mut HeaderChain, limit: u32, reply: Reply) -> Result<(), NoReply> {
    let Reply::Headers(headers) = reply else { return Err(NoReply::unfitting()) };
    if !(1..=limit as usize).contains(&headers.len()) {
        Err(NoReply::unfitting())
    } else if headers.iter().all(|header| chain.push(header)) {
        Ok(())
    } else {
        Err(NoReply::Wrong("sent a header that is not in the chain".to_owned()))
    }
}
