//! The gateway's warnings, and its log of writes.

use conclave_protocol::types::RequestPosition;
use parking_lot::Mutex;
use serde_json::json;
use std::collections::BTreeMap;
use std::io::Write as _;
use std::time::{Duration, Instant, SystemTime};

use crate::caller::Caller;

/// A cause is not logged again for this long.
const REPEAT_AFTER: Duration = Duration::from_secs(60);

/// The most causes that are logged in that time.
const CAUSES_MAX: usize = 32;

/// Whether a warning with this cause is due. An outage fails every request alike, and strangers can fail handshakes at will.
pub(crate) fn is_news(cause: &str) -> bool {
    static LOGGED: Mutex<BTreeMap<String, Instant>> = Mutex::new(BTreeMap::new());
    let mut logged = LOGGED.lock();
    logged.retain(|_, at| at.elapsed() < REPEAT_AFTER);
    let is_news = logged.len() < CAUSES_MAX && !logged.contains_key(cause);
    if is_news {
        logged.insert(cause.to_owned(), Instant::now());
    }
    is_news
}

/// How a write ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WriteOutcome {
    /// It took effect, at this position if that is known.
    Done(Option<RequestPosition>),
    /// An application has refused it, at this position.
    RefusedAt(RequestPosition),
    /// It repeats the call at this position, and has changed nothing itself.
    Repeated(RequestPosition),
    /// It changed nothing.
    Refused,
    /// It may have taken effect, or may still.
    Unknown,
}

/// The line of one write. It is printed when this is dropped, so a caller cannot hide a write by hanging up.
pub(crate) struct WriteLine<'a> {
    pub caller: &'a Caller,
    pub method: &'static str,
    /// The first key, the lease or the application.
    pub subject: String,
    pub outcome: WriteOutcome,
}

impl Drop for WriteLine<'_> {
    fn drop(&mut self) {
        let (outcome, position) = match self.outcome {
            WriteOutcome::Done(position) => ("done", position),
            WriteOutcome::RefusedAt(position) => ("refused", Some(position)),
            WriteOutcome::Repeated(position) => ("repeated", Some(position)),
            WriteOutcome::Refused => ("refused", None),
            WriteOutcome::Unknown => ("unknown", None),
        };
        let line = json!({
            "time": humantime::format_rfc3339_millis(SystemTime::now()).to_string(),
            "caller": self.caller.to_json(),
            "method": self.method,
            "subject": self.subject,
            "outcome": outcome,
            "position": position.map(position_text),
        });
        // The write has happened, and there is no other place to report that the log has failed.
        let _ = std::io::stderr().write_all(format!("{line}\n").as_bytes());
    }
}

/// A position as the route of receipts takes it.
#[must_use]
pub fn position_text(RequestPosition { height, index }: RequestPosition) -> String {
    format!("{height}/{index}")
}
