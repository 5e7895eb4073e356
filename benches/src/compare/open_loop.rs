//! Requests that arrive at a fixed rate, whether or not the earlier ones have ended.

use conclave_client::cli::bench::recorder::{Recorder, TxnOutcome};
use conclave_client::cli::for_demo::Loops;
use futures_util::stream::{FuturesUnordered, TryStreamExt as _};
use std::time::{Duration, Instant};

use super::figures::Sample;
use super::grpc::Error;

/// The puts a second of steady arrivals.
pub(super) const STEADY_RATE: u32 = 500;

/// The clients that each write once a second beside a busy one.
pub(super) const OCCASIONAL_WRITERS: u32 = 3;

/// Makes `rate` requests a second, each with its number. A request that fails ends the load.
pub(super) async fn run(
    rate: u32,
    loops: &Loops,
    request: impl AsyncFn(usize) -> Result<(), Error>,
) -> Result<Sample, Error> {
    let (begin, window) = (Instant::now(), loops.window());
    let timed = async |(number, due): (usize, Instant)| {
        tokio::time::sleep_until(due.into()).await;
        request(number).await.map(|()| (due, Instant::now()))
    };
    let times = (0..).map(|number| begin + Duration::from_secs(number) / rate);
    let mut requests: FuturesUnordered<_> =
        times.take_while(|due| *due < window.end).enumerate().map(timed).collect();
    let mut recorder = Recorder::new(window);
    while let Some((due, ended)) = requests.try_next().await? {
        recorder.record(due, ended, 1, TxnOutcome::Committed);
    }
    Ok(Sample::of(&recorder)?)
}
