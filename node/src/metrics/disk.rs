//! The disk that holds ledger and journal.

use conclave_config::home::bytes_below;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use super::gauge;
use crate::storage::{Kind, free_bytes};

/// The time between two looks at the disk.
const PAUSE: Duration = Duration::from_secs(10);
/// With less free space a disk is nearly full, here as in `ops/alerts.yml`. Bytes.
const LOW: u64 = 2_000_000_000;
/// The same for a disk that holds only the journal. Bytes.
const JOURNAL_LOW: u64 = 500_000_000;

/// How full the disk is. Clones share it.
#[derive(Clone, Default)]
pub struct DiskMetrics {
    free: Gauge,
    journal_free: Gauge,
    data: Gauge,
    low: Arc<AtomicBool>,
}

impl DiskMetrics {
    pub(super) fn register(&self, conclave: &mut Registry) {
        let (free, data) = (self.free.clone(), self.data.clone());
        let help = "Free space on the ledger's disk";
        conclave.register_with_unit("disk_free", help, Unit::Bytes, free);
        let (help, free) = ("Free space on the journal's disk", self.journal_free.clone());
        conclave.register_with_unit("journal_disk_free", help, Unit::Bytes, free);
        conclave.register_with_unit("data", "Size of ledger and journal", Unit::Bytes, data);
    }

    /// Measures the disk of the data directory until the process ends, on a thread of its own, because a thread that
    /// asks a hanging disk hangs as well.
    ///
    /// # Errors
    /// When the system gives no thread.
    pub fn watch(&self, data: PathBuf) -> io::Result<()> {
        let disk = self.clone();
        let watch = move || {
            loop {
                disk.measure(&data);
                thread::sleep(PAUSE);
            }
        };
        thread::Builder::new().name("disk".into()).spawn(watch).map(drop)
    }

    fn measure(&self, data: &Path) {
        // Each of them may be on a disk of its own, by a mount or a link. The journal has a limited size, and the ledger grows.
        let parts = [Kind::Journal, Kind::Ledger].map(|kind| kind.directory(data));
        let free = |path: &Path| free_bytes(path).or_else(|| free_bytes(data));
        if let [Some(journal), Some(ledger)] = parts.each_ref().map(|path| free(path)) {
            self.free.set(gauge(ledger));
            self.journal_free.set(gauge(journal));
            self.low.store(ledger < LOW || journal < JOURNAL_LOW, Ordering::Relaxed);
        }
        let linked = parts.iter().filter(|path| path.is_symlink()).map(|path| bytes_below(path));
        self.data.set(gauge(bytes_below(data) + linked.sum::<u64>()));
    }

    /// Whether the disk is nearly full.
    #[must_use]
    pub(crate) fn is_low(&self) -> bool {
        self.low.load(Ordering::Relaxed)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_ledger_behind_a_link_counts() {
        let directory = tempfile::tempdir().expect("a directory");
        let [data, elsewhere] = ["data", "elsewhere"].map(|name| directory.path().join(name));
        std::fs::create_dir_all(&data).expect("our own directory");
        std::fs::create_dir(&elsewhere).expect("our own directory");
        std::fs::write(elsewhere.join("1.sst"), [0; 1 << 20]).expect("our own file");
        std::os::unix::fs::symlink(&elsewhere, data.join("ledger")).expect("our own link");
        let disk = DiskMetrics::default();
        disk.measure(&data);
        assert!(disk.data.get() >= 1 << 20 && disk.free.get() > 0);
    }
}
