//! The two sizes of requests. On a slow link a large one takes seconds, so it is queued, sent and repeated by other rules
//! than a small one.

use crate::request::SignedRequest;

/// A request or batch of more bytes than this is large.
pub const LARGE_BYTES: usize = 16 << 10;

/// The size of a request. Its number is an index into arrays that have an element for each size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Size {
    /// At most `LARGE_BYTES` on the wire.
    Small,
    /// Longer.
    Large,
}

impl Size {
    /// Both sizes.
    pub const ALL: [Self; 2] = [Self::Small, Self::Large];

    /// The size of a request with so many bytes on the wire.
    pub fn of_bytes(bytes: usize) -> Self {
        if bytes > LARGE_BYTES { Self::Large } else { Self::Small }
    }

    /// The size of a request that is not signed yet. The path of a bundle may still make a small one large.
    pub fn of_operations(bytes: usize) -> Self {
        Self::of_bytes(SignedRequest::OVERHEAD_BYTES + bytes)
    }

    /// The size of a signed request.
    pub fn of(request: &SignedRequest) -> Self {
        Self::of_bytes(request.wire_bytes())
    }
}

/// The bytes that a slow link carries in a millisecond.
const SLOW_LINK_BYTES_PER_MS: usize = 1_000;

/// How long a slow link takes for so many bytes, milliseconds. Before that time they do not count as lost, because a
/// copy would delay what comes after it.
#[must_use]
pub fn slow_link_ms(bytes: usize) -> u64 {
    (bytes / SLOW_LINK_BYTES_PER_MS) as u64
}
