//! Keeps the work on large bodies off the thread that serves connections.

use std::panic::resume_unwind;
use std::sync::LazyLock;
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinSet;

/// The work on so many bytes takes a few milliseconds at worst, and usually less than a change of threads.
const INLINE_BYTES_MAX: usize = 64 << 10;

/// They bound the memory of all parsers, which need many times the size of their input.
const THREADS: usize = 2;

/// Runs work whose cost grows with `bytes`, on another thread if those are many. Dropping the future cancels the work at its
/// next wait.
pub async fn offload<T: Send + 'static>(
    bytes: usize,
    work: impl Future<Output = T> + Send + 'static,
) -> T {
    static WORKERS: LazyLock<Option<Runtime>> = LazyLock::new(|| {
        let mut builder = Builder::new_multi_thread();
        builder.worker_threads(THREADS).thread_name("offload").enable_all().build().ok()
    });
    let workers = if bytes > INLINE_BYTES_MAX { WORKERS.as_ref() } else { None };
    let Some(workers) = workers else { return work.await };
    let mut task = JoinSet::new();
    task.spawn_on(work, workers.handle());
    let joined = task.join_next().await.expect("the set has one task");
    joined.unwrap_or_else(|error| resume_unwind(error.into_panic()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::thread::current;

    #[tokio::test]
    async fn only_large_work_leaves_this_thread() {
        for (bytes, stays) in [(INLINE_BYTES_MAX, true), (INLINE_BYTES_MAX + 1, false)] {
            assert_eq!(offload(bytes, async { current().id() }).await == current().id(), stays);
        }
    }
}
