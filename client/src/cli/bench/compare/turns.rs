//! Measures each side under the load of the command line: with each number of clients, with separate keys, and while its
//! leader dies.

use conclave_config::scenario::Application;
use serde::Serialize;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use super::decision::{self, Decision};
use super::{Setting, application};
use crate::cli::bench::Bench;
use crate::cli::bench::loops::Loops;
use crate::cli::bench::runner::alternate;
use crate::cli::bench::runner::chart::CURVE_CLIENTS;
use crate::cli::bench::runner::testnet::Measurement;
use crate::cli::cluster::writers::Writers;
use crate::cli::cluster::{Cluster, Shape};
use crate::cli::common::json_input::check_json;
use crate::cli::common::read_file;
use crate::cli::output::Failure;

/// The time that is shown before the leader is killed, and after. The writers first warm up for as long as the former.
const BEFORE_KILL: Duration = Duration::from_secs(1);
const AFTER_KILL: Duration = Duration::from_secs(4);

/// Replies are counted in intervals of this length.
const INTERVAL: Duration = Duration::from_millis(100);

/// The separate keys of so many clients, unless `--identities` names their number.
const KEYS_MAX: u32 = 64;

/// All measurements.
pub(super) struct Measured {
    /// By side, and then by round.
    pub(super) turns: Vec<Vec<Turn>>,
    /// Empty without `--out`.
    pub(super) decisions: Vec<Decision>,
    /// The runs that gave no figures, each with its reason.
    pub(super) missing: Vec<String>,
}

/// The measurements of one side in one round.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Turn {
    /// The round, counted from 1.
    round: u32,
    side: usize,
    /// The measurements with one key, by ascending number of clients, each on a new cluster.
    pub(super) steps: Vec<Step>,
    /// The measurement with separate keys.
    pub(super) separate: Option<Step>,
    pub(super) outage: Outage,
    /// The load again, after the outage and with the killed replica still dead; `None` if that failed.
    pub(super) degraded: Option<Step>,
}

/// The measurement with one number of clients.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Step {
    pub(super) clients: u32,
    pub(super) identities: u32,
    #[serde(flatten)]
    pub(super) measured: Measurement,
}

/// The writes before and after the leader is killed.
#[derive(Clone, Debug, Default, Serialize)]
pub(super) struct Outage {
    /// The longest time without a reply that ended after the kill.
    pub(super) pause_ms: f64,
    /// Writers that gave up.
    failed: usize,
    /// The length of each interval in `writes`.
    pub(super) interval_ms: f64,
    /// The start of the first interval in `writes`; the kill is at 0.
    pub(super) first_ms: f64,
    /// Acknowledged writes in each interval.
    pub(super) writes: Vec<usize>,
}

pub(super) async fn measure(setting: &Setting<'_>) -> Result<Measured, Failure> {
    let (bench, mut missing) = (setting.bench, Vec::new());
    let sizes =
        if bench.compare.out.is_some() { decision::sizes(&setting.sides) } else { Vec::new() };
    setting.progress.set_length(sizes.len() as u64);
    let turns = turns(setting, &mut missing).await?;
    // Once is enough for these, since the counts do not depend on the machine's speed.
    let mut decisions = Vec::<Decision>::new();
    for (index, side) in sizes {
        let what = format!("one decision of {} replicas", side.replicas);
        setting.show(&side, &what);
        // A machine that cannot carry the largest cluster still gives all other figures.
        match async { decision::measure(setting.testnet(&side, Shape::default())?, index).await }
            .await
        {
            Ok(decision) => decisions.push(decision),
            Err(failure) => missing.push(format!("{}, {what}: {failure}", side.label)),
        }
        setting.progress.inc(1);
    }
    Ok(Measured { turns, decisions, missing })
}

