//! Decides from the voters' announcements whether a client's list of seals is current.
//!
//! A change of the seals succeeds only once a quorum has announced it, and a client trusts its list only while a quorum announces
//! that. Any two quorums share a correct replica. So a client that connects after a change cannot miss it, whoever lies or lags.

use crate::common::quorum::Quorums;
use crate::common::types::Sequence;
use conclave_crypto::digest::Digest;
use conclave_crypto::mistake;

/// The voters' latest announcements, on connections that still last.
#[derive(Clone, Debug)]
pub struct AnnouncedSeals {
    pub(super) sizes: Quorums,
    /// The height of the last change and the digest, of each voter that has announced its list.
    pub(super) lists: Vec<(Sequence, Digest)>,
    /// The voters that may still do so.
    pub(super) awaited: usize,
}

impl AnnouncedSeals {
    /// Whether a client with this list may send a value without reading the list first.
    #[must_use]
    pub fn confirm(&self, list: (Sequence, Digest)) -> bool {
        let needed = if mistake!("seals-of-f-plus-one") {
            self.sizes.f_plus_one()
        } else {
            self.sizes.quorum()
        };
        self.sharing(list) >= needed && !self.overtake(list)
    }

    /// Whether further announcements may still confirm this list.
    #[must_use]
    pub fn may_confirm(&self, list: (Sequence, Digest)) -> bool {
        self.sharing(list) + self.awaited >= self.sizes.quorum() && !self.overtake(list)
    }

    /// Whether no client that connects from now on can miss the change at this height.
    #[must_use]
    pub fn include(&self, height: Sequence) -> bool {
        let needed = if mistake!("seal-succeeds-before-quorum") {
            self.sizes.f_plus_one()
        } else {
            self.sizes.quorum()
        };
        self.lists.iter().filter(|(changed, _)| *changed >= height).count() >= needed
    }

    /// Whether a quorum has announced any lists.
    #[must_use]
    pub fn are_of_a_quorum(&self) -> bool {
        self.lists.len() >= self.sizes.quorum()
    }

    fn sharing(&self, (_, digest): (Sequence, Digest)) -> usize {
        self.lists.iter().filter(|(_, announced)| *announced == digest).count()
    }

    /// Whether a correct voter knows of a later change. Where replicas do not lie one is enough, which also outweighs a
    /// replica whose ledger was restored.
    fn overtake(&self, (changed, _): (Sequence, Digest)) -> bool {
        self.lists.iter().filter(|(later, _)| *later > changed).count() >= self.sizes.f_plus_one()
    }
}
