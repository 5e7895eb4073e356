//! The report of a measurement, with the conditions under which it was made.

use clap::ValueEnum as _;
use conclave_client_lib::Client;
use conclave_client_lib::text::thousands;
use conclave_config::ExitCode;
use conclave_protocol::quorum::{Faults, Quorums};
use serde_json::{Value, json};

use super::Bench;
use super::intervals::Interval;
use super::loops::Loops;
use super::profile::BUILD;
use super::recorder::{Recorder, Summary, rounded};
use super::usage::{Counters, UsageSample};
use super::workload::Keys;
use crate::cli::output::{Failure, Table, print, print_json, warn};

/// A finished measurement.
pub(super) struct BenchReport<'a> {
    bench: &'a Bench,
    recorder: Recorder,
    summary: Summary,
    protocol: String,
    sizes: Quorums,
    mean_bundle: Option<f64>,
    used: Option<Counters>,
    client_cpu_ns: Option<u64>,
    intervals: Vec<Interval>,
}

impl Bench {
    /// The consistency level of a load of reads.
    fn level(&self) -> Option<String> {
        Some(self.loops.reads?.to_possible_value()?.get_name().to_owned())
    }

    /// The load in words.
    pub(super) fn load(&self) -> String {
        let Loops { clients, size, puts, rate, receipts, .. } = self.loops;
        let load = match rate {
            None => format!("closed loop of {clients} clients"),
            Some(rate) => format!(
                "open loop of {rate} transactions/s, at most {clients} in flight, latency from the schedule"
            ),
        };
        let load = if receipts {
            format!("{load}, with receipts where the protocol has them")
        } else {
            load
        };
        match (self.level(), self.call.first(), &self.history) {
            (Some(level), ..) => format!("{load}; {level} reads of {size} bytes"),
            (_, Some(application), _) => format!("{load}; calls of the application {application}"),
            (.., Some(_)) => {
                format!("{load}; mixed operations on {} shared keys", self.shared_keys)
            }
            (None, None, None) => format!(
                "{load}; {puts} put{} of {size} bytes per transaction",
                if puts == 1 { "" } else { "s" }
            ),
        }
    }
}

impl<'a> BenchReport<'a> {
    pub(super) fn new(
        bench: &'a Bench,
        client: &Client,
        recorder: Recorder,
        ([before, after], mean_bundle): ([UsageSample; 2], Option<f64>),
        intervals: Vec<Interval>,
    ) -> Self {
        let own = after.client_cpu_ns.zip(before.client_cpu_ns);
        Self {
            bench,
            summary: recorder.summary(),
            recorder,
            protocol: client.genesis().protocol.clone(),
            sizes: client.epochs().members().sizes(),
            mean_bundle,
            used: before.used(&after),
            client_cpu_ns: own.and_then(|(after, before)| after.checked_sub(before)),
            intervals,
        }
    }

    fn per_operation(&self, sum: Option<u64>) -> Option<f64> {
        let operations = self.summary.operations;
        sum.filter(|_| operations > 0).map(|sum| sum as f64 / operations as f64)
    }

    /// The conditions that a reader must know to compare the figures with others.
    fn conditions(&self) -> Vec<String> {
        let Loops { identities, keys, reads, receipts, .. } = self.bench.loops;
        let sessions = if identities == 1 {
            "one session".to_owned()
        } else {
            format!("{identities} identities")
        };
        let durability = "durability: a reply means that a quorum has synced it to disk (fsync before each vote or acknowledgement)";
        let (protocol, replicas, f) = (&self.protocol, self.sizes.n(), self.sizes.f());
        let mut lines = vec![format!(
            "{protocol} on {replicas} replicas, f = {f}; {sessions}; {}",
            self.bench.load()
        )];
        if keys != Keys::default() {
            let order = keys.order.name();
            lines.push(match keys.overwrite {
                Some(keys) => {
                    format!("keys: the same {} again and again, in {order} order", thousands(keys))
                }
                None => format!("keys: a new one for each put, in {order} order"),
            });
        }
        lines.extend(reads.is_none().then(|| durability.to_owned()));
        lines.push(
            match Faults::tolerated_by(&self.protocol) {
                Faults::Byzantine => format!(
                    "authentication: ed25519 signature on every request or bundle of requests, mutual TLS 1.3, and {} matching{} replies for each \
                     result",
                    f + 1,
                    if receipts { ", signed" } else { "" }
                ),
                Faults::Crash => "authentication: mutual TLS 1.3; nothing is signed, and one replica's reply is trusted"
                    .to_owned(),
            },
        );
        let cores = std::thread::available_parallelism().map_or(0, usize::from);
        if let Ok(text) = std::fs::read_to_string("/proc/loadavg")
            && let Some(load) = text.split_whitespace().next()
        {
            lines.push(format!("machine of the client: {cores} cores, load average {load}"));
        }
        lines.push(format!("build of the client: {BUILD}"));
        lines
    }

