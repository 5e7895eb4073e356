//! Two text formats for metrics.
//!
//! Prometheus asks for OpenMetrics, which names a counter without the `_total` of its sample. Programs that do not,
//! such as `curl` and `promtool check metrics`, get Prometheus' older format: there the counter's own name ends with
//! `_total`, and a reader of one format does not find the types of the other.

use axum::http::HeaderMap;
use axum::http::header::ACCEPT;

/// A text format of metrics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Format {
    /// OpenMetrics 1.0.
    OpenMetrics,
    /// Prometheus' own, version 0.0.4.
    Prometheus,
}

impl Format {
    /// Returns the format that a request asks for.
    pub(super) fn accepted(headers: &HeaderMap) -> Self {
        let asks = |accept: &str| accept.contains("application/openmetrics-text");
        let mut accepted = headers.get_all(ACCEPT).iter().filter_map(|value| value.to_str().ok());
        if accepted.any(asks) { Self::OpenMetrics } else { Self::Prometheus }
    }

    /// The format's name in `Content-Type`.
    pub(super) const fn media_type(self) -> &'static str {
        match self {
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
            Self::Prometheus => "text/plain; version=0.0.4; charset=utf-8",
        }
    }

    /// Converts text in OpenMetrics to this format.
    pub(super) fn write(self, open_metrics: String) -> String {
        if self == Self::OpenMetrics {
            return open_metrics;
        }
        let mut text = String::with_capacity(open_metrics.len() + 1024);
        let mut help = None;
        for line in open_metrics.lines() {
            if let Some(rest) = line.strip_prefix("# HELP ") {
                help = rest.split_once(' ');
            } else if let Some((name, kind)) =
                line.strip_prefix("# TYPE ").and_then(|rest| rest.split_once(' '))
            {
                let (suffix, kind) = match kind {
                    "counter" => ("_total", "counter"),
                    "info" => ("_info", "gauge"),
                    other => ("", other),
                };
                if let Some((_, words)) = help.take().filter(|(of, _)| *of == name) {
                    text.push_str(&format!("# HELP {name}{suffix} {words}\n"));
                }
                text.push_str(&format!("# TYPE {name}{suffix} {kind}\n"));
            } else if !line.starts_with('#') {
                text.push_str(line);
                text.push('\n');
            }
        }
        text
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::metrics::{Metrics, SentTraffic};
    use conclave_engines::engine::Reject;
    use conclave_protocol::types::ReplicaId;

    #[test]
    fn each_sample_has_a_type_in_both_formats() {
        let metrics = Metrics::default();
        metrics.peer_rejected(ReplicaId(1), &Reject::Known);
        let open = metrics.text(SentTraffic { bytes: 7, frames: 1 });
        assert!(open.contains("# TYPE conclave_bytes_sent counter\n") && open.ends_with("# EOF\n"));
        assert_eq!(Format::OpenMetrics.write(open.clone()), open);
        let text = Format::Prometheus.write(open);
        let typed: Vec<&str> = text
            .lines()
            .filter_map(|line| line.strip_prefix("# TYPE ")?.split(' ').next())
            .collect();
        let samples = text.lines().filter(|line| !line.starts_with('#'));
        for sample in samples.clone() {
            let name = sample.split(['{', ' ']).next().expect("a name");
            // A histogram has several samples.
            let of = ["_bucket", "_sum", "_count"].iter().find_map(|end| name.strip_suffix(end));
            assert!(typed.contains(&of.unwrap_or(name)), "{sample} has no type");
        }
        assert!(samples.clone().count() > 20);
        for expected in [
            "conclave_bytes_sent_total 7",
            r#"conclave_peer_messages_refused_total{peer="1",reason="known"} 1"#,
            concat!(r#"conclave_build_info{version=""#, env!("CARGO_PKG_VERSION"), r#""} 1"#),
        ] {
            assert!(samples.clone().any(|sample| sample == expected), "{expected}: {text}");
        }
    }

    #[test]
    fn the_open_metrics_format_is_served_only_if_the_accept_header_has_it() {
        let mut headers = HeaderMap::new();
        assert_eq!(Format::accepted(&headers), Format::Prometheus);
        headers.insert(ACCEPT, "*/*".parse().expect("a value"));
        assert_eq!(Format::accepted(&headers), Format::Prometheus);
        let scrape = "application/openmetrics-text;version=1.0.0,text/plain;version=0.0.4;q=0.5";
        headers.insert(ACCEPT, scrape.parse().expect("a value"));
        assert_eq!(Format::accepted(&headers), Format::OpenMetrics);
    }
}
