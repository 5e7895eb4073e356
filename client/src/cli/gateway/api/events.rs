//! An application's events as server-sent events.

use axum::http::request::Parts;
use bytes::Bytes;
use conclave_client_lib::events::{Event, EventId, Gap};
use conclave_client_lib::{CallFailure, EventError, Events};
use conclave_etcd::{EventStream, OwnResponse};
use futures_util::stream;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::timeout;

use super::parameters::Parameters;
use super::problem::{Cause, Problem};
use super::{Api, STREAMS_MAX};
use crate::cli::events::start;

/// A quiet stream gets a comment this often, so that each side notices when the other is gone.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

impl Api {
    pub(super) async fn stream(&self, name: &str, head: &Parts) -> Result<EventStream, Problem> {
        let mut query = Parameters::of(head.uri.query().unwrap_or_default());
        let after = query.parsed("after", "the id of an event, or 0", |text| text.parse().ok())?;
        let last = query.number("last", 0..=u32::MAX)?;
        let follows =
            query.parsed("follow", "true or false", |text| text.parse().ok())?.unwrap_or(true);
        query.finish()?;
        // A client that reconnects by itself sends its first address again, with this header.
        let resumed = head.headers.get("last-event-id").filter(|it| !it.is_empty());
        let resumed = resumed.map(|it| String::from_utf8_lossy(it.as_bytes()).parse::<EventId>());
        let after = resumed.transpose().map_err(|why| Cause::Malformed.because(why))?.or(after);
        let permit = Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
            Cause::Busy
                .because(format!("the gateway serves {STREAMS_MAX} streams of events already"))
        })?;
        let after = start(&self.watching, name, after, last).await?;
        let events = self.watching.events(name, after).await?;
        Ok(Box::pin(stream::unfold(Some((events, permit)), move |open| async move {
            let (mut events, permit) = open?;
            Some(match next_part(&mut events, follows).await.transpose()? {
                Ok(part) => (part, Some((events, permit))),
                Err(error) => {
                    let json = OwnResponse::from(Problem::from(error)).json;
                    (format!("event: error\ndata: {json}\n\n").into(), None)
                }
            })
        })))
    }
}

async fn next_part(events: &mut Events, follows: bool) -> Result<Option<Bytes>, EventError> {
    let part = |event: Event| format!("id: {}\ndata: {}\n\n", event.id, event.to_json()).into();
    if !follows {
        return Ok(events.next_stored().await?.map(part));
    }
    Ok(Some(match timeout(KEEP_ALIVE, events.next()).await {
        Ok(event) => part(event?),
        Err(_) => ":\n\n".into(),
    }))
}

impl From<EventError> for Problem {
    fn from(error: EventError) -> Self {
        #[expect(clippy::wildcard_enum_match_arm, reason = "all else may pass")]
        match error {
            EventError::NoEvents(_) => Cause::NotFound.because(error),
            EventError::Gap(Gap::Forgotten(_) | Gap::Recovered) => {
                Cause::EventForgotten.because(error)
            }
            EventError::Gap(_) => Cause::UnknownEvent.because(error),
            EventError::Read(CallFailure::Client(error)) => error.into(),
            _ => Cause::Unavailable.because(error),
        }
    }
}
