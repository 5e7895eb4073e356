//! The loads on watches, leases and locks. They run in this process, through the library.

use conclave_client::cli::for_demo::{Recorder, Start, Window, repeat};
use conclave_client::cli::output::Failure;
use conclave_client::{Client, KeepAlive, WatchOptions, Watcher};
use conclave_config::ExitCode;
use conclave_protocol::kv::call::Range;
use conclave_protocol::lock::claims;
use futures_util::future::try_join_all;
use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use rand::Rng as _;
use rustix::time::{ClockId, clock_gettime};
use std::cell::{Cell, RefCell};
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

use super::POLL_INTERVAL;
use super::figures::Sample;
use super::plan::{LEASE_TTL, Sizes, VALUE_BYTES};

/// The most puts or grants in flight.
const IN_FLIGHT_MAX: usize = 256;

/// The longest wait for the last events of a run, and for the replicas' status.
const PATIENCE: Duration = Duration::from_secs(60);

const LOCK: &[u8] = b"bench/lock";

/// Two clients of one cluster, each with its own connections, and the times of a run.
pub(super) struct CoordinationRun {
    pub(super) clients: [Client; 2],
    pub(super) warm_up: Duration,
    pub(super) duration: Duration,
}

impl CoordinationRun {
    /// One client watches a key with each watcher, and the other puts these keys in turn. The latencies of a put and of
    /// its event both count from the start of the put.
    pub(super) async fn watchers(&self, sizes: Sizes) -> Result<Sample, Failure> {
        let [writer, reader] = &self.clients;
        let key = |index: u64| format!("bench/{:010}", index % sizes.watchers).into_bytes();
        let watchers = (0..sizes.watchers).map(|index| reader.watch(WatchOptions::key(key(index))));
        let watchers = try_join_all(watchers).await?;

        let origin = Instant::now();
        let window = Window::new(origin, self.warm_up, self.duration);
        let [puts, events] = [(); 2].map(|()| RefCell::new(Recorder::new(window)));
        let undelivered = Cell::new(0_u64);
        let write = async |Start { number, .. }| {
            let start = Instant::now();
            undelivered.set(undelivered.get() + 1);
            writer.put(&key(number), &stamped(start - origin)).await?;
            puts.borrow_mut().record(start, Instant::now(), 1);
            Ok::<_, Failure>(())
        };
        let watch = async |mut watcher: Watcher| -> Result<(), Failure> {
            loop {
                for event in watcher.next().await.map_err(failed)?.events {
                    let start = origin + stamp_of(&event.entry.value)?;
                    events.borrow_mut().record(start, Instant::now(), 1);
                    let left = undelivered.get().checked_sub(1);
                    undelivered.set(left.ok_or_else(|| failed("an event came twice"))?);
                }
            }
        };
        let written = async {
            let goes_on = |due: Instant| due.max(Instant::now()) < window.end;
            repeat(vec![write; IN_FLIGHT_MAX], Some(sizes.write_rate.into()), goes_on).await?;
            let delivered = async {
                while undelivered.get() > 0 {
                    sleep(POLL_INTERVAL).await;
                }
            };
            timeout(PATIENCE, delivered).await.map_err(|_| failed("an event never came"))
        };
        tokio::select! {
            written = written => written?,
            watched = try_join_all(watchers.into_iter().map(watch)) => drop(watched?),
        }
        let event_p99_ms = Some(events.borrow().summary().p99_ms);
        Ok(Sample { event_p99_ms, ..Sample::of(&puts.borrow())? })
    }

    /// One client keeps leases alive. The run lasts a TTL at least, so that it holds several renewals of each.
    pub(super) async fn leases(&self, sizes: Sizes) -> Result<Sample, Failure> {
        let client = &self.clients[0];
        let grant =
            async |_| client.grant_lease(LEASE_TTL, None).await.map(|it| client.keep_alive(it));
        let grants = stream::iter(0..sizes.leases).map(grant).buffer_unordered(IN_FLIGHT_MAX);
        let leases: Vec<KeepAlive> = grants.try_collect().await?;
        sleep(self.warm_up).await;
        let (start, before) = (Instant::now(), cpu_times(client).await?);
        sleep(self.duration.max(LEASE_TTL)).await;
        let (after, duration_s) = (cpu_times(client).await?, start.elapsed().as_secs_f64());
        let lost = leases.iter().filter(|lease| lease.is_lost()).count();
        if lost > 0 {
            return Err(failed(format_args!("{lost} leases were lost")));
        }
        let cores = |of: usize| after[of].saturating_sub(before[of]).as_secs_f64() / duration_s;
        let (replicas_cores, client_cores) = (Some(cores(0)), Some(cores(1)));
        Ok(Sample { duration_s, replicas_cores, client_cores, ..Sample::default() })
    }

    /// Two clients pass a lock back and forth. A handover lasts from the call that unlocks until the waiter has the lock.
    pub(super) async fn handovers(&self) -> Result<Sample, Failure> {
        let mut held = self.clients[0].lock(LOCK, LEASE_TTL).await?;
        let window = Window::new(Instant::now(), self.warm_up, self.duration);
        let mut recorder = Recorder::new(window);
        let line = Range { count_only: true, ..Range::new(claims(LOCK)) };
        for waiter in self.clients.iter().cycle().skip(1) {
            let unlock = async {
                while waiter.list(&line).await?.result.count < 2 {
                    sleep(POLL_INTERVAL).await;
                }
                // The waiter starts its watch meanwhile.
                sleep(POLL_INTERVAL).await;
                let start = Instant::now();
                held.unlock().await?;
                Ok::<_, Failure>(start)
            };
            let acquire = async { Ok((waiter.lock(LOCK, LEASE_TTL).await?, Instant::now())) };
            let (start, (lock, acquired)) = tokio::try_join!(unlock, acquire)?;
            recorder.record(start, acquired, 1);
            held = lock;
            if acquired >= window.end {
                break;
            }
        }
        Sample::of(&recorder)
    }
}

/// The CPU time that all replicas have used together, and that of this process.
async fn cpu_times(client: &Client) -> Result<[Duration; 2], Failure> {
    let rows = client.status(PATIENCE).await?;
    let replicas: Option<u64> = rows.iter().map(|row| Some(row.status.as_ref().ok()?.cpu_us)).sum();
    let replicas = replicas.ok_or_else(|| failed("a replica does not report its status"))?;
    let own = Duration::try_from(clock_gettime(ClockId::ProcessCPUTime)).map_err(failed)?;
    Ok([Duration::from_micros(replicas), own])
}

/// A random value that begins with the time of its put.
fn stamped(time: Duration) -> [u8; VALUE_BYTES] {
    let mut value = [0; VALUE_BYTES];
    rand::rng().fill_bytes(&mut value);
    value[..8].copy_from_slice(&(time.as_nanos() as u64).to_le_bytes());
    value
}

fn stamp_of(value: &[u8]) -> Result<Duration, Failure> {
    let stamp = value.first_chunk().ok_or_else(|| failed("an event has no value"))?;
    Ok(Duration::from_nanos(u64::from_le_bytes(*stamp)))
}

fn failed(why: impl std::fmt::Display) -> Failure {
    Failure::new(ExitCode::Error, why.to_string())
}
