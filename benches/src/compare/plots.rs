//! The plots, each an SVG file.

use conclave_client::cli::for_demo::{
    CURVE_CLIENTS, Chart, Line, Mark, Summary, median_of, number,
};

use super::figures::{CaseRun, Figures, Sample};
use super::plan::{Case, ComparisonPart, System};
use super::uplinks::MBIT;

/// The most points of a line in the plot of growth; more would show only noise.
const POINTS_MAX: usize = 16;

/// The name and the content of each plot that was asked for and has figures.
pub(super) fn all(figures: &Figures) -> Vec<(&'static str, String)> {
    use System::{Comet, Etcd, Pbft, Raft, Tendermint};
    let (plan, rate) = (&figures.plan, "puts per second with 256 clients");
    let by_members = |sizes: &[usize], case: &dyn Fn(usize) -> Case| {
        let rates = |size| figures.runs_of(case(size)).map(|run| run.sample.ops_per_second);
        sizes.iter().filter_map(|size| Some((*size as f64, median_of(rates(*size))?))).collect()
    };
    let grown = figures
        .growth
        .iter()
        .filter(|it| !it.case.baseline)
        .map(|it| line(it.case.system, by_size(&it.samples)));
    let axes = ["keys in the ledger", "puts per second, 100 in a transaction"];
    let growth = Chart::new("Throughput against the size of the ledger", axes, grown.collect());
    let mut sized = line(Pbft, by_members(&plan.replicas, &Case::of_replicas));
    sized.mark = Mark::Dots(
        sized
            .points
            .iter()
            .map(|(replicas, rate)| format!("{replicas}: {}", number(*rate)))
            .collect(),
    );
    let replicas = Chart::new(
        "Throughput against the number of replicas",
        ["replicas, all on one machine", rate],
        vec![sized],
    );
    let linked = [Pbft, Tendermint, Raft, Etcd, Comet]
        .map(|it| line(it, by_members(&plan.members, &|size| it.on_links(size))));
    let members = format!("members, each with an uplink of {MBIT} Mbit/s");
    let links =
        Chart::new("Throughput against members on limited links", [&members, rate], linked.into());
    let plots = [
        (ComparisonPart::LatencyPlot, "latency.svg", latency(figures)),
        (ComparisonPart::GrowthPlot, "growth.svg", growth),
        (ComparisonPart::ReplicasPlot, "replicas.svg", replicas),
        (ComparisonPart::Links, "links.svg", links),
    ];
    let wanted = plots.into_iter().filter(|(part, ..)| plan.has(*part));
    wanted.filter_map(|(_, name, chart)| Some((name, chart.file()?))).collect()
}

/// A system has the same colour in all plots.
fn line(system: System, points: Vec<(f64, f64)>) -> Line {
    Line { side: (system as usize, system.name().to_owned()), mark: Mark::Dots(Vec::new()), points }
}

fn latency(figures: &Figures) -> Chart {
    let point = |run: &CaseRun| {
        let Sample { ops_per_second, p50_ms, p99_ms, .. } = run.sample;
        (run.case.clients, Summary { ops_per_second, p50_ms, p99_ms, ..Summary::default() })
    };
    let runs = |system: System| {
        CURVE_CLIENTS.iter().flat_map(|it| figures.runs_of(system.with(*it))).map(point).collect()
    };
    Chart::curve("write", System::PLOTTED.map(|it| (it.name().to_owned(), runs(it))).into())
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
