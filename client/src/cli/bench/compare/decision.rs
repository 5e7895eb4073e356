//! Measures the messages and the message delays that one decision takes.
//!
//! A single client writes over proxies that delay every packet between replicas. If a further millisecond on each link
//! adds three to a write, then three messages follow each other. The time for signatures and syncs cancels out, since
//! it is the same at both delays.

use conclave_client_lib::Client;
use conclave_config::ExitCode;
use serde::Serialize;
use std::time::{Duration, Instant};

use super::sides::Side;
use crate::cli::bench::runner::statistics::median_of;
use crate::cli::bench::runner::testnet::Testnet;
use crate::cli::cluster::proxy::Link;
use crate::cli::output::Failure;

/// The two delays of the links. Even the shorter one outlasts the work of a step, which could otherwise hide in it.
const DELAYS: [Duration; 2] = [Duration::from_millis(50), Duration::from_millis(110)];

/// The writes at each delay.
const WRITES: usize = 9;

/// The numbers of replicas at which a decision is measured.
pub(super) const SIZES: [usize; 3] = [4, 7, 16];

/// The cost of one decision in a cluster of one side's protocol.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Decision {
    pub(super) side: usize,
    pub(super) replicas: usize,
    /// The messages between replicas that follow each other. The client's request and the replies add two.
    pub(super) message_delays: f64,
    /// Proposals and votes, one for each receiver.
    pub(super) messages: Option<f64>,
}

/// Each side's number, and the side at each size that its protocol allows.
pub(super) fn sizes(sides: &[Side]) -> Vec<(usize, Side)> {
    let all = SIZES.into_iter().flat_map(|replicas| {
        sides.iter().map(move |it| Side { replicas, ..it.clone() }).enumerate()
    });
    all.filter(|(_, side)| side.protocol.engine().replicas().contains(&side.replicas)).collect()
}

/// Measures a testnet that does not run yet.
pub(super) async fn measure(mut testnet: Testnet, side: usize) -> Result<Decision, Failure> {
    let proxies = testnet.proxies()?;
    testnet.run().await?;
    let client = testnet.connect(0, false)?;
    // These open the session, and let the blocks pass in which the replicas name their owners.
    latency(&client).await?;
    proxies.set_all(Link { delay: DELAYS[0], ..Link::GOOD });
    let near = latency(&client).await?;
    proxies.set_all(Link { delay: DELAYS[1], ..Link::GOOD });
    let before = testnet.used().await.1;
    let far = latency(&client).await?;
    let after = testnet.used().await.1;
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
        messages: before.zip(after).and_then(|(before, after)| before.messages_per_block(&after)),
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
