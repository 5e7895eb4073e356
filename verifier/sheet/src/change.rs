//! A change or a row of the past, taken apart for its reader.

use conclave_crypto::Digest;
use conclave_protocol::applications::{EventHead, EventId, EventRecord};
use conclave_protocol::kv::call::{Entry, PutLease};
use conclave_protocol::past::{Change, ChangeCause, ChangeOrigin, ChangePlace};
use conclave_protocol::types::Timestamp;
use conclave_protocol::wire;

/// A [`Change`] whose event is decoded.
#[derive(Debug)]
pub struct DecodedChange {
    /// The key, the value, the version, which is 0 for a delete, and the lease that its put has named.
    pub entry: Entry,
    /// Where it was made.
    pub place: ChangePlace,
    /// `None` for a row of a snapshot.
    pub origin: Option<ChangeOrigin>,
    /// The id and the kind of an event, whose data is the value.
    pub event: Option<(EventId, String)>,
}

impl DecodedChange {
    /// Takes a change apart, and its value too if that is an event and it `decodes_events`.
    pub fn new(
        Change { key, put, lease, place, origin, .. }: Change,
        decodes_events: bool,
    ) -> Self {
        let (version, mut value) =
            put.map_or((0, Vec::new()), |(version, value)| (version, value.into_vec()));
        let is_event = decodes_events && origin.as_ref().is_some_and(|it| it.is_event);
        let event = is_event.then(|| decode_event(&mut value)).flatten();
        let lease = if let PutLease::Attach(lease) = lease { Some(lease) } else { None };
        let entry = Entry { key, value, version, lease, ..Entry::default() };
        Self { entry, place, origin, event }
    }

    /// Whether the change is a delete.
    pub fn is_delete(&self) -> bool {
        self.entry.version == 0
    }

    /// The author's organization.
    pub fn organization(&self) -> Option<&str> {
        self.origin.as_ref()?.organization.as_deref()
    }

    /// The application whose call has made it.
    pub fn application(&self) -> Option<&str> {
        if let ChangeCause::Call(application) = &self.origin.as_ref()?.cause {
            Some(application)
        } else {
            None
        }
    }

    /// The proposal that has made it.
    pub fn proposal(&self) -> Option<Digest> {
        let (ChangeCause::Deployment(proposal) | ChangeCause::Recovery(proposal)) =
            self.origin.as_ref()?.cause
        else {
            return None;
        };
        Some(proposal)
    }

    /// `put`, `delete`, `expiry` or `recovery`.
    pub fn kind(&self) -> &'static str {
        match self.origin.as_ref().map(|it| &it.cause) {
            Some(ChangeCause::Expiry) => "expiry",
            Some(ChangeCause::Recovery(_)) => "recovery",
            _ if self.is_delete() => "delete",
            _ => "put",
        }
    }

    /// The cells of [`HISTORY`](crate::HISTORY).
    pub fn cells(&self, show: impl Fn(Timestamp) -> String) -> Vec<String> {
        let origin = self.origin.as_ref();
        let cells = [
            Some(self.kind().to_owned()),
            self.event.as_ref().map(|(_, kind)| kind.clone()),
            (!self.is_delete()).then(|| self.entry.version.to_string()),
            origin.map(|it| show(it.time)),
            self.organization().map(str::to_owned),
            origin.map(|it| it.signer.to_string()),
            self.application().map(str::to_owned),
            Some(self.place.position.height.to_string()),
            origin.map(|_| self.place.position.index.to_string()),
        ];
        cells.into_iter().map(Option::unwrap_or_default).collect()
    }
}

/// Replaces the value of an event's row by its data, and returns its id and its kind. The head of the events becomes a sentence.
pub fn decode_event(value: &mut Vec<u8>) -> Option<(EventId, String)> {
    if let Some((id, record)) = EventRecord::decode(value) {
        *value = record.data.into_bytes();
        return Some((id, record.kind));
    }
    if let Ok(EventHead { forgotten, newest, .. }) = wire::decode(value, value.len()) {
        *value =
            format!("the newest event is {newest}, and {forgotten} are forgotten").into_bytes();
    }
    None
}
