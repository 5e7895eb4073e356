//! Writes the [events](conclave_protocol::applications::EventRecord) that a module has emitted.

use crate::kv::Writer;
use crate::rows::parse;
use conclave_application::host::Emitted;
use conclave_protocol::applications::{EventHead, EventId, EventRecord, Write, id_after};
use conclave_protocol::kv::Row;
use conclave_protocol::table::{StorageError, Table};
use conclave_protocol::types::{ClientId, RequestPosition, Timestamp};
use conclave_protocol::wire;

/// The facts that a replica adds to the events of a run.
pub(crate) struct EventOrigin {
    pub(crate) position: RequestPosition,
    pub(crate) time: Timestamp,
    pub(crate) caller: Option<(String, ClientId)>,
}

/// Forgets the oldest events and appends new ones. Returns the writes, in the order of their keys.
pub(super) fn write(
    writer: &mut Writer<'_>,
    prefix: &str,
    origin: &EventOrigin,
    (forgotten, events): (u64, Vec<Emitted>),
) -> Result<Vec<Write>, StorageError> {
    let head_key = EventHead::key(prefix);
    let before: EventHead = match writer.view().get(Table::Store, &head_key)? {
        Some(row) => parse(Table::Store, &head_key, Row::parse(&row)?.value)?,
        None => EventHead::default(),
    };
    let forgotten = before.newest.number.min(before.forgotten + forgotten);
    let (mut head, mut writes) = (EventHead { forgotten, ..before }, Vec::new());
    for key in (before.forgotten + 1..=forgotten).map(|number| EventId::key(prefix, number)) {
        writer.delete(&key)?;
        writes.push(Write { key, put: None });
    }
    let mut put = |key: Vec<u8>, value: Vec<u8>| {
        let version = writer.put(&key, &value, None, None)?;
        writes.push(Write { key, put: Some((version, value.into())) });
        Ok::<(), StorageError>(())
    };
    let EventOrigin { position, time, caller } = origin;
    for Emitted { kind, data, .. } in events {
        let (previous, caller) = (head.newest, caller.clone());
        let value = wire::encode(&EventRecord {
            previous,
            position: *position,
            time: *time,
            caller,
            kind,
            data,
        });
        head.newest = id_after(previous, &value);
        put(EventId::key(prefix, head.newest.number), value)?;
    }
    if head != before {
        put(head_key, wire::encode(&head))?;
    }
    Ok(writes)
}
