//! The table: both sides of each row and their ratio, with the conditions under which they were measured.

use conclave_client::cli::for_demo::{Spread, median_of, number};
use conclave_client::text::thousands;
use serde::Serialize;
use serde_json::{Value, json};

use super::comet::FLOOD_AHEAD;
use super::figures::{CaseRun, Figures, Growth, Sample};
use super::plan::{
    Case, ComparisonPart, DELAY, LEASE_TTL, Metric, OCCASIONAL_WRITERS, Row, STEADY_RATE, Sizes,
    System, VALUE_BYTES,
};
use super::usage::UsagePerOperation;
use super::{restarts, uplinks};

/// A row with its figures.
#[derive(Debug, Serialize)]
struct TableLine {
    row: ComparisonPart,
    title: String,
    unit: &'static str,
    first: Option<Spread>,
    second: Option<Spread>,
    /// Taken within each round, whose runs met the machine in the same state.
    ratio: Option<Spread>,
    /// Of the first case.
    mean_bundle: Option<f64>,
}

impl TableLine {
    fn new(Row { part, title, metric, cases }: Row, figures: &Figures) -> Self {
        let value = |run: &CaseRun, side: usize| match metric {
            Metric::Throughput => Some(run.sample.ops_per_second),
            Metric::Latency => Some(run.sample.p50_ms),
            Metric::TailLatency => Some(run.sample.p99_ms),
            Metric::LongestWait => run.sample.max_ms,
            Metric::CpuOfEachReplica => Some(run.sample.cpu_us_per_op? / run.case.replicas as f64),
            Metric::WrittenBytes => Some(run.sample.usage?.written_bytes),
            Metric::EventLatency => [run.sample.event_p99_ms, Some(run.sample.p99_ms)][side],
            Metric::Cores => [run.sample.cores(), Some(1.0)][side],
            Metric::OthersLatency => [run.sample.others_p50_ms, Some(run.sample.p50_ms)][side],
            Metric::Delays => Some([run.sample.p50_ms, DELAY.as_secs_f64() * 1e3][side]),
        };
        let unit = match metric {
            Metric::Throughput if cases[0].reads => "reads/s",
            Metric::Throughput if cases[0].load.calls_the_bank() => "calls/s",
            Metric::Throughput => "puts/s",
            Metric::Latency
            | Metric::TailLatency
            | Metric::LongestWait
            | Metric::EventLatency
            | Metric::OthersLatency
            | Metric::Delays => "ms",
            Metric::Cores => "cores",
            Metric::WrittenBytes => "bytes",
            Metric::CpuOfEachReplica => "µs",
        };
        let [first, second] = [0, 1].map(|side| {
            Spread::of(figures.runs_of(cases[side]).filter_map(|run| value(run, side)))
        });
        let ratio = Spread::of_ratios(figures.runs_of(cases[0]).map(|run| {
            let other = figures.runs_of(cases[1]).find(|other| other.round == run.round);
            (value(run, 0), other.and_then(|other| value(other, 1)))
        }));
        let mean_bundle =
            median_of(figures.runs_of(cases[0]).filter_map(|run| run.sample.mean_bundle));
        Self { row: part, title, unit, first, second, ratio, mean_bundle }
    }

    fn markdown(&self) -> String {
        let cell =
            |spread: Option<Spread>, unit| spread.map_or(String::new(), |it| it.with_unit(unit));
        let unit = format!(" {}", self.unit);
        let [first, second] = [self.first, self.second].map(|it| cell(it, &unit));
        let bundle = self.mean_bundle.map(number).unwrap_or_default();
        format!("| {} | {} | {first} | {second} | {bundle} |\n", self.title, cell(self.ratio, ""))
    }
}

fn lines(figures: &Figures) -> Vec<TableLine> {
    figures.plan.rows().map(|row| TableLine::new(row, figures)).collect()
}

pub(super) fn json(figures: &Figures) -> Value {
    json!({"build": figures.build, "conditions": conditions(figures), "rows": lines(figures)})
}

