//! An application's events as server-sent events.
//!
//! By the HTML standard (§9.2), an `EventSource` reconnects when a stream ends, but gives up at any status other than 200. It resumes
//! from the last id that it has seen, and otherwise repeats its first request.

use axum::http::header::{ACCEPT, ORIGIN};
use axum::http::request::Parts;
use bytes::Bytes;
use conclave_client_lib::events::{EventId, Gap};
use conclave_client_lib::{CallFailure, Client, EventError, Events};
use conclave_etcd::{EventStream, OwnResponse};
use futures_util::stream::{self, StreamExt as _};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;

use super::parameters::Parameters;
use super::problem::{Problem, ProblemKind};
use super::{Api, STREAMS_MAX};
use crate::cli::events::{open, start};

/// A quiet stream gets a comment this often, so that each side notices when the other is gone.
const KEEP_ALIVE: Duration = Duration::from_secs(10);

impl Api {
    pub(super) async fn stream(&self, name: &str, head: &Parts) -> Result<EventStream, Problem> {
        self.require_own_cluster(head)?;
        let mut query = Parameters::of(head.uri.query().unwrap_or_default());
        let marks_end = query.flag("mark_end")?;
        let after = query.parsed("after", "the id of an event, or 0", |text| text.parse().ok())?;
        let last = query.number("last", 0..=u32::MAX)?;
        let follows = follows(&mut query)?;
        let opener = query.flag("open")?.then(|| self.watching.clone());
        query.finish()?;
        // `--allow-origin` gives a page what every organization can read, and no more.
        if opener.is_some() && head.headers.contains_key(ORIGIN) {
            return Err(
                ProblemKind::Forbidden.because("a web page cannot have secret fields opened")
            );
        }
        // A client that reconnects by itself sends its first address again, with this header.
        let resumed = head.headers.get("last-event-id").filter(|it| !it.is_empty());
        let resumed = resumed.map(|it| String::from_utf8_lossy(it.as_bytes()).parse::<EventId>());
        let mut after =
            resumed.transpose().map_err(|why| ProblemKind::Malformed.because(why))?.or(after);
        let (reconnects, has_id) = (follows && asks_for_events(head), after.is_some());
        let opened = async {
            // A client that is turned away needs its id all the same.
            after = start(&self.watching, name, after, last).await?;
            let permit = Arc::clone(&self.streams).try_acquire_owned().map_err(|_| {
                ProblemKind::Busy
                    .because(format!("the gateway serves {STREAMS_MAX} streams of events already"))
            })?;
            let events = open(&self.watching, name, after, last).await?;
            Ok::<_, Problem>(Source { events, follows, marks_end, opener, _permit: permit }.parts())
        };
        let parts = match opened.await {
            Err(problem)
                if reconnects
                    && matches!(problem.cause, ProblemKind::Busy | ProblemKind::Unavailable) =>
            {
                stream::iter([error_part(problem)]).boxed()
            }
            opened => opened?,
        };
        let first = after.filter(|_| follows).and_then(|id| match (reconnects, has_id) {
            // Some libraries ignore an id that comes without data.
            (true, false) => Some(format!("event: start\nid: {id}\ndata: {{}}\n\n")),
            // By the standard's letter, a comment or an error before the first id would erase the client's.
            (true, true) | (false, false) => Some(format!("id: {id}\n\n")),
            (false, true) => None,
        });
        Ok(stream::iter(first.map(Bytes::from)).chain(parts).boxed())
    }
}

pub(super) fn follows(query: &mut Parameters<'_>) -> Result<bool, Problem> {
    Ok(query.parsed("follow", "true or false", |text| text.parse().ok())?.unwrap_or(true))
}

/// Whether the client says that it follows the standard.
fn asks_for_events(head: &Parts) -> bool {
    head.headers
        .get_all(ACCEPT)
        .iter()
        .any(|it| it.to_str().is_ok_and(|it| it.contains("text/event-stream")))
}

/// The events of one stream.
struct Source {
    events: Events,
    follows: bool,
    /// Whether a listing ends with an event of its own. Behind a proxy of HTTP/1.0, a cut response looks complete.
    marks_end: bool,
    /// The client that opens their secret fields, if the request wants that.
    opener: Option<Client>,
    _permit: OwnedSemaphorePermit,
}

impl Source {
    fn parts(self) -> EventStream {
        Box::pin(stream::unfold(Some(self), |source| async {
            let mut source = source?;
            match source.next_part().await {
                Ok(Some(part)) => Some((part, Some(source))),
                Ok(None) => source.marks_end.then(|| ("event: end\ndata: {}\n\n".into(), None)),
                Err(problem) => Some((error_part(problem), None)),
            }
        }))
    }

    async fn next_part(&mut self) -> Result<Option<Bytes>, Problem> {
        let event = if self.follows {
            let Ok(event) = timeout(KEEP_ALIVE, self.events.next()).await else {
                return Ok(Some(":\n\n".into()));
            };
            event?
        } else {
            let Some(event) = self.events.next_stored().await? else { return Ok(None) };
            event
        };
        let json = match &self.opener {
            Some(client) => client.open_json(&event.to_json()).await?,
            None => event.to_json(),
        };
        Ok(Some(format!("id: {}\ndata: {json}\n\n", event.id).into()))
    }
}

fn error_part(problem: Problem) -> Bytes {
    format!("event: error\ndata: {}\n\n", OwnResponse::from(problem).json).into()
}

impl From<EventError> for Problem {
    fn from(error: EventError) -> Self {
        #[expect(clippy::wildcard_enum_match_arm, reason = "all else may pass")]
        match error {
            EventError::NoEvents(_) => ProblemKind::NotFound.because(error),
            EventError::Gap(Gap::Forgotten(_) | Gap::Recovered) => {
                ProblemKind::EventForgotten.because(error)
            }
            EventError::Gap(_) => ProblemKind::UnknownEvent.because(error),
            EventError::Read(CallFailure::Client(error)) => error.into(),
            _ => ProblemKind::Unavailable.because(error),
        }
    }
}
