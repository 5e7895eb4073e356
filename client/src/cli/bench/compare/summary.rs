//! The figures of all sides next to each other, each with its ratio to the first side and the spread of that.

use serde::Serialize;

use super::plan::SIZES;
use super::result::{Comparison, Decision, LoadStep, SideRound};
use crate::cli::bench::runner::counters::PerOperation;
use crate::cli::bench::runner::statistics::{Spread, median_of, number};
use crate::cli::output::Table;

/// A figure of all sides.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(super) struct Row {
    pub(super) figure: String,
    /// Medians of the rounds.
    pub(super) medians: Vec<Option<f64>>,
    /// The second side's figure divided by the first one's.
    pub(super) ratio: Option<Spread>,
    /// The figure of each side but the first, divided by the first one's.
    pub(super) ratios: Vec<Option<Spread>>,
}

impl Row {
    /// Makes a row from the values of a figure: a list for each side, with a value for each round.
    fn new(figure: impl Into<String>, values: &[Vec<Option<f64>>]) -> Self {
        let to_first = |other: &Vec<Option<f64>>| {
            Spread::of_ratios(other.iter().copied().zip(values[0].iter().copied()))
        };
        let ratios: Vec<_> = values[1..].iter().map(to_first).collect();
        let medians = values.iter().map(|values| median_of(values.iter().flatten().copied()));
        Self { figure: figure.into(), medians: medians.collect(), ratio: ratios[0], ratios }
    }

    /// Makes a row with one value for each side, whose ratios would say nothing.
    fn plain(figure: impl Into<String>, medians: Vec<Option<f64>>) -> Self {
        let ratios = vec![None; medians.len() - 1];
        Self { figure: figure.into(), medians, ratio: None, ratios }
    }
}

/// All figures, the most important first.
pub(super) fn rows(comparison: &Comparison) -> Vec<Row> {
    let clients = comparison.load.clients;
    let of_turns = |figure: &str, value: &dyn Fn(&SideRound) -> Option<f64>| {
        let values = |side| comparison.turns_of(side).map(value).collect();
        Row::new(figure, &(0..comparison.sides.len()).map(values).collect::<Vec<_>>())
    };
    let of_step = |figure: &str, value: fn(&LoadStep) -> f64| {
        of_turns(figure, &|turn| turn.step(clients).map(value))
    };
    let per_operation = |figure: &str, value: fn(&PerOperation) -> Option<f64>| {
        of_turns(figure, &|turn| value(turn.step(clients)?.per_operation.as_ref()?))
    };
    let needed = comparison.sides.iter().map(|side| Some(side.replicas as f64)).collect();
    let mut rows = vec![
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
        of_turns("writes per second with one replica dead", &|turn| {
            turn.degraded.as_ref().map(|step| step.ops_per_second)
        }),
        Row::plain("replicas needed", needed),
    ];
    rows.extend(shares(comparison));
    rows.extend(decisions(comparison));
    rows
}

/// Each organization's share of the proposals, from the largest to the smallest. Which one leads may differ by round.
fn shares(comparison: &Comparison) -> impl Iterator<Item = Row> {
    let share = |turn: &SideRound, rank: usize| {
        let mut proposals = turn.step(comparison.load.clients)?.proposals.clone();
        proposals.sort_by(f64::total_cmp);
        let (own, all) = (proposals.iter().nth_back(rank)?, proposals.iter().sum::<f64>());
        (all > 0.0).then(|| 100.0 * own / all)
    };
    let most = comparison.sides.iter().map(|side| side.replicas).max().unwrap_or(0);
    (0..most).map(move |rank| {
        let of = |side| median_of(comparison.turns_of(side).filter_map(|turn| share(turn, rank)));
        let figure = format!("% of the proposals, organization {}", rank + 1);
        Row::plain(figure, (0..comparison.sides.len()).map(of).collect())
    })
}

/// The cost of one decision at each size that was measured.
fn decisions(comparison: &Comparison) -> Vec<Row> {
    let row = |figure: &str, replicas: usize, value: fn(&Decision) -> Option<f64>| {
        let of = |side| {
            let mut decisions = comparison.decisions.iter();
            decisions.find(|it| (it.side, it.replicas) == (side, replicas)).and_then(value)
        };
        let values = (0..comparison.sides.len()).map(of).collect();
        Row::plain(format!("{figure} per decision, {replicas} replicas"), values)
    };
    let delays =
        SIZES.map(|replicas| row("message delays", replicas, |it| Some(it.message_delays)));
    let messages = SIZES.map(|replicas| row("messages", replicas, |it| it.messages));
    let rows = delays.into_iter().chain(messages);
    rows.filter(|row| row.medians.iter().any(Option::is_some)).collect()
}

