//! The liars in reads at a revision.
//!
//! Tries: forges pages, names heights, revisions and compactions that do not exist or are long past, or claims to lack
//! every revision.
//! Stopped by: the barrier covers the tips of a quorum, and counts only once f+1 replicas have reached it. A page needs
//! f+1 equal copies.

use super::{Adversary, Attack, Make};
use conclave_protocol::frames::page_wire::{Page, PageReply, PageResult, Tip};
use conclave_protocol::frames::read_batch::ReadResult;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;

pub(super) fn attacks() -> Vec<Attack> {
    vec![
        Attack {
            name: "page-forger",
            tries: "drops entries from pages, or claims to lack their revision",
            make: Make::Replica(|random| Box::new(*random.pick(&[Lie::Forged, Lie::Dropped]))),
        },
        Attack {
            name: "future-barrier",
            tries: "names heights, revisions and compactions that do not exist",
            make: Make::Replica(|random| Box::new(Lie::Ahead(*random.pick(&[1, 5, 1 << 62])))),
        },
        Attack {
            name: "stale-barrier",
            tries: "names the first revision as the current one",
            make: Make::Replica(|_| Box::new(Lie::Stale)),
        },
    ]
}

#[derive(Clone, Copy)]
enum Lie {
    Forged,
    Dropped,
    Ahead(u64),
    Stale,
}

impl Adversary for Lie {
    fn paging(&mut self, reply: &mut PageReply) {
        let Tip { height, revision, .. } = reply.tip;
        match *self {
            Self::Forged => reply.results.iter_mut().for_each(|(_, result)| forge(result)),
            Self::Dropped => reply.results.iter_mut().for_each(|it| it.1 = PageResult::Dropped),
            Self::Ahead(by) => {
                let revision = Revision(revision.0.saturating_add(by));
                let height = Sequence(height.0.saturating_add(by));
                reply.tip = Tip { height, revision, compacted: revision };
            }
            Self::Stale => {
                // Every second height is true, and does not belong to the revision.
                let height = if height.0.is_multiple_of(2) { height } else { Sequence(0) };
                reply.tip = Tip { height, revision: Revision(1), ..Tip::default() };
            }
        }
    }
}

/// Takes the last entry from a page, and vouches for the rest at every revision.
fn forge(result: &mut PageResult) {
    let PageResult::Page { since, revision, content: ReadResult::Whole(bytes) } = result else {
        return;
    };
    let Ok(mut page) = wire::decode::<Page>(bytes, wire::FRAME_BYTES_MAX) else { return };
    page.entries.pop();
    page.count = page.entries.len() as u64;
    (*since, *revision, *bytes) = (Revision(0), Revision(u64::MAX), wire::encode(&page));
}
