//! The plot of latency against throughput, for more and more clients.

use super::chart::{Axis, Chart, SIDES};
use super::statistics::{Spread, median_of};

/// The numbers of clients that are measured for it.
pub const CURVE_CLIENTS: [u32; 5] = [1, 4, 16, 64, 256];

/// With more sides than this, only the dots of the first have labels.
const LABELLED_SIDES_MAX: usize = 3;

/// The figures of one run.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct Point {
    /// The number of closed loops.
    pub clients: u32,
    /// Their throughput.
    pub ops_per_second: f64,
    /// The median latency.
    pub p50_ms: f64,
    /// The 99th percentile.
    pub p99_ms: f64,
}

/// Draws the runs of each side, with the medians of the rounds for each number of clients; `None` if there is no run.
pub fn curve(sides: &[Vec<Point>]) -> Option<Chart> {
    let sides: Vec<Vec<Point>> = sides.iter().map(|runs| medians(runs)).collect();
    let points = || sides.iter().flatten();
    let x = Spread::of(points().map(|point| point.ops_per_second))?;
    let y = Spread::of(points().flat_map(|point| [point.p50_ms, point.p99_ms]))?;
    // The axes reach beyond the points, which leaves space for the labels.
    let mut chart = Chart::new(
        Axis::linear("writes per second, by number of clients", 0.0, x.most * 1.02),
        Axis::logarithmic("ms: p50 thick, p99 thin", y.least * 0.8, y.most * 1.5),
    );
    for (points, class) in sides.iter().zip(SIDES) {
        let line = |y: fn(&Point) -> f64| -> Vec<(f64, f64)> {
            points.iter().map(|point| (point.ops_per_second, y(point))).collect()
        };
        chart.line(&format!("{class} thin"), &line(|point| point.p99_ms));
        // The lines of many sides lie close together, and their labels would cover each other.
        if sides.len() > LABELLED_SIDES_MAX && class != SIDES[0] {
            chart.series(class, &line(|point| point.p50_ms));
            continue;
        }
        chart.line(class, &line(|point| point.p50_ms));
        for point in points {
            chart.dot(class, (point.ops_per_second, point.p50_ms), &point.clients.to_string());
        }
    }
    Some(chart)
}

/// One point for each number of clients, ascending.
fn medians(runs: &[Point]) -> Vec<Point> {
    let mut runs = runs.to_vec();
    runs.sort_by_key(|run| run.clients);
    let point = |rounds: &[Point]| {
        let median = |value: fn(&Point) -> f64| median_of(rounds.iter().map(value));
        Some(Point {
            clients: rounds.first()?.clients,
            ops_per_second: median(|run| run.ops_per_second)?,
            p50_ms: median(|run| run.p50_ms)?,
            p99_ms: median(|run| run.p99_ms)?,
        })
    };
    runs.chunk_by(|a, b| a.clients == b.clients).filter_map(point).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_rounds_of_each_number_of_clients_become_one_point() {
        let run =
            |(clients, ops_per_second)| Point { clients, ops_per_second, p50_ms: 1.0, p99_ms: 2.0 };
        let runs = [(4, 70.0), (1, 10.0), (4, 40.0), (1, 30.0), (4, 50.0)].map(run);
        let points: Vec<_> =
            medians(&runs).iter().map(|it| (it.clients, it.ops_per_second)).collect();
        assert_eq!(points, [(1, 20.0), (4, 50.0)]);
    }
}
