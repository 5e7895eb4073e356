//! The gateway's metrics, as `/metrics` shows them.

use conclave_http::{Capped, Connections};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::{Histogram, exponential_buckets};
use prometheus_client::registry::Registry;
use std::time::{Instant, SystemTime, UNIX_EPOCH};
use tonic::Code;

use crate::caller::CallerId;

/// The most open streams, and requests that wait for a lock.
const STREAMS_MAX: usize = 8192;

/// The most watches of all streams together.
const WATCHES_MAX: usize = 65_536;

/// The metrics of requests, and the counts of everything that clients hold open.
pub(crate) struct Metrics {
    registry: Registry,
    durations: Family<[(&'static str, &'static str); 1], Histogram>,
    failures: Family<[(&'static str, String); 2], Counter>,
    ready: Gauge,
    /// It has one series if the gateway has a certificate.
    expiry: Family<[(&'static str, &'static str); 1], Gauge>,
    pub connections: Connections<CallerId>,
    pub streams: Capped<CallerId>,
    pub watches: Capped<CallerId>,
    /// The gauges of those three.
    open: [Gauge; 3],
}

impl Metrics {
    pub(crate) fn new(connections_max: usize) -> Self {
        let mut registry = Registry::with_prefix("conclave_gateway");
        let histogram: fn() -> Histogram = || Histogram::new(exponential_buckets(0.0005, 2.0, 16));
        let (durations, failures) = (Family::new_with_constructor(histogram), Family::default());
        registry.register("request_seconds", "Time until a response began", durations.clone());
        registry.register("failures", "Requests that got an error", failures.clone());
        let ready = Gauge::default();
        registry.register("ready", "Whether /readyz returns 200", ready.clone());
        let (help, expiry) = ("When the certificate expires, in Unix time", Family::default());
        registry.register("certificate_expiry_seconds", help, expiry.clone());
        let open = [
            ("connections", "Open connections"),
            ("streams", "Open streams, and waiters for locks"),
            ("watches", "Open watches"),
        ];
        let open = open.map(|(name, help)| {
            let gauge = Gauge::default();
            registry.register(name, help, gauge.clone());
            gauge
        });
        let connections = Connections::new(connections_max);
        let [streams, watches] = [STREAMS_MAX, WATCHES_MAX].map(Capped::new);
        Self { registry, durations, failures, ready, expiry, connections, streams, watches, open }
    }

    /// Counts a request, and its failure if it has one.
    pub(crate) fn record(&self, method: &'static str, began: Instant, failure: Option<Code>) {
        self.durations.get_or_create(&[("method", method)]).observe(began.elapsed().as_secs_f64());
        if let Some(code) = failure {
            let labels = [("method", method.to_owned()), ("code", format!("{code:?}"))];
            self.failures.get_or_create(&labels).inc();
        }
    }

    /// All metrics, in the text format of OpenMetrics.
    pub(crate) fn text(&self, is_ready: bool, expires: Option<SystemTime>) -> String {
        if let Some(expires) = expires {
            let seconds = expires.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
            self.expiry.get_or_create(&[("certificate", "gateway")]).set(seconds.cast_signed());
        }
        self.ready.set(is_ready.into());
        let counts = [self.connections.count(), self.streams.count(), self.watches.count()];
        for (gauge, count) in self.open.iter().zip(counts) {
            gauge.set(count as i64);
        }
        let mut text = String::new();
        // Writing to a string does not fail.
        let _ = prometheus_client::encoding::text::encode(&mut text, &self.registry);
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn no_two_metrics_have_the_same_name() {
        let metrics = Metrics::new(1);
        // The text leaves out a family that has no series.
        metrics.record("Put", Instant::now(), Some(Code::Unavailable));
        let text = metrics.text(true, Some(UNIX_EPOCH));
        let mut names = BTreeSet::new();
        for name in text.lines().filter_map(|it| it.strip_prefix("# TYPE ")?.split(' ').next()) {
            assert!(names.insert(name), "{name} is declared twice");
        }
        assert!(names.contains("conclave_gateway_failures"), "{text}");
    }
}