pub(super) fn markdown(figures: &Figures) -> String {
    let conditions = conditions(figures).join("\n");
    let rows: String = lines(figures).iter().map(TableLine::markdown).collect();
    let tables = [
        ("| | ratio | numerator | denominator | mean bundle |", rows),
        (
            "| for one operation | CPU of the busiest node | of the busiest thread | written by each node |",
            usage(figures),
        ),
        (
            "| as the ledger grows | keys at the end | on the way | first ten seconds | last ten seconds | ratio | longest wait | memory | start after a kill |",
            figures.growth.iter().filter_map(growth).collect(),
        ),
    ];
    let tables = tables.iter().filter(|(_, rows)| !rows.is_empty()).map(|(header, rows)| {
        format!("{header}\n{}|\n{rows}\n", "|---".repeat(header.matches('|').count() - 1))
    });
    tables.chain([conditions + "\n"]).collect()
}

/// A row for each case of the first table whose nodes were measured.
fn usage(figures: &Figures) -> String {
    let row = |case: Case| {
        let median = |figure: fn(UsagePerOperation) -> f64| {
            median_of(figures.runs_of(case).filter_map(|run| run.sample.usage.map(figure)))
                .map(number)
        };
        let (node, written) = (median(|it| it.node_us)?, median(|it| it.written_bytes)?);
        // Go moves its work from thread to thread.
        let thread = if case.system.protocol().is_none() {
            String::new()
        } else {
            median(|it| it.thread_us)? + " µs"
        };
        Some(format!("| {case} | {node} µs | {thread} | {written} bytes |\n"))
    };
    let is_shown = |case: &Case| figures.plan.rows().any(|row| row.cases.contains(case));
    figures.plan.cases().into_iter().filter(is_shown).filter_map(row).collect()
}

/// `None` if the first ten seconds overlap the last.
fn growth(growth: &Growth) -> Option<String> {
    let Growth { case, samples, memory_bytes, restart_s } = growth;
    let (first, last) =
        (rate_of_ten_seconds(samples.iter()), rate_of_ten_seconds(samples.iter().rev()));
    let cell = |value: Option<f64>, unit| value.map_or(String::new(), |it| number(it) + unit);
    let cells = [
        case.to_string(),
        thousands(growth.keys()),
        cell(Some(growth.keys() as f64 / growth.seconds()), " puts/s"),
        cell(Some(first), " puts/s"),
        cell(Some(last), " puts/s"),
        number(last / first),
        cell(samples.iter().filter_map(|sample| Some(sample.max_ms? / 1e3)).reduce(f64::max), " s"),
        cell(memory_bytes.map(|bytes| bytes as f64 / 1e6), " MB"),
        cell(*restart_s, " s"),
    ];
    (growth.seconds() >= 20.0).then(|| format!("| {} |\n", cells.join(" | ")))
}

fn rate_of_ten_seconds<'a>(mut samples: impl Iterator<Item = &'a Sample>) -> f64 {
    let (mut operations, mut seconds) = (0, 0.0);
    while seconds < 10.0
        && let Some(sample) = samples.next()
    {
        operations += sample.operations;
        seconds += sample.duration_s;
    }
    operations as f64 / seconds
}

