//! Hands events and progress to the streams.
//!
//! A stream that is not read must neither hold up the others nor fill the memory. Its watches leave their feeds, and
//! catch up from the replicas' history once it is read again.

use super::{Key, Stream, StreamId, Update, WatchAction, Watches, keys_in};
use conclave_crypto::mistake;
use conclave_protocol::frames::feed_wire::FeedChange;
use conclave_protocol::kv::call::{Event, Revision};
use std::collections::BTreeMap;
use std::sync::Arc;

/// A stream is paused after the revision by which its unread updates reach this size, and resumes at half of it.
pub const UNREAD_BYTES_MAX: u64 = 4 << 20;

/// The size of an update without its events.
const UPDATE_BYTES: u64 = 64;

/// The part of a revision that one watch gets.
#[derive(Default)]
struct Share {
    events: Vec<Arc<Event>>,
    bytes: u64,
    lacks_previous: bool,
}

impl Watches {
    /// Notes that updates of this size were read. The caller may gather them up to a quarter of [`UNREAD_BYTES_MAX`].
    pub fn on_read(&mut self, id: StreamId, bytes: u64, now_ms: u64) {
        self.now_ms = now_ms;
        let Some(stream) = self.streams.get_mut(&id) else { return };
        stream.unread_bytes = stream.unread_bytes.saturating_sub(bytes);
        if stream.paused && stream.unread_bytes <= UNREAD_BYTES_MAX / 2 {
            stream.paused = false;
            self.keys_of(id).into_iter().for_each(|key| self.wait_for_feed(key));
        }
    }

