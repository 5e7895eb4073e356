//! The resources that the replicas of a cluster have used, from their `/metrics`.

use futures_util::future::try_join_all;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::super::usage::own_cpu_ns;

/// The longest wait for a replica's metrics. Even under load it answers within the time of a batch.
const PATIENCE: Duration = Duration::from_secs(5);

/// The most bytes read of a replica's answer; all metrics together are far shorter.
const ANSWER_BYTES_MAX: u64 = 1 << 20;

/// The label for CPU time that the replicas attribute to no purpose: mostly QUIC, TLS and the system's UDP.
const REST: &str = "transport and the rest";

/// The start of the lines that give the CPU time for each purpose.
const PURPOSE: &str = "conclave_cpu_seconds_total{purpose=\"";

/// The resources used per operation, by all replicas together unless a name says otherwise.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct PerOperation {
    /// Microseconds of the replicas' CPU.
    pub cpu_us: f64,
    pub(in crate::cli::bench) client_cpu_us: Option<f64>,
    pub(in crate::cli::bench) messages: f64,
    pub(in crate::cli::bench) bytes: f64,
    pub(in crate::cli::bench) fsyncs: f64,
    /// Includes those of the client.
    pub(in crate::cli::bench) signatures_made: f64,
    /// Includes those of the client.
    pub(in crate::cli::bench) signatures_checked: f64,
    /// Microseconds of the replicas' CPU by purpose; they sum up to `cpu_us`.
    pub(in crate::cli::bench) cpu_us_by_purpose: BTreeMap<String, f64>,
}

/// Sums over all replicas, by the metric's name with its labels, and the counts of this process, which is their client.
#[derive(Clone, Debug, Default)]
pub(in crate::cli::bench) struct Counters {
    replicas: BTreeMap<String, f64>,
    own: Own,
}

#[derive(Clone, Copy, Debug, Default)]
struct Own {
    cpu_ns: Option<u64>,
    signatures_made: u64,
    signatures_checked: u64,
}

impl Counters {
    /// Reads the metrics of every replica. It is an error if one does not answer, because the sums would be too small.
    pub(in crate::cli::bench) async fn read(replicas: &[SocketAddr]) -> io::Result<Self> {
        let own = Own {
            cpu_ns: own_cpu_ns(),
            signatures_made: conclave_crypto::signature::made(),
            signatures_checked: conclave_crypto::signature::checked(),
        };
        let mut sums = BTreeMap::new();
        for text in try_join_all(replicas.iter().copied().map(metrics)).await? {
            for (name, value) in values(&text) {
                *sums.entry(name.to_owned()).or_default() += value;
            }
        }
        Ok(Self { replicas: sums, own })
    }

    /// The proposals and votes that were sent for each block between `self` and `after`; `None` if there was no block.
    pub(in crate::cli::bench) fn messages_per_block(&self, after: &Self) -> Option<f64> {
        let sent = |step| {
            self.grown(after, &format!("conclave_step_messages_sent_total{{step=\"{step}\"}}"))
        };
        let messages: f64 = ["proposed", "prepared", "committed"].map(sent).iter().sum();
        let blocks = self.grown(after, "conclave_blocks_proposed_total");
        (blocks > 0.0).then(|| messages / blocks)
    }

    fn grown(&self, after: &Self, name: &str) -> f64 {
        let value = |counters: &Self| counters.replicas.get(name).copied().unwrap_or(0.0);
        (value(after) - value(self)).max(0.0)
    }

