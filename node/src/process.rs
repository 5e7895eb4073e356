//! Resources that this process uses, 0 where the system does not tell, and [`abort`], which ends the process.

use crate::log;
use conclave_config::ExitCode;
use conclave_system::{process, usage};
use std::time::Duration;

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
pub(crate) struct ProcessUse {
    /// CPU time of all threads, microseconds.
    pub cpu_us: u64,
    /// Resident memory, bytes.
    pub rss_bytes: u64,
}

impl ProcessUse {
    /// Reads the present values.
    #[must_use]
    pub(crate) fn now() -> Self {
        let cpu_us = usage::cpu_time().and_then(|it| it.as_micros().try_into().ok());
        Self { cpu_us: cpu_us.unwrap_or(0), rss_bytes: usage::resident_bytes().unwrap_or(0) }
    }
}

/// File descriptors that are open.
#[must_use]
pub fn open_files() -> u64 {
    usage::open_files().unwrap_or(0)
}

/// File descriptors that may be open; `u64::MAX` where there is no limit.
#[must_use]
pub fn open_files_max() -> u64 {
    process::open_files_max().unwrap_or(u64::MAX)
}

/// Lets the process open as many files as its parent allows it to, which is often far more than it begins with. Returns
/// how many that are.
pub fn raise_open_files_max() -> u64 {
    if let Err(error) = process::raise_open_files_max() {
        tracing::debug!(%error, "could not raise the limit of open files");
    }
    open_files_max()
}

/// Whether the process ignores this signal, as it does SIGHUP under `nohup`.
#[must_use]
pub fn ignores(signal: i32) -> bool {
    process::ignores(signal)
}

/// When the process was started, in seconds of Unix time. Only Linux tells.
#[must_use]
pub fn started_at() -> Option<f64> {
    usage::started_at()
}
