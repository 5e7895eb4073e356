//! The figures of both sides next to each other, each with the ratio and its spread.
//!
//! A round measures one side directly after the other, and a ratio is taken for each round, because whatever slows the
//! machine for a while then slows both sides. The summary shows the medians of the rounds, and the least and the
//! greatest ratio.

use serde::Serialize;

use super::result::{Comparison, PerOperation, Step, Turn};
use crate::cli::output::Table;
use crate::text::thousands;

/// A figure of both sides.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Row {
    pub(super) figure: String,
    /// Medians of the rounds.
    pub(super) medians: [Option<f64>; 2],
    /// The second side's figure divided by the first one's.
    pub(super) ratio: Option<Ratio>,
}

/// Ratios of all rounds.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Ratio {
    pub(super) median: f64,
    pub(super) least: f64,
    pub(super) most: f64,
}

impl Row {
    /// Makes a row from the values of a figure: a list for each side, with a value for each round.
    fn new(figure: impl Into<String>, values: [Vec<Option<f64>>; 2]) -> Self {
        let [first, second] = &values;
        let rounds = first.iter().zip(second);
        let ratios = rounds.filter_map(|(first, second)| {
            let first = first.filter(|value| *value > 0.0)?;
            second.map(|second| second / first)
        });
        let ratios = sorted(ratios);
        let ratio = median(&ratios).map(|median| Ratio {
            median,
            least: ratios[0],
            most: ratios[ratios.len() - 1],
        });
        let medians = values.map(|values| median(&sorted(values.into_iter().flatten())));
        Self { figure: figure.into(), medians, ratio }
    }
}

fn sorted(values: impl Iterator<Item = f64>) -> Vec<f64> {
    let mut values: Vec<f64> = values.collect();
    values.sort_by(f64::total_cmp);
    values
}

/// The median of sorted values; the mean of the two in the middle if their number is even.
fn median(sorted: &[f64]) -> Option<f64> {
    let upper = *sorted.get(sorted.len() / 2)?;
    let lower = sorted[(sorted.len() - 1) / 2];
    Some((lower + upper) / 2.0)
}

/// The median over one side's rounds.
pub fn median_of(values: impl Iterator<Item = f64>) -> Option<f64> {
    median(&sorted(values))
}

/// All figures, the most important first.
pub(super) fn rows(comparison: &Comparison) -> Vec<Row> {
    let clients = comparison.load.clients;
    let of_turns = |figure: &str, value: &dyn Fn(&Turn) -> Option<f64>| {
        Row::new(figure, [0, 1].map(|side| comparison.turns_of(side).map(value).collect()))
    };
    let of_step = |figure: &str, value: fn(&Step) -> f64| {
        of_turns(figure, &|turn| turn.step(clients).map(value))
    };
    let per_operation = |figure: &str, value: fn(&PerOperation) -> Option<f64>| {
        of_turns(figure, &|turn| value(turn.step(clients)?.per_operation.as_ref()?))
    };
    vec![
        of_step("writes per second", |step| step.ops_per_second),
        of_step("p50 ms", |step| step.p50_ms),
        of_step("p95 ms", |step| step.p95_ms),
        of_step("p99 ms", |step| step.p99_ms),
        of_turns("p50 ms of a single client", &|turn| turn.step(1).map(|step| step.p50_ms)),
        per_operation("replicas' CPU µs per write", |used| Some(used.cpu_us)),
        per_operation("client's CPU µs per write", |used| used.client_cpu_us),
        per_operation("messages per write", |used| Some(used.messages)),
        per_operation("bytes sent per write", |used| Some(used.bytes)),
        per_operation("fsyncs per write", |used| Some(used.fsyncs)),
        per_operation("signatures made per write", |used| Some(used.signatures_made)),
        per_operation("signatures checked per write", |used| Some(used.signatures_checked)),
        of_turns("pause ms when the leader dies", &|turn| Some(turn.outage.pause_ms)),
    ]
}

/// The columns' names.
pub(super) fn header(comparison: &Comparison) -> [String; 4] {
    let [first, second] = &comparison.sides;
    [
        "figure".to_owned(),
        first.label.clone(),
        second.label.clone(),
        format!("{} / {}", second.label, first.label),
    ]
}

/// The texts of a row's cells.
pub(super) fn cells(row: &Row) -> [String; 4] {
    let [first, second] = row.medians.map(|median| median.map_or("-".to_owned(), number));
    let ratio = row.ratio.map_or("-".to_owned(), |Ratio { median, least, most }| {
        format!("{median:.2} ({least:.2} to {most:.2})")
    });
    [row.figure.clone(), first, second, ratio]
}

/// The table of the command line.
pub(super) fn table(comparison: &Comparison) -> Table {
    let header = header(comparison);
    let mut table = Table::new(&header.each_ref().map(String::as_str));
    for row in rows(comparison) {
        table.row(cells(&row));
    }
    table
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

#[cfg(test)]
mod tests {
    use super::super::fixture::comparison;
    use super::*;

    #[test]
    fn ratios_are_taken_in_each_round_and_their_spread_is_shown() {
        let row = Row::new(
            "x",
            [vec![Some(100.0), Some(50.0), Some(80.0)], vec![Some(200.0), Some(150.0), Some(80.0)]],
        );
        // The ratio of the medians would be 150 / 80.
        assert_eq!(row.medians, [Some(80.0), Some(150.0)]);
        assert_eq!(row.ratio, Some(Ratio { median: 2.0, least: 1.0, most: 3.0 }));
        assert_eq!(cells(&row)[1..], ["80.0", "150", "2.00 (1.00 to 3.00)"]);
    }

    #[test]
    fn an_even_number_of_rounds_has_its_median_between_two() {
        let row = Row::new("x", [vec![Some(1.0), Some(2.0)], vec![Some(2.0), Some(8.0)]]);
        assert_eq!(row.medians, [Some(1.5), Some(5.0)]);
        assert_eq!(row.ratio, Some(Ratio { median: 3.0, least: 2.0, most: 4.0 }));
    }

    #[test]
    fn a_figure_that_one_side_lacks_has_no_ratio() {
        let row = Row::new("x", [vec![Some(0.0), None], vec![Some(3.0), Some(3.0)]]);
        assert_eq!((row.medians, row.ratio), ([Some(0.0), Some(3.0)], None));
        assert_eq!(cells(&row)[1..], ["0.00", "3.00", "-"]);
        let none = Row::new("x", [vec![None], vec![]]);
        assert_eq!((none.medians, none.ratio), ([None, None], None));
    }

    #[test]
    fn the_table_names_both_sides_and_has_a_row_for_every_figure() {
        let text = table(&comparison()).render();
        let lines: Vec<&str> = text.lines().collect();
        assert!(lines[0].contains("pbft") && lines[0].ends_with("raft / pbft"), "{text}");
        assert_eq!(lines.len(), 2 + 13);
        assert!(lines[2].starts_with("writes per second"), "{text}");
        assert!(lines[2].ends_with("1,000  2,000  2.00 (2.00 to 2.00)"), "{text}");
    }
}
