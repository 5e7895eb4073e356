//! The messages of the last change of primary or leader, for users who watch the cluster work.
//!
//! Nobody can ask for them beforehand, so they are always noted. A change has only a few messages from each replica.

use conclave_engines::engine::ViewStep;
use conclave_protocol::frames::client_wire::ViewChangeHistory;
use conclave_protocol::types::{Epoch, ReplicaId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// Messages are noted for this many views beyond the current one, which covers a Paxos ballot for each of nine voters. The bound
/// is needed because a faulty peer may name any view.
const VIEWS_AHEAD: u64 = 9;

/// Messages that arrive this long after a change has ended still belong to it. Later ones are for a replica that was
/// away.
const LATE: Duration = Duration::from_secs(1);

/// Changes count as recent for so long, and at most so many of them.
const RECENT: Duration = Duration::from_secs(60);
const RECENT_MAX: usize = 64;

/// The last change of view, and those that have begun.
pub(crate) struct ViewChanges {
    replica: ReplicaId,
    notes: Mutex<ViewChangeNotes>,
}

#[derive(Default)]
struct ViewChangeNotes {
    epoch: Epoch,
    view: u64,
    begun: BTreeMap<u64, ViewChangeSteps>,
    last: Option<EndedViewChange>,
    /// The engine's count of changes, and when it last grew.
    total: u64,
    times: VecDeque<Instant>,
}

struct ViewChangeSteps {
    first: Instant,
    steps: BTreeMap<&'static str, BTreeMap<u16, u64>>,
}

struct EndedViewChange {
    epoch: Epoch,
    view: u64,
    at: Instant,
    change: ViewChangeSteps,
}

impl ViewChanges {
    pub(crate) fn new(replica: ReplicaId) -> Self {
        Self { replica, notes: Mutex::default() }
    }

    /// Notes a step that a replica took; `from` is `None` for this replica.
    pub(crate) fn step(&self, from: Option<ReplicaId>, step: ViewStep) {
        let mut notes = self.notes.lock();
        let Some(ViewChangeSteps { first, steps }) = notes.change_to(step.view) else { return };
        let sender = from.unwrap_or(self.replica).0;
        let now = || u64::try_from(first.elapsed().as_micros()).unwrap_or(u64::MAX);
        steps.entry(step.message).or_default().entry(sender).or_insert_with(now);
    }

    /// Notes the engine's view. The change to it ends when the replica votes there.
    pub(crate) fn tick(&self, epoch: Epoch, view: u64, votes: bool) {
        let mut notes = self.notes.lock();
        let same_epoch = notes.epoch == epoch;
        notes.begun.retain(|to, _| same_epoch && *to >= view);
        (notes.epoch, notes.view) = (epoch, view);
        if votes && let Some(change) = notes.begun.remove(&view) {
            notes.last = Some(EndedViewChange { epoch, view, at: Instant::now(), change });
        }
    }

    /// Notes the engine's count of view changes or failed rounds.
    pub(crate) fn count(&self, total: u64) {
        let mut notes = self.notes.lock();
        if std::mem::replace(&mut notes.total, total) < total {
            notes.times.push_front(Instant::now());
            notes.times.truncate(RECENT_MAX);
        }
    }

    /// The number of changes in the last minute.
    pub(crate) fn recent(&self) -> u64 {
        self.notes.lock().times.iter().take_while(|at| at.elapsed() < RECENT).count() as u64
    }

    /// The last change that has ended.
    pub(crate) fn last(&self) -> Option<ViewChangeHistory> {
        let notes = self.notes.lock();
        let EndedViewChange { epoch, view, at, change } = notes.last.as_ref()?;
        let steps = change.steps.iter().map(|(name, times)| ((*name).to_owned(), times.clone()));
        Some(ViewChangeHistory {
            epoch: epoch.0,
            view: *view,
            age_ms: u64::try_from(at.elapsed().as_millis()).unwrap_or(u64::MAX),
            steps: steps.collect(),
        })
    }
}

impl ViewChangeNotes {
    /// The change to this view, unless it is long over or too far ahead.
    fn change_to(&mut self, view: u64) -> Option<&mut ViewChangeSteps> {
        let last = self.last.as_mut().filter(|last| (last.epoch, last.view) == (self.epoch, view));
        if let Some(last) = last {
            return (last.at.elapsed() < LATE).then_some(&mut last.change);
        }
        let is_near = (self.view..=self.view.saturating_add(VIEWS_AHEAD)).contains(&view);
        let begin = || ViewChangeSteps { first: Instant::now(), steps: BTreeMap::new() };
        is_near.then(|| self.begun.entry(view).or_insert_with(begin))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_change_is_reported_once_the_replica_votes_in_the_new_view() {
        let changes = ViewChanges::new(ReplicaId(1));
        changes.step(None, ViewStep { message: "suspect", view: 1 });
        changes.step(Some(ReplicaId(2)), ViewStep { message: "suspect", view: 1 });
        changes.tick(Epoch(0), 1, false);
        assert_eq!(changes.last(), None);
        changes.tick(Epoch(0), 1, true);
        changes.step(Some(ReplicaId(3)), ViewStep { message: "suspect", view: 2 });
        changes.tick(Epoch(0), 1, true);
        let last = changes.last().unwrap();
        assert_eq!((last.view, last.steps["suspect"].keys().copied().collect()), (1, vec![1, 2]));
    }

    #[test]
    fn a_peer_that_names_many_views_fills_no_memory() {
        let changes = ViewChanges::new(ReplicaId(1));
        for view in (0..1000).chain([u64::MAX]) {
            changes.step(Some(ReplicaId(2)), ViewStep { message: "suspect", view });
        }
        assert_eq!(changes.notes.lock().begun.len() as u64, VIEWS_AHEAD + 1);
    }
}