/// The columns' names.
pub(super) fn header(comparison: &Comparison) -> Vec<String> {
    let labels = comparison.sides.iter().map(|side| side.label.clone());
    let first = &comparison.sides[0].label;
    let ratios = labels.clone().skip(1).map(|label| format!("{label} / {first}"));
    std::iter::once("figure".to_owned()).chain(labels).chain(ratios).collect()
}

/// The texts of a row's cells.
pub(super) fn cells(row: &Row) -> Vec<String> {
    let is_count = |value: f64| value < 100.0 && value.fract() == 0.0;
    let text = |value| if is_count(value) { value.to_string() } else { number(value) };
    let medians = row.medians.iter().map(|median| median.map(text));
    let ratios = row.ratios.iter().map(|ratio| {
        ratio.map(|Spread { median, least, most }| format!("{median:.2} ({least:.2} to {most:.2})"))
    });
    let values = medians.chain(ratios).map(|text| text.unwrap_or_else(|| "-".to_owned()));
    std::iter::once(row.figure.clone()).chain(values).collect()
}

/// The table of the command line.
pub(super) fn table(comparison: &Comparison) -> Table {
    let header = header(comparison);
    let mut table = Table::new(&header.iter().map(String::as_str).collect::<Vec<_>>());
    for row in rows(comparison) {
        table.row(cells(&row));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::super::fixture::comparison;
    use super::*;

    #[test]
    fn ratios_are_taken_in_each_round_and_their_spread_is_shown() {
        let row = Row::new(
            "x",
            &[
                vec![Some(100.0), Some(50.0), Some(80.0)],
                vec![Some(200.0), Some(150.0), Some(80.0)],
            ],
        );
        // The ratio of the medians would be 150 / 80.
        assert_eq!(row.medians, [Some(80.0), Some(150.0)]);
        assert_eq!(row.ratio, Some(Spread { median: 2.0, least: 1.0, most: 3.0 }));
        assert_eq!(cells(&row)[1..], ["80", "150", "2.00 (1.00 to 3.00)"]);
    }

    #[test]
    fn an_even_number_of_rounds_has_its_median_between_two() {
        let row = Row::new("x", &[vec![Some(1.0), Some(2.0)], vec![Some(2.0), Some(8.0)]]);
        assert_eq!(row.medians, [Some(1.5), Some(5.0)]);
        assert_eq!(row.ratio, Some(Spread { median: 3.0, least: 2.0, most: 4.0 }));
    }

    #[test]
    fn a_figure_that_one_side_lacks_has_no_ratio() {
        let row = Row::new("x", &[vec![Some(0.0), None], vec![Some(3.0), Some(3.0)]]);
        assert_eq!(cells(&row)[1..], ["0", "3", "-"]);
        assert_eq!((row.medians, row.ratio), (vec![Some(0.0), Some(3.0)], None));
        let none = Row::new("x", &[vec![None], vec![]]);
        assert_eq!((none.medians, none.ratio), (vec![None, None], None));
    }

    #[test]
    fn the_table_names_all_sides_and_has_a_row_for_every_figure() {
        let comparison = comparison();
        let names = ["figure", "pbft", "raft", "tendermint", "raft / pbft", "tendermint / pbft"];
        assert_eq!(header(&comparison), names);
        let rows: Vec<String> = rows(&comparison).iter().map(|row| cells(row).join("|")).collect();
        assert_eq!(table(&comparison).render().lines().count(), 2 + rows.len());
        assert_eq!(
            rows[0],
            "writes per second|1,000|2,000|500|2.00 (2.00 to 2.00)|0.50 (0.50 to 0.50)"
        );
        let last = [
            "replicas needed|4|3|4|-|-",
            "% of the proposals, organization 1|100|100|25|-|-",
            "% of the proposals, organization 2|0|0|25|-|-",
            "% of the proposals, organization 3|0|0|25|-|-",
            "% of the proposals, organization 4|0|-|25|-|-",
            "message delays per decision, 4 replicas|3.02|-|-|-|-",
            "messages per decision, 4 replicas|24|-|-|-|-",
        ];
        assert_eq!(rows[14..], last);
    }
}
