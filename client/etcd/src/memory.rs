//! Bounds the memory of the responses to reads, whose size their requests do not limit.

use bytes::Bytes;
use http::Response;
use http::header::CONTENT_LENGTH;
use http_body_util::BodyExt as _;
use hyper::body::Body as _;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use tonic::body::Body;
use tonic::{Code, Status};

use crate::status::{TOO_MANY_REQUESTS, own};

/// The most bytes of entries in one response.
const ONE_BYTES_MAX: usize = 256 << 20;

/// The most bytes of entries in all responses that are being read or sent.
const ALL_BYTES_MAX: usize = 512 << 20;

/// The bytes of all responses.
#[derive(Clone)]
pub(crate) struct ResponseMemory {
    held: Arc<AtomicUsize>,
    most: usize,
}

/// The bytes of one response, which count until this is dropped.
pub(crate) struct Reservation {
    all: ResponseMemory,
    bytes: AtomicUsize,
    refusal: OnceLock<Status>,
}

/// A part of a response that the connection has yet to write.
struct Unsent {
    data: Bytes,
    _reservation: Arc<Reservation>,
}

impl ResponseMemory {
    /// Memory for so many bytes, or for [`ALL_BYTES_MAX`].
    pub(crate) fn new(bytes: usize) -> Self {
        Self { held: Arc::default(), most: bytes.min(ALL_BYTES_MAX) }
    }

    /// An empty reservation.
    pub(crate) fn reserve(&self) -> Reservation {
        Reservation { all: self.clone(), bytes: AtomicUsize::new(0), refusal: OnceLock::new() }
    }
}

impl Reservation {
    /// Grows or shrinks to so many bytes, and returns whether it could. It never waits: reads that each hold a part of
    /// the memory would wait for each other.
    pub(crate) fn resize(&self, bytes: usize) -> bool {
        let before = self.bytes.load(Ordering::Relaxed);
        let resized = |all: usize| Some(all - before + bytes).filter(|all| *all <= self.all.most);
        let most = ONE_BYTES_MAX.min(self.all.most);
        let refusal = if bytes > most {
            let mib = most >> 20;
            let sentence = format!("the response is larger than {mib} MiB; read it with a limit");
            own(Code::ResourceExhausted, sentence)
        } else if self.all.held.try_update(Ordering::Relaxed, Ordering::Relaxed, resized).is_err() {
            TOO_MANY_REQUESTS.into()
        } else {
            self.bytes.store(bytes, Ordering::Relaxed);
            return true;
        };
        self.refusal.get_or_init(|| refusal);
        false
    }

    /// The reason why it could not grow, if that happened.
    pub(crate) fn refusal(&self) -> Option<Status> {
        self.refusal.get().cloned()
    }

    /// Keeps the bytes reserved until the connection has written this response, which a client may delay at will.
    pub(crate) fn hold_until_sent(self, mut response: Response<Body>) -> Response<Body> {
        if self.bytes.load(Ordering::Relaxed) == 0 {
            return response;
        }
        // A body whose frames are mapped no longer knows its length.
        if let Some(length) = response.body().size_hint().exact() {
            response.headers_mut().insert(CONTENT_LENGTH, length.into());
        }
        let reservation = Arc::new(self);
        let hold =
            move |data| Bytes::from_owner(Unsent { data, _reservation: Arc::clone(&reservation) });
        response.map(|body| Body::new(body.map_frame(move |frame| frame.map_data(&hold))))
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.all.held.fetch_sub(*self.bytes.get_mut(), Ordering::Relaxed);
    }
}

impl AsRef<[u8]> for Unsent {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::Full;

    #[tokio::test]
    async fn a_response_counts_until_its_last_bytes_are_written() {
        let memory = ResponseMemory::new(usize::MAX);
        let [first, second, third] = [(); 3].map(|()| memory.reserve());
        assert!(first.resize(ONE_BYTES_MAX) && second.resize(ONE_BYTES_MAX));
        let response = Response::new(Body::new(Full::new(Bytes::from("entries"))));
        let response = first.hold_until_sent(response);
        assert_eq!(response.headers()[CONTENT_LENGTH], "7");
        let unsent = response.into_body().frame().await;
        assert!(!third.resize(1));
        assert_eq!(third.refusal().unwrap().message(), "etcdserver: too many requests");
        assert!(second.resize(ONE_BYTES_MAX - 1) && third.resize(1));
        drop(unsent);
        assert!(third.resize(ONE_BYTES_MAX));
    }
}
