//! Bodies. Those of requests with one message are read within a bound on the memory of all of them.

use bytes::{Bytes, BytesMut};
use futures_util::stream::{BoxStream, StreamExt as _};
use http::header::{CACHE_CONTROL, CONTENT_TYPE};
use http::{HeaderValue, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, StreamBody};
use hyper::body::Frame;
use std::time::Duration;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;
use tonic::body::Body;

use crate::status::{TOO_LARGE, TOO_MANY_REQUESTS};

/// The most bytes of all requests in flight.
const BYTES_MAX: usize = 256 << 20;

/// The charge for a request without its body, which also caps their number.
const REQUEST_BYTES: usize = 16 << 10;

/// The longest time for which the rest of a refused body is read.
const DISCARD_TIME: Duration = Duration::from_secs(1);

/// The most refused bodies that are read at once.
const DISCARDS_MAX: usize = 1024;

/// The room for further requests.
pub(crate) struct Budget {
    bytes: Semaphore,
    discards: Semaphore,
}

impl Budget {
    /// A budget of so many bytes, or of [`BYTES_MAX`].
    pub(crate) fn new(bytes: usize) -> Self {
        Self { bytes: Semaphore::new(bytes.min(BYTES_MAX)), discards: Semaphore::new(DISCARDS_MAX) }
    }

    /// Reads a body of at most `bytes_max` bytes. They are charged until the permit is dropped.
    pub(crate) async fn read(
        &self,
        mut body: Body,
        bytes_max: usize,
    ) -> Result<(Bytes, SemaphorePermit<'_>), Status> {
        let read = self.collect(&mut body, bytes_max).await;
        if read.is_err() {
            self.discard(body).await;
        }
        read
    }

    /// Reads on for a moment. Most clients send the whole body before they read, and would get a reset in place of the
    /// error.
    pub(crate) async fn discard(&self, mut body: Body) {
        let Ok(_permit) = self.discards.try_acquire() else { return };
        let rest = async move { while let Some(Ok(_)) = body.frame().await {} };
        let _ = Box::pin(tokio::time::timeout(DISCARD_TIME, rest)).await;
    }

    async fn collect(
        &self,
        body: &mut Body,
        bytes_max: usize,
    ) -> Result<(Bytes, SemaphorePermit<'_>), Status> {
        let mut permit = self.charge(REQUEST_BYTES)?;
        let mut bytes = BytesMut::new();
        while let Some(frame) = body.frame().await {
            let Ok(data) = frame?.into_data() else { continue };
            if bytes.len() + data.len() > bytes_max {
                return Err(TOO_LARGE.into());
            }
            permit.merge(self.charge(data.len())?);
            // Otherwise a few large uploads that stall would leave nothing for smaller requests.
            if bytes.len() + data.len() > self.bytes.available_permits() {
                return Err(TOO_MANY_REQUESTS.into());
            }
            bytes.extend_from_slice(&data);
        }
        Ok((bytes.freeze(), permit))
    }

    fn charge(&self, bytes: usize) -> Result<SemaphorePermit<'_>, Status> {
        let permit = self.bytes.try_acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX));
        permit.map_err(|_| TOO_MANY_REQUESTS.into())
    }
}

/// A response whose body is complete.
pub(crate) fn text_response(
    code: StatusCode,
    content_type: &'static str,
    text: String,
) -> Response<Body> {
    let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
    *response.status_mut() = code;
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    response
}

/// A response whose parts have to reach the client at once.
pub(crate) fn stream_response(
    content_type: &'static str,
    parts: BoxStream<'static, Bytes>,
) -> Response<Body> {
    let frames = parts.map(|it| Ok::<_, Status>(Frame::data(it))).fuse();
    let mut response = Response::new(Body::new(StreamBody::new(frames)));
    let headers = response.headers_mut();
    headers.insert(CONTENT_TYPE, HeaderValue::from_static(content_type));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    // nginx would otherwise hold them back until its buffer is full.
    headers.insert("x-accel-buffering", HeaderValue::from_static("no"));
    response
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures_util::FutureExt as _;
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    fn body(bytes: usize) -> Body {
        Body::new(Full::new(Bytes::from(vec![0; bytes])))
    }

    #[tokio::test]
    async fn a_body_is_refused_above_its_limit_and_while_others_hold_the_budget() {
        let budget = Budget::new(2 * REQUEST_BYTES + 15);
        let refused = budget.read(body(11), 10).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: request is too large");
        let (bytes, permit) = budget.read(body(10), 10).await.unwrap();
        assert_eq!(bytes.len(), 10);
        let refused = budget.read(body(10), 10).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: too many requests");
        drop(permit);
        assert!(budget.read(body(10), 10).await.is_ok());
    }

    #[tokio::test]
    async fn large_bodies_leave_as_much_as_one_of_them_takes() {
        let (budget, large) = (Budget::new(4 * (REQUEST_BYTES + (1 << 20))), 1 << 20);
        let mut held = Vec::new();
        while let Ok((_, permit)) = budget.read(body(large), large).await {
            held.push(permit);
        }
        assert_eq!(held.len(), 3);
        assert!(budget.read(body(large / 2), large).await.is_ok());
    }

    #[tokio::test]
    async fn refused_bodies_that_never_end_are_bounded_in_number_and_time() {
        let budget = Budget::new(0);
        let endless = futures_util::stream::pending::<Result<Frame<Bytes>, Status>>;
        let refuse = |_| Box::pin(budget.read(Body::new(StreamBody::new(endless())), 100));
        let mut waiting: Vec<_> = (0..DISCARDS_MAX + 5).map(refuse).collect();
        waiting.retain_mut(|read| read.now_or_never().is_none());
        assert_eq!(waiting.len(), DISCARDS_MAX);
        for read in waiting {
            assert!(tokio::time::timeout(60 * DISCARD_TIME, read).await.unwrap().is_err());
        }
    }

    #[tokio::test]
    async fn a_refused_body_is_read_to_its_end() {
        for (budget, bytes_max) in [(0, 100), (REQUEST_BYTES + 2, 100), (BYTES_MAX, 2)] {
            let (read, count) = std::sync::mpsc::channel();
            let frames = (0..9)
                .map(move |index| read.send(index).map(|()| Frame::data(Bytes::from_static(b"x"))));
            let body = Body::new(StreamBody::new(futures_util::stream::iter(frames)));
            assert!(Budget::new(budget).read(body, bytes_max).await.is_err());
            assert_eq!(count.try_iter().count(), 9);
        }
    }
}
