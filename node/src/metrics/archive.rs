//! Metrics of the replica's archive. A replica without one has none.

use conclave_archive::SharedStatus;
use conclave_consensus::clients::frames::client_wire::ArchiveStatus;
use conclave_consensus::common::types::Timestamp;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

/// The status that the archive's thread publishes, once there is such a thread.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArchiveMetrics(Arc<OnceLock<SharedStatus>>);

impl ArchiveMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        conclave.register_collector(Box::new(self.clone()));
    }

    /// The place in which the thread publishes.
    pub(crate) fn watch(&self) -> SharedStatus {
        self.0.get_or_init(SharedStatus::default).clone()
    }

    pub(crate) fn status(&self) -> Option<ArchiveStatus> {
        Some(self.0.get()?.lock().clone())
    }
}

impl Collector for ArchiveMetrics {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> std::fmt::Result {
        let Some(status) = self.status() else { return Ok(()) };
        let now = Timestamp(UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64);
        for (name, help, value) in [
            (
                "archive_height",
                "Last block that the archive is known to have",
                status.height.unwrap_or_default().0,
            ),
            (
                "archive_snapshot_height",
                "Height of the archive's newest snapshot, 0 without one",
                status.snapshot.unwrap_or_default().0,
            ),
            (
                "archive_lag_seconds",
                "Age of the oldest block that the archive lacks",
                status.lag_ms(now) / 1000,
            ),
            ("archive_interval_seconds", "The setting archive_minutes", status.interval_ms / 1000),
        ] {
            encoder
                .encode_descriptor(name, help, None, MetricType::Gauge)?
                .encode_gauge(&super::gauge(value))?;
        }
        let help = "1 while archiving and pruning wait, with the cause; else 0";
        let mut stopped =
            encoder.encode_descriptor("archive_stopped", help, None, MetricType::Gauge)?;
        let labels = [("cause", status.cause.as_deref().unwrap_or("none"))];
        stopped.encode_family(&labels)?.encode_gauge(&i64::from(status.cause.is_some()))
    }
}
