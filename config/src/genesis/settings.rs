//! Limits as a command line gives them.

use crate::error::ConfigError;
use crate::parse::document::shown;
use crate::parse::nearest::nearest;
use conclave_protocol::limits::{LIMIT_KEYS, LimitKey};
use conclave_protocol::membership::Limits;

/// The defaults for so many replicas, with these settings.
///
/// # Errors
/// As [`parse_limit`].
pub fn limits(settings: &[String], replicas: usize) -> Result<Limits, ConfigError> {
    let (mut limits, mut has_window) = (Limits::for_replicas(replicas), false);
    for setting in settings {
        let (limit, value) = parse_limit(setting)?;
        (limit.set)(&mut limits, value);
        has_window |= limit.key == "window";
    }
    // The window follows from the interval, as in a genesis file.
    if !has_window {
        limits.window = 2 * limits.checkpoint_interval;
    }
    Ok(limits)
}

/// Reads `NAME=VALUE` as a limit and a value within its range.
///
/// # Errors
/// When there is no such limit, or it cannot have this value.
pub fn parse_limit(text: &str) -> Result<(LimitKey, u64), ConfigError> {
    let (name, value) = text.split_once('=').unwrap_or((text, ""));
    let limit = LIMIT_KEYS.into_iter().find(|limit| limit.key == name).ok_or_else(|| {
        let advice = match nearest(name, LIMIT_KEYS.map(|limit| limit.key)) {
            Some(meant) => format!("did you mean {meant}?"),
            None => format!("expected one of: {}", LIMIT_KEYS.map(|limit| limit.key).join(", ")),
        };
        ConfigError::Option(format!("{} is not a limit; {advice}", shown(name)))
    })?;
    let (min, max) = (limit.min, limit.max);
    let value = value.parse().ok().filter(|value| (min..=max).contains(value)).ok_or_else(|| {
        ConfigError::Option(format!(
            "{} is not a valid setting; expected {name}=VALUE, with a whole number from {min} to {max}",
            shown(text)
        ))
    })?;
    Ok((limit, value))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_setting_needs_a_known_limit_and_a_value_within_its_range() {
        let parse = |text| parse_limit(text).map(|(limit, value)| (limit.key, value));
        assert_eq!(parse("in_flight_max=4").unwrap(), ("in_flight_max", 4));
        for (text, words) in [
            ("in_flight_mx=4", "did you mean in_flight_max?"),
            ("in_flight_max", "from 1 to 16"),
            ("in_flight_max=17", "from 1 to 16"),
        ] {
            let failure = parse(text).unwrap_err();
            assert!(failure.to_string().contains(words), "{failure}");
        }
    }
}
