//! The values that the limits of a cluster may have.
//!
//! Execution applies these rules to proposals, so they may only change with the cluster's version.

use super::membership::Limits;
use super::quorum::Faults;
use super::wire::{CONTROL_BYTES_MAX, FRAME_BYTES_MAX};

/// The most replicas of a cluster.
pub const REPLICAS_MAX: usize = 1_000;
/// The most organizations of a cluster.
pub const ORGANIZATIONS_MAX: usize = 1_000;

/// Bytes of a request beside its operations: client, session, numbers, signature, lengths. Rounded up.
const REQUEST_OVERHEAD_BYTES: u64 = 1024;
/// Bytes of a batch beside its requests. Rounded up.
const BATCH_OVERHEAD_BYTES: u64 = 64 << 10;
/// Bytes of one vote in a certificate: the replica's id and the signature.
const VOTE_BYTES: u64 = 2 + 64;
/// Bytes of a certificate beside its votes: the proposal it is for. Rounded up.
const PROPOSAL_BYTES: u64 = 128;
/// Bytes of a message beside the certificates it holds. Rounded up.
const MESSAGE_OVERHEAD_BYTES: u64 = 8 << 10;

/// One limit: its key in the genesis, the values that it may have, and where it is kept.
pub struct LimitKey {
    /// Its key in `[limits]`.
    pub key: &'static str,
    /// Its lowest value.
    pub min: u64,
    /// Its highest value.
    pub max: u64,
    /// Reads it.
    pub get: fn(&Limits) -> u64,
    /// Sets it to a value within its range.
    pub set: fn(&mut Limits, u64),
    /// The explanation of the limit in generated files.
    pub comment: &'static str,
}

impl LimitKey {
    /// Whether no proposal can change it: journals and checkpoints are laid out by it.
    #[must_use]
    pub fn is_fixed(&self) -> bool {
        matches!(self.key, "checkpoint_interval" | "window")
    }

    /// Whether a cluster stalls if it is too low.
    #[must_use]
    pub fn is_timeout(&self) -> bool {
        matches!(self.key, "view_change_timeout_ms" | "clock_window_ms")
    }
}

macro_rules! limit {
    ($field:ident: $type:ty, $min:expr, $max:expr, $comment:literal) => {
        LimitKey {
            key: stringify!($field),
            min: $min,
            max: $max,
            get: |limits| u64::from(limits.$field),
            // The range was checked against `max`, which fits the type.
            set: |limits, value| limits.$field = <$type>::try_from(value).unwrap_or(<$type>::MAX),
            comment: $comment,
        }
    };
}

/// Every limit, in the order in which generated files list them.
pub const LIMIT_KEYS: [LimitKey; 11] = [
    limit!(checkpoint_interval: u64, 8, 4096, "Blocks between fixed checkpoints."),
    limit!(window: u64, 16, 8192, "Blocks that may be in flight at once: twice checkpoint_interval."),
    limit!(in_flight_max: u64, 1, 16, "Proposals a primary keeps in flight."),
    limit!(batch_requests_max: u32, 1, 65_536, "Requests in a block."),
    limit!(batch_bytes_max: u32, 4096, FRAME_BYTES_MAX as u64 - BATCH_OVERHEAD_BYTES, "Bytes of the requests in a block."),
    limit!(request_bytes_max: u32, 2048, 4 << 20, "Bytes of one signed request, which is one atomic transaction."),
    limit!(key_bytes_max: u32, 1, 64 << 10, "Bytes of a key."),
    limit!(value_bytes_max: u32, 1, 4 << 20, "Bytes of a value."),
    limit!(view_change_timeout_ms: u64, 50, 600_000, "How long a request may wait before the primary is replaced; doubled while that fails."),
    limit!(clock_window_ms: u64, 100, 86_400_000, "How far a new block's time may differ from a replica's own clock."),
    limit!(rejoin_interval_ms: u64, 0, 86_400_000, "The minimum time between two rejoins of a replica that lost its journal."),
];

/// Checks that the limits agree with each other and with the number of replicas.
///
/// # Errors
/// The key of the limit at fault, and a sentence that says what was expected.
pub fn check(limits: &Limits, replicas: usize) -> Result<(), (&'static str, String)> {
    for limit in &LIMIT_KEYS {
        let value = (limit.get)(limits);
        if !(limit.min..=limit.max).contains(&value) {
            let range = format!("a whole number from {} to {}", limit.min, limit.max);
            return Err((limit.key, format!("`{}` is {value}; expected {range}", limit.key)));
        }
    }
    let window = 2 * limits.checkpoint_interval;
    if limits.window != window {
        return Err((
            "window",
            format!(
                "`window` is {}; expected {window}, twice checkpoint_interval (leave it out to get that)",
                limits.window
            ),
        ));
    }
    let (request, batch) = (limits.request_bytes_max, limits.batch_bytes_max);
    if request > batch {
        return Err((
            "request_bytes_max",
            format!(
                "`request_bytes_max` is {request}; expected at most batch_bytes_max = {batch}, or the largest request does not fit in a block"
            ),
        ));
    }
    let pair = u64::from(limits.key_bytes_max) + u64::from(limits.value_bytes_max);
    if pair + REQUEST_OVERHEAD_BYTES > u64::from(request) {
        return Err((
            "request_bytes_max",
            format!(
                "`request_bytes_max` is {request}; expected at least {}, or the largest key and value do not fit in a request",
                pair + REQUEST_OVERHEAD_BYTES
            ),
        ));
    }
    // A VIEW-CHANGE may hold a certificate for each block of the window (OSDI'99 §4.4).
    let quorum = Faults::Byzantine.of(replicas).quorum() as u64;
    let certificate = PROPOSAL_BYTES + quorum * VOTE_BYTES;
    let room = CONTROL_BYTES_MAX as u64 - MESSAGE_OVERHEAD_BYTES - quorum * VOTE_BYTES;
    if limits.window * certificate > room {
        let most = room / certificate / 2;
        return Err((
            "checkpoint_interval",
            format!(
                "`checkpoint_interval` is {}; expected at most {most} with {replicas} replicas, or a view change does not fit in a message",
                limits.checkpoint_interval
            ),
        ));
    }
    Ok(())
}
