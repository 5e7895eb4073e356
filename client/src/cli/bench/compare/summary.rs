//! The report on the load of the command line.

use conclave_config::program::words::listed;
use serde_json::{Value, json};
use std::collections::BTreeSet;

use super::Setting;
use super::decision::{Decision, SIZES};
use super::page::{Plot, Report};
use super::rows::{Row, machine_limit};
use super::sides::survival;
use super::turns::{Measured, Outage, Turn};
use crate::cli::bench::loops::Loops;
use crate::cli::bench::recorder::Summary;
use crate::cli::bench::runner::chart::{Chart, Line, Mark, bars};
use crate::cli::bench::runner::testnet::Measurement;
use crate::cli::output::Failure;

/// Returns the report and the figures of all runs, and writes the first plot as a file.
pub(super) fn report(
    setting: &Setting<'_>,
    measured: Measured,
) -> Result<(Report, Value), Failure> {
    let Measured { ref turns, decisions, missing } = measured;
    let (bench, labels) = (setting.bench, setting.labels());
    let (unit, clients) = (bench.unit(), bench.loops.clients);
    let keys = turns[0][0].separate.as_ref().map_or(0, |it| it.identities);
    let shared = |figure: &str, value: fn(&Summary) -> f64| {
        Row::new(figure, turns, |it| Some(value(&step(it, clients)?.load)))
    };
    let separate = |figure: &str, value: fn(&Summary) -> f64| {
        Row::new(format!("{figure} with {keys} separate keys"), turns, |it| {
            Some(value(&it.separate.as_ref()?.measured.load))
        })
    };
    let rate = &format!("{unit}s per second");
    let mut summary = vec![
        shared(rate, |it| it.ops_per_second),
        shared("p50 ms", |it| it.p50_ms),
        separate(rate, |it| it.ops_per_second),
        separate("p50 ms", |it| it.p50_ms),
    ];
    let busy = Row::new("% of the processors busy", turns, |it| {
        let both = step(it, clients).into_iter().chain(it.separate.iter().map(|it| &it.measured));
        both.filter_map(|it| it.busy_percent).reduce(f64::max)
    });
    let mut answer = Vec::from_iter(speeds(
        &format!("With {clients} clients and one signing key"),
        &labels,
        rate,
        &summary[..2],
    ));
    answer.extend(speeds(
        &format!("With {keys} separate keys, as a consortium's clients have"),
        &labels,
        rate,
        &summary[2..],
    ));
    answer.extend([survival(&setting.sides), machine_limit(&labels, &busy, "these figures")]);
    let crash_only = BTreeSet::from_iter(
        setting
            .sides
            .iter()
            .filter(|it| !it.tolerates_lies)
            .map(|it| it.protocol.title().to_owned()),
    );
    if crash_only.len() > 1 {
        answer.push(format!("{} differ only in how they change their leader, so other differences between them are noise.", listed(crash_only)));
    }
    summary.extend([
        shared("p95 ms", |it| it.p95_ms),
        shared("p99 ms", |it| it.p99_ms),
        Row::new("p50 ms of a single client", turns, |it| Some(step(it, 1)?.load.p50_ms)),
        Row::new("pause ms when the leader dies", turns, |it| Some(it.outage.pause_ms)),
        Row::new(format!("{rate} with one replica dead"), turns, |it| {
            Some(it.degraded.as_ref()?.measured.load.ops_per_second)
        }),
        shared("failed transactions", |it| it.errors as f64),
        Row::plain(
            "replicas needed",
            setting.sides.iter().map(|it| Some(it.replicas as f64)).collect(),
        ),
        busy,
    ]);
    summary.extend(Row::costs(unit, turns, |it| step(it, clients)?.per_operation.as_ref()));
    let mut decided = |figure: &str, value: fn(&Decision) -> Option<f64>| {
        for replicas in SIZES {
            let of = |side| {
                decisions
                    .iter()
                    .find(|it| (it.side, it.replicas) == (side, replicas))
                    .and_then(value)
            };
            summary.push(Row::plain(
                format!("{figure} per decision, {replicas} replicas"),
                (0..labels.len()).map(of).collect(),
            ));
        }
    };
    decided("message delays", |it| Some(it.message_delays));
    decided("messages", |it| it.messages);

    let steps = |turns: &[Turn]| {
        turns.iter().flat_map(|it| &it.steps).map(|it| (it.clients, it.measured.load)).collect()
    };
    let sides = labels.iter().cloned().zip(turns.iter().map(|it| steps(it)));
    // An open loop has no curve, since its rate is given.
    let curve = Chart::curve(unit, sides.filter(|_| bench.loops.rate.is_none()).collect());
    curve.file().map_or(Ok(()), |svg| setting.write("latency.svg", &svg))?;
    let caption = "Each dot is a number of clients that share one key. Lower and further to the right is better.";
    let plots = vec![
        Plot::of(&curve, caption),
        outage(&labels, turns),
        purposes(&labels, turns, unit, clients),
    ];
    let (duration, warm_up) =
        (bench.loops.duration.as_secs_f64(), bench.loops.warm_up.as_secs_f64());
    let conditions = vec![format!(
        "The load was measured for {duration} s after {warm_up} s of warm-up: {}.",
        bench.load()
    )];
    let title = format!("{} under the same load", listed(labels));
    Ok((
        Report { title, answer, plots, summary, conditions, missing },
        runs(setting, turns, &decisions),
    ))
}

