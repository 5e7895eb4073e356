//! This process and its children: limits, process groups and exit codes.

use std::ffi::OsString;
use std::io;
use std::process::{Child, Command, ExitStatus};

#[cfg(unix)]
use rustix::process::{self as unix, Pid, Resource, Rlimit, getrlimit, setrlimit};
#[cfg(unix)]
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};

/// Whether `conclave-node` exists for this system.
pub const HAS_REPLICAS: bool = cfg!(unix);

/// The signals that [`send`] knows.
#[derive(Debug, Clone, Copy)]
pub enum Signal {
    /// SIGSTOP.
    Pause,
    /// SIGCONT.
    Resume,
    /// SIGKILL, for the whole process group that it leads.
    KillGroup,
}

/// Runs the work of `main` with the stack that Linux and macOS give it. That of Windows is an eighth as large.
pub fn with_main_stack<T: Send>(work: impl FnOnce() -> T + Send) -> T {
    if cfg!(unix) {
        return work();
    }
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().stack_size(8 << 20).spawn_scoped(scope, work);
        let ended = thread.expect("a process that has just started can have a thread").join();
        ended.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

/// The files that this process may have open; `None` if there is no limit.
#[must_use]
pub fn open_files_max() -> Option<u64> {
    #[cfg(unix)]
    return getrlimit(Resource::Nofile).current;
    #[cfg(windows)]
    None
}

/// Raises that limit as far as the parent process allows, which is often far more than it begins with.
///
/// # Errors
/// When the system refuses.
pub fn raise_open_files_max() -> io::Result<()> {
    #[cfg(unix)]
    {
        let Rlimit { current: before, maximum } = getrlimit(Resource::Nofile);
        let raise = |current| setrlimit(Resource::Nofile, Rlimit { current, maximum });
        // macOS calls the hard limit unlimited, but may refuse more than its OPEN_MAX.
        raise(maximum).or_else(|_| raise(before.map(|it| it.max(10_240))))?;
    }
    Ok(())
}

/// Whether this process ignores a signal, as it does SIGHUP under `nohup`.
#[cfg(unix)]
#[must_use]
#[expect(unsafe_code)]
pub fn ignores(signal: i32) -> bool {
    // SAFETY: All zeros are a valid `sigaction`, and without a new action the call only writes to that one.
    unsafe {
        let mut action: libc::sigaction = std::mem::zeroed();
        libc::sigaction(signal, std::ptr::null(), &raw mut action) == 0
            && action.sa_sigaction == libc::SIG_IGN
    }
}

/// Makes this process the parent of every orphan among its descendants.
///
/// # Errors
/// On every system but Linux.
pub fn adopt_orphans() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    return Ok(unix::set_child_subreaper(Some(unix::getpid()))?);
    #[cfg(not(target_os = "linux"))]
    Err(io::ErrorKind::Unsupported.into())
}

/// Replaces this process by the command, and returns only why that failed.
#[cfg_attr(windows, expect(unused_variables))]
pub fn replace_by(command: &mut Command) -> io::Error {
    #[cfg(unix)]
    return command.exec();
    #[cfg(windows)]
    crate::windows::lacks("exec")
}

/// Starts a command as the leader of a new process group.
///
/// # Errors
/// When it cannot be started.
#[cfg_attr(windows, expect(unused_variables))]
pub fn start_group(command: &mut Command) -> io::Result<Child> {
    #[cfg(unix)]
    return command.process_group(0).spawn();
    #[cfg(windows)]
    Err(crate::windows::lacks("process groups"))
}

/// Sends a signal to the process with this id.
///
/// # Errors
/// When there is no such process, or it is another user's.
#[cfg_attr(windows, expect(unused_variables))]
pub fn send(id: u32, signal: Signal) -> io::Result<()> {
    #[cfg(unix)]
    {
        let id =
            i32::try_from(id).ok().and_then(Pid::from_raw).ok_or(io::ErrorKind::InvalidInput)?;
        Ok(match signal {
            Signal::Pause => unix::kill_process(id, unix::Signal::STOP),
            Signal::Resume => unix::kill_process(id, unix::Signal::CONT),
            Signal::KillGroup => unix::kill_process_group(id, unix::Signal::KILL),
        }?)
    }
    #[cfg(windows)]
    Err(crate::windows::lacks("signals"))
}

/// The exit code that a shell reports for this status: 128 and the number of the signal, if one ended the process.
#[must_use]
pub fn exit_code(status: ExitStatus) -> i32 {
    #[cfg(unix)]
    if let Some(signal) = status.signal() {
        return 128 + signal;
    }
    status.code().unwrap_or(128)
}

/// Bytes as the value of an argument or a variable. Windows takes only text.
#[must_use]
pub fn argument(bytes: &[u8]) -> OsString {
    #[cfg(unix)]
    return std::os::unix::ffi::OsStringExt::from_vec(bytes.to_vec());
    #[cfg(windows)]
    String::from_utf8_lossy(bytes).into_owned().into()
}

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn an_ignored_signal_is_told_from_another() {
        // Rust's standard library ignores SIGPIPE, and nothing in this process ignores SIGTERM.
        assert!(ignores(libc::SIGPIPE) && !ignores(libc::SIGTERM));
    }

    #[test]
    fn a_killed_group_ends_with_the_code_that_a_shell_reports() {
        let mut child = start_group(Command::new("sleep").arg("100")).unwrap();
        send(child.id(), Signal::KillGroup).unwrap();
        assert_eq!(exit_code(child.wait().unwrap()), 137);
    }
}