/// The turns of each side. The cluster that had `--clients` and one key then loses its leader.
async fn turns(
    setting: &Setting<'_>,
    missing: &mut Vec<String>,
) -> Result<Vec<Vec<Turn>>, Failure> {
    let Setting { bench, sides, rounds, progress, .. } = setting;
    let (module, requests) = (module(bench).await?, bench.requests());
    let cases = Vec::from_iter(
        loads(bench).into_iter().flat_map(|it| (0..sides.len()).map(move |side| (it, side))),
    );
    progress.inc_length(u64::from(*rounds) * cases.len() as u64);
    let of_side =
        |side| (1..=*rounds).map(|round| Turn { round, side, ..Turn::default() }).collect();
    let mut turns: Vec<Vec<Turn>> = (0..sides.len()).map(of_side).collect();
    for (round, &(loops, index)) in alternate(&cases, *rounds) {
        let Loops { clients, identities, .. } = loops;
        let (side, turn) = (&sides[index], &mut turns[index][round as usize - 1]);
        setting.show(side, &format!("{clients} clients, {identities} keys"));
        let mut testnet = setting.testnet(side, Shape::default())?;
        testnet.run().await?;
        if let Some(module) = &module {
            application::install(&mut testnet.cluster, module, &[(0, &bench.secrets)], &[(0, 0)])
                .await?;
        }
        let step = |measured| Step { clients, identities, measured };
        let measured = step(testnet.measure_requests(&loops, &requests).await?);
        if identities > 1 {
            turn.separate = Some(measured)
        } else {
            turn.steps.push(measured)
        }
        if (clients, identities) == (bench.loops.clients, 1) {
            setting.show(side, "the leader is killed");
            turn.outage = kill_leader(&mut testnet.cluster).await?;
            match testnet.measure_requests(&loops, &requests).await {
                Ok(measured) => turn.degraded = Some(step(measured)),
                Err(failure) => {
                    missing.push(format!("{} with one replica dead: {failure}", side.label))
                }
            }
        }
        progress.inc(1);
    }
    Ok(turns)
}

/// The loads of a turn: always one client and `--clients`, for a page also those of the curve, and last the separate keys.
fn loads(bench: &Bench) -> Vec<Loops> {
    let given @ Loops { clients, identities, rate, .. } = bench.loops;
    let curve =
        if bench.compare.out.is_some() && rate.is_none() { &CURVE_CLIENTS[..] } else { &[1] };
    let shared = BTreeSet::from_iter(curve.iter().copied().chain([clients])).into_iter();
    let shared = shared.map(|it| Loops {
        clients: it,
        identities: 1,
        rate: rate.filter(|_| it == clients),
        ..given
    });
    let identities = if identities > 1 { identities } else { clients.min(KEYS_MAX) };
    shared.chain((identities > 1).then_some(Loops { identities, ..given })).collect()
}

/// The application of `--call`.
async fn module(bench: &Bench) -> Result<Option<Application>, Failure> {
    let Some(name) = bench.call.first().cloned() else { return Ok(None) };
    let Some(file) = bench.compare.module.clone() else {
        return Err(Failure::invalid(
            "--compare starts new clusters, so --call needs the application's --module",
        ));
    };
    let (module, setup) = (read_file("module", file).await?, bench.compare.setup.clone());
    check_json("setup", &setup)?;
    Ok(Some(Application { name, module, setup, line: None }))
}

/// Kills the leader while some writers work, and counts their replies.
async fn kill_leader(cluster: &mut Cluster) -> Result<Outage, Failure> {
    let leader = cluster.primary().await?;
    let writers = Writers::start(&cluster.clients[0].clone().with_public_prefix(""), "outage/");
    tokio::time::sleep(2 * BEFORE_KILL).await;
    let killed = Instant::now();
    cluster.nodes[leader].kill();
    tokio::time::sleep(AFTER_KILL).await;
    let answered = writers.finish().await;
    let ms = |duration: Duration| duration.as_secs_f64() * 1000.0;
    let intervals = (BEFORE_KILL + AFTER_KILL).div_duration_f64(INTERVAL) as usize;
    Ok(Outage {
        pause_ms: ms(answered.pause_after(killed)),
        failed: answered.failed.len(),
        interval_ms: ms(INTERVAL),
        first_ms: -ms(BEFORE_KILL),
        writes: answered.in_intervals(killed - BEFORE_KILL, INTERVAL, intervals),
    })
}