    /// Asks for an [`Update::Progress`] of the whole stream that reaches a proven revision. One update may answer
    /// several requests, and a stream without watches gets none.
    pub fn request_progress(&mut self, id: StreamId, revision: Revision) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let (first, last) = stream.requested.unwrap_or((revision, revision));
        stream.requested = Some((first, last.max(revision)));
        self.newest = self.newest.max(revision);
        self.out.probed = self.out.probed.max(revision);
        for feed in self.feeds.values().filter(|feed| feed.next <= revision) {
            feed.tally.probe(revision, &mut self.out);
        }
        self.answer_progress_requests();
    }

    /// Delivers the confirmed changes of a feed, which are all that it has below `until`.
    pub(super) fn deliver(&mut self, channel: u8, changes: Vec<FeedChange>, until: Revision) {
        let before = self.feeds.get(&channel).map(|feed| feed.next);
        let mut changes = changes.into_iter().peekable();
        while let Some(revision) = changes.peek().map(|change| change.event.position().revision) {
            let mut shares = BTreeMap::new();
            while let Some(change) = changes.next_if(|it| it.event.position().revision == revision)
            {
                self.share_out(channel, change, &mut shares);
            }
            self.advance(channel, revision.next().min(until));
            self.deliver_revision(revision, shares);
        }
        self.advance(channel, until);
        if before != Some(until) {
            self.answer_progress_requests();
        }
    }

    pub(super) fn end_compacted(&mut self, (stream, watch): Key, compact_revision: Revision) {
        self.cancel(stream, watch);
        self.emit(stream, Update::Compacted { watch, compact_revision }, 0);
    }

    pub(super) fn notify_quiet_watches(&mut self) {
        let (quiet_ms, mut due) = (self.quiet_ms(), Vec::new());
        for (key, watch) in &mut self.watches {
            if watch.options.progress_notify
                && self.now_ms >= watch.updated_ms + quiet_ms
                && let Some(feed) = watch.channel.and_then(|channel| self.feeds.get(&channel))
                && watch.next <= feed.next
            {
                watch.updated_ms = self.now_ms;
                due.push((*key, feed.next.previous()));
            }
        }
        for ((stream, watch), revision) in &due {
            self.emit(*stream, Update::Progress { watch: Some(*watch), revision: *revision }, 0);
        }
        due.into_iter().for_each(|((stream, _), _)| self.pause_if_full(stream));
    }

    pub(super) fn answer_progress_requests(&mut self) {
        let asking = self.streams.iter().filter(|(_, stream)| stream.requested.is_some());
        let ready: Vec<_> = asking.map(|(id, stream)| (*id, self.progress(*id, stream))).collect();
        for (id, progress) in ready {
            let has_watches = self.watches.range(keys_in(id)).next().is_some();
            let Some(stream) = self.streams.get_mut(&id) else { continue };
            stream.requested.take_if(|_| !has_watches);
            if let (Some(revision), Some((first, last))) = (progress, stream.requested)
                && revision >= first
            {
                stream.requested = (revision < last).then_some((last, last));
                self.emit(id, Update::Progress { watch: None, revision }, 0);
                self.pause_if_full(id);
            }
        }
    }

    /// The revision after which every watch of a stream may resume: each has all events up to it, no later event or
    /// progress, and no later start. There is none while their feeds are apart.
    fn progress(&self, id: StreamId, stream: &Stream) -> Option<Revision> {
        let (mut delivered, mut needed) = (Vec::new(), stream.latest.next());
        for watch in self.watches.range(keys_in(id)).map(|(_, watch)| watch) {
            delivered.push(self.feeds.get(&watch.channel?)?.next);
            needed = needed.max(watch.next);
        }
        let covers = |next: &Revision| *next >= needed || mistake!("progress-before-a-start");
        if mistake!("progress-ignores-late-watches") {
            return delivered.into_iter().max().filter(covers).map(Revision::previous);
        }
        delivered.into_iter().min().filter(covers).map(Revision::previous)
    }

    fn share_out(&mut self, channel: u8, change: FeedChange, shares: &mut BTreeMap<Key, Share>) {
        let (bytes, revision) = (change.bytes(), change.event.position().revision);
        let event = Arc::new(change.event);
        let mut charged = None;
        for key in self.index.owners(&event.entry.key) {
            let watch = &self.watches[&key];
            if watch.channel != Some(channel) || revision < watch.next {
                continue;
            }
            let share = shares.entry(key).or_default();
            share.events.push(Arc::clone(&event));
            // The watches of a stream share the event's memory.
            let is_first = charged.replace(key.0) != Some(key.0);
            share.bytes += if is_first { bytes } else { size_of::<Arc<Event>>() as u64 };
            share.lacks_previous |= change.previous_omitted && watch.options.prev_kv;
        }
    }

    fn deliver_revision(&mut self, revision: Revision, shares: BTreeMap<Key, Share>) {
        let streams: Vec<StreamId> = shares.keys().map(|(stream, _)| *stream).collect();
        for (key, Share { events, bytes, lacks_previous }) in shares {
            if lacks_previous {
                self.end_compacted(key, revision.next());
            } else if let Some(watch) = self.watches.get_mut(&key) {
                watch.updated_ms = self.now_ms;
                self.emit(key.0, Update::Events { watch: key.1, revision, events }, bytes);
            }
        }
        streams.into_iter().for_each(|stream| self.pause_if_full(stream));
    }

    fn advance(&mut self, channel: u8, next: Revision) {
        if let Some(feed) = self.feeds.get_mut(&channel) {
            feed.next = next;
        }
    }

    fn emit(&mut self, id: StreamId, update: Update, event_bytes: u64) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        let reached = match update {
            Update::Progress { .. } if mistake!("progress-falls-back") => None,
            Update::Events { revision, .. } | Update::Progress { revision, .. } => Some(revision),
            Update::Compacted { .. } => None,
        };
        stream.latest = stream.latest.max(reached.unwrap_or_default());
        let bytes = UPDATE_BYTES + event_bytes;
        stream.unread_bytes += bytes;
        self.out.actions.push_back(WatchAction::Deliver { stream: id, update, bytes });
    }

    fn pause_if_full(&mut self, id: StreamId) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if !stream.paused && stream.unread_bytes >= UNREAD_BYTES_MAX {
            stream.paused = true;
            self.keys_of(id).into_iter().for_each(|key| self.detach(key));
        }
    }
}
