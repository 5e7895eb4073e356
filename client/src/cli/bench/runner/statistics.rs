//! Medians and ranges over the rounds, and how a figure is written.

use conclave_client_lib::text::thousands;
use serde::Serialize;

/// A figure over all rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[doc(hidden)]
pub struct Spread {
    /// The mean of the two values in the middle if their number is even.
    pub median: f64,
    /// The minimum.
    pub least: f64,
    /// The maximum.
    pub most: f64,
}

impl Spread {
    /// `None` if there are no values.
    pub fn of(values: impl Iterator<Item = f64>) -> Option<Self> {
        let mut values: Vec<f64> = values.collect();
        values.sort_by(f64::total_cmp);
        let (least, most) = (*values.first()?, *values.last()?);
        let median = (values[(values.len() - 1) / 2] + values[values.len() / 2]) / 2.0;
        Some(Self { median, least, most })
    }

    /// The ratio of two figures, given as numerator and denominator of each round. It is taken within a round, because
    /// whatever slows the machine for a while then slows both. A round that lacks one of them is left out.
    pub fn of_ratios(rounds: impl Iterator<Item = (Option<f64>, Option<f64>)>) -> Option<Self> {
        Self::of(rounds.filter_map(|(numerator, denominator)| {
            Some(numerator? / denominator.filter(|value| *value > 0.0)?)
        }))
    }

    /// The median followed by this text, and then the range if there is one.
    pub fn with_unit(self, unit: &str) -> String {
        let [median, least, most] = [self.median, self.least, self.most].map(number);
        if least == most { median + unit } else { format!("{median}{unit} ({least} to {most})") }
    }
}

/// `None` if there are no values.
pub fn median_of(values: impl Iterator<Item = f64>) -> Option<f64> {
    Spread::of(values).map(|spread| spread.median)
}

/// Formats a number with about three digits.
pub fn number(value: f64) -> String {
    match value {
        _ if value >= 1000.0 => thousands(value.round() as u64),
        _ if value >= 100.0 => format!("{value:.0}"),
        _ if value >= 10.0 => format!("{value:.1}"),
        _ if value > 0.0 && value < 0.01 => format!("{value:.4}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn a_small_ratio_is_not_shown_as_zero() {
        assert_eq!(
            [0.0, 0.0045, 0.25, 12.34].map(super::number),
            ["0.00", "0.0045", "0.25", "12.3"]
        );
    }
}