fn runs(setting: &Setting<'_>, turns: &[Vec<Turn>], decisions: &[Decision]) -> Value {
    let bench = setting.bench;
    let Loops { clients, size, puts, warm_up, duration, .. } = bench.loops;
    let load = json!({
        "clients": clients, "size_bytes": size, "ops_per_transaction": puts, "warm_up_s": warm_up.as_secs_f64(), "duration_s": duration.as_secs_f64()
    });
    let by_round =
        (0..setting.rounds as usize).flat_map(|round| turns.iter().map(move |side| &side[round]));
    json!({"faults": bench.compare.faults, "load": load, "turns": Vec::from_iter(by_round), "decisions": decisions})
}

fn step(turn: &Turn, clients: u32) -> Option<&Measurement> {
    Some(&turn.steps.iter().find(|step| step.clients == clients)?.measured)
}

/// A sentence from the rows of throughput and latency, if those have figures.
fn speeds(load: &str, labels: &[String], rate: &str, rows: &[Row]) -> Option<String> {
    let of_sides = |row: &Row| {
        listed(
            labels
                .iter()
                .enumerate()
                .map(|(side, label)| format!("{} with {label}", row.cell(side))),
        )
    };
    rows[0].has_figures().then(|| {
        format!(
            "{load}, the {rate} are {}. The median latency in ms is {}.",
            of_sides(&rows[0]),
            of_sides(&rows[1])
        )
    })
}

fn outage(labels: &[String], turns: &[Vec<Turn>]) -> Plot {
    let line = |(side, turns): ((usize, String), &Vec<Turn>)| {
        let Outage { first_ms, interval_ms, ref writes, .. } = turns[0].outage;
        let points = (0..).zip(writes).flat_map(|(index, writes)| {
            [index, index + 1].map(|edge| {
                (
                    (first_ms + f64::from(edge) * interval_ms) / 1000.0,
                    *writes as f64 * 1000.0 / interval_ms,
                )
            })
        });
        Line { side, mark: Mark::Thin, points: points.collect() }
    };
    let lines = labels.iter().cloned().enumerate().zip(turns).map(line).collect();
    let chart =
        Chart::new("Writes while the leader is killed", ["seconds", "writes per second"], lines);
    let chart = Chart { moments: vec![(0.0, "the leader is killed".to_owned())], ..chart };
    Plot::of(&chart, "Acknowledged puts of 32 writers, in the first round.")
}

fn purposes(labels: &[String], turns: &[Vec<Turn>], unit: &str, clients: u32) -> Plot {
    let used = |turn| Some(&step(turn, clients)?.per_operation.as_ref()?.cpu_us_by_purpose);
    let names =
        BTreeSet::from_iter(turns.iter().flatten().filter_map(used).flat_map(|it| it.keys()));
    let of = |name: &String| {
        Row::new("", turns, |it| {
            step(it, clients)?.per_operation.as_ref()?.cpu_us_by_purpose.get(name).copied()
        })
        .medians
    };
    let groups = Vec::from_iter(names.into_iter().map(|name| (name.as_str(), of(name))));
    let title = format!("CPU time per {unit}, by purpose");
    let caption = "Microseconds of all replicas together. Each replica times a sample of its work. Transport and the rest is the \
                   remaining CPU time: QUIC, TLS, the system's network, queues.";
    Plot { content: bars(&title, labels, &groups), title, caption, is_wide: false }
}
