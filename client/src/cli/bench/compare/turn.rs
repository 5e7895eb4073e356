//! The measurements of a turn: a step for each number of clients, and the death of the leader.

use std::time::{Duration, Instant};

use super::result::{LoadStep, Outage};
use crate::cli::bench::Bench;
use crate::cli::bench::runner::loops::Loops;
use crate::cli::bench::runner::testnet::{Measurement, Testnet};
use crate::cli::cluster::Cluster;
use crate::cli::cluster::writers::Writers;
use crate::cli::output::Failure;

/// The time for which the writers work before the leader is killed, and after.
const BEFORE_KILL: Duration = Duration::from_secs(2);
const AFTER_KILL: Duration = Duration::from_secs(4);

/// Answered writes are counted in intervals of this length.
const INTERVAL: Duration = Duration::from_millis(100);

/// The percentiles of a latency curve.
const PERCENTILES: [f64; 12] =
    [0.0, 10.0, 25.0, 50.0, 75.0, 90.0, 95.0, 98.0, 99.0, 99.5, 99.8, 99.9];

/// Measures a testnet with this number of clients.
pub(super) async fn step(
    bench: &Bench,
    testnet: &Testnet,
    clients: u32,
) -> Result<LoadStep, Failure> {
    let loops = Loops {
        clients,
        identities: 1,
        size: bench.size,
        puts: bench.ops_per_transaction,
        keys: bench.written,
        reads: false,
        receipts: false,
        warm_up: bench.warm_up,
        duration: bench.duration,
    };
    let Measurement { recorder, per_operation, proposals, .. } = testnet.measure(&loops).await?;
    let latencies = recorder.latencies();
    Ok(LoadStep {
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
        per_operation,
        proposals,
    })
}

/// Kills the leader while some writers work, and counts their replies.
pub(super) async fn kill_leader(cluster: &mut Cluster) -> Result<Outage, Failure> {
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
