//! `bench --compare --scenario`: runs a consortium with each protocol.
//!
//! A run first measures the load without faults, with the leader at each site in turn. It then plays the file's events, and at
//! last reads back each write that was acknowledged meanwhile.
//!
//! [`traffic`] has the clients, [`tally`] counts their requests, [`network`] sets the links, [`faults`] strikes the members,
//! and [`summary`] makes the report from the [`results`], beginning with the [`answer`].

mod answer;
mod faults;
pub(in crate::cli) mod network;
mod results;
mod summary;
mod tally;
mod traffic;

use conclave_config::scenario::Scenario;
use conclave_protocol::protocols::Protocol;
use serde::Serialize;
use serde_json::{Value, json};
use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::Setting;
use super::page::Report;
use super::sides::Side;
use crate::cli::bench::recorder::Window;
use crate::cli::bench::runner::alternate;
use crate::cli::bench::runner::machine::CpuTime;
use crate::cli::bench::runner::testnet::{Measurement, Testnet};
use crate::cli::cluster::Shape;
use crate::cli::cluster::node::{TRAITOR, find_program, run_node};
use crate::cli::cluster::proxy::Proxies;
use crate::cli::output::Failure;
use faults::Faults;
use results::Results;
use tally::{Latency, Second, Tally};
use traffic::Traffic;

/// A scenario, with the program that tells its lies.
pub(super) struct Consortium {
    scenario: Scenario,
    traitor: Option<PathBuf>,
}

/// The measurements of one side in one round.
#[derive(Clone, Debug, Default, Serialize)]
struct Run {
    /// The load without faults. The first has the leader at the first member's site.
    fault_free: Vec<FaultFree>,
    /// The load during the events.
    seconds: Vec<Second>,
    /// How busy the processors were in each of those.
    busy_percent: Vec<Option<f64>>,
    /// The members that each event struck; none if it did not come about.
    struck: Vec<Vec<usize>>,
    /// The second after which no write was acknowledged any more, although clients tried.
    stopped_s: Option<usize>,
    /// The requests that failed or never started.
    failed: u64,
    first_failure: Option<String>,
    acknowledged: usize,
    /// The acknowledged writes that the ledger lacks in the end; `None` if it could not be read.
    lost: Option<usize>,
}

/// The load without faults, with the leader at one site.
#[derive(Clone, Debug, Default, Serialize)]
struct FaultFree {
    /// `None` where the replicas propose in turn.
    leader_site: Option<usize>,
    #[serde(flatten)]
    measured: Measurement,
    latencies: Vec<Latency>,
    /// The requests that failed or never started.
    failed: u64,
    /// The mean time by which the proxies delivered a packet too late.
    proxies_late_ms: f64,
}

impl Consortium {
    /// Reads the file. `node` is the path of `conclave-node`.
    pub(super) fn read(file: &Path, protocols: &[Protocol], node: &Path) -> Result<Self, Failure> {
        let traitor = find_program(node, TRAITOR);
        let listed = traitor.as_ref().map(|it| run_node(it, &["list"])).transpose()?;
        let attacks = listed.map(|it| {
            Vec::from_iter(String::from_utf8_lossy(&it.stdout).lines().map(str::to_owned))
        });
        Ok(Self { scenario: Scenario::load(file, protocols, attacks.as_deref())?, traitor })
    }

    pub(super) fn members(&self) -> usize {
        self.scenario.members.len()
    }

    /// Returns the report, and the figures of all runs.
    pub(super) async fn compare(&self, setting: &Setting<'_>) -> Result<(Report, Value), Failure> {
        let (sides, mut missing) = (Vec::from_iter(setting.sides.iter().enumerate()), Vec::new());
        let mut runs = vec![Vec::new(); sides.len()];
        setting.progress.set_length(u64::from(setting.rounds) * sides.len() as u64);
        for (_, (index, side)) in alternate(&sides, setting.rounds) {
            runs[*index].push(self.run(setting, side, &mut missing).await?);
            setting.progress.inc(1);
        }
        let results = Results { scenario: &self.scenario, sides: &setting.sides, runs: &runs };
        let report = summary::report(&results, &setting.bench.loops);
        let sites = Vec::from_iter(self.scenario.sites.iter().map(|it| &it.name));
        Ok((
            Report { missing, ..report },
            json!({"sites": sites, "members": self.scenario.member_names(), "runs": runs}),
        ))
    }

