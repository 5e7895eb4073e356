//! The two sizes of requests. On a slow link a large one takes seconds, so it is queued, sent and repeated by other rules
//! than a small one.

use crate::common::message::SignedRequest;

/// A request or batch of more bytes than this is large.
pub const LARGE_BYTES: usize = 16 << 10;

/// The size of a request. Its number is an index into arrays that have an element for each size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Size {
    Small,
    Large,
}

impl Size {
    pub(crate) const ALL: [Self; 2] = [Self::Small, Self::Large];

    pub(crate) fn of_bytes(bytes: usize) -> Self {
        if bytes > LARGE_BYTES { Self::Large } else { Self::Small }
    }

    pub(crate) fn of(request: &SignedRequest) -> Self {
        Self::of_bytes(request.wire_bytes())
    }
}
