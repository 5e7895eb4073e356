//! Times and durations as people read and type them.

use conclave_protocol::types::Timestamp;
use std::time::{Duration, UNIX_EPOCH};

/// The first millisecond of the year 10000, which the format has no digits for.
const END_MS: u64 = 253_402_300_800_000;

/// A ledger's time as a date in UTC (RFC 3339): `2026-12-18T00:20:07.125Z`.
#[must_use]
pub fn date(time: Timestamp) -> String {
    if time.0 >= END_MS {
        return format!("{} ms after 1970-01-01T00:00:00Z", time.0);
    }
    humantime::format_rfc3339_millis(UNIX_EPOCH + Duration::from_millis(time.0)).to_string()
}

/// Parses a duration with its unit: `500ms`, `1.5s`, `2m`, `1h 30m`.
///
/// # Errors
/// A sentence that says what was expected.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    // The library reads `5M` as five months, where a user probably means minutes.
    humantime::parse_duration(text).ok().filter(|_| !text.contains('M')).ok_or_else(|| {
        format!("expected a duration with its unit in lower case, such as 500ms, 1.5s, 2m or 1h, found '{text}'")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_shown_as_a_date_in_utc() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (1_709_208_000_125, "2024-02-29T12:00:00.125Z"),
            (END_MS - 1, "9999-12-31T23:59:59.999Z"),
            (u64::MAX, "18446744073709551615 ms after 1970-01-01T00:00:00Z"),
        ] {
            assert_eq!(date(Timestamp(ms)), text);
        }
    }
}
