//! Measures the messages and the message delays that one decision takes.
//!
//! A single client writes over proxies that delay every packet between replicas. If a further millisecond on each link
//! adds three to a write, then three messages follow each other. The time for signatures and syncs cancels out, since
//! it is the same at both delays.

use conclave_client_lib::Client;
use conclave_config::ExitCode;
use std::path::Path;
use std::time::{Duration, Instant};

use super::result::Decision;
use crate::cli::bench::runner::counters::Counters;
use crate::cli::bench::runner::statistics::median_of;
use crate::cli::bench::runner::testnet::Testnet;
use crate::cli::cluster::proxy::{Link, Proxies, behind};
use crate::cli::output::Failure;

/// The two delays of the links. Even the shorter one outlasts the work of a step, which could otherwise hide in it.
const DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(110)];

/// The writes at each delay.
const WRITES: usize = 9;

/// Measures a testnet that does not run yet.
pub(super) async fn measure(mut testnet: Testnet, side: usize) -> Result<Decision, Failure> {
    let cluster = &testnet.cluster;
    let homes: Vec<&Path> = cluster.nodes.iter().map(|node| node.home.as_path()).collect();
    let proxies = Proxies::before(&cluster.genesis, &homes, &[], |_, front| behind(front))?;
    testnet.run().await?;
    let client = testnet.connect(false)?;
    let counters = async || {
        let read = Counters::read(&testnet.metrics).await;
        read.map_err(|error| Failure::new(ExitCode::Unreachable, format!("no metrics: {error}")))
    };
    // These open the session, and let the blocks pass in which the replicas name their owners.
    latency(&client).await?;
    proxies.set_all(Link { delay: DELAYS[0], ..Link::GOOD });
    let near = latency(&client).await?;
    proxies.set_all(Link { delay: DELAYS[1], ..Link::GOOD });
    let before = counters().await?;
    let far = latency(&client).await?;
    let after = counters().await?;
    client.close().await;
    let message_delays = (far - near) / (DELAYS[1] - DELAYS[0]).as_secs_f64();
    // A decision takes at least one message delay, so a lower figure is noise.
    if message_delays < 1.0 {
        return Err(Failure::new(ExitCode::Error, "this machine is too busy to measure it"));
    }
    Ok(Decision {
        side,
        replicas: testnet.cluster.nodes.len(),
        message_delays,
        messages: before.messages_per_block(&after),
    })
}

/// The median seconds of some writes, one after the other.
async fn latency(client: &Client) -> Result<f64, Failure> {
    let mut seconds = Vec::new();
    for _ in 0..WRITES {
        let start = Instant::now();
        client.put(b"decision", b"").await?;
        seconds.push(start.elapsed().as_secs_f64());
    }
    Ok(median_of(seconds.into_iter()).unwrap_or_default())
}