/// The sentences that a reader needs to judge the figures.
fn conditions(figures: &Figures) -> Vec<String> {
    let Figures { version, machine, plan, .. } = figures;
    let mut sentences = vec![
        format!("Conclave {version} and its clients ran on {machine}."),
        format!(
            "Each run took {} s after {} s of warm-up, on a new cluster, with closed loops and values of {VALUE_BYTES} bytes.",
            plan.duration_s, plan.warm_up_s
        ),
        match plan.rounds {
            1 => "Each figure is from one run.".to_owned(),
            rounds => format!("Each figure is the median of {rounds} rounds, with their range in brackets."),
        },
        match &figures.etcd_version {
            Some(version) => format!("etcd {version} had three nodes unless a row says otherwise, with fsync, and no TLS or signatures."),
            None => "etcd is not installed, so the rows that compare with it have only Conclave's figures.".to_owned(),
        },
    ];
    if plan.cases().iter().any(|case| case.system == System::Comet) {
        sentences.push(match &figures.cometbft_version {
            Some(version) => format!("CometBFT {version} had four tuned validators unless a row says otherwise. Its application keeps its keys in memory and checks no signatures."),
            None => "CometBFT is not installed, so the rows that compare with it have only Conclave's figures.".to_owned(),
        });
    }
    if plan.has(ComparisonPart::Cometbft) && figures.cometbft_version.is_some() {
        sentences.push(format!(
            "Its clients that do not wait kept up to {} transactions uncommitted; their runs, and those with its defaults, took three times as long.",
            thousands(FLOOD_AHEAD)
        ));
    }
    if plan.has(ComparisonPart::Unequal) {
        sentences.push(format!(
            "The {OCCASIONAL_WRITERS} occasional writers each put once a second, with a signing key of their own."
        ));
    }
    if plan.has(ComparisonPart::Steady) {
        sentences.push(format!("Steady arrivals were {STEADY_RATE} puts a second."));
    }
    if plan.has(ComparisonPart::Restarts) {
        sentences.push(format!(
            "In a rolling restart each node was away for {} s, under {} puts a second.",
            restarts::PAUSE.as_secs(),
            restarts::RATE
        ));
    }
    if plan.has(ComparisonPart::Links) {
        sentences.push(format!(
            "On limited links each node sent at most {} Mbit/s, and the 256 clients as much as they liked; those runs took three times as long.",
            uplinks::MBIT
        ));
    }
    if plan.cases().iter().any(|case| case.distant) {
        sentences.push(format!(
            "Distant hosts, the clients' too, were {} ms apart each way, so latency also limits the rate of their closed loops.",
            DELAY.as_millis()
        ));
    }
    if !figures.growth.is_empty() {
        let (order, bytes) =
            (plan.keys_order.name(), plan.growth_value_bytes.unwrap_or(VALUE_BYTES));
        sentences
            .push(format!("Each ledger grew once, with {order} keys and values of {bytes} bytes."));
    }
    sentences.extend(figures.build.iter().map(|build| format!("Conclave was the {build} build.")));
    sentences.extend(
        plan.baseline
            .iter()
            .map(|version| format!("The baseline was {version}, with its own client.")),
    );
    sentences.extend(coordination(figures));
    if !figures.is_complete() {
        sentences.push("The comparison was interrupted, so runs are missing.".to_owned());
    }
    let failed = figures.runs.iter().filter(|run| run.sample.errors > 0);
    sentences.extend(
        failed.map(|run| format!("{}: {} transactions failed.", run.case, run.sample.errors)),
    );
    sentences.extend(figures.failures.iter().map(|failure| format!("A run failed: {failure}")));
    sentences
}

/// The sentences about the loads on watches and leases, if those ran.
fn coordination(figures: &Figures) -> impl Iterator<Item = String> {
    let Sizes { watchers, write_rate, leases } = figures.plan.sizes;
    let samples = || figures.runs.iter().map(|run| &run.sample);
    let watched = samples().filter(|sample| sample.event_p99_ms.is_some());
    let watched = median_of(watched.map(|sample| sample.ops_per_second)).map(|rate| {
        format!(
            "{} watchers had a key each, and got {} puts a second of the {} that were due.",
            thousands(watchers),
            number(rate),
            thousands(write_rate.into())
        )
    });
    let kept = median_of(samples().filter_map(|sample| sample.client_cores)).map(|cores| {
        format!(
            "{} leases of {} s were measured for at least that long; their client took {} cores.",
            thousands(leases.into()),
            LEASE_TTL.as_secs(),
            number(cores)
        )
    });
    watched.into_iter().chain(kept)
}

#[cfg(test)]
mod tests {
    use super::super::plan::{Load, Plan};
    use super::*;
    use conclave_client::cli::for_demo::{Keys, KeysOrder, Machine};

