//! The report of a measurement, with the conditions under which it was made.

use clap::ValueEnum as _;
use conclave_client_lib::Client;
use conclave_client_lib::text::thousands;
use conclave_config::ExitCode;
use conclave_protocol::quorum::Faults;
use serde_json::{Value, json};

use super::Bench;
use super::intervals::Interval;
use super::load::Measured;
use super::profile::BUILD;
use super::recorder::Recorder;
use super::usage::{Counters, UsageSample};
use super::workload::Keys;
use crate::cli::output::{Failure, Table, print, print_json, warn};

/// A finished measurement.
pub(super) struct BenchReport {
    recorder: Recorder,
    first_failure: Option<String>,
    protocol: String,
    replicas: usize,
    f: usize,
    clients: u32,
    identities: u32,
    mean_bundle: Option<f64>,
    size: usize,
    per_transaction: u32,
    keys: Keys,
    rate: Option<f64>,
    receipts: bool,
    /// The consistency level of a load of reads.
    reads: Option<String>,
    /// The application of a load of calls.
    application: Option<String>,
    used: Option<Counters>,
    client_cpu_ns: Option<u64>,
    intervals: Vec<Interval>,
}

impl BenchReport {
    pub(super) fn new(
        bench: &Bench,
        client: &Client,
        measured: Measured,
        before: &UsageSample,
        after: &UsageSample,
        intervals: Vec<Interval>,
    ) -> Self {
        let (genesis, sizes) = (client.genesis(), client.epochs().members().sizes());
        let own = after.client_cpu_ns.zip(before.client_cpu_ns);
        Self {
            recorder: measured.recorder,
            first_failure: measured.first_failure,
            protocol: genesis.protocol.clone(),
            replicas: sizes.n(),
            f: sizes.f(),
            clients: bench.clients,
            identities: bench.identities,
            mean_bundle: before.mean_bundle(after),
            size: bench.size,
            per_transaction: bench.ops_per_transaction,
            keys: bench.written,
            intervals,
            rate: bench.rate,
            receipts: bench.receipts,
            reads: bench
                .reads
                .as_ref()
                .and_then(|level| Some(level.to_possible_value()?.get_name().to_owned())),
            application: bench.call.first().cloned(),
            used: before.used(after),
            client_cpu_ns: own.and_then(|(after, before)| after.checked_sub(before)),
        }
    }

    fn per_operation(&self, sum: Option<u64>) -> Option<f64> {
        let operations = self.recorder.operations();
        sum.filter(|_| operations > 0).map(|sum| sum as f64 / operations as f64)
    }

    /// The conditions that a reader must know to compare the figures with others.
    fn conditions(&self) -> Vec<String> {
        let sessions = match self.identities {
            1 => "one session".to_owned(),
            many => format!("{many} identities"),
        };
        let load = match self.rate {
            None => format!("closed loop of {} clients, {sessions}", self.clients),
            Some(rate) => format!(
                "open loop of {rate} transactions/s, at most {} in flight, {sessions}, latency from the schedule",
                self.clients
            ),
        };
        let operations = match (&self.reads, &self.application) {
            (Some(level), _) => format!("{level} reads of {} bytes", self.size),
            (None, Some(application)) => format!("calls of the application {application}"),
            (None, None) => {
                format!("{} puts of {} bytes per transaction", self.per_transaction, self.size)
            }
        };
        let durability = "durability: a reply means that a quorum has synced it to disk (fsync before each vote or acknowledgement)";
        let mut lines = vec![format!(
            "{} on {} replicas, f = {}; {load}; {operations}",
            self.protocol, self.replicas, self.f
        )];
        if self.keys != Keys::default() {
            let order = self.keys.order.name();
            lines.push(match self.keys.overwrite {
                Some(keys) => {
                    format!("keys: the same {} again and again, in {order} order", thousands(keys))
                }
                None => format!("keys: a new one for each put, in {order} order"),
            });
        }
        lines.extend(self.reads.is_none().then(|| durability.to_owned()));
        lines.push(
            match Faults::tolerated_by(&self.protocol) {
                Faults::Byzantine => format!(
                    "authentication: ed25519 signature on every request or bundle of requests, mutual TLS 1.3, and {} matching{} replies for each \
                     result",
                    self.f + 1,
                    if self.receipts { ", signed" } else { "" }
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
        let recorder = &self.recorder;
        let latencies = recorder.latencies();
        let rounded = |value: f64| (value * 1000.0).round() / 1000.0;
        let used = self.used;
        json!({
            "protocol": self.protocol,
            "replicas": self.replicas,
            "clients": self.clients,
            "identities": self.identities,
            "mean_bundle": self.mean_bundle.map(rounded),
            "size_bytes": self.size,
            "ops_per_transaction": self.per_transaction,
            "keys_order": self.keys.order.name(),
            "overwrite": self.keys.overwrite,
            "rate": self.rate,
            "reads": self.reads,
            "application": self.application,
            "duration_s": rounded(recorder.elapsed().as_secs_f64()),
            "operations": recorder.operations(),
            "ops_per_second": rounded(recorder.operations_per_second()),
            "p50_ms": latencies.percentile_ms(50.0),
            "p95_ms": latencies.percentile_ms(95.0),
            "p99_ms": latencies.percentile_ms(99.0),
            "p999_ms": latencies.percentile_ms(99.9),
            "max_ms": latencies.max_ms(),
            "errors": recorder.errors(),
            "unsent": recorder.unsent_count(),
            "cpu_us_per_op": self.per_operation(used.map(|used| used.cpu_us)).map(rounded),
            "fsyncs_per_op": self.per_operation(used.map(|used| used.fsyncs)).map(rounded),
            "bytes_per_op": self.per_operation(used.map(|used| used.bytes_sent)).map(rounded),
            "client_cpu_us_per_op":
                self.per_operation(self.client_cpu_ns).map(|ns| rounded(ns / 1000.0)),
            "intervals": self.intervals,
            "build": BUILD,
            "conditions": self.conditions(),
        })
    }

    pub(super) fn print_json(&self) -> Result<(), Failure> {
        self.warn();
        print_json(&self.json())
    }

    /// Name and value of every figure, for people.
    fn figures(&self) -> Vec<(&'static str, String)> {
        let recorder = &self.recorder;
        let latencies = recorder.latencies();
        let ms = |value: f64| format!("{value:.2} ms");
        let used = self.used;
        let or_dash = |value: Option<f64>, unit: &str| {
            value.map_or("- (a replica did not report it)".into(), |value| {
                format!("{value:.2} {unit}")
            })
        };
        let mut figures = vec![
            ("operations", thousands(recorder.operations())),
            ("seconds", format!("{:.2}", recorder.elapsed().as_secs_f64())),
            ("operations/s", format!("{:.0}", recorder.operations_per_second())),
            ("p50", ms(latencies.percentile_ms(50.0))),
            ("p95", ms(latencies.percentile_ms(95.0))),
            ("p99", ms(latencies.percentile_ms(99.0))),
            ("max", ms(latencies.max_ms())),
            ("errors", thousands(recorder.errors())),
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
        if recorder.unsent_count() > 0 {
            figures.push(("scheduled but never started", thousands(recorder.unsent_count())));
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
        if let Some(failure) = &self.first_failure {
            let errors = self.recorder.errors().max(1);
            warn(&format!("{errors} transactions failed, the first with: {failure}"));
        }
    }

    /// Fails if the figures do not describe the load.
    pub(super) fn ended(&self) -> Result<ExitCode, Failure> {
        self.recorder.verdict(self.first_failure.as_deref()).map(|()| ExitCode::Ok)
    }
}
