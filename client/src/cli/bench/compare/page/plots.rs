//! The plots of a comparison. Each shows all sides in one drawing.

use std::collections::BTreeMap;

use super::super::result::{Comparison, LoadStep, SideRound};
use super::listed;
use crate::cli::bench::runner::chart::{Axis, Chart, SIDES, bars};
use crate::cli::bench::runner::curve::{Point, curve};
use crate::cli::bench::runner::statistics::{median_of, number};

const LATENCY: &str =
    "Latency of writes against their number per second, for more and more clients";

/// A drawing with its title and its caption.
pub(super) struct Plot {
    pub(super) title: &'static str,
    pub(super) svg: String,
    pub(super) caption: String,
}

/// All plots for which there are figures.
pub(super) fn all(comparison: &Comparison) -> Vec<Plot> {
    let mut plots = Vec::from_iter(latency(comparison));
    plots.push(percentiles(comparison));
    plots.extend(purposes(comparison));
    plots.push(outage(comparison));
    plots
}

/// Maps the turns of each side.
fn by_side<'a, T>(comparison: &'a Comparison, map: impl Fn(Vec<&'a SideRound>) -> T) -> Vec<T> {
    (0..comparison.sides.len()).map(|side| map(comparison.turns_of(side).collect())).collect()
}

/// The least and the greatest of some values.
fn bounds(values: impl Iterator<Item = f64> + Clone) -> (f64, f64) {
    (values.clone().fold(f64::INFINITY, f64::min), values.fold(0.0, f64::max))
}

/// The first plot as a file of its own, for a document or a slide.
pub(in super::super) fn latency_file(comparison: &Comparison) -> Option<String> {
    let mut chart = latency_chart(comparison)?;
    for (side, class) in comparison.sides.iter().zip(SIDES) {
        chart.name(class, &side.label);
    }
    Some(chart.file(LATENCY))
}

/// Latency against throughput.
fn latency_chart(comparison: &Comparison) -> Option<Chart> {
    let point = |&LoadStep { clients, ops_per_second, p50_ms, p99_ms, .. }: &LoadStep| Point {
        clients,
        ops_per_second,
        p50_ms,
        p99_ms,
    };
    let runs =
        |turns: Vec<&SideRound>| turns.iter().flat_map(|turn| &turn.steps).map(point).collect();
    curve(&by_side(comparison, runs))
}

fn latency(comparison: &Comparison) -> Option<Plot> {
    Some(Plot {
        title: "Throughput and latency",
        svg: latency_chart(comparison)?.finish(LATENCY),
        caption: "Each dot is a number of clients that write at the same time. Thick lines are the median, \
                  thin ones the 99th percentile. Lower and further to the right is better."
            .to_owned(),
    })
}

/// Latency percentiles.
fn percentiles(comparison: &Comparison) -> Plot {
    let clients = comparison.load.clients;
    // A logarithmic scale, on which each further nine takes the same room: 90, 99, 99.9.
    let place = |percentile: f64| -(1.0 - percentile / 100.0).log10();
    let sides = by_side(comparison, |turns| {
        let mut rounds: BTreeMap<u64, Vec<f64>> = BTreeMap::new();
        for step in turns.iter().filter_map(|turn| turn.step(clients)) {
            for [percentile, ms] in &step.percentiles {
                rounds.entry((percentile * 10.0).round() as u64).or_default().push(*ms);
            }
        }
        rounds
    });
    let (least, most) = bounds(sides.iter().flat_map(BTreeMap::values).flatten().copied());
    let marks = [(0.0, "0"), (50.0, "50"), (90.0, "90"), (99.0, "99"), (99.9, "99.9")];
    let x = Axis::marked("percentile", &marks.map(|(percentile, text)| (place(percentile), text)));
    let mut chart = Chart::new(x, Axis::logarithmic("ms", least, most));
    for (rounds, class) in sides.iter().zip(SIDES) {
        let line = |value: &dyn Fn(&Vec<f64>) -> f64| -> Vec<(f64, f64)> {
            rounds.iter().map(|(key, values)| (place(*key as f64 / 10.0), value(values))).collect()
        };
        let lower = line(&|values| bounds(values.iter().copied()).0);
        let upper = line(&|values| bounds(values.iter().copied()).1);
        chart.band(class, &lower, &upper);
        chart.line(class, &line(&|values| median_of(values.iter().copied()).unwrap_or(0.0)));
    }
    Plot {
        title: "Latency percentiles",
        svg: chart.finish("Latency of writes by percentile"),
        caption: format!(
            "With {clients} clients. The line is the median of all rounds, the area reaches from the best round \
             to the worst."
        ),
    }
}

