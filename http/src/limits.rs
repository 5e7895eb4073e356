//! How long a server waits for its callers.

use std::time::Duration;

/// The bytes that count as progress. A single byte must not count, or a trickle would hold memory for ever.
pub(crate) const STEP_BYTES: usize = 16 << 10;

/// The deadlines of a server, and its protocols. No limit applies to the time that a handler takes, or to a stream that has nothing to send.
#[derive(Clone, Copy, Debug)]
pub struct Limits {
    /// The longest wait for the first bytes and for a head. A connection on which the server waits for a body, or for a response
    /// to be read, has to move 16 KiB in this time.
    pub stall: Duration,
    /// The longest wait for any one piece of a body, even while the connection moves others. It is the only limit of a
    /// [`LongLived`](crate::LongLived) response, and must not be shorter than `stall`.
    pub backlog: Duration,
    /// Whether HTTP/2 is served beside HTTP/1.
    pub serves_http2: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            stall: Duration::from_secs(30),
            backlog: Duration::from_secs(300),
            serves_http2: false,
        }
    }
}