    fn json(&self) -> Value {
        let (loops, used) = (&self.bench.loops, self.used);
        let mut all = json!({
            "protocol": self.protocol,
            "replicas": self.sizes.n(),
            "clients": loops.clients,
            "identities": loops.identities,
            "mean_bundle": self.mean_bundle.map(rounded),
            "size_bytes": loops.size,
            "ops_per_transaction": loops.puts,
            "keys_order": loops.keys.order.name(),
            "overwrite": loops.keys.overwrite,
            "rate": loops.rate,
            "reads": self.bench.level(),
            "application": self.bench.call.first(),
            "unsent": self.recorder.unsent,
            "cpu_us_per_op": self.per_operation(used.map(|used| used.cpu_us)).map(rounded),
            "fsyncs_per_op": self.per_operation(used.map(|used| used.fsyncs)).map(rounded),
            "bytes_per_op": self.per_operation(used.map(|used| used.bytes_sent)).map(rounded),
            "client_cpu_us_per_op":
                self.per_operation(self.client_cpu_ns).map(|ns| rounded(ns / 1000.0)),
            "intervals": self.intervals,
            "build": BUILD,
            "conditions": self.conditions(),
        });
        for (name, figure) in json!(self.summary).as_object().into_iter().flatten() {
            all[name] = figure.clone();
        }
        all
    }

    pub(super) fn print_json(&self) -> Result<(), Failure> {
        self.warn();
        print_json(&self.json())
    }

    /// Name and value of every figure, for people.
    fn figures(&self) -> Vec<(&'static str, String)> {
        let summary = &self.summary;
        let ms = |value: f64| format!("{value:.2} ms");
        let used = self.used;
        let or_dash = |value: Option<f64>, unit: &str| {
            value.map_or("- (a replica did not report it)".into(), |value| {
                format!("{value:.2} {unit}")
            })
        };
        let mut figures = vec![
            ("operations", thousands(summary.operations)),
            ("seconds", format!("{:.2}", summary.duration_s)),
            ("operations/s", format!("{:.0}", summary.ops_per_second)),
            ("p50", ms(summary.p50_ms)),
            ("p95", ms(summary.p95_ms)),
            ("p99", ms(summary.p99_ms)),
            ("max", ms(summary.max_ms)),
            ("errors", thousands(summary.errors)),
            (
                "replicas' CPU per operation",
                or_dash(self.per_operation(used.map(|u| u.cpu_us)), "µs"),
            ),
            (
                "replicas' fsyncs per operation",
                or_dash(self.per_operation(used.map(|u| u.fsyncs)), ""),
            ),
            (
                "replicas' bytes sent per operation",
                or_dash(self.per_operation(used.map(|u| u.bytes_sent)), ""),
            ),
        ];
        if let Some(ns) = self.per_operation(self.client_cpu_ns) {
            figures.push(("client's CPU per operation", format!("{:.2} µs", ns / 1000.0)));
        }
        if let Some(mean) = self.mean_bundle {
            figures.push(("mean bundle", format!("{mean:.1} requests per signature")));
        }
        if self.recorder.unsent > 0 {
            figures.push(("scheduled but never started", thousands(self.recorder.unsent)));
        }
        figures
    }

    pub(super) fn print_lines(&self) -> Result<(), Failure> {
        let mut text = String::new();
        for line in self.conditions() {
            text.push_str(&format!("{line}\n"));
        }
        text.push('\n');
        for (name, value) in self.figures() {
            text.push_str(&format!("{name:<36}{}\n", value.trim_end()));
        }
        self.warn();
        print(text.as_bytes())
    }

    pub(super) fn print_table(&self) -> Result<(), Failure> {
        let mut table = Table::new(&["figure", "value"]);
        for (name, value) in self.figures() {
            table.row([name.to_owned(), value.trim_end().to_owned()]);
        }
        self.warn();
        print(format!("{}\n\n", self.conditions().join("\n")).as_bytes())?;
        table.print()
    }

    fn warn(&self) {
        if let Some(failure) = &self.recorder.first_failure {
            let errors = self.summary.errors.max(1);
            warn(&format!("{errors} transactions failed, the first with: {failure}"));
        }
    }

    /// Fails if the figures do not describe the load.
    pub(super) fn ended(&self) -> Result<ExitCode, Failure> {
        self.recorder.verdict().map(|()| ExitCode::Ok)
    }
}
