//! Metrics of the replica's archive. A replica without one has none.

use conclave_archive::SharedStatus;
use conclave_config::archive::Location;
use conclave_protocol::frames::client_wire::ArchiveStatus;
use conclave_protocol::types::Timestamp;
use parking_lot::Mutex;
use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use prometheus_client::registry::Registry;
use std::sync::{Arc, OnceLock};
use std::time::UNIX_EPOCH;

/// The cause of an archive that `node.toml` has named since the start.
const RESTART: &str = "restart";

/// The status of the replica's archive.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArchiveMetrics {
    /// The place to which the archive's thread writes, and what it publishes, once there is such a thread.
    running: Arc<OnceLock<(Location, SharedStatus)>>,
    /// The archive that the settings name now.
    named: Arc<Mutex<Option<Location>>>,
}

impl ArchiveMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        conclave.register_collector(Box::new(self.clone()));
    }

    /// The status in which the thread of this archive publishes.
    pub(crate) fn watch(&self, location: &Location) -> SharedStatus {
        self.running.get_or_init(|| (location.clone(), SharedStatus::default())).1.clone()
    }

    /// Notes the archive of a changed `node.toml`.
    pub(crate) fn note_setting(&self, named: Option<Location>) {
        *self.named.lock() = named;
    }

    pub(crate) fn status(&self) -> Option<ArchiveStatus> {
        let running = self.running.get();
        if self.named.lock().as_ref().is_none_or(|it| running.is_some_and(|(own, _)| own == it)) {
            return running.map(|(_, status)| status.lock().clone());
        }
        let trouble = "node.toml names an archive that the replica writes only after a restart";
        let (trouble, cause) = (Some(trouble.to_owned()), Some(RESTART.to_owned()));
        Some(ArchiveStatus { trouble, cause, ..ArchiveStatus::default() })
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
