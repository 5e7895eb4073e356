//! Bodies that tell their connection's [`Activity`](crate::activity::Activity) when the server waits for the caller.

use bytes::Bytes;
use http::Response;
use http_body_util::combinators::UnsyncBoxBody;
use hyper::body::{Body, Frame, Incoming, SizeHint};
use std::io;
use std::pin::Pin;
use std::sync::{Arc, Weak};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use crate::activity::{InFlight, Wait};
use crate::limits::STEP_BYTES;

/// The extension of a response whose reader may pause, such as a watch. See [`Limits::backlog`](crate::Limits::backlog).
#[derive(Clone, Copy, Debug)]
pub struct LongLived;

/// The body of a request. It has to keep arriving until the response begins. After that it is a stream, and may be silent.
pub struct RequestBody {
    body: Incoming,
    /// It is gone once the response has begun.
    unanswered: Weak<Unanswered>,
    wait: Option<Wait>,
}

/// A request whose handler has not returned yet.
pub(crate) struct Unanswered(pub(crate) Arc<InFlight>);

/// The body of a response, in pieces that show how far the caller has read.
pub(crate) struct ResponseBody {
    body: BoxBody,
    /// The rest of a frame that is longer than a piece.
    rest: Bytes,
    request: Arc<InFlight>,
    is_long_lived: bool,
}

pub(crate) type BoxBody = UnsyncBoxBody<Bytes, io::Error>;

/// hyper drops a piece when it has written it.
struct Piece {
    data: Bytes,
    _wait: Wait,
}

impl RequestBody {
    pub(crate) fn new(body: Incoming, unanswered: &Arc<Unanswered>) -> Self {
        Self { body, unanswered: Arc::downgrade(unanswered), wait: None }
    }
}

impl Body for RequestBody {
    type Data = Bytes;
    type Error = hyper::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<hyper::Result<Frame<Bytes>>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        let Self { unanswered, wait, .. } = &mut *self;
        match (&polled, unanswered.upgrade()) {
            (Poll::Pending, Some(request)) => {
                wait.get_or_insert_with(|| request.0.wait(false, Instant::now()));
            }
            (Poll::Ready(Some(Ok(frame))), Some(_)) => {
                wait.take_if(|wait| {
                    wait.bytes += frame.data_ref().map_or(0, Bytes::len);
                    wait.bytes >= STEP_BYTES
                });
            }
            (Poll::Ready(_), _) | (_, None) => *wait = None,
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

impl Unanswered {
    pub(crate) fn answer(&self, response: Response<BoxBody>) -> Response<ResponseBody> {
        let is_long_lived = response.extensions().get::<LongLived>().is_some();
        let request = Arc::clone(&self.0);
        response.map(|body| ResponseBody { body, rest: Bytes::new(), request, is_long_lived })
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        if self.rest.is_empty() {
            let Some(frame) = ready!(Pin::new(&mut self.body).poll_frame(context)) else {
                return Poll::Ready(None);
            };
            match frame?.into_data() {
                Ok(data) => self.rest = data,
                Err(trailers) => return Poll::Ready(Some(Ok(trailers))),
            }
        }
        // Some clients take each chunk of a stream for one message, so those stay whole.
        let most = if self.is_long_lived { usize::MAX } else { STEP_BYTES };
        let mut wait = self.request.wait(self.is_long_lived, Instant::now());
        wait.bytes = self.rest.len().min(most);
        let data = self.rest.split_to(wait.bytes);
        Poll::Ready(Some(Ok(Frame::data(Bytes::from_owner(Piece { data, _wait: wait })))))
    }

    fn is_end_stream(&self) -> bool {
        self.rest.is_empty() && self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        let exact = self.body.size_hint().exact();
        exact.map(|it| SizeHint::with_exact(it + self.rest.len() as u64)).unwrap_or_default()
    }
}

impl AsRef<[u8]> for Piece {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}
