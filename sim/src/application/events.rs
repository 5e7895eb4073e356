//! A module's events as the model expects them, and consumers that follow them with the product's cursor.
//!
//! The consumers read the rows that the replicas' results have written. They are slow, restart, lose their watches to compaction,
//! and bring ids from another history. Pages and watches themselves are checked in the runs with coordination.

use super::EVENTS;
use crate::random::Random;
use conclave_application::host::Emitted;
use conclave_client_core::events::{Event, EventCursor, Gap};
use conclave_protocol::applications::{EventHead, EventId, EventRecord, Write};
use conclave_protocol::frames::page_wire::{Page, PageEntry};
use conclave_protocol::kv::call::{Entry, Revision};
use conclave_protocol::types::{ClientId, RequestPosition, Sequence, Timestamp};
use std::collections::BTreeMap;

/// A consumer gets each event once and in order, or else the error that its place deserves.
pub const STREAMS: &str = "streams of events have no gaps";

const CONSUMERS: usize = 4;

/// The events of a run that succeeded.
pub(super) struct ExpectedEvents {
    pub(super) events: Vec<Emitted>,
    pub(super) forgotten: u64,
    pub(super) origin: (RequestPosition, Timestamp, Option<(String, ClientId)>),
}

/// The events so far, and their consumers.
pub(super) struct Streams {
    log: Log,
    consumers: Vec<Consumer>,
    random: Random,
}

struct Log {
    /// The id of each event by its number, after that of the beginning.
    ids: Vec<EventId>,
    forgotten: u64,
    rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The puts of each revision, from revision 1 on.
    puts: Vec<Vec<(Vec<u8>, Vec<u8>)>>,
}

struct Consumer {
    cursor: EventCursor,
    last: Option<EventId>,
    /// The next revision of its watch; `None` while it lists.
    watches: Option<Revision>,
}

impl Streams {
    pub(super) fn new(seed: u64) -> Self {
        let log = Log {
            ids: vec![EventId::BEGINNING],
            forgotten: 0,
            rows: BTreeMap::new(),
            puts: Vec::new(),
        };
        let consumers =
            Vec::from_iter((0..CONSUMERS).map(|_| Consumer::after(Some(EventId::BEGINNING))));
        Self { log, consumers, random: Random::new(seed) }
    }

    /// Checks and applies the writes that a result has under the prefix of the events.
    pub(super) fn append(
        &mut self,
        writes: Vec<Write>,
        expected: Option<ExpectedEvents>,
    ) -> Result<(), String> {
        let (log, mut writes, mut puts) = (&mut self.log, writes.into_iter(), Vec::new());
        if let Some(ExpectedEvents { events, forgotten, origin }) = expected {
            let gone = log.forgotten + 1..=(log.forgotten + forgotten).min(log.newest().number);
            for number in gone.clone() {
                let key = EventId::key(EVENTS, number);
                writes
                    .next()
                    .filter(|it| it.key == key && it.put.is_none())
                    .ok_or("an event is not forgotten")?;
                log.rows.remove(&key);
                log.forgotten = number;
            }
            let mut next_put = |key| {
                let (_, value) = writes.next().filter(|it| it.key == key).and_then(|it| it.put)?;
                puts.push((key, value.to_vec()));
                Some(value)
            };
            for event in &events {
                let value = next_put(EventId::key(EVENTS, log.newest().number + 1));
                let (id, found) =
                    value.and_then(|it| EventRecord::decode(&it)).ok_or("an event is missing")?;
                let EventRecord { previous, position, time, caller, kind, data, .. } =
                    found.clone();
                if (previous, &(position, time, caller), &kind, &data)
                    != (log.newest(), &origin, &event.kind, &event.data)
                {
                    return Err(format!("{event:?} is stored as {found:?}"));
                }
                log.ids.push(id);
            }
            if !events.is_empty() || !gone.is_empty() {
                next_put(EventHead::key(EVENTS)).ok_or("the head is not written")?;
            }
        }
        if !puts.is_empty() {
            log.rows.extend(puts.clone());
            log.puts.push(puts);
        }
        writes.next().map_or(Ok(()), |it| Err(format!("nothing asked for {it:?}")))
    }

