//! The plots, each an SVG file. The axes reach beyond the points, which leaves space for labels.

use conclave_client::cli::for_demo::{Axis, Chart, median_of, number};

use super::figures::{Figures, Sample};
use super::plan::{CLIENTS, Case, Part, System};
use super::table::Spread;

/// The most points of a line in the plot of growth; more would show only noise.
const POINTS_MAX: usize = 16;

/// The name and the content of each plot that was asked for and has figures.
pub(super) fn all(figures: &Figures) -> Vec<(&'static str, String)> {
    let plots = [
        (Part::LatencyPlot, "latency.svg", latency(figures)),
        (Part::GrowthPlot, "growth.svg", growth(figures)),
        (Part::ReplicasPlot, "replicas.svg", replicas(figures)),
    ];
    let wanted = plots.into_iter().filter(|(part, ..)| figures.plan.has(*part));
    wanted.filter_map(|(_, name, svg)| Some((name, svg?))).collect()
}

/// The points of one system.
type Series = (System, Vec<(f64, f64)>);

fn latency(figures: &Figures) -> Option<String> {
    let point = |case| {
        let median = |value: fn(&Sample) -> f64| {
            median_of(figures.runs_of(case).map(|run| value(&run.sample)))
        };
        median(|it| it.ops_per_second).zip(median(|it| it.p50_ms))
    };
    let points = |system: System| CLIENTS.iter().filter_map(|it| point(system.with(*it))).collect();
    let series = System::ALL.map(|system| (system, points(system)));
    let (x, y) = extent(&series)?;
    let clients = CLIENTS.map(|clients| clients.to_string()).join(", ");
    let x = Axis::linear(&format!("puts per second with {clients} clients"), 0.0, x.most);
    let chart = Chart::new(x, Axis::logarithmic("p50 latency, ms", y.least, y.most * 1.5));
    Some(draw(chart, &series).file("Latency against throughput"))
}

fn growth(figures: &Figures) -> Option<String> {
    let series = figures.growth.iter().map(|it| (it.case.system, by_size(&it.samples)));
    let series: Vec<Series> = series.collect();
    let (x, y) = extent(&series)?;
    let x = Axis::linear("keys in the ledger", 0.0, x.most);
    let y = Axis::linear("puts per second, 100 in a transaction", 0.0, y.most * 1.15);
    Some(draw(Chart::new(x, y), &series).file("Throughput against the size of the ledger"))
}

/// The throughput of groups of runs that followed each other, each at the number of keys in its middle.
fn by_size(samples: &[Sample]) -> Vec<(f64, f64)> {
    let mut keys = 0.0;
    let point = |group: &[Sample]| {
        let puts: f64 = group.iter().map(|it| it.operations as f64).sum();
        keys += puts;
        (keys - puts / 2.0, puts / group.iter().map(|it| it.duration_s).sum::<f64>())
    };
    samples.chunks(samples.len().div_ceil(POINTS_MAX).max(1)).map(point).collect()
}

fn replicas(figures: &Figures) -> Option<String> {
    let point = |replicas: &usize| {
        let runs = figures.runs_of(Case::of_replicas(*replicas));
        Some((*replicas as f64, median_of(runs.map(|run| run.sample.ops_per_second))?))
    };
    let mut points: Vec<_> = figures.plan.replicas.iter().filter_map(point).collect();
    points.sort_by(|a, b| a.0.total_cmp(&b.0));
    let series = [(System::Pbft, points)];
    let (x, y) = extent(&series)?;
    let x = Axis::linear("replicas, all on one machine", 0.0, x.most * 1.2);
    let y = Axis::linear("puts per second with 256 clients", 0.0, y.most * 1.25);
    let mut chart = draw(Chart::new(x, y), &series);
    for point in &series[0].1 {
        chart.label(*point, &format!("{}: {}", point.0, number(point.1)));
    }
    Some(chart.file("Throughput against the number of replicas"))
}

/// The ranges of both coordinates; `None` if there is no point.
fn extent(series: &[Series]) -> Option<(Spread, Spread)> {
    let points = || series.iter().flat_map(|(_, points)| points);
    Spread::of(points().map(|it| it.0)).zip(Spread::of(points().map(|it| it.1)))
}

/// Draws a line for each system, which has the same colour in all plots.
fn draw(mut chart: Chart, series: &[Series]) -> Chart {
    for (system, points) in series.iter().filter(|(_, points)| !points.is_empty()) {
        chart.series(["a", "b", "c"][*system as usize], system.name(), points);
    }
    chart
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_runs_become_few_points_that_weigh_each_by_its_time() {
        let run = |operations, duration_s| Sample { operations, duration_s, ..Sample::default() };
        let runs: Vec<_> = (0..POINTS_MAX).flat_map(|_| [run(300, 1.0), run(100, 3.0)]).collect();
        let points = by_size(&runs);
        assert_eq!(
            (points.len(), &points[..2]),
            (POINTS_MAX, &[(200.0, 100.0), (600.0, 100.0)][..])
        );
    }
}
