//! The load of `conclave bench` for clients of any kind.

use conclave_client::cli::bench::recorder::{Recorder, TxnOutcome};
use conclave_client::cli::for_demo::Loops;
use futures_util::future::try_join_all;
use std::cell::RefCell;
use std::time::Instant;

use super::figures::Sample;
use super::grpc::Error;

/// Lets each client make one request after the other. A request that fails ends the load.
pub(super) async fn run<C: AsyncFnMut() -> Result<(), Error>>(
    clients: Vec<C>,
    loops: &Loops,
) -> Result<Sample, Error> {
    let (window, operations) = (loops.window(), loops.puts.into());
    let recorder = RefCell::new(Recorder::new(window));
    let repeat = async |mut request: C| {
        while Instant::now() < window.end {
            let start = Instant::now();
            request().await?;
            recorder.borrow_mut().record(start, Instant::now(), operations, TxnOutcome::Committed);
        }
        Ok::<_, Error>(())
    };
    try_join_all(clients.into_iter().map(repeat)).await?;
    Ok(Sample::of(&recorder.into_inner())?)
}
