//! Runs a load: closed loops, or an open one.

use conclave_client_lib::internal::Signing;
use conclave_client_lib::{ApplicationError, Client, ClientError};
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::sync::mpsc;
use tokio::task::JoinSet;

use super::history::History;
use super::load_progress::LoadProgress;
use super::recorder::{Recorder, TxnOutcome, Window};
use super::schedule::{Schedule, pace};
use super::workload::Workload;
use crate::cli::output::Failure;
use conclave_config::ExitCode;

/// Scheduled starts that may wait for a worker.
const DUE_MAX: usize = 1024;

/// The time after the end of the measurement within which a scheduled transaction may still start.
const GRACE: Duration = Duration::from_secs(1);

/// The most keys whose last value a client remembers.
const SEEN_MAX: usize = 4096;

/// A load with its measurements.
#[derive(Clone)]
pub(super) struct Load(Arc<LoadState>);

struct LoadState {
    /// The loops take these in turn.
    identities: Vec<Client>,
    workload: Workload,
    window: Window,
    keys: u32,
    recorder: Mutex<Recorder>,
    progress: Mutex<LoadProgress>,
    history: Option<Mutex<History>>,
    failures: Mutex<Failures>,
    /// Set to end the load early, because every transaction would be refused or the history cannot
    /// be written.
    stop: AtomicBool,
}

#[derive(Default)]
struct Failures {
    first: Option<String>,
    refused: Option<Failure>,
    history: Option<std::io::Error>,
}

/// The measurements of a load.
pub(super) struct Measured {
    pub(super) recorder: Recorder,
    /// The first failure of a transaction.
    pub(super) first_failure: Option<String>,
}

impl Load {
    /// A load whose loops are spread over these identities. `keys` is the number of shared keys in a history.
    pub(super) fn new(
        identities: Vec<Client>,
        workload: Workload,
        window: Window,
        history: Option<History>,
        keys: u32,
    ) -> Self {
        Self(Arc::new(LoadState {
            identities,
            workload,
            window,
            keys,
            recorder: Mutex::new(Recorder::new(window)),
            progress: Mutex::default(),
            history: history.map(Mutex::new),
            failures: Mutex::default(),
            stop: AtomicBool::new(false),
        }))
    }

    /// Runs `clients` closed loops: each sends its next transaction when the last one was answered.
    pub(super) async fn closed(&self, clients: u32) {
        let mut loops = JoinSet::new();
        for client in 0..clients {
            let shared = Arc::clone(&self.0);
            loops.spawn(async move {
                let mut seen = HashMap::new();
                while Instant::now() < shared.window.end && !shared.stopped() {
                    shared.one(client, &mut seen, Instant::now()).await;
                }
            });
        }
        loops.join_all().await;
    }

    /// Runs an open loop: transactions start by a schedule, and at most `clients` of them are on
    /// their way.
    pub(super) async fn open(&self, clients: u32, rate: f64) {
        let (due, starts) = mpsc::channel(DUE_MAX);
        let schedule = Schedule::new(Instant::now(), rate);
        let shared = Arc::clone(&self.0);
        let pacer = tokio::task::spawn_blocking(move || {
            let goes_on = || !shared.stopped();
            pace(schedule, shared.window.end, &due, goes_on, |start| shared.unsent(start));
        });
        let starts = Arc::new(tokio::sync::Mutex::new(starts));
        let mut workers = JoinSet::new();
        for client in 0..clients {
            let shared = Arc::clone(&self.0);
            let starts = Arc::clone(&starts);
            workers.spawn(async move {
                let mut seen = HashMap::new();
                loop {
                    let next = starts.lock().await.recv().await;
                    let Some(start) = next else { return };
                    if Instant::now() > shared.window.end + GRACE || shared.stopped() {
                        shared.unsent(start);
                    } else {
                        shared.one(client, &mut seen, start).await;
                    }
                }
            });
        }
        workers.join_all().await;
        // The pacer has ended, because its channel is closed. If it panicked, that was reported
        // already.
        let _ = pacer.await;
    }

    /// The requests and signatures of all identities so far.
    pub(super) fn signing(&self) -> Signing {
        let each = || self.0.identities.iter().map(Client::signing);
        Signing {
            requests: each().map(|it| it.requests).sum(),
            signatures: each().map(|it| it.signatures).sum(),
        }
    }

    /// Returns the progress so far, and begins a new interval.
    pub(super) fn next_interval(&self) -> LoadProgress {
        self.0.progress.lock().next_interval()
    }

