//! A load that notes when each write was answered, so that a pause can be read off afterwards.

use conclave_client_lib::{Client, ClientError};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use tokio::task::JoinSet;

/// The number of concurrent writers.
const WRITERS: u32 = 32;

/// The most answers whose times are noted; a load lasts only seconds.
const NOTES_MAX: usize = 2_000_000;

/// A running load.
pub struct Writers {
    tasks: JoinSet<Result<(), ClientError>>,
    notes: Arc<WriterState>,
}

#[derive(Default)]
struct WriterState {
    stop: AtomicBool,
    /// When each write was answered, and how long it took.
    answered: Mutex<Vec<(Instant, Duration)>>,
}

/// The result of a load.
pub struct AnsweredWrites {
    /// The times of the answers, in order.
    times: Vec<Instant>,
    /// The median time that a write took.
    pub latency: Duration,
    /// The errors of the writers that failed.
    pub failed: Vec<String>,
    /// When the writers were stopped.
    pub(super) ended: Instant,
}

impl Writers {
    /// Starts writing keys under `prefix`, each once.
    pub fn start(client: &Client, prefix: &str) -> Self {
        let notes = Arc::new(WriterState::default());
        let mut tasks = JoinSet::new();
        for writer in 0..WRITERS {
            let (client, notes) = (client.clone(), Arc::clone(&notes));
            let prefix = format!("{prefix}{writer:02}/");
            tasks.spawn(async move {
                for number in 0u64.. {
                    if notes.stop.load(Ordering::Relaxed) {
                        break;
                    }
                    let key = format!("{prefix}{number:08}");
                    let began = Instant::now();
                    client.put(key.as_bytes(), b"written while replicas fail").await?;
                    let mut answered = notes.answered.lock();
                    if answered.len() < NOTES_MAX {
                        answered.push((Instant::now(), began.elapsed()));
                    }
                }
                Ok(())
            });
        }
        Self { tasks, notes }
    }

    /// Writes answered so far.
    pub fn count(&self) -> usize {
        self.notes.answered.lock().len()
    }

    /// Stops the load, once every writer has finished its current write.
    pub async fn finish(mut self) -> AnsweredWrites {
        self.notes.stop.store(true, Ordering::Relaxed);
        let mut failed = Vec::new();
        while let Some(ended) = self.tasks.join_next().await {
            match ended {
                Ok(Ok(())) => {}
                Ok(Err(error)) => failed.push(error.to_string()),
                Err(error) => failed.push(error.to_string()),
            }
        }
        let (mut times, mut took): (Vec<_>, Vec<_>) =
            std::mem::take(&mut *self.notes.answered.lock()).into_iter().unzip();
        took.sort_unstable();
        let latency = took.get(took.len() / 2).copied().unwrap_or_default();
        times.sort_unstable();
        AnsweredWrites { times, latency, failed, ended: Instant::now() }
    }
}

impl AnsweredWrites {
    /// The number of answered writes.
    pub fn count(&self) -> usize {
        self.times.len()
    }

    /// The longest time without an answer that ended after `since`. If writes failed, the time from the last answer to the
    /// end counts as well.
    pub fn pause_after(&self, since: Instant) -> Duration {
        let mut times = self.times.clone();
        times.extend((!self.failed.is_empty()).then_some(self.ended));
        let gaps = times.windows(2).filter(|pair| pair[1] >= since);
        gaps.map(|pair| pair[1] - pair[0]).max().unwrap_or_default()
    }

    /// The number of writes that were answered in each of `count` intervals, the first of which begins at `start`.
    pub(in crate::cli) fn in_intervals(
        &self,
        start: Instant,
        interval: Duration,
        count: usize,
    ) -> Vec<usize> {
        let mut writes = vec![0; count];
        for time in &self.times {
            let since = time.checked_duration_since(start);
            let index = since.map(|since| (since.as_nanos() / interval.as_nanos()) as usize);
            if let Some(slot) = index.and_then(|index| writes.get_mut(index)) {
                *slot += 1;
            }
        }
        writes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_is_the_longest_gap_that_ends_after_the_fault() {
        let start = Instant::now();
        let at = |ms: u64| start + Duration::from_millis(ms);
        let times = vec![at(0), at(900), at(1000), at(1010), at(1410), at(1420)];
        let mut answered =
            AnsweredWrites { times, latency: Duration::ZERO, failed: Vec::new(), ended: at(9420) };
        assert_eq!(answered.pause_after(at(1005)), Duration::from_millis(400));
        assert_eq!(answered.pause_after(at(0)), Duration::from_millis(900));
        assert_eq!(answered.pause_after(at(2000)), Duration::ZERO);
        let interval = Duration::from_millis(100);
        assert_eq!(answered.in_intervals(at(950), interval, 6), [2, 0, 0, 0, 2, 0]);
        answered.failed.push("no reply in time".to_owned());
        assert_eq!(
            answered.pause_after(at(1005)),
            Duration::from_secs(8),
            "the cluster never recovered"
        );
    }
}
