//! Closed and open loops, whichever system gets their requests.

use clap::{Args, value_parser};
use conclave_client_lib::text::parse_duration;
use conclave_protocol::kv::Transaction;
use futures_util::stream::{FuturesUnordered, TryStreamExt as _};
use std::cell::RefCell;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;
use tokio::task::unconstrained;

use super::identities::IDENTITIES_MAX;
use super::recorder::{Recorder, Window};
use super::workload::{Keys, Workload};
use crate::cli::keys::get::Level;

/// The runtime's timers may be this late, which is as long as a request takes. A thread sleeps more exactly.
const TIMER_SLACK: Duration = Duration::from_millis(2);

/// A loop lets other tasks run after so many requests, because requests that fail at once would never yield.
const YIELD_EVERY: u64 = 1024;

/// Loops of puts or reads, as the options of `conclave bench` describe them.
#[derive(Clone, Copy, Debug, Default, Args)]
pub struct Loops {
    /// Number of closed loops, or the most transactions in flight in an open loop
    #[arg(long, default_value_t = 64, value_parser = value_parser!(u32).range(1..), value_name = "N")]
    pub clients: u32,
    /// Spreads the clients over N keys, each with its own session, connections and signatures
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u32).range(1..=IDENTITIES_MAX), value_name = "N")]
    pub identities: u32,
    /// Bytes of each value
    #[arg(long, default_value_t = 512, value_name = "BYTES")]
    pub size: usize,
    /// How long to measure
    #[arg(long, default_value = "10s", value_parser = parse_duration, value_name = "DURATION")]
    pub duration: Duration,
    /// How long to run before measuring
    #[arg(long, default_value = "2s", value_parser = parse_duration, value_name = "DURATION")]
    pub warm_up: Duration,
    /// Transactions per second, in an open loop
    #[arg(long, value_parser = parse_rate, value_name = "R")]
    pub rate: Option<f64>,
    /// Puts in each transaction, under one signature
    #[arg(long = "ops-per-transaction", default_value_t = 1, value_parser = value_parser!(u32).range(1..=10_000), value_name = "N")]
    pub puts: u32,
    /// Which keys the puts write.
    #[command(flatten)]
    pub keys: Keys,
    /// Has every reply signed and every linearizable read ordered, as for receipts
    #[arg(long)]
    pub receipts: bool,
    /// Reads instead of writing, at this level: see `conclave get --help`
    #[arg(long, value_enum, value_name = "LEVEL", conflicts_with_all = ["history", "puts"])]
    pub reads: Option<Level>,
}

impl Loops {
    /// The requests of these loops, on keys under `prefix`. A load of reads first lets `write` store its keys.
    pub async fn workload<E>(
        &self,
        prefix: &[u8],
        write: impl AsyncFn(Transaction) -> Result<(), E>,
    ) -> Result<Workload, E> {
        match self.reads {
            Some(_) => Workload::reads(prefix, self.size, write).await,
            None => Ok(Workload::new(prefix, self.size, self.puts).with_keys(self.keys)),
        }
    }

    /// The time that is measured if the loops start now.
    pub fn window(&self) -> Window {
        Window::new(Instant::now(), self.warm_up, self.duration)
    }

    /// Runs these clients, and gives each request its number. The first that fails ends the load.
    pub async fn record<E>(
        &self,
        clients: impl IntoIterator<Item = impl AsyncFnMut(u64) -> Result<(), E>>,
    ) -> Result<Recorder, E> {
        let window = self.window();
        let recorder = RefCell::new(Recorder::new(window));
        let timed = clients.into_iter().map(|mut request| {
            let recorder = &recorder;
            async move |Start { number, due }| {
                request(number).await?;
                recorder.borrow_mut().record(due, Instant::now(), self.puts.into());
                Ok(())
            }
        });
        repeat(timed, self.rate, |due| due < window.end).await?;
        Ok(recorder.into_inner())
    }
}

/// The start of one request.
#[derive(Clone, Copy, Debug)]
pub struct Start {
    /// Its number, from 0.
    pub number: u64,
    /// The time from which its latency counts. In an open loop that is its place in the schedule, however late it starts.
    pub due: Instant,
}

/// Lets each client make one request after the other, while `goes_on` at the time that the next is due. Without a `rate`
/// that is at once. With one, the clients together follow a schedule of so many requests a second. An error ends all of them.
pub async fn repeat<E>(
    clients: impl IntoIterator<Item = impl AsyncFnMut(Start) -> Result<(), E>>,
    rate: Option<f64>,
    goes_on: impl Fn(Instant) -> bool,
) -> Result<(), E> {
    let (first, started) = (Instant::now(), Mutex::new(0));
    // The lock lets only one client wait for its time.
    let next = async || {
        let mut started = started.lock().await;
        let number = *started;
        // Each time is computed from the first one, so that no error adds up.
        let scheduled = |rate| first + Duration::from_secs_f64(number as f64 / rate);
        let due = Some(rate.map_or_else(Instant::now, scheduled)).filter(|due| goes_on(*due))?;
        sleep_until(due).await;
        *started += 1;
        Some(Start { number, due })
    };
    let loops = clients.into_iter().map(async |mut request| {
        while let Some(start) = next().await {
            request(start).await?;
            if start.number % YIELD_EVERY == 0 {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    });
    // The runtime would interrupt this one task after a few dozen requests, so that fewer of them could share a signature.
    unconstrained(FuturesUnordered::from_iter(loops).try_collect()).await
}

async fn sleep_until(due: Instant) {
    let left = move || due.saturating_duration_since(Instant::now());
    if left() > TIMER_SLACK {
        tokio::time::sleep(left().saturating_sub(TIMER_SLACK)).await;
    }
    if !left().is_zero() {
        // This fails only while the runtime shuts down.
        let _ = tokio::task::spawn_blocking(move || std::thread::sleep(left())).await;
    }
}

fn parse_rate(text: &str) -> Result<f64, String> {
    text.parse()
        .ok()
        .filter(|rate: &f64| (0.001..=10_000_000.0).contains(rate))
        .ok_or_else(|| "expected transactions per second, such as 1000".into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_open_loop_keeps_the_times_of_its_schedule_however_slow_its_client_is() {
        let starts = RefCell::new(Vec::new());
        let slow = async |start: Start| {
            assert!(Instant::now() >= start.due);
            starts.borrow_mut().push(start.due);
            tokio::time::sleep(Duration::from_millis(3)).await;
            Ok::<_, ()>(())
        };
        repeat([slow], Some(1024.0), |_| starts.borrow().len() < 33).await.unwrap();
        let starts = starts.into_inner();
        assert_eq!(starts[32] - starts[0], Duration::from_secs(1) / 32);
    }

    #[tokio::test]
    async fn an_error_ends_the_clients_that_wait_for_their_time() {
        // The second request would be due after 1,000 seconds.
        let clients = [(); 2].map(|()| async |start: Start| Err(start.number));
        assert_eq!(repeat(clients, Some(0.001), |_| true).await, Err(0));
    }
}