/// CPU time by purpose; `None` if the replicas did not report it.
fn purposes(comparison: &Comparison) -> Option<Plot> {
    let clients = comparison.load.clients;
    let sides = by_side(comparison, |turns| turns);
    let mut groups: BTreeMap<&str, Vec<f64>> = BTreeMap::new();
    let mut sums = Vec::new();
    for (side, turns) in sides.iter().enumerate() {
        let used = || turns.iter().filter_map(|turn| turn.step(clients)?.per_operation.as_ref());
        for name in used().flat_map(|used| used.cpu_us_by_purpose.keys()) {
            let values = used().filter_map(|used| used.cpu_us_by_purpose.get(name)).copied();
            let group = groups.entry(name).or_insert_with(|| vec![0.0; sides.len()]);
            group[side] = median_of(values).unwrap_or(0.0);
        }
        sums.push(number(median_of(used().map(|used| used.cpu_us)).unwrap_or(0.0)));
    }
    let mut groups: Vec<(String, Vec<f64>)> =
        groups.into_iter().map(|(name, values)| (name.to_owned(), values)).collect();
    if groups.is_empty() {
        return None;
    }
    let most = |values: &[f64]| bounds(values.iter().copied()).1;
    groups.sort_by(|(_, a), (_, b)| most(b).total_cmp(&most(a)));
    Some(Plot {
        title: "CPU time per write, by purpose",
        svg: bars("Microseconds of CPU time per write for each purpose", &groups),
        caption: format!(
            "Microseconds of all replicas together, {} in sum, with {clients} clients. Each replica times \
             a sample of what it does. Transport and the rest is the remaining CPU time: QUIC, TLS, the \
             system's network, queues.",
            listed(&sums)
        ),
    })
}

/// Writes while the leader is killed.
fn outage(comparison: &Comparison) -> Plot {
    // For each side, show the round with the median pause. Of an even number of rounds, that is the
    // longer of the two in the middle.
    let outages = by_side(comparison, |turns| {
        let mut outages: Vec<_> = turns.iter().map(|turn| &turn.outage).collect();
        outages.sort_by(|a, b| f64::total_cmp(&a.pause_ms, &b.pause_ms));
        outages.get(outages.len() / 2).copied().cloned().unwrap_or_default()
    });
    let rate = |writes: usize, interval_ms: f64| writes as f64 * 1000.0 / interval_ms;
    let rates = outages
        .iter()
        .flat_map(|outage| outage.writes.iter().map(|writes| rate(*writes, outage.interval_ms)));
    let (_, most) = bounds(rates);
    let first = outages.iter().map(|outage| outage.first_ms).fold(0.0, f64::min);
    let last = outages.iter().map(|o| o.first_ms + o.interval_ms * o.writes.len() as f64);
    let x = Axis::linear("seconds", first / 1000.0, last.fold(0.0, f64::max) / 1000.0);
    let mut chart = Chart::new(x, Axis::linear("", 0.0, most));
    for (outage, class) in outages.iter().zip(SIDES) {
        let steps = outage.writes.iter().enumerate().flat_map(|(index, writes)| {
            let begins = outage.first_ms + index as f64 * outage.interval_ms;
            let rate = rate(*writes, outage.interval_ms);
            [(begins / 1000.0, rate), ((begins + outage.interval_ms) / 1000.0, rate)]
        });
        chart.line(&format!("{class} thin"), &steps.collect::<Vec<_>>());
    }
    chart.moment(0.0, "leader killed");
    let pauses = outages.iter().zip(&comparison.sides);
    let pauses: Vec<String> = pauses
        .map(|(outage, side)| format!("{} ms ({})", number(outage.pause_ms), side.label))
        .collect();
    Plot {
        title: "Writes while the leader is killed",
        svg: chart.finish("Acknowledged writes per second before and after the leader is killed"),
        caption: format!(
            "Acknowledged writes per second, for each side in its round with the median pause: {} without a reply.",
            listed(&pauses)
        ),
    }
}
