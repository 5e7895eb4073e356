//! The events of an application as one stream without gaps, without IO.
//!
//! A stream is a listing of the events' rows, followed by a watch, so f+1 replicas confirm all of it. Each event has to name the
//! one that the consumer had last. That one check notices events that were forgotten unread, and a ledger that was restored. So
//! the pages of a listing need not show one revision.

use crate::watch::WatchOptions;
use conclave_application::host::Emitted;
use conclave_crypto::{mistake, reached};
use conclave_protocol::applications::{EventHead, EventId, EventRecord};
use conclave_protocol::frames::page_wire::{Page, PageQuery};
use conclave_protocol::kv::call::{KeyRange, Range, Revision};
use conclave_protocol::wire;
use serde::de::IgnoredAny;
use serde_json::json;

/// The most events of a page.
const PAGE_EVENTS: u64 = 256;

/// An event of an application.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Event {
    /// Its id. Store it together with the event's effects, and resume from there.
    pub id: EventId,
    /// Its content.
    pub record: EventRecord,
}

/// The reason why a stream cannot go on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum Gap {
    /// The application has forgotten the consumer's next event. The id is that of the newest forgotten event.
    #[error(
        "the application has forgotten its events through {0}, and so the next one; read its rows again, and then follow the \
         events after that id"
    )]
    Forgotten(EventId),
    /// The ledger does not have this event, the consumer's last one.
    #[error(
        "the ledger has no event {0}: the id is mistyped or of another application, or the cluster was restored; in that case \
         begin again after 0"
    )]
    Unknown(EventId),
    /// The application began with the rows of an earlier cluster, whose events this ledger lacks.
    #[error(
        "the application's rows were recovered from an earlier cluster without their events; read its rows, and then follow the \
         events without an id"
    )]
    Recovered,
}

/// The place of one consumer. It begins with a [listing](Self::listing), and returns to that if its watch is compacted.
#[derive(Clone, Debug)]
pub struct EventCursor {
    prefix: String,
    last: Option<EventId>,
}

impl EventCursor {
    /// A place in the events under this prefix: after an event, or else before the oldest one that is kept.
    #[must_use]
    pub fn new(prefix: String, after: Option<EventId>) -> Self {
        Self { prefix, last: after }
    }

    /// The query for the next page.
    #[must_use]
    pub fn listing(&self) -> PageQuery {
        let from =
            EventId::key(&self.prefix, self.last.map_or(0, |it| it.number.saturating_add(1)));
        let keys = KeyRange { from, ..KeyRange::prefix(self.prefix.clone()) };
        PageQuery { entries_max: PAGE_EVENTS, counts: false, ..PageQuery::first(&Range::new(keys)) }
    }

    /// Takes that page, which shows this revision, and returns its events. If it is the last one, also returns the watch that
    /// goes on from it.
    ///
    /// # Errors
    /// If the page does not go on from the last event.
    pub fn on_page(
        &mut self,
        page: &Page,
        revision: Revision,
    ) -> Result<(Vec<Event>, Option<WatchOptions>), Gap> {
        let rows = page.entries.iter().map(|it| (&it.entry.key[..], &it.entry.value[..]));
        let events = self.on_rows(rows.clone())?;
        if page.next.is_some() {
            return Ok((events, None));
        }
        let head_key = EventHead::key(&self.prefix);
        let head = rows
            .filter(|(key, _)| *key == head_key)
            .find_map(|(_, value)| wire::decode::<EventHead>(value, wire::FRAME_BYTES_MAX).ok());
        let newest = head.unwrap_or_default().newest;
        if !mistake!("event-head-unchecked") {
            self.advance(newest, newest)?;
        }
        let start = Self::watch_start(revision);
        Ok((
            events,
            Some(WatchOptions { start: Some(start), ..WatchOptions::prefix(self.prefix.clone()) }),
        ))
    }

    /// The revision at which a watch goes on from a page that shows this one.
    fn watch_start(shown: Revision) -> Revision {
        if mistake!("event-watch-begins-late") {
            return Revision(shown.0 + 2);
        }
        Revision(shown.0 + 1)
    }

    /// Takes the keys and values that the watch reports as written, and returns their events.
    ///
    /// # Errors
    /// If they do not go on from the last event.
    pub fn on_rows<'a>(
        &mut self,
        rows: impl Iterator<Item = (&'a [u8], &'a [u8])>,
    ) -> Result<Vec<Event>, Gap> {
        let (head_key, mut events) = (EventHead::key(&self.prefix), Vec::new());
        let records =
            rows.filter(|(key, _)| *key != head_key).filter_map(|(_, it)| EventRecord::decode(it));
        for (id, record) in records {
            self.advance(record.previous, id)?;
            events.push(Event { id, record });
        }
        Ok(events)
    }

    /// Moves on to `next`, if the ledger has the consumer's last event before that.
    fn advance(&mut self, previous: EventId, next: EventId) -> Result<(), Gap> {
        match self.last {
            Some(last)
                if last.number < previous.number && !mistake!("forgotten-events-skipped") =>
            {
                reached!("a consumer finds its next events forgotten");
                return Err(Gap::Forgotten(previous));
            }
            Some(last)
                if last.number >= previous.number
                    && last != previous
                    && !mistake!("event-ids-unchecked") =>
            {
                return Err(Gap::Unknown(last));
            }
            Some(_) | None => self.last = Some(next),
        }
        Ok(())
    }
}

impl Event {
    /// The event as one line of JSON, without the line's end.
    #[must_use]
    pub fn to_json(&self) -> String {
        let EventRecord { position, time, caller, kind, data, .. } = &self.record;
        let (organization, client) = caller.clone().unzip();
        format!(
            r#"{{"id":"{}","kind":{},"data":{},"organization":{},"client":{},"time_ms":{},"position":"{}/{}"}}"#,
            self.id,
            json!(kind),
            one_line_of_json(data),
            json!(organization),
            json!(client),
            time.0,
            position.height,
            position.index,
        )
    }
}

/// An event of a dry run as one line of JSON.
#[must_use]
pub fn emitted_json(Emitted { kind, data, .. }: &Emitted) -> String {
    format!(r#"{{"kind":{},"data":{}}}"#, json!(kind), one_line_of_json(data))
}

/// A module's text as one line of JSON, and as a string if it is not JSON. With a line break it could forge a second event. The
/// text is not parsed and written again, which would round its numbers.
#[must_use]
pub fn one_line_of_json(text: &str) -> String {
    if serde_json::from_str::<IgnoredAny>(text).is_ok() {
        text.trim().replace(['\n', '\r'], " ")
    } else {
        json!(text).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_data_breaks_its_line_or_leaves_its_field() {
        for (data, line) in [
            (
                "{\r\n\"a\":340282366920938463463374607431768211455}\n",
                r#"{  "a":340282366920938463463374607431768211455}"#,
            ),
            ("1}\n\ndata: {", r#""1}\n\ndata: {""#),
            (r#"1,"organization":"acme""#, r#""1,\"organization\":\"acme\"""#),
        ] {
            assert_eq!(one_line_of_json(data), line);
        }
    }

    #[test]
    fn an_id_has_one_text() {
        for text in ["0", "41-9f2c07d1e4b8a635", "1-0000000000000000"] {
            assert_eq!(text.parse::<EventId>().unwrap().to_string(), text);
        }
        for text in ["", "41", "41-9f2c", "+41-9f2c07d1e4b8a635", "41-9f2c07d1e4b8a6355", "-1"] {
            assert!(text.parse::<EventId>().is_err(), "{text}");
        }
    }
}
