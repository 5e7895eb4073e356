//! A watcher gets exactly the model's events from its start on: in order, in whole revisions, and without a gap.

use super::{Broken, EVENTS, Reference, Roles};
use conclave_client_core::watch::{Update, WatchOptions};
use conclave_protocol::kv::call::{Event, Revision};

/// The position of one watch.
#[derive(Clone, Debug)]
pub struct Watcher {
    /// Its options.
    pub options: WatchOptions,
    /// It has all its events below this revision.
    pub next: Revision,
}

impl Reference {
    /// Judges the next update of a watcher, and moves the watcher past it.
    ///
    /// # Errors
    /// If it breaks a property.
    pub(crate) fn judge_update(
        &self,
        watcher: &mut Watcher,
        update: &Update,
        roles: &Roles,
    ) -> Result<(), Broken> {
        let Watcher { options, next } = watcher;
        let expected = self.model.next_events(*next, &options.range);
        let (revision, is_right) = match update {
            Update::Events { revision, events, .. } => {
                let shown = |event: &Event| Event {
                    previous: event.previous.clone().filter(|_| options.prev_kv),
                    ..event.clone()
                };
                let is_equal = |(at, expected): &(Revision, Vec<Event>)| {
                    at == revision
                        && events.iter().map(|it| shown(it)).eq(expected.iter().map(shown))
                };
                (*revision, expected.as_ref().is_some_and(is_equal))
            }
            Update::Progress { revision, .. } => {
                let is_complete = expected.as_ref().is_none_or(|(at, _)| at > revision);
                let exists = *revision <= self.model.revision;
                (*revision, is_complete && exists && revision.next() >= *next)
            }
            Update::Compacted { compact_revision, .. } => {
                // A watch also ends if a liar claims to lack the changes while the others are out of reach.
                let is_excused =
                    self.may_lack_changes(roles) || (!self.is_calm && !roles.traitors.is_empty());
                return self.judge_compaction(*next, *compact_revision, is_excused);
            }
        };
        if !is_right {
            return Err((
                EVENTS,
                format!("{options:?} at {next} gets {update:?} for {expected:?}"),
            ));
        }
        *next = revision.next();
        Ok(())
    }

    /// Whether a watcher has all its events up to a revision.
    #[must_use]
    pub fn has_all(&self, watcher: &Watcher, through: Revision) -> bool {
        let next = self.model.next_events(watcher.next, &watcher.options.range);
        next.is_none_or(|(revision, _)| revision > through)
    }
}
