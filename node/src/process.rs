//! Resources that this process uses, read from `/proc` (0 on systems without it), and [`abort`], which ends the
//! process.

use crate::log;
use conclave_config::ExitCode;
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The clock ticks of `/proc` in a second, on every Linux that Rust's standard library supports.
const TICKS: u64 = 100;

/// Time that the process has to exit before [`abort`] kills it.
const EXIT_TIME_MAX: Duration = Duration::from_secs(10);

/// Prints the reason on standard error and ends the process at once, which loses no more than a power failure.
///
/// The exit itself can hang: RocksDB's threads finish their work first, which a disk that hangs or a long compaction
/// delays, and standard error may be a pipe that nobody reads. So the process is killed if it has not ended within 10
/// seconds.
pub fn abort(reason: &str, code: ExitCode) -> ! {
    // If the system gives no thread, the process still exits, but perhaps later.
    let _ = std::thread::Builder::new().name("exit".to_owned()).spawn(|| {
        std::thread::sleep(EXIT_TIME_MAX);
        let _ =
            rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::KILL);
        // Linux ignores this signal if the first process of a container sends it to itself.
        std::process::abort();
    });
    log::fatal(reason, code);
    std::process::exit(code as i32);
}

/// CPU time and memory that the process uses.
#[derive(Debug, Clone, Copy, Default)]
pub struct ProcessUse {
    /// CPU time of all threads, microseconds.
    pub cpu_us: u64,
    /// Resident memory, bytes.
    pub rss_bytes: u64,
}

impl ProcessUse {
    /// Reads the present values.
    #[must_use]
    pub fn now() -> Self {
        let cpu_us =
            stat(14).zip(stat(15)).map(|(user, system)| (user + system) * 1_000_000 / TICKS);
        let rss_kib = line("/proc/self/status", "VmRSS:").and_then(|rest| first_number(&rest));
        Self { cpu_us: cpu_us.unwrap_or(0), rss_bytes: rss_kib.unwrap_or(0) * 1024 }
    }
}

/// File descriptors that are open.
#[must_use]
pub fn open_files() -> u64 {
    fs::read_dir("/proc/self/fd").map_or(0, |files| files.count() as u64)
}

/// File descriptors that may be open; `u64::MAX` where there is no limit.
#[must_use]
pub fn open_files_max() -> u64 {
    getrlimit(Resource::Nofile).current.unwrap_or(u64::MAX)
}

/// Lets the process open as many files as its parent allows it to, which is often far more than it begins with. Returns
/// how many that are.
pub fn raise_open_files_max() -> u64 {
    let maximum = getrlimit(Resource::Nofile).maximum;
    if let Err(error) = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }) {
        tracing::debug!(%error, "could not raise the limit of open files");
    }
    open_files_max()
}

/// Whether the process was started with a signal ignored, as `nohup` does it with SIGHUP.
#[must_use]
pub fn ignores(signal: i32) -> bool {
    let ignored = line("/proc/self/status", "SigIgn:");
    let mask = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    (1..=64).contains(&signal) && mask >> (signal - 1) & 1 == 1
}

/// When the process was started, in seconds of Unix time.
#[must_use]
pub fn started_at() -> Option<f64> {
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let uptime: f64 = uptime.split(' ').next()?.parse().ok()?;
    let started = u32::try_from(stat(22)? / TICKS).ok()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
    Some((now.as_secs_f64() - uptime + f64::from(started)).round())
}

/// A field of `/proc/self/stat`, numbered as in proc(5). The second field may contain spaces, so fields are counted
/// from its end.
fn stat(field: usize) -> Option<u64> {
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    stat.rsplit_once(") ")?.1.split(' ').nth(field.checked_sub(3)?)?.parse().ok()
}

/// Returns the rest of the first line that begins with this name.
fn line(file: &str, name: &str) -> Option<String> {
    let text = fs::read_to_string(file).ok()?;
    text.lines().find_map(|line| line.strip_prefix(name)).map(str::to_owned)
}

fn first_number(text: &str) -> Option<u64> {
    text.split_whitespace().next()?.parse().ok()
}

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use super::*;

    #[test]
    fn the_memory_open_files_and_age_of_the_process_are_read_from_linux() {
        let used = ProcessUse::now();
        assert!(used.rss_bytes > 100_000, "{used:?}");
        let before = open_files();
        let _file = fs::File::open("/proc/self/stat").expect("a file");
        assert!(before > 2 && open_files() <= open_files_max());
        assert_eq!(raise_open_files_max(), open_files_max());
        // Rust's standard library ignores SIGPIPE, and nothing in this process ignores SIGTERM.
        assert!(ignores(libc::SIGPIPE) && !ignores(libc::SIGTERM));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock").as_secs_f64();
        let age = now - started_at().expect("a time");
        assert!((-2.0..86_400.0).contains(&age), "{age}");
    }
}
