//! The trait for Conclave's own routes. They need the whole client, so `conclave gateway` implements them, and this crate
//! gives them its connections, guards, bounds and log.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use http::request::Parts;
use http::{HeaderName, HeaderValue, StatusCode};
use serde_json::json;
use std::fmt::Display;

use crate::log::WriteOutcome;

/// The beginning of their paths.
pub(crate) const PREFIX: &str = "/conclave/";

/// The routes under `/conclave/`.
pub trait OwnRoutes: Send + Sync {
    /// Finds the route of a request whose body has not been read yet.
    ///
    /// # Errors
    /// The response, if the head alone is a reason to refuse the request.
    fn route(&self, head: &Parts) -> Result<Route<'_>, OwnResponse>;

    /// Begins a stream of server-sent events, if the request asks for one. This is asked before [`Self::route`].
    fn events<'a>(
        &'a self,
        _head: &'a Parts,
    ) -> Option<BoxFuture<'a, Result<EventStream, OwnResponse>>> {
        None
    }

    /// Whether that stream ends by itself. A stop of the gateway lets it finish, since a cut one would look complete.
    fn is_listing(&self, _head: &Parts) -> bool {
        false
    }
}

/// The body of a response with server-sent events, in parts that each end an event.
pub type EventStream = BoxStream<'static, Bytes>;

/// One request's route.
pub struct Route<'a> {
    /// Its name in the metrics and the log.
    pub method: &'static str,
    /// The limit on the request's body.
    pub body_bytes_max: usize,
    /// The subject for the log of writes, if the request may write.
    pub writes: Option<String>,
    /// Takes the body, and responds.
    pub handler: Box<dyn FnOnce(Bytes) -> BoxFuture<'a, OwnResponse> + Send + 'a>,
}

/// A response of these routes.
pub struct OwnResponse {
    /// The HTTP status.
    pub status: StatusCode,
    /// The body.
    pub json: String,
    /// The length and the parts of a file that is the body instead. It is not in memory.
    pub file: Option<(u64, BoxStream<'static, Bytes>)>,
    /// The outcome for the log of writes.
    pub outcome: WriteOutcome,
    /// A further header, such as `Allow` or `ETag`.
    pub header: Option<Box<(HeaderName, HeaderValue)>>,
}

impl OwnResponse {
    /// A response to a request that has changed nothing.
    #[must_use]
    pub fn new(status: StatusCode, json: String) -> Self {
        Self { status, json, file: None, outcome: WriteOutcome::Refused, header: None }
    }

    /// An error, with its cause as a word for programs and as a sentence for people.
    pub fn error(status: StatusCode, cause: &str, message: impl Display) -> Self {
        Self::new(status, json!({ "error": cause, "message": message.to_string() }).to_string())
    }
}
