//! Reads the body of a request that has one message, within a bound on the memory of all such requests.

use bytes::{Bytes, BytesMut};
use http_body_util::BodyExt as _;
use tokio::sync::{Semaphore, SemaphorePermit};
use tonic::Status;
use tonic::body::Body;

use crate::status::{TOO_LARGE, TOO_MANY_REQUESTS};

/// The most bytes of all requests in flight.
const BYTES_MAX: usize = 256 << 20;

/// The charge for a request without its body, which also caps their number.
const REQUEST_BYTES: usize = 16 << 10;

/// The bytes that further requests may take.
pub(crate) struct Budget(Semaphore);

impl Default for Budget {
    fn default() -> Self {
        Self(Semaphore::new(BYTES_MAX))
    }
}

impl Budget {
    /// Reads a body of at most `bytes_max` bytes. They are charged until the permit is dropped.
    pub(crate) async fn read(
        &self,
        mut body: Body,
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
            bytes.extend_from_slice(&data);
        }
        Ok((bytes.freeze(), permit))
    }

    fn charge(&self, bytes: usize) -> Result<SemaphorePermit<'_>, Status> {
        let permit = self.0.try_acquire_many(u32::try_from(bytes).unwrap_or(u32::MAX));
        permit.map_err(|_| TOO_MANY_REQUESTS.into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::Full;

    fn body(bytes: usize) -> Body {
        Body::new(Full::new(Bytes::from(vec![0; bytes])))
    }

    #[tokio::test]
    async fn a_body_is_refused_above_its_limit_and_while_others_hold_the_budget() {
        let budget = Budget(Semaphore::new(2 * REQUEST_BYTES + 15));
        let refused = budget.read(body(11), 10).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: request is too large");
        let (bytes, permit) = budget.read(body(10), 10).await.unwrap();
        assert_eq!(bytes.len(), 10);
        let refused = budget.read(body(10), 10).await.unwrap_err();
        assert_eq!(refused.message(), "etcdserver: too many requests");
        drop(permit);
        assert!(budget.read(body(10), 10).await.is_ok());
    }
}
