//! The description of a machine, which belongs to every figure measured on it.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// The machine that ran a comparison.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[doc(hidden)]
pub struct Machine {
    /// The cores that this process may use.
    pub cores: usize,
    /// The processor's name.
    pub processor: Option<String>,
    /// The type of the file system with the ledgers and journals.
    pub file_system: Option<String>,
}

impl Machine {
    /// Describes this machine, with the details that `/proc` gives. The ledgers are in `place`.
    pub fn of(place: &Path) -> Self {
        let read = |path| std::fs::read_to_string(path).unwrap_or_default();
        let processors = read("/proc/cpuinfo");
        let name = processors.lines().find(|line| line.starts_with("model name"));
        let place = place.canonicalize().unwrap_or_else(|_| PathBuf::from(place));
        Self {
            cores: std::thread::available_parallelism().map_or(0, usize::from),
            processor: name
                .and_then(|line| Some(line.split_once(':')?.1.trim().to_owned()))
                .filter(|name| !name.is_empty()),
            file_system: file_system(&read("/proc/self/mounts"), &place),
        }
    }
}

impl fmt::Display for Machine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [processor, files] =
            [&self.processor, &self.file_system].map(|it| it.as_deref().unwrap_or("unknown"));
        write!(
            f,
            "one machine with {} cores (processor: {processor}; file system: {files})",
            self.cores
        )
    }
}

/// The CPU time that was used up to one moment.
#[derive(Clone, Copy, Debug)]
pub(in crate::cli::bench) struct CpuTime {
    at: Instant,
    /// By the whole machine, including what its host has taken; `None` where there is no `/proc`.
    all: Option<Duration>,
    own: Option<Duration>,
}

impl CpuTime {
    pub(in crate::cli::bench) fn now() -> Self {
        let all = std::fs::read_to_string("/proc/stat").ok().and_then(|it| busy_time(&it));
        Self { at: Instant::now(), all, own: conclave_system::usage::cpu_time() }
    }

    /// How busy the processors were until `after`, in percent. The clients have one thread, so this process alone can fill them.
    pub(in crate::cli::bench) fn busy_until(self, after: Self) -> Option<f64> {
        let cores = std::thread::available_parallelism().ok()?.get() as u32;
        let all = after.all?.saturating_sub(self.all?) / cores;
        let busy = all.max(after.own?.saturating_sub(self.own?));
        Some((100.0 * busy.div_duration_f64(after.at - self.at)).min(100.0).round())
    }
}

/// The first line of `/proc/stat` has hundredths of a second: user, nice, system, idle, iowait, irq, softirq and steal.
fn busy_time(stat: &str) -> Option<Duration> {
    let times = Vec::from_iter(stat.split_whitespace().skip(1).take(8));
    let busy = [0, 1, 2, 5, 6, 7].iter().map(|field| times.get(*field)?.parse::<u64>().ok());
    Some(Duration::from_millis(10 * busy.sum::<Option<u64>>()?))
}

/// The type of the innermost mount above a path.
fn file_system(mounts: &str, place: &Path) -> Option<String> {
    let mounts = mounts.lines().filter_map(|line| {
        let mut fields = line.split(' ').skip(1);
        let (mounted, kind) = (Path::new(fields.next()?), fields.next()?);
        place.starts_with(mounted).then(|| (mounted.components().count(), kind))
    });
    // Of two mounts at one path, the later one hides the earlier, and `max_by_key` returns the last.
    mounts.max_by_key(|(depth, _)| *depth).map(|(_, kind)| kind.to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn idle_time_and_waits_for_the_disk_are_not_busy() {
        let stat = "cpu  1 2 3 5000 7000 4 5 6 90 90\ncpu0 1";
        assert_eq!((busy_time(stat), busy_time("cpu 1")), (Some(Duration::from_millis(210)), None));
    }

    #[test]
    fn the_file_system_is_that_of_the_innermost_mount() {
        let mounts = "/dev/a / ext4 rw 0 0\ntmpfs /tmp tmpfs rw 0 0\n/dev/b /tmp/x xfs rw 0 0\n";
        for (place, kind) in [("/home/u", "ext4"), ("/tmp/y", "tmpfs"), ("/tmp/x/y", "xfs")] {
            assert_eq!(file_system(mounts, Path::new(place)).as_deref(), Some(kind));
        }
        assert_eq!(file_system("", Path::new("/")), None);
    }
}
