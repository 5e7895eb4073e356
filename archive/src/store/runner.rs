//! Waits for the store on the caller's thread.

use crate::error::{ArchiveError, Cause};
use parking_lot::{Condvar, Mutex};
use std::sync::Arc;
use std::time::Duration;
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Notify;

/// The longest that one call may take. A segment gets through in it at 0.25 Mbit/s, and a part of a snapshot at 1 Mbit/s.
const CALL_MAX: Duration = Duration::from_secs(600);

/// The time that a call still gets when the process stops, if it only cleans up.
const CLEAN_UP_MAX: Duration = Duration::from_secs(1);

/// A request to stop waiting. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct StopSignal(Arc<Signal>);

#[derive(Debug, Default)]
struct Signal {
    is_set: Mutex<bool>,
    sleepers: Condvar,
    callers: Notify,
}

impl StopSignal {
    /// Ends every present and later wait.
    pub fn set(&self) {
        *self.0.is_set.lock() = true;
        self.0.sleepers.notify_all();
        self.0.callers.notify_waiters();
    }

    /// Sleeps, and returns whether the work goes on.
    pub(crate) fn sleep(&self, time: Duration) -> bool {
        let mut is_set = self.0.is_set.lock();
        self.0.sleepers.wait_while_for(&mut is_set, |it| !*it, time);
        !*is_set
    }

    async fn wait(&self) {
        let notified = self.0.callers.notified();
        if !*self.0.is_set.lock() {
            notified.await;
        }
    }
}

pub(super) struct Runner {
    /// `None` only while it is dropped.
    runtime: Option<Runtime>,
    stop: StopSignal,
}

impl Runner {
    pub(super) fn new(stop: StopSignal) -> Result<Self, ArchiveError> {
        let runtime = Builder::new_current_thread().enable_all().thread_name("archive-io").build();
        let runtime = runtime.map_err(|error| {
            Cause::Unreachable.because(format!("cannot reach the store: {error}"))
        })?;
        Ok(Self { runtime: Some(runtime), stop })
    }

    pub(super) fn wait<T>(
        &self,
        action: &str,
        call: impl Future<Output = T>,
    ) -> Result<T, ArchiveError> {
        self.runtime().block_on(async {
            tokio::select! {
                biased;
                () = self.stop.wait() => Err(Cause::Stopped.because("the process is stopping")),
                done = tokio::time::timeout(CALL_MAX, call) => done.map_err(|_| {
                    Cause::Unreachable.because(format!("cannot {action}: the store takes more than {} s; check the store and the link to it", CALL_MAX.as_secs()))
                }),
            }
        })
    }

    /// Runs a call of the file system on another thread, since a network mount can hang for ever.
    pub(super) fn blocking<T: Send + 'static>(
        &self,
        action: &str,
        call: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, ArchiveError> {
        let done = self.wait(action, async { tokio::task::spawn_blocking(call).await })?;
        done.map_err(|error| Cause::Unreachable.because(format!("cannot {action}: {error}")))
    }

    /// As [`StopSignal::sleep`].
    pub(super) fn pause(&self, time: Duration) -> bool {
        self.stop.sleep(time)
    }

    pub(super) fn clean_up(&self, call: impl Future) {
        let _ = self.runtime().block_on(async { tokio::time::timeout(CLEAN_UP_MAX, call).await });
    }

    fn runtime(&self) -> &Runtime {
        self.runtime.as_ref().expect("only dropping takes it")
    }
}

impl Drop for Runner {
    /// Does not wait for a call that hangs.
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            runtime.shutdown_background();
        }
    }
}