    fn figures(part: ComparisonPart, runs: &[(Case, u32, f64)]) -> Figures {
        let (parts, replicas) = (vec![part], Vec::new());
        let sizes = Sizes { watchers: 1_000, write_rate: 3_000, leases: 10_000 };
        let plan = Plan {
            parts,
            replicas,
            members: Vec::new(),
            sizes,
            rounds: 3,
            warm_up_s: 1.0,
            duration_s: 4.0,
            keys_order: KeysOrder::Random,
            growth_value_bytes: None,
            baseline: None,
        };
        let mut figures = Figures::new(plan, Machine::default());
        for &(case, round, value) in runs {
            let sample =
                Sample { ops_per_second: value, cpu_us_per_op: Some(value), ..Sample::default() };
            figures.runs.push(CaseRun { case, round, sample });
        }
        figures
    }

    #[test]
    fn a_ratio_is_taken_within_each_round_that_has_both_runs() {
        let (pbft, etcd) = (System::Pbft.with(256), System::Etcd.with(256));
        let runs = [
            (pbft, 1, 900.0),
            (pbft, 2, 200.0),
            (pbft, 3, 300.0),
            (etcd, 2, 200.0),
            (etcd, 3, 100.0),
        ];
        let text = markdown(&figures(ComparisonPart::Puts, &runs));
        let row = "| 2.00 (1.00 to 3.00) | 300 puts/s (200 to 900) | 150 puts/s (100 to 200) |";
        assert!(text.contains(row), "{text}");
    }

    #[test]
    fn events_are_compared_with_the_puts_of_their_own_run_and_the_true_rate_is_named() {
        let case = Case { load: Load::Watchers, ..System::Pbft.with(2) };
        let mut figures = figures(ComparisonPart::Watchers, &[(case, 1, 2500.0)]);
        let sample = &mut figures.runs[0].sample;
        (sample.event_p99_ms, sample.p99_ms) = (Some(300.0), 200.0);
        let text = markdown(&figures);
        assert!(text.contains("| 1.50 | 300 ms | 200 ms |"), "{text}");
        assert!(text.contains("got 2,500 puts a second of the 3,000"), "{text}");
    }

    #[test]
    fn the_growth_of_an_earlier_release_keeps_its_conditions_and_gains_no_figure() {
        let mut file = json!(figures(ComparisonPart::GrowthPlot, &[]));
        let plan = file["plan"].as_object_mut().expect("an object");
        plan.retain(|key, _| !["keys_order", "growth_value_bytes"].contains(&key.as_str()));
        let sample = json!({"operations": 2000, "duration_s": 20.0, "ops_per_second": 100.0, "p50_ms": 1.0, "p99_ms": 2.0, "errors": 0});
        file["growth"] = json!([{"case": System::Pbft.in_bulk(), "samples": [sample]}]);
        let text = markdown(&serde_json::from_value(file).expect("a file of release 0.5"));
        assert!(text.contains("with ascending keys and values of 512 bytes"), "{text}");
        assert!(text.contains("| 100 puts/s | 1.00 |  |  |  |"), "{text}");
    }

    #[test]
    fn a_ledger_grows_with_the_keys_and_values_that_the_conditions_name() {
        let mut figures = figures(ComparisonPart::GrowthPlot, &[]);
        figures.plan.growth_value_bytes = Some(64);
        let case = System::Pbft.in_bulk();
        figures.growth.push(Growth::new(case));
        assert!(markdown(&figures).contains("with random keys and values of 64 bytes"));
        let loops = figures.plan.growth_loops(&case);
        assert_eq!(
            (loops.keys, loops.size),
            (Keys { order: KeysOrder::Random, overwrite: None }, 64)
        );
    }

    #[test]
    fn missing_runs_are_named_unless_their_program_is_not_installed() {
        let runs = [1, 2, 3].map(|round| (System::Pbft.with(256), round, 900.0));
        let mut figures = figures(ComparisonPart::Puts, &runs);
        assert!(!markdown(&figures).contains("interrupted"));
        figures.etcd_version = Some("3.4".to_owned());
        assert!(markdown(&figures).contains("interrupted"));
    }

    #[test]
    fn cpu_time_is_divided_by_the_number_of_replicas() {
        let runs = [(Case::of_replicas(31), 1, 3100.0), (Case::of_replicas(4), 1, 200.0)];
        let text = markdown(&figures(ComparisonPart::Cpu, &runs));
        assert!(text.contains("| 2.00 | 100 µs | 50.0 µs |"), "{text}");
    }
}
