//! The means of [`Attack::FalseEvents`](super::Attack::FalseEvents): reports of feeds that are well formed and false.

use conclave_protocol::frames::feed_wire::{FeedChange, FeedReport};
use conclave_protocol::kv::call::{Entry, EventKind};

/// Of every four revisions, omits one, forges the values of the next, and invents deletes in place of the third's events.
/// The fourth is true, so that it may get a second vote while those before it have only one.
pub(super) fn falsify(report: &mut FeedReport) {
    report.changes.retain_mut(|FeedChange { event, .. }| {
        let mod_revision = event.entry.mod_revision;
        match mod_revision.0 % 4 {
            0 => return false,
            1 => event.entry.value = b"forged".to_vec(),
            2 => {
                let key = std::mem::take(&mut event.entry.key);
                event.kind = EventKind::Delete;
                event.entry = Entry { key, mod_revision, ..Entry::default() };
            }
            _ => {}
        }
        true
    });
}
