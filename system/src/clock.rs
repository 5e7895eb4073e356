//! The clocks that `std` lacks.

use std::time::Duration;

/// The time since the machine's boot, with all suspensions. It is the same in all processes, and leases depend on it.
#[cfg(unix)]
#[must_use]
pub fn since_boot() -> Duration {
    #[cfg(target_os = "linux")]
    let clock = rustix::time::ClockId::Boottime;
    // Unlike that of Linux, this clock of macOS goes on during sleep.
    #[cfg(target_os = "macos")]
    let clock = rustix::time::ClockId::Monotonic;
    read(clock)
}

/// The time since the machine's boot, with all suspensions, in steps of about 16 ms. It is the same in all processes.
#[cfg(windows)]
#[must_use]
pub fn since_boot() -> Duration {
    Duration::from_millis(crate::windows::tick_count_ms())
}

/// The CPU time of this thread; zero on Windows and in a browser, where no metric shows it.
#[must_use]
pub fn thread_time() -> Duration {
    #[cfg(unix)]
    return read(rustix::time::ClockId::ThreadCPUTime);
    #[cfg(not(unix))]
    Duration::ZERO
}

#[cfg(unix)]
pub(crate) fn read(clock: rustix::time::ClockId) -> Duration {
    Duration::try_from(rustix::time::clock_gettime(clock)).unwrap_or_default()
}
