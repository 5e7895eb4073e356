//! The resources that this process uses. Each is `None` where the system does not tell.

use std::fs;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The clock ticks of `/proc` in a second, on every Linux that Rust's standard library supports.
const TICKS: u64 = 100;

/// The CPU time of all threads, including those that have ended.
#[must_use]
pub fn cpu_time() -> Option<Duration> {
    #[cfg(unix)]
    return Some(crate::clock::read(rustix::time::ClockId::ProcessCPUTime));
    #[cfg(windows)]
    crate::windows::process_time()
}

/// The resident memory, in bytes.
#[cfg(not(target_os = "macos"))]
#[must_use]
pub fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let rest = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    Some(rest.split_whitespace().next()?.parse::<u64>().ok()? * 1024)
}

/// The resident memory, in bytes.
#[cfg(target_os = "macos")]
#[must_use]
#[expect(unsafe_code)]
pub fn resident_bytes() -> Option<u64> {
    let (own, size) = (std::process::id().cast_signed(), size_of::<libc::proc_taskinfo>() as i32);
    // SAFETY: All zeros are a valid `proc_taskinfo`, and the call writes at most its size.
    unsafe {
        let mut task: libc::proc_taskinfo = std::mem::zeroed();
        let written =
            libc::proc_pidinfo(own, libc::PROC_PIDTASKINFO, 0, (&raw mut task).cast(), size);
        (written == size).then_some(task.pti_resident_size)
    }
}

/// The file descriptors that are open.
#[cfg(unix)]
#[must_use]
pub fn open_files() -> Option<u64> {
    Some(fs::read_dir(crate::files::OPEN_FILES).ok()?.count() as u64)
}

/// When the process was started, in seconds of Unix time. Only Linux tells.
#[must_use]
pub fn started_at() -> Option<f64> {
    let uptime = fs::read_to_string("/proc/uptime").ok()?;
    let uptime: f64 = uptime.split(' ').next()?.parse().ok()?;
    // This is field 22 of proc_pid_stat(5). The second one is a name in parentheses, which may contain spaces.
    let stat = fs::read_to_string("/proc/self/stat").ok()?;
    let ticks: u64 = stat.rsplit_once(") ")?.1.split(' ').nth(22 - 3)?.parse().ok()?;
    let started = u32::try_from(ticks / TICKS).ok()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH).ok()?;
    Some((now.as_secs_f64() - uptime + f64::from(started)).round())
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn the_system_tells_what_this_process_uses() {
        assert!(cpu_time() > Some(Duration::ZERO));
        assert!(resident_bytes() > Some(100_000));
        crate::process::raise_open_files_max().unwrap();
        let open = open_files().unwrap();
        assert!(open > 2 && crate::process::open_files_max().is_none_or(|max| open <= max));
        if cfg!(target_os = "linux") {
            let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
            let age = now - started_at().unwrap();
            assert!((-2.0..86_400.0).contains(&age), "{age}");
        }
    }
}
