//! Whether a proof is recent.

use conclave_config::date;
use conclave_protocol::types::Timestamp;
use std::time::Duration;

/// Says why a block of this time is not recent. The ledger's time may be ahead of true clocks by `window`.
#[must_use]
pub fn fault_of_age(
    time: Timestamp,
    now: Duration,
    age_max: Duration,
    window: Duration,
) -> Option<String> {
    let (then, date) = (Duration::from_millis(time.0), date(time));
    if now.saturating_sub(then) > age_max {
        return Some(format!("is too old: its block is of {date}, longer ago than you allow"));
    }
    (then.saturating_sub(now) > window.max(age_max))
        .then(|| format!("is dated {date}, in the future; check this machine's clock"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_block_is_recent_unless_it_is_too_old_or_lies_in_the_future() {
        let [now, age_max, window] = [100, 5, 10].map(Duration::from_secs);
        let fault = |ms| fault_of_age(Timestamp(ms), now, age_max, window);
        assert_eq!((fault(95_000), fault(110_000)), (None, None));
        assert!(fault(94_999).unwrap().contains("too old"));
        assert!(fault(110_001).unwrap().contains("in the future"));
    }
}
