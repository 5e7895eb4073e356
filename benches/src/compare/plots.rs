//! The plots, each an SVG file. The axes reach beyond the points, which leaves space for labels.

use conclave_client::cli::for_demo::{
    Axis, CURVE_CLIENTS, Chart, Point, SIDES, Spread, curve, median_of, number,
};

use super::figures::{CaseRun, Figures, Sample};
use super::plan::{Case, ComparisonPart, System};
use super::uplinks::MBIT;

/// The most points of a line in the plot of growth; more would show only noise.
const POINTS_MAX: usize = 16;

/// The name and the content of each plot that was asked for and has figures.
pub(super) fn all(figures: &Figures) -> Vec<(&'static str, String)> {
    let plots = [
        (ComparisonPart::LatencyPlot, "latency.svg", latency(figures)),
        (ComparisonPart::GrowthPlot, "growth.svg", growth(figures)),
        (ComparisonPart::ReplicasPlot, "replicas.svg", replicas(figures)),
        (ComparisonPart::Links, "links.svg", links(figures)),
    ];
    let wanted = plots.into_iter().filter(|(part, ..)| figures.plan.has(*part));
    wanted.filter_map(|(_, name, svg)| Some((name, svg?))).collect()
}

/// The points of one system.
type Series = (System, Vec<(f64, f64)>);

fn latency(figures: &Figures) -> Option<String> {
    let runs = |system: System| -> Vec<Point> {
        let runs = CURVE_CLIENTS.iter().flat_map(|clients| figures.runs_of(system.with(*clients)));
        let point = |run: &CaseRun| {
            let Sample { ops_per_second, p50_ms, p99_ms, .. } = run.sample;
            Point { clients: run.case.clients, ops_per_second, p50_ms, p99_ms }
        };
        runs.map(point).collect()
    };
    let sides = System::PLOTTED.map(runs);
    let mut chart = curve(&sides)?;
    for system in System::PLOTTED.into_iter().filter(|it| !sides[*it as usize].is_empty()) {
        chart.name(SIDES[system as usize], system.name());
    }
    Some(chart.file("Latency against throughput"))
}

fn growth(figures: &Figures) -> Option<String> {
    let series = figures
        .growth
        .iter()
        .filter(|it| !it.case.baseline)
        .map(|it| (it.case.system, by_size(&it.samples)));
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
    // Groups of a fixed size could leave a single run for the last point, whose noise would look like a trend.
    let groups = samples.len().min(POINTS_MAX);
    let start = |group: usize| group * samples.len() / groups;
    (0..groups).map(|group| &samples[start(group)..start(group + 1)]).map(point).collect()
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

fn links(figures: &Figures) -> Option<String> {
    use System::{Comet, Etcd, Pbft, Raft, Tendermint};
    let series = [Pbft, Tendermint, Raft, Etcd, Comet].map(|system| {
        let point = |members: &usize| {
            let runs = figures.runs_of(system.on_links(*members));
            Some((*members as f64, median_of(runs.map(|run| run.sample.ops_per_second))?))
        };
        (system, figures.plan.members.iter().filter_map(point).collect())
    });
    let (x, y) = extent(&series)?;
    let members = format!("members, each with an uplink of {MBIT} Mbit/s");
    let x = Axis::linear(&members, x.least, x.most.max(x.least + 1.0));
    let y = Axis::linear("puts per second with 256 clients", 0.0, y.most * 1.15);
    Some(draw(Chart::new(x, y), &series).file("Throughput against members on limited links"))
}

/// The ranges of both coordinates; `None` if there is no point.
fn extent(series: &[Series]) -> Option<(Spread, Spread)> {
    let points = || series.iter().flat_map(|(_, points)| points);
    Spread::of(points().map(|it| it.0)).zip(Spread::of(points().map(|it| it.1)))
}

/// Draws a line for each system, which has the same colour in all plots.
fn draw(mut chart: Chart, series: &[Series]) -> Chart {
    for (system, points) in series.iter().filter(|(_, points)| !points.is_empty()) {
        let class = SIDES[*system as usize];
        chart.series(class, points);
        chart.name(class, system.name());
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

    #[test]
    fn the_last_run_gets_no_point_of_its_own() {
        let run = |operations| Sample { operations, duration_s: 1.0, ..Sample::default() };
        let runs: Vec<_> = (0..70).map(|_| run(100)).chain([run(600)]).collect();
        assert_eq!(by_size(&runs).last(), Some(&(7100.0, 200.0)));
    }
}
