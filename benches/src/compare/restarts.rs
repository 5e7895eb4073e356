//! A rolling restart under steady puts: each node in turn is stopped in order, stays away for a while, and is started again.

use conclave_client::cli::for_demo::{Recorder, Start, Window, repeat};
use conclave_client::cli::output::Failure;
use conclave_config::ExitCode;
use conclave_protocol::message::REQUEST_WINDOW;
use std::cell::{Cell, RefCell};
use std::net::SocketAddr;
use std::time::{Duration, Instant};
use tokio::time::{sleep, timeout};

use super::POLL_INTERVAL;
use super::figures::Sample;
use super::grpc::Error;

/// The puts a second.
pub(super) const RATE: u32 = 50;

/// How long each node stays away, and how long all nodes run before the next one stops.
pub(super) const PAUSE: Duration = Duration::from_secs(2);

/// After this time a client of etcd or CometBFT tries the next node.
const ATTEMPT_TIME: Duration = Duration::from_secs(1);

/// It gives up after so many attempts.
const ATTEMPTS_MAX: usize = 100;

/// A cluster whose nodes can be restarted one by one.
pub(super) trait Nodes {
    /// Stops a node in order, and waits until it has ended.
    async fn stop(&mut self, node: usize) -> Result<(), Failure>;

    /// Starts it again, and waits until it serves.
    async fn start(&mut self, node: usize) -> Result<(), Failure>;
}

/// Sends puts to the nodes that serve, as a load balancer would that the operator tells of each restart.
#[derive(Default)]
pub(super) struct Balancer {
    away: Cell<Option<usize>>,
    attempts: Cell<usize>,
}

impl Balancer {
    /// Tries the nodes in turn until a put succeeds. Each attempt gets a number of its own.
    pub(super) async fn put(
        &self,
        nodes: &[SocketAddr],
        put: impl AsyncFn(SocketAddr, usize) -> Result<(), Error>,
    ) -> Result<(), Error> {
        for _ in 0..ATTEMPTS_MAX {
            let number = self.attempts.replace(self.attempts.get() + 1);
            let node = number % nodes.len();
            if self.away.get() == Some(node) {
                continue;
            }
            match timeout(ATTEMPT_TIME, put(nodes[node], number)).await {
                Ok(Ok(())) => return Ok(()),
                Ok(Err(_)) => sleep(POLL_INTERVAL).await,
                Err(_) => {}
            }
        }
        Err("no node takes a put".into())
    }

    /// Restarts each of so many nodes once, and makes puts meanwhile. A put that fails ends the run.
    pub(super) async fn restart_all(
        &self,
        nodes: &mut impl Nodes,
        count: usize,
        put: impl AsyncFn() -> Result<(), Error>,
    ) -> Result<Sample, Failure> {
        let failed = |why| Failure::new(ExitCode::Error, format!("a put failed: {why}"));
        put().await.map_err(failed)?;
        let (start, is_running, times) =
            (Instant::now(), Cell::new(true), RefCell::new(Vec::new()));
        let restarts = async {
            for node in 0..count {
                sleep(PAUSE).await;
                self.away.set(Some(node));
                nodes.stop(node).await?;
                sleep(PAUSE).await;
                nodes.start(node).await?;
                self.away.set(None);
            }
            sleep(PAUSE).await;
            is_running.set(false);
            Ok(())
        };
        let timed = async |Start { due, .. }| {
            put().await.map(|()| times.borrow_mut().push((due, Instant::now()))).map_err(failed)
        };
        let puts =
            repeat(vec![timed; REQUEST_WINDOW as usize], Some(RATE.into()), |_| is_running.get());
        tokio::try_join!(restarts, puts)?;
        let mut recorder = Recorder::new(Window::new(start, Duration::ZERO, start.elapsed()));
        times.take().into_iter().for_each(|(due, ended)| recorder.record(due, ended, 1));
        Sample::of(&recorder)
    }
}
