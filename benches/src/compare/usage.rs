//! The resources of single nodes, from `/proc`. Here all nodes share one machine, while in use the busiest one, or its
//! busiest thread, limits a cluster.

use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::time::{Duration, Instant};

/// The time between two readings.
const INTERVAL: Duration = Duration::from_millis(250);

/// The resources for one operation.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub(super) struct UsagePerOperation {
    /// CPU time of the busiest node.
    pub(super) node_us: f64,
    /// CPU time of the busiest thread of any node.
    pub(super) thread_us: f64,
    /// The mean of the bytes that each node writes to its disk.
    pub(super) written_bytes: f64,
}

/// The counters of all nodes during a load.
pub(super) struct Readings(Vec<(Instant, Vec<Node>)>);

#[derive(Default)]
struct Node {
    /// Includes the threads that have ended.
    cpu_ns: u64,
    threads_ns: BTreeMap<OsString, u64>,
    written_bytes: u64,
}

impl Readings {
    /// Reads the counters of these processes until the load ends.
    pub(super) async fn during<T>(processes: &[u32], load: impl Future<Output = T>) -> (T, Self) {
        let (mut load, mut readings) = (std::pin::pin!(load), Vec::new());
        let mut read = || {
            let nodes: Option<_> = processes.iter().copied().map(Node::read).collect();
            readings.extend(nodes.map(|nodes| (Instant::now(), nodes)));
        };
        loop {
            read();
            if let Ok(ended) = tokio::time::timeout(INTERVAL, &mut load).await {
                read();
                return (ended, Self(readings));
            }
        }
    }

    /// The usage in the busiest span of this length, which leaves out the load's preparation and its end.
    pub(super) fn usage(&self, span: Duration, ops_per_second: f64) -> Option<UsagePerOperation> {
        let spans = self.0.iter().filter_map(|(start, before)| {
            let (end, after) = self.0.iter().find(|(end, _)| *end >= *start + span)?;
            let operations = (*end - *start).as_secs_f64() * ops_per_second;
            let nodes: Vec<_> =
                after.iter().zip(before).map(|(now, then)| now.since(then)).collect();
            let threads = nodes.iter().flat_map(|node| node.threads_ns.values().copied());
            let written: u64 = nodes.iter().map(|node| node.written_bytes).sum();
            Some(UsagePerOperation {
                node_us: nodes.iter().map(|node| node.cpu_ns).max()? as f64 / 1e3 / operations,
                thread_us: threads.max()? as f64 / 1e3 / operations,
                written_bytes: written as f64 / nodes.len() as f64 / operations,
            })
        });
        spans.max_by(|a, b| a.node_us.total_cmp(&b.node_us))
    }
}

/// The most resident memory that one of these processes has had. Bytes.
pub(super) fn peak_memory(processes: &[u32]) -> Option<u64> {
    let peak = |process: &u32| {
        let status = fs::read_to_string(format!("/proc/{process}/status")).ok()?;
        let kib = status.lines().find_map(|line| line.strip_prefix("VmHWM:"))?;
        Some(kib.trim_end_matches("kB").trim().parse::<u64>().ok()? << 10)
    };
    processes.iter().filter_map(peak).max()
}

impl Node {
    fn read(process: u32) -> Option<Self> {
        let threads = fs::read_dir(format!("/proc/{process}/task")).ok()?.flatten();
        let threads_ns = threads.filter_map(|thread| {
            let times = fs::read_to_string(thread.path().join("schedstat")).ok()?;
            Some((thread.file_name(), times.split(' ').next()?.parse().ok()?))
        });
        let io = fs::read_to_string(format!("/proc/{process}/io")).ok()?;
        let written = io.lines().find_map(|line| line.strip_prefix("write_bytes: "))?;
        let status = fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        // The fields `utime` and `stime`, in hundredths of a second.
        let times = status.rsplit_once(") ")?.1.split(' ').skip(11).take(2);
        let cpu_ns = times.map(|it| it.parse::<u64>().ok()).sum::<Option<u64>>()? * 10_000_000;
        Some(Self {
            cpu_ns,
            threads_ns: threads_ns.collect(),
            written_bytes: written.parse().ok()?,
        })
    }

    fn since(&self, before: &Self) -> Self {
        let threads_ns = self.threads_ns.iter().map(|(id, ns)| {
            (id.clone(), ns.saturating_sub(before.threads_ns.get(id).copied().unwrap_or(0)))
        });
        let written_bytes = self.written_bytes.saturating_sub(before.written_bytes);
        Self {
            cpu_ns: self.cpu_ns.saturating_sub(before.cpu_ns),
            threads_ns: threads_ns.collect(),
            written_bytes,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_busiest_span_gives_the_busiest_node_and_thread() {
        let node = |ms: [u64; 2], written_bytes| Node {
            cpu_ns: (ms[0] + ms[1]) * 1_000_000,
            threads_ns: [("1".into(), ms[0] * 1_000_000), ("2".into(), ms[1] * 1_000_000)].into(),
            written_bytes,
        };
        let (start, second) = (Instant::now(), Duration::from_secs(1));
        let readings = Readings(vec![
            (start, vec![Node::default(), Node::default()]),
            (start + second, vec![node([10, 0], 0), node([0, 0], 1000)]),
            (start + 2 * second, vec![node([310, 300], 2000), node([0, 400], 5000)]),
        ]);
        let usage = UsagePerOperation { node_us: 600.0, thread_us: 400.0, written_bytes: 3.0 };
        assert_eq!(readings.usage(second, 1000.0), Some(usage));
        assert_eq!(readings.usage(3 * second, 1000.0), None);
    }
}