    /// Returns the measurements, or the error that ended the load early.
    pub(super) fn finish(&self) -> Result<Measured, Failure> {
        if let Some(history) = &self.0.history
            && let Err(error) = history.lock().flush()
        {
            self.0.failures.lock().history = Some(error);
        }
        let mut failures = self.0.failures.lock();
        if let Some(error) = failures.history.take() {
            return Err(Failure::new(ExitCode::Io, format!("cannot write the history: {error}")));
        }
        if let Some(refused) = failures.refused.take() {
            return Err(refused);
        }
        let recorder = self.0.recorder.lock().clone();
        Ok(Measured { recorder, first_failure: failures.first.take() })
    }
}

/// Opens the client's session, and checks that the cluster takes values of this size.
pub(super) async fn prepare(client: &Client, size: usize) -> Result<(), Failure> {
    if check_size(client, size).is_err() {
        // The limit may have been raised.
        client.catch_up().await;
        check_size(client, size)?;
    }
    // The first transaction opens the session, and fails here if the cluster cannot be reached.
    client.get(&[client.prefix(), b"bench"].concat()).await?;
    client.learn_prefix().await?;
    check_size(client, size)
}

fn check_size(client: &Client, size: usize) -> Result<(), Failure> {
    let most = client.limits().value_bytes_max;
    if size > most as usize {
        let message = format!("--size {size}: the cluster allows values of {most} bytes");
        return Err(Failure::invalid(message));
    }
    Ok(())
}

/// The failure of one transaction or call.
struct Failed {
    failure: Failure,
    /// Whether the following ones would fail alike, so that the load has to end.
    would_recur: bool,
}

impl From<ClientError> for Failed {
    fn from(error: ClientError) -> Self {
        let would_recur = matches!(
            error,
            ClientError::Refused(_)
                | ClientError::Rejected { .. }
                | ClientError::Invalid(_)
                | ClientError::Sealed(_)
                | ClientError::Withheld(_)
                | ClientError::WentBack(_)
                | ClientError::Stopped
                | ClientError::SessionClosed
        );
        Self { failure: error.into(), would_recur }
    }
}

impl From<ApplicationError> for Failed {
    fn from(error: ApplicationError) -> Self {
        if let ApplicationError::Client(error) = error {
            return error.into();
        }
        Self { would_recur: !error.is_busy(), failure: error.into() }
    }
}

/// The keys' values as one client last saw them.
type Seen = HashMap<String, String>;

impl LoadState {
    fn stopped(&self) -> bool {
        self.stop.load(Ordering::Relaxed)
    }

    fn identity(&self, client: u32) -> &Client {
        &self.identities[client as usize % self.identities.len()]
    }

    fn unsent(&self, start: Instant) {
        self.recorder.lock().unsent(start, Instant::now());
    }

    /// Runs one transaction, which was meant to start at `intended`.
    async fn one(&self, client: u32, seen: &mut Seen, intended: Instant) {
        let identity = self.identity(client);
        let outcome = if let Some(history) = &self.history {
            self.step(client, seen, history).await.map_err(Failed::from)
        } else if let Some(key) = self.workload.key_to_read() {
            identity.get(&key).await.map(drop).map_err(Failed::from)
        } else if let Some((application, json)) = self.workload.call() {
            identity.call_json(application, &json).await.map(drop).map_err(Failed::from)
        } else {
            identity.transact(&self.workload.puts()).await.map(drop).map_err(Failed::from)
        };
        let ended = if outcome.is_ok() { TxnOutcome::Committed } else { TxnOutcome::Failed };
        let operations = self.workload.operations();
        let now = Instant::now();
        self.recorder.lock().record(intended, now, operations, ended);
        self.progress.lock().record(now.saturating_duration_since(intended), operations, ended);
        if let Err(Failed { failure, would_recur }) = outcome {
            let mut failures = self.failures.lock();
            failures.first.get_or_insert_with(|| failure.message.clone());
            if would_recur {
                self.stop.store(true, Ordering::Relaxed);
                failures.refused.get_or_insert(failure);
            }
        }
    }

    /// Runs one operation of a history and records its outcome.
    async fn step(
        &self,
        client: u32,
        seen: &mut Seen,
        history: &Mutex<History>,
    ) -> Result<(), ClientError> {
        let mut entry = self.workload.step(client, self.keys, |key| seen.get(key).cloned());
        let clock = || history.lock().nanoseconds(Instant::now());
        let error = match entry.carry_out(self.identity(client), clock).await {
            Ok(known) => {
                match known {
                    Some(value) if seen.len() < SEEN_MAX => seen.insert(entry.key.clone(), value),
                    _ => seen.remove(&entry.key),
                };
                None
            }
            Err(error) => Some(error),
        };
        if let Err(error) = history.lock().write(&entry) {
            self.stop.store(true, Ordering::Relaxed);
            self.failures.lock().history = Some(error);
        }
        error.map_or(Ok(()), Err)
    }
}
