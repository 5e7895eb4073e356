//! A client's watchers, which the [`Watches`] of its core serve. One that is compacted starts again where it is told to.

use super::judge;
use super::reads::Purpose;
use crate::check::store::{COMPACTED, EVENTS, Reference, Watcher};
use crate::fabric::Fabric;
use crate::random::Random;
use conclave_client_core::watch::{
    Barrier, StreamId, Update, WatchAction, WatchId, WatchOptions, Watches,
};
use conclave_crypto::reached;
use conclave_protocol::frames::page_wire::Tip;
use conclave_protocol::kv::call::Revision;
use conclave_protocol::types::ReplicaId;
use std::collections::BTreeMap;
use std::sync::Arc;

/// One client's watches.
pub(super) struct Watchers {
    client: u16,
    watchers: BTreeMap<(StreamId, WatchId), Watcher>,
    added: u64,
    /// The tip of the latest barrier.
    tip: Tip,
    /// Until when frames about feeds are lost, microseconds.
    lossy_until: u64,
    random: Random,
}

impl Watchers {
    pub(super) fn new(client: u16, lossy_until: u64, random: Random) -> Self {
        let (watchers, tip) = (BTreeMap::new(), Tip::default());
        Self { client, watchers, added: 0, tip, lossy_until, random }
    }

    /// Whether each has all its events up to a revision.
    pub(super) fn have_all(&self, reference: &Reference, through: Revision) -> bool {
        self.watchers.values().all(|watcher| reference.has_all(watcher, through))
    }

    /// Ends the oldest watch of the first stream that has one.
    pub(super) fn cancel_one(&mut self, watches: &mut Watches) {
        if let Some(((stream, watch), _)) = self.watchers.pop_first() {
            watches.cancel(stream, watch);
        }
    }

    /// Ends all watches with their process, and returns those that take their places.
    pub(super) fn take_all(&mut self) -> impl Iterator<Item = Purpose> {
        let watchers = std::mem::take(&mut self.watchers).into_iter();
        watchers.map(|((stream, _), it)| Purpose::Watch(stream, it.options.starting_at(it.next)))
    }

    /// Does what a barrier was taken for.
    pub(super) fn on_barrier(
        &mut self,
        fabric: &mut Fabric,
        watches: &mut Watches,
        purpose: Purpose,
        tip: Tip,
    ) {
        let barrier = Barrier { revision: tip.revision, floor: tip.compacted };
        self.tip = tip;
        match purpose {
            Purpose::Watch(stream, options) => {
                // Progress is hardest to get right while a new watch catches up.
                let wants_progress = options.progress_notify;
                self.add(fabric, watches, stream, options, barrier);
                if wants_progress {
                    // An old request, which a stuck feed has kept waiting, must not get an old revision.
                    let is_old = self.added.is_multiple_of(2);
                    watches
                        .request_progress(stream, if is_old { Revision(1) } else { tip.revision });
                }
            }
            Purpose::Progress(stream) => watches.request_progress(stream, tip.revision),
            Purpose::Stall => watches.on_barrier(Some(barrier), fabric.now_ms()),
            Purpose::List(_) => {}
        }
    }

    /// Carries out an action of the watches. Returns the barrier that it needs.
    pub(super) fn carry_out(
        &mut self,
        fabric: &mut Fabric,
        watches: &mut Watches,
        action: WatchAction,
    ) -> Option<Purpose> {
        let (client, now) = (self.client, fabric.now);
        match action {
            WatchAction::Send(..) if now < self.lossy_until && self.random.chance(500) => {}
            WatchAction::Send(ReplicaId(to), request) => {
                fabric.send_ask(client, to, &Arc::new(request.encode()));
            }
            WatchAction::Barrier => return Some(Purpose::Stall),
            WatchAction::Deliver { stream, update, bytes } => {
                watches.on_read(stream, bytes, fabric.now_ms());
                return self.deliver(fabric, stream, &update);
            }
            WatchAction::Contradicted(ReplicaId(replica)) => {
                fabric.trace.line(now, format_args!("c{client} finds r{replica}'s feed false"));
                reached!("a liar's feed is found out");
                let roles = fabric.checks.roles();
                if roles.is_correct(replica) && !roles.ever_damaged.contains(&replica) {
                    let what = format!("c{client} blames the correct replica r{replica}");
                    fabric.checks.report(EVENTS, what, now);
                }
            }
        }
        None
    }

    fn add(
        &mut self,
        fabric: &mut Fabric,
        watches: &mut Watches,
        stream: StreamId,
        options: WatchOptions,
        at: Barrier,
    ) {
        self.added += 1;
        let (client, watch, now) = (self.client, WatchId(self.added), fabric.now);
        let created = watches.add(stream, watch, options.clone(), at, fabric.now_ms());
        fabric
            .trace
            .line(now, format_args!("c{client} begins {watch:?} at {created}: {options:?}"));
        judge(fabric, client, |reference, _| {
            let exists = (at.revision..=reference.decided().revision).contains(&created);
            if exists { Ok(()) } else { Err((EVENTS, format!("a watch begins at {created}"))) }
        });
        let next = options.start.unwrap_or(created.next());
        self.watchers.insert((stream, watch), Watcher { options, next });
    }

    /// Judges an update. Returns the watch that takes the place of one which it ends.
    fn deliver(
        &mut self,
        fabric: &mut Fabric,
        stream: StreamId,
        update: &Update,
    ) -> Option<Purpose> {
        let (watch, kind, revision) = match *update {
            Update::Events { watch, revision, .. } => {
                reached!("a watcher gets events");
                (Some(watch), "events", revision)
            }
            Update::Progress { watch, revision } => (watch, "progress", revision),
            Update::Compacted { watch, compact_revision } => {
                reached!("a watch is compacted");
                (Some(watch), "compacted", compact_revision)
            }
        };
        let (client, now) = (self.client, fabric.now);
        fabric.trace.line(now, format_args!("c{client} gets {kind} {revision} for {watch:?}"));
        for ((of, id), watcher) in &mut self.watchers {
            if *of == stream && watch.is_none_or(|watch| watch == *id) {
                judge(fabric, client, |it, roles| it.judge_update(watcher, update, roles));
            }
        }
        let Update::Compacted { watch, .. } = update else { return None };
        // Replicas that have installed the barrier's state lack the changes of its revision too.
        if revision != self.tip.compacted && revision <= self.tip.revision {
            let what = format!("c{client} is to go on at {revision}, after {:?}", self.tip);
            fabric.checks.report(COMPACTED, what, now);
        }
        let ended = self.watchers.remove(&(stream, *watch))?;
        Some(Purpose::Watch(stream, ended.options.starting_at(revision)))
    }
}
