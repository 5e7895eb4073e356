//! The rows of a report's table. Its sentences quote them, so that one quantity has one figure.

use conclave_config::program::words::listed;
use serde::Serialize;

use crate::cli::bench::runner::counters::PerOperation;
use crate::cli::bench::runner::statistics::{Spread, median_of, number};

/// From this share of the processors on, requests queue for them. Percent.
pub(super) const BUSY_PERCENT: f64 = 70.0;

/// A figure of all sides.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Row {
    pub(super) figure: String,
    /// Medians of the rounds.
    pub(super) medians: Vec<Option<f64>>,
    /// The second side's figure divided by the first one's.
    ratio: Option<Spread>,
    /// The figure of each side but the first, divided by the first one's.
    pub(super) ratios: Vec<Option<Spread>>,
}

impl Row {
    /// Makes a row from the rounds of each side.
    pub(super) fn new<T>(
        figure: impl Into<String>,
        sides: &[Vec<T>],
        value: impl Fn(&T) -> Option<f64>,
    ) -> Self {
        let to_first = |other: &Vec<T>| {
            Spread::of_ratios(other.iter().map(&value).zip(sides[0].iter().map(&value)))
        };
        let ratios = Vec::from_iter(sides[1..].iter().map(to_first));
        let medians = sides.iter().map(|rounds| median_of(rounds.iter().filter_map(&value)));
        Self { figure: figure.into(), medians: medians.collect(), ratio: ratios[0], ratios }
    }

    /// Makes a row with one value for each side, whose ratios would say nothing.
    pub(super) fn plain(figure: impl Into<String>, medians: Vec<Option<f64>>) -> Self {
        let ratios = vec![None; medians.len() - 1];
        Self { figure: figure.into(), medians, ratio: None, ratios }
    }

    /// The rows on the resources for one operation, which is called `unit`.
    pub(super) fn costs<T>(
        unit: &str,
        sides: &[Vec<T>],
        used: impl Fn(&T) -> Option<&PerOperation>,
    ) -> [Self; 7] {
        let row = |figure, value: fn(&PerOperation) -> Option<f64>| {
            Self::new(format!("{figure} per {unit}"), sides, |it| value(used(it)?))
        };
        [
            row("replicas' CPU µs", |it| Some(it.cpu_us)),
            row("client's CPU µs", |it| it.client_cpu_us),
            row("messages", |it| Some(it.messages)),
            row("bytes sent", |it| Some(it.bytes)),
            row("fsyncs", |it| Some(it.fsyncs)),
            row("signatures made", |it| Some(it.signatures_made)),
            row("signatures checked", |it| Some(it.signatures_checked)),
        ]
    }

    pub(super) fn has_figures(&self) -> bool {
        self.medians.iter().any(Option::is_some)
    }

    /// The figure of one side, as the table has it.
    pub(super) fn cell(&self, side: usize) -> String {
        let text = |value: f64| {
            if value < 100.0 && value.fract() == 0.0 { value.to_string() } else { number(value) }
        };
        self.medians[side].map_or_else(|| "-".to_owned(), text)
    }

    pub(super) fn cells(&self) -> Vec<String> {
        let medians = (0..self.medians.len()).map(|side| self.cell(side));
        let ratios =
            self.ratios.iter().map(|it| it.map_or_else(|| "-".to_owned(), |it| it.with_unit("")));
        [self.figure.clone()].into_iter().chain(medians).chain(ratios).collect()
    }
}

/// The columns' names.
pub(super) fn header(sides: &[String]) -> Vec<String> {
    let ratios = sides[1..].iter().map(|side| format!("{side} / {}", sides[0]));
    ["figure".to_owned()].into_iter().chain(sides.iter().cloned()).chain(ratios).collect()
}

/// Says for which sides the processors limited these `figures`, by a row on how busy they were.
pub(super) fn machine_limit(sides: &[String], busy: &Row, figures: &str) -> String {
    let limited = (0..sides.len()).filter(|side| busy.medians[*side] >= Some(BUSY_PERCENT));
    let limited =
        listed(limited.map(|side| format!("{} % busy with {}", busy.cell(side), sides[side])));
    if !busy.has_figures() {
        format!(
            "This system does not tell how busy its processors were, so they may have limited {figures}."
        )
    } else if limited.is_empty() {
        format!("The processors had time to spare, so they did not limit {figures}.")
    } else {
        format!(
            "The processors were {limited}. All replicas and clients share them here, so this machine, and not only the protocol, \
             limited {figures}."
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ratio_is_taken_in_each_round_that_has_both_figures() {
        let cells = |sides: [&[Option<f64>]; 2]| {
            Row::new("x", &sides.map(Vec::from), |it| *it).cells().join("|")
        };
        // The ratio of the medians would be 150 / 80.
        assert_eq!(
            cells([&[100.0, 50.0, 80.0].map(Some), &[200.0, 150.0, 80.0].map(Some)]),
            "x|80|150|2.00 (1.00 to 3.00)"
        );
        assert_eq!(
            cells([&[1.0, 2.0].map(Some), &[2.0, 8.0].map(Some)]),
            "x|1.50|5|3.00 (2.00 to 4.00)"
        );
        assert_eq!(cells([&[Some(0.0), None], &[Some(3.0); 2]]), "x|0|3|-");
        assert_eq!(cells([&[None], &[]]), "x|-|-|-");
    }

    #[test]
    fn only_the_sides_that_kept_the_processors_busy_are_called_limited() {
        let says = |busy: [Option<f64>; 2]| {
            machine_limit(&["one".into(), "two".into()], &Row::plain("", busy.into()), "it")
        };
        assert!(
            says([Some(69.0), Some(93.0)]).starts_with("The processors were 93 % busy with two. ")
        );
        assert!(says([Some(69.0), None]).contains("did not limit"));
        assert!(says([None, None]).contains("does not tell"));
    }
}