    /// Lets some of the consumers take a step.
    pub(super) fn consume(&mut self) -> Result<(), String> {
        let Self { log, consumers, random } = self;
        for (speed, consumer) in (1..).zip(consumers) {
            if random.chance(200 * speed) {
                consumer.step(log, random)?;
            }
        }
        Ok(())
    }
}

impl Log {
    fn newest(&self) -> EventId {
        self.ids[self.ids.len() - 1]
    }

    fn has(&self, id: EventId) -> bool {
        self.ids.get(id.number as usize) == Some(&id)
    }

    fn page(&self, from: &[u8], entries_max: usize) -> Page {
        let mut rows = self.rows.range(from.to_vec()..);
        let entries = rows.by_ref().take(entries_max).map(|(key, value)| PageEntry {
            entry: Entry { key: key.clone(), value: value.clone(), ..Entry::default() },
            create_height: Sequence(0),
            mod_height: Sequence(0),
        });
        Page { entries: entries.collect(), count: 0, next: rows.next().map(|(key, _)| key.clone()) }
    }
}

impl Consumer {
    fn after(last: Option<EventId>) -> Self {
        Self { cursor: EventCursor::new(EVENTS.to_owned(), last), last, watches: None }
    }

    fn step(&mut self, log: &Log, random: &mut Random) -> Result<(), String> {
        match random.below(20) {
            0 => *self = Self::after(self.last),
            1 => self.watches = None,
            2 => {
                let mut foreign = *random.pick(&log.ids);
                (foreign.number, foreign.digest[0]) =
                    (foreign.number + random.below(2), !foreign.digest[0]);
                *self = Self::after(Some(foreign));
            }
            _ => {}
        }
        let is_listing = self.watches.is_none();
        let found = self.read(log, random);
        for Event { id, .. } in found.iter().flatten() {
            let follows = |last: EventId| log.has(last) && last.number + 1 == id.number;
            if !log.has(*id) || !self.last.replace(*id).is_none_or(follows) {
                return Err(format!("a consumer gets the event {id} out of turn"));
            }
        }
        match found {
            Ok(_)
                if is_listing
                    && self.watches.is_some()
                    && *self.last.get_or_insert(log.newest()) != log.newest() =>
            {
                Err(format!(
                    "a listing ends at {:?}, and the events at {}",
                    self.last,
                    log.newest()
                ))
            }
            Ok(_) => Ok(()),
            Err(Gap::Forgotten(id))
                if id == log.ids[log.forgotten as usize]
                    && self.last.is_some_and(|it| it.number < id.number) =>
            {
                *self = Self::after(random.chance(500).then_some(id));
                Ok(())
            }
            Err(Gap::Unknown(last)) if !log.has(last) => {
                *self = Self::after(Some(EventId::BEGINNING));
                Ok(())
            }
            Err(gap) => Err(format!("a consumer is wrongly told: {gap}")),
        }
    }

    fn read(&mut self, log: &Log, random: &mut Random) -> Result<Vec<Event>, Gap> {
        let Some(Revision(next)) = &mut self.watches else {
            let page = log.page(&self.cursor.listing().keys.from, 1 + random.index(6));
            let (events, watch) = self.cursor.on_page(&page, Revision(log.puts.len() as u64))?;
            self.watches = watch.and_then(|it| it.start);
            return Ok(events);
        };
        let Some(puts) = log.puts.get(*next as usize - 1) else { return Ok(Vec::new()) };
        *next += 1;
        self.cursor.on_rows(puts.iter().map(|(key, value)| (&key[..], &value[..])))
    }
}
