//! The figures of each ten seconds of a measurement. They show a cluster that slows down as its ledger grows, which the
//! averages of a long run hide.

use conclave_client_lib::Client;
use conclave_client_lib::text::thousands;
use serde::Serialize;
use std::io::Write as _;
use std::time::{Duration, Instant};
use tokio::sync::oneshot;

use super::load::{Load, LoadProgress};
use super::recorder::rounded;
use super::usage::UsageSample;

/// The length of every interval but the last, which ends with the load.
const LENGTH: Duration = Duration::from_secs(10);

/// One interval, as `-w json` lists it. A figure is `None` if the replicas did not report what it needs.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub(super) struct Interval {
    /// From the end of the warm-up to the end of this interval.
    elapsed_s: f64,
    /// Since the load began, which includes the warm-up.
    total_operations: u64,
    operations: u64,
    ops_per_second: f64,
    /// The longest wait of a transaction that ended in this interval.
    max_ms: Option<f64>,
    /// By how much the view or term has grown since the load began.
    view_changes: Option<u64>,
    /// Of all replicas together.
    cpu_us_per_op: Option<f64>,
    /// Of the replica that has most at the end of this interval.
    max_rss_bytes: Option<u64>,
}

/// The state of a load and of the replicas at the boundary between two intervals.
struct Sample {
    elapsed: Duration,
    progress: LoadProgress,
    usage: UsageSample,
}

/// Watches a load from its start until `ended` resolves, and returns its intervals. If there are several, each is
/// printed to stderr when it ends; `unit` is the word for the load's operations there.
pub(super) async fn watch(
    client: &Client,
    load: &Load<'_>,
    unit: &str,
    mut ended: oneshot::Receiver<()>,
) -> Vec<Interval> {
    let window = load.window;
    let sample = async || Sample {
        elapsed: window.start.elapsed(),
        progress: load
            .progress
            .replace_with(|it| LoadProgress { total: it.total, ..LoadProgress::default() }),
        usage: UsageSample::read(client).await,
    };
    // Waits for that moment, and returns whether the load still runs then. Past the window it waits for the load's end.
    let mut runs_at = async |moment: Instant| {
        tokio::select! {
            _ = &mut ended => false,
            () = tokio::time::sleep_until(moment.into()), if moment < window.end => true,
        }
    };
    let mut intervals = Vec::new();
    let mut first_view = UsageSample::read(client).await.view;
    let mut boundary = window.start;
    let mut running = runs_at(boundary).await;
    let mut before = sample().await;
    while running {
        first_view = first_view.or(before.usage.view);
        boundary += LENGTH;
        running = runs_at(boundary).await;
        let after = sample().await;
        let interval = Interval::between(&before, &after, first_view);
        if running || !intervals.is_empty() {
            // The measurement continues even if stderr is closed.
            let _ = writeln!(std::io::stderr(), "{}", interval.line(unit));
        }
        intervals.push(interval);
        before = after;
    }
    intervals
}

impl Interval {
    fn between(before: &Sample, after: &Sample, first_view: Option<u64>) -> Self {
        let LoadProgress { total, operations, longest_wait } = after.progress;
        let seconds = after.elapsed.saturating_sub(before.elapsed).as_secs_f64();
        let used = before.usage.used(&after.usage).filter(|_| operations > 0);
        Self {
            elapsed_s: rounded(after.elapsed.as_secs_f64()),
            total_operations: total,
            operations,
            ops_per_second: if seconds > 0.0 { rounded(operations as f64 / seconds) } else { 0.0 },
            max_ms: longest_wait.map(|wait| rounded(wait.as_secs_f64() * 1000.0)),
            view_changes: after
                .usage
                .view
                .zip(first_view)
                .map(|(now, first)| now.saturating_sub(first)),
            cpu_us_per_op: used.map(|used| rounded(used.cpu_us as f64 / operations as f64)),
            max_rss_bytes: after.usage.rss_bytes_max,
        }
    }

    fn line(&self, unit: &str) -> String {
        let or_dash = |figure: Option<String>| figure.unwrap_or_else(|| "-".to_owned());
        format!(
            "{:>5.0} s {:>11} {unit}s {:>7} {unit}s/s  longest wait {:>5} ms  view changes {}  CPU {:>6} µs/{unit}  RSS {:>4} MiB",
            self.elapsed_s,
            thousands(self.total_operations),
            thousands(self.ops_per_second.round() as u64),
            or_dash(self.max_ms.map(|ms| format!("{ms:.0}"))),
            or_dash(self.view_changes.map(|changes| changes.to_string())),
            or_dash(self.cpu_us_per_op.map(|us| format!("{us:.1}"))),
            or_dash(self.max_rss_bytes.map(|bytes| (bytes >> 20).to_string())),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(before: &Sample, after: &Sample) -> String {
        let line = Interval::between(before, after, Some(3)).line("put");
        line.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    #[test]
    fn a_line_has_the_rate_of_its_own_interval_and_a_dash_for_what_is_unknown() {
        let idle = |elapsed| Sample {
            elapsed,
            progress: LoadProgress::default(),
            usage: UsageSample::default(),
        };
        let mut after = idle(LENGTH * 2);
        assert_eq!(
            words(&idle(LENGTH), &after),
            "20 s 0 puts 0 puts/s longest wait - ms view changes - CPU - µs/put RSS - MiB"
        );
        let longest_wait = Some(Duration::from_millis(440));
        after.progress = LoadProgress { total: 70_000, operations: 20_000, longest_wait };
        (after.usage.view, after.usage.rss_bytes_max) = (Some(5), Some(300 << 20));
        assert_eq!(
            words(&idle(LENGTH), &after),
            "20 s 70,000 puts 2,000 puts/s longest wait 440 ms view changes 2 CPU - µs/put RSS 300 MiB"
        );
    }
}