    async fn run(
        &self,
        setting: &Setting<'_>,
        side: &Side,
        missing: &mut Vec<String>,
    ) -> Result<Run, Failure> {
        let scenario = &self.scenario;
        setting.show(side, "the cluster starts");
        let mut traffic = Traffic::new(scenario);
        let shape = Shape {
            organizations: &scenario.member_names(),
            spare_clients: traffic.last_home(),
            ..Shape::default()
        };
        let mut testnet = setting.testnet(side, shape)?;
        let proxies = network::lay(scenario, &testnet, &traffic.homes)?;
        testnet.run().await?;
        traffic.install(&mut testnet.cluster).await?;
        let mut fault_free = Vec::new();
        for leader in self.leaders(side) {
            let leader_site = leader.map(|it| scenario.members[it].site);
            setting.show(
                side,
                &format!(
                    "no faults{}",
                    leader_site.map_or(String::new(), |it| format!(
                        ", leader in {}",
                        scenario.sites[it].name
                    ))
                ),
            );
            testnet.cluster.give_lead(leader.unwrap_or(0)).await?;
            // A connected client keeps sending to the old leader for some seconds, so new ones take over.
            traffic.connect(&testnet).await?;
            fault_free.push(FaultFree {
                leader_site,
                ..without_faults(setting, &testnet, &traffic, &proxies).await?
            });
        }
        fault_free.rotate_right(1);
        setting.show(side, "the events");
        let mut faults = Faults::new(self, side, &proxies);
        faults.start_traitors(&mut testnet.cluster).await?;
        traffic.connect(&testnet).await?;
        let window =
            Window::new(Instant::now(), Duration::ZERO, Duration::from_secs(scenario.seconds));
        let tally = RefCell::new(Tally::over_time(window, scenario));
        let ((), played, busy_percent) = tokio::join!(
            traffic.run(&tally),
            faults.play(&mut testnet.cluster, window.start),
            busy_by_second(window)
        );
        played?;
        setting.show(side, "the writes are read back");
        let tally = tally.into_inner();
        let lost = async {
            faults.end(&mut testnet.cluster)?;
            traffic.find_lost(&testnet, &tally.acknowledged).await
        };
        let lost = lost
            .await
            .map_err(|why| missing.push(format!("the lost writes of {}: {why}", side.label)))
            .ok();
        Ok(Run { fault_free, busy_percent, struck: faults.struck, ..tally.into_run(lost) })
    }

    /// The members that lead without faults: the first of each site, in the order in which the lead passes on, so the file's first
    /// comes last. Where replicas propose in turn, there is only `None`.
    fn leaders(&self, side: &Side) -> Vec<Option<usize>> {
        let members = &self.scenario.members;
        let is_first =
            |id: &usize| members.iter().position(|it| it.site == members[*id].site) == Some(*id);
        let leaders = (1..members.len()).chain([0]).filter(is_first).map(Some);
        if side.protocol.engine().rotates() { vec![None] } else { leaders.collect() }
    }
}

async fn without_faults(
    setting: &Setting<'_>,
    testnet: &Testnet,
    traffic: &Traffic<'_>,
    proxies: &Proxies,
) -> Result<FaultFree, Failure> {
    let window = setting.bench.loops.window();
    let tally = RefCell::new(Tally::new(window));
    let read = async |at: Instant| {
        tokio::time::sleep_until(at.into()).await;
        (testnet.used().await, proxies.passed())
    };
    let ((), (before, first), (after, last)) =
        tokio::join!(traffic.run(&tally), read(window.start), read(window.end));
    let tally = tally.into_inner();
    Ok(FaultFree {
        leader_site: None,
        measured: Measurement::of(&tally.all, [before, after])?,
        latencies: tally.latencies(),
        failed: tally.failed(),
        proxies_late_ms: (last.late - first.late).as_secs_f64() * 1000.0
            / (last.sent - first.sent).max(1) as f64,
    })
}

async fn busy_by_second(window: Window) -> Vec<Option<f64>> {
    let (mut busy, mut before) = (Vec::new(), CpuTime::now());
    for second in 1..=(window.end - window.start).as_secs() {
        tokio::time::sleep_until((window.start + Duration::from_secs(second)).into()).await;
        let now = CpuTime::now();
        busy.push(std::mem::replace(&mut before, now).busy_until(now));
    }
    busy
}
