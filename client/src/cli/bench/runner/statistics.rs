//! Medians of the rounds, and how a figure is written.

use crate::text::thousands;

pub(in crate::cli::bench) fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}

/// The median of sorted values; the mean of the two in the middle if their number is even.
pub(in crate::cli::bench) fn median(sorted: &[f64]) -> Option<f64> {
    let upper = *sorted.get(sorted.len() / 2)?;
    let lower = sorted[(sorted.len() - 1) / 2];
    Some((lower + upper) / 2.0)
}

/// The median over one side's rounds.
pub fn median_of(values: impl Iterator<Item = f64>) -> Option<f64> {
    median(&sorted(values))
}

/// Formats a number with about three digits.
pub fn number(value: f64) -> String {
    match value {
        _ if value >= 1000.0 => thousands(value.round() as u64),
        _ if value >= 100.0 => format!("{value:.0}"),
        _ if value >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}
