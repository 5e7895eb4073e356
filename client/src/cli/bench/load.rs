//! Runs loops against a cluster of Conclave.

use conclave_client_lib::internal::Signing;
use conclave_client_lib::{ApplicationError, Client, ClientError};
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use std::cell::{Cell, RefCell, RefMut};
use std::collections::HashMap;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use super::history::History;
use super::identities::spread;
use super::loops::{Loops, Start, repeat};
use super::recorder::{Recorder, Window};
use super::workload::{Call, Workload};
use crate::cli::common::run_blocking;
use crate::cli::output::Failure;

/// The most keys whose last value a client remembers.
const SEEN_MAX: usize = 4096;

/// The kind of requests that the loops send.
pub(super) enum Requests {
    /// The puts or reads of the [`Loops`].
    Store,
    /// Calls, with the number of the next one. It outlasts a load, so that a second one on the same cluster repeats no call.
    Calls(Call, Cell<u64>),
    /// The operations of a history. Its file is replaced only when the first load is ready.
    History { path: PathBuf, file: RefCell<Option<History>>, shared_keys: u32 },
}

/// A load with its measurements.
pub(super) struct Load<'a> {
    loops: &'a Loops,
    requests: &'a Requests,
    /// The loops take these in turn.
    identities: Vec<Client>,
    workload: Workload,
    pub(super) window: Window,
    pub(super) recorder: RefCell<Recorder>,
    pub(super) progress: RefCell<LoadProgress>,
}

/// The progress of a load. Unlike the `Recorder`, it counts a transaction when that ends, because the line for an interval is
/// printed at once and cannot wait for the transactions in flight.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
pub(super) struct LoadProgress {
    /// Operations committed since the load began, which includes the warm-up.
    pub(super) total: u64,
    /// Operations committed in this interval.
    pub(super) operations: u64,
    /// The longest wait of a transaction that ended in this interval, even by failing; `None` if none ended.
    pub(super) longest_wait: Option<Duration>,
}

impl LoadProgress {
    /// Records the end of a transaction, which has committed so many operations.
    fn record(&mut self, wait: Duration, operations: u64) {
        self.total += operations;
        self.operations += operations;
        self.longest_wait = self.longest_wait.max(Some(wait));
    }
}

/// The keys' values as one client last saw them.
type Seen = HashMap<String, String>;

/// The failure of one transaction or call.
struct Failed {
    failure: Failure,
    /// Whether the following ones would fail alike, so that the load has to end.
    would_recur: bool,
}

impl<'a> Load<'a> {
    /// Prepares a load for `client` of this home, or for the identities that it adds, and lets `measure` run it.
    pub(super) async fn with<T>(
        (client, home): (&Client, ClientHome),
        loops: &'a Loops,
        requests: &'a Requests,
        measure: impl AsyncFnOnce(&Self) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let consistency =
            loops.reads.map(|level| level.consistency(client.genesis())).transpose()?;
        // Its values are random, and no secrets.
        let client = &client.clone().with_public_prefix("");
        prepare(client, loops.size).await?;
        spread(client, home, loops.identities, async |identities| {
            if let Requests::History { path, file, .. } = requests
                && file.borrow().is_none()
            {
                let path = path.clone();
                let create = move || {
                    History::create(&path, Instant::now())
                        .map_err(|it| Failure::file("write", &path, &it))
                };
                file.replace(Some(run_blocking(create).await?));
            }
            let write = async |puts| client.transact(&puts).await.map(drop);
            let (workload, window) =
                (loops.workload(client.prefix(), write).await?, loops.window());
            let consistent = |it: Client| it.with_consistency(consistency.unwrap_or_default());
            let identities = identities.into_iter().map(consistent).collect();
            let (recorder, progress) = (Recorder::new(window).into(), RefCell::default());
            measure(&Self { loops, requests, identities, workload, window, recorder, progress })
                .await
        })
        .await
    }