    /// The resources used per operation between `self` and `after`; `None` if there were no operations.
    pub(in crate::cli::bench) fn per_operation(
        &self,
        after: &Self,
        operations: u64,
    ) -> Option<PerOperation> {
        if operations == 0 {
            return None;
        }
        let per = |sum: f64| sum / operations as f64;
        let grown = |name: &str| self.grown(after, name);
        let own =
            |count: fn(&Own) -> u64| count(&after.own).saturating_sub(count(&self.own)) as f64;
        let cpu_us = per(grown("process_cpu_seconds_total") * 1e6);
        let purposes = after.replicas.keys().filter_map(|name| {
            let purpose = name.strip_prefix(PURPOSE)?.strip_suffix("\"}")?;
            Some((purpose.to_owned(), per(grown(name) * 1e6)))
        });
        let mut cpu_us_by_purpose: BTreeMap<String, f64> = purposes.collect();
        if !cpu_us_by_purpose.is_empty() {
            let known: f64 = cpu_us_by_purpose.values().sum();
            cpu_us_by_purpose.insert(REST.to_owned(), (cpu_us - known).max(0.0));
        }
        let client_cpu_ns = after.own.cpu_ns.zip(self.own.cpu_ns);
        Some(PerOperation {
            cpu_us,
            client_cpu_us: client_cpu_ns
                .map(|(after, before)| per(after.saturating_sub(before) as f64 / 1e3)),
            messages: per(grown("conclave_frames_sent_total")),
            bytes: per(grown("conclave_bytes_sent_total")),
            fsyncs: per(grown("conclave_journal_fsyncs_total")),
            signatures_made: per(
                grown("conclave_signatures_made_total") + own(|own| own.signatures_made)
            ),
            signatures_checked: per(
                grown("conclave_signatures_checked_total") + own(|own| own.signatures_checked)
            ),
            cpu_us_by_purpose,
        })
    }
}

/// Fetches the body of a replica's `/metrics`.
async fn metrics(replica: SocketAddr) -> io::Result<String> {
    let answer = async {
        let mut stream = TcpStream::connect(replica).await?;
        let request =
            format!("GET /metrics HTTP/1.1\r\nHost: {replica}\r\nConnection: close\r\n\r\n");
        stream.write_all(request.as_bytes()).await?;
        let mut answer = String::new();
        stream.take(ANSWER_BYTES_MAX).read_to_string(&mut answer).await?;
        Ok::<_, io::Error>(answer)
    };
    let answer = tokio::time::timeout(PATIENCE, answer).await??;
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) if head.starts_with("HTTP/1.1 200 ") => Ok(body.to_owned()),
        _ => Err(io::Error::other(format!("{replica} did not report its metrics"))),
    }
}

/// Parses Prometheus' text format into pairs of a name with its labels and a value.
fn values(text: &str) -> impl Iterator<Item = (&str, f64)> {
    text.lines().filter(|line| !line.starts_with('#')).filter_map(|line| {
        let (name, value) = line.rsplit_once(' ')?;
        Some((name, value.parse().ok()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(text: &str, own: Own) -> Counters {
        let replicas = values(text).map(|(name, value)| (name.to_owned(), value)).collect();
        Counters { replicas, own }
    }

    #[test]
    fn only_proposals_and_votes_count_as_the_messages_of_a_block() {
        let before = counters("conclave_blocks_proposed_total 5\n", Own::default());
        let after = counters(
            "conclave_blocks_proposed_total 7\n\
             conclave_step_messages_sent_total{step=\"proposed\"} 6\n\
             conclave_step_messages_sent_total{step=\"prepared\"} 18\n\
             conclave_step_messages_sent_total{step=\"committed\"} 24\n\
             conclave_step_messages_sent_total{step=\"other\"} 100\n",
            Own::default(),
        );
        assert_eq!(before.messages_per_block(&after), Some(24.0));
        assert_eq!(after.messages_per_block(&after), None);
    }

    #[test]
    fn the_cost_of_an_operation_is_the_growth_of_the_counters_per_operation() {
        let before = counters(
            "# TYPE process_cpu_seconds counter\n\
             process_cpu_seconds_total 1.0\n\
             conclave_frames_sent_total 100\n\
             conclave_cpu_seconds_total{purpose=\"signing\"} 0.25\n",
            Own { cpu_ns: Some(1_000_000), signatures_made: 5, signatures_checked: 0 },
        );
        let after = counters(
            "process_cpu_seconds_total 3.0\n\
             conclave_frames_sent_total 1300\n\
             conclave_signatures_made_total 300\n\
             conclave_cpu_seconds_total{purpose=\"signing\"} 0.75\n\
             # EOF\n",
            Own { cpu_ns: Some(3_000_000), signatures_made: 105, signatures_checked: 0 },
        );
        let used = before.per_operation(&after, 100).unwrap();
        assert_eq!((used.cpu_us, used.client_cpu_us), (20_000.0, Some(20.0)));
        assert_eq!((used.messages, used.signatures_made, used.fsyncs), (12.0, 4.0, 0.0));
        let purposes = [("signing".to_owned(), 5_000.0), (REST.to_owned(), 15_000.0)];
        assert_eq!(used.cpu_us_by_purpose, BTreeMap::from(purposes));
        assert_eq!(before.per_operation(&after, 0), None);
    }
}
