//! One turn of a comparison: starts a new cluster, measures it with each number of clients, kills its leader, and
//! measures it once more.
//!
//! Each turn starts with empty ledgers and is the only cluster that runs, so that no turn is slowed by the data of
//! another.

use conclave_config::home::node_config::NodeConfig;
use conclave_config::{ExitCode, Protocol};
use std::net::SocketAddr;
use std::path::Path;
use std::time::{Duration, Instant};

use super::super::Bench;
use super::super::load::Load;
use super::super::recorder::Window;
use super::super::workload::Workload;
use super::plan::{replicas, steps};
use super::result::{Outage, Step, Turn};
use crate::cli::bench::runner::counters::Counters;
use crate::cli::cluster::writers::Writers;
use crate::cli::cluster::{Cluster, Shape};
use crate::cli::output::Failure;
use crate::client::Client;

/// The time for which the writers work before the leader is killed, and after.
const BEFORE_KILL: Duration = Duration::from_secs(2);
const AFTER_KILL: Duration = Duration::from_secs(4);

/// Answered writes are counted in intervals of this length.
const INTERVAL: Duration = Duration::from_millis(100);

/// The percentiles of a latency curve.
const PERCENTILES: [f64; 12] =
    [0.0, 10.0, 25.0, 50.0, 75.0, 90.0, 95.0, 98.0, 99.0, 99.5, 99.8, 99.9];

/// Measures a new cluster of `protocol` in `directory`; `say` gets a message for each step.
pub(super) async fn measure(
    bench: &Bench,
    (binary, directory): (&Path, &Path),
    protocol: Protocol,
    say: impl Fn(String),
) -> Result<Turn, Failure> {
    let shape = shape(protocol, replicas(protocol, bench.faults));
    say(format!("{protocol}: {} replicas start", shape.replicas));
    let mut cluster = Cluster::start(binary, directory, &shape)?;
    cluster.all_caught_up("the replicas to see each other").await?;
    let client = cluster.clients[0].clone();
    bench.check_size(&client)?;
    let replicas = http_addresses(&cluster)?;
    let mut measured = Vec::new();
    for clients in steps(bench.clients, bench.out.is_some()) {
        say(format!("{protocol}: {clients} clients"));
        measured.push(step(bench, &client, &replicas, clients).await?);
    }
    say(format!("{protocol}: the leader is killed"));
    let outage = kill_leader(&mut cluster).await?;
    say(format!("{protocol}: {} clients with one replica dead", bench.clients));
    let degraded = step(bench, &client, &replicas, bench.clients).await.ok();
    client.close().await;
    // Dropping the cluster kills its replicas; nobody needs their files.
    Ok(Turn { round: 0, side: 0, steps: measured, outage, degraded })
}

/// A cluster in which each replica has an organization of its own.
pub(super) fn shape(protocol: Protocol, replicas: usize) -> Shape<'static> {
    Shape {
        name: "comparison",
        protocol,
        replicas,
        clients: 1,
        organizations: &[],
        receipts: false,
        rejoin_interval_ms: None,
    }
}

/// The addresses of the replicas' metrics.
pub(super) fn http_addresses(cluster: &Cluster) -> Result<Vec<SocketAddr>, Failure> {
    let address = |home: &Path| {
        NodeConfig::load(home)?.http_address.ok_or_else(|| {
            Failure::new(ExitCode::Error, format!("{} has no http_address", home.display()))
        })
    };
    cluster.nodes.iter().map(|node| address(&node.home)).collect()
}

async fn step(
    bench: &Bench,
    client: &Client,
    replicas: &[SocketAddr],
    clients: u32,
) -> Result<Step, Failure> {
    let window = Window::new(Instant::now(), bench.warm_up, bench.duration);
    let workload = Workload::new(client.prefix(), bench.size, bench.ops_per_transaction)
        .with_keys(bench.written);
    let load = Load::new(client.clone(), workload, window, None, bench.keys);
    let before = tokio::spawn({
        let replicas = replicas.to_vec();
        async move {
            tokio::time::sleep_until(window.start.into()).await;
            Counters::read(&replicas).await
        }
    });
    load.closed(clients).await;
    let after = Counters::read(replicas).await;
    let before = before.await.map_err(std::io::Error::other).and_then(|read| read);
    let measured = load.finish()?;
    let recorder = measured.recorder;
    let latencies = recorder.latencies();
    if recorder.operations() == 0 {
        let why = measured.first_failure.unwrap_or_else(|| "give it a longer --duration".into());
        return Err(Failure::new(ExitCode::Unreachable, format!("no write got a reply: {why}")));
    }
    let counters = before.ok().zip(after.ok());
    Ok(Step {
        clients,
        operations: recorder.operations(),
        errors: recorder.errors(),
        seconds: recorder.elapsed().as_secs_f64(),
        ops_per_second: recorder.operations_per_second(),
        p50_ms: latencies.percentile_ms(50.0),
        p95_ms: latencies.percentile_ms(95.0),
        p99_ms: latencies.percentile_ms(99.0),
        max_ms: latencies.max_ms(),
        percentiles: PERCENTILES.map(|p| [p, latencies.percentile_ms(p)]).to_vec(),
        per_operation: counters
            .as_ref()
            .and_then(|(before, after)| before.per_operation(after, recorder.operations())),
        proposals: counters.map_or(Vec::new(), |(before, after)| before.proposals(&after)),
    })
}

async fn kill_leader(cluster: &mut Cluster) -> Result<Outage, Failure> {
    let leader = cluster.primary().await?;
    let writers = Writers::start(&cluster.clients[0], "outage/");
    tokio::time::sleep(BEFORE_KILL).await;
    let killed = Instant::now();
    cluster.nodes[leader].kill();
    tokio::time::sleep(AFTER_KILL).await;
    let answered = writers.finish().await;
    // The first half of the time before the kill only warms the writers up.
    let first = killed - BEFORE_KILL / 2;
    let intervals = (BEFORE_KILL / 2 + AFTER_KILL).as_millis() / INTERVAL.as_millis();
    let ms = |duration: Duration| duration.as_secs_f64() * 1000.0;
    Ok(Outage {
        pause_ms: ms(answered.pause_after(killed)),
        failed: answered.failed.len(),
        interval_ms: ms(INTERVAL),
        first_ms: -ms(BEFORE_KILL / 2),
        writes: answered.in_intervals(first, INTERVAL, intervals as usize),
    })
}