    /// Runs the load. Returns what `read` finds after the warm-up and at the end, and the requests for each signature in between.
    pub(super) async fn run<T>(
        &self,
        read: impl AsyncFn() -> T,
    ) -> Result<([T; 2], Option<f64>), Failure> {
        let at_start = async {
            tokio::time::sleep_until(self.window.start.into()).await;
            Ok((self.signing(), read().await))
        };
        // The other loops finish their transactions after a fatal failure, since a history needs all of them.
        let fatal = &RefCell::new(None);
        let clients = (0..self.loops.clients).map(|client| {
            let mut seen = Seen::new();
            async move |Start { due, .. }| {
                if let Err(failure) = self.one(client, &mut seen, due).await {
                    fatal.borrow_mut().get_or_insert(failure);
                }
                Ok::<_, Failure>(())
            }
        });
        let all = async {
            repeat(clients, self.loops.rate, |due| {
                due < self.window.end && fatal.borrow().is_none()
            })
            .await?;
            if let Requests::History { file, .. } = self.requests {
                file.borrow_mut().iter_mut().try_for_each(History::flush).map_err(unwritten)?;
            }
            fatal.take().map_or(Ok(()), Err)
        };
        let ((before, first), ()) = tokio::try_join!(at_start, all)?;
        let after = self.signing();
        let (requests, signatures) =
            (after.requests - before.requests, after.signatures - before.signatures);
        Ok(([first, read().await], (signatures > 0).then(|| requests as f64 / signatures as f64)))
    }

    /// The requests and signatures of all identities so far.
    fn signing(&self) -> Signing {
        let each = || self.identities.iter().map(Client::signing);
        Signing {
            requests: each().map(|it| it.requests).sum(),
            signatures: each().map(|it| it.signatures).sum(),
        }
    }

    /// Runs and records one transaction. An error ends the load.
    async fn one(&self, client: u32, seen: &mut Seen, due: Instant) -> Result<(), Failure> {
        if self.window.is_over() {
            self.recorder.borrow_mut().unsent(due, Instant::now());
            return Ok(());
        }
        let outcome = self.send(client, seen).await;
        let (now, operations) = (Instant::now(), self.workload.operations());
        self.progress.borrow_mut().record(now - due, if outcome.is_ok() { operations } else { 0 });
        match outcome {
            Ok(()) => self.recorder.borrow_mut().record(due, now, operations),
            Err(Failed { failure, would_recur: true }) => return Err(failure),
            Err(Failed { failure, .. }) => self.recorder.borrow_mut().failed(due, &failure),
        }
        Ok(())
    }

    async fn send(&self, client: u32, seen: &mut Seen) -> Result<(), Failed> {
        let identity = &self.identities[client as usize % self.identities.len()];
        match (self.requests, self.workload.key_to_read()) {
            (Requests::Store, Some(key)) => drop(identity.get(&key).await?),
            (Requests::Store, None) => drop(identity.transact(&self.workload.puts()).await?),
            (Requests::Calls(call, next), _) => {
                let number = self.loops.keys.cycled(next.replace(next.get() + 1));
                let (caller, json) = call.numbered(identity, number);
                caller.call_json(&call.application, &json).await?;
            }
            (Requests::History { file, shared_keys, .. }, _) => {
                let history = || {
                    RefMut::map(file.borrow_mut(), |it| {
                        it.as_mut().expect("the load has created it")
                    })
                };
                let mut entry =
                    self.workload.step(client, *shared_keys, |key| seen.get(key).cloned());
                let known =
                    entry.carry_out(identity, || history().nanoseconds(Instant::now())).await;
                let written = history().write(&entry).map_err(unwritten);
                written.map_err(|failure| Failed { failure, would_recur: true })?;
                match known? {
                    Some(value) if seen.len() < SEEN_MAX => seen.insert(entry.key, value),
                    _ => seen.remove(&entry.key),
                };
            }
        }
        Ok(())
    }
}

/// Opens the client's session, and checks that the cluster takes values of this size.
async fn prepare(client: &Client, size: usize) -> Result<(), Failure> {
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

fn unwritten(error: std::io::Error) -> Failure {
    Failure::new(ExitCode::Io, format!("cannot write the history: {error}"))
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
