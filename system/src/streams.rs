//! Standard input and output, and the terminal.

use std::fs::File;
use std::io;

#[cfg(unix)]
use std::os::fd::AsFd as Stream;
#[cfg(windows)]
use std::os::windows::io::AsHandle as Stream;

/// Standard input, without its buffer.
///
/// # Errors
/// When the system refuses.
pub fn input() -> io::Result<File> {
    duplicate(&io::stdin())
}

/// Whether standard output and standard error lead into one file or pipe, as under `nohup` or after `2>&1`.
#[must_use]
pub fn output_and_errors_mix() -> bool {
    let (Ok(output), Ok(errors)) = (duplicate(&io::stdout()), duplicate(&io::stderr())) else {
        return false;
    };
    #[cfg(unix)]
    {
        use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
        let identity = |stream: &File| {
            let about = stream.metadata().ok()?;
            (!about.file_type().is_char_device()).then(|| (about.dev(), about.ino()))
        };
        identity(&output).is_some_and(|it| Some(it) == identity(&errors))
    }
    #[cfg(windows)]
    crate::windows::is_one_file_or_pipe(&output, &errors)
}

/// Whether a write has failed because the reader has closed the pipe.
#[must_use]
pub fn is_closed_pipe(error: &io::Error) -> bool {
    /// ERROR_PIPE_NOT_CONNECTED, which `std` does not count.
    const NOT_CONNECTED: i32 = 233;
    error.kind() == io::ErrorKind::BrokenPipe
        || cfg!(windows) && error.raw_os_error() == Some(NOT_CONNECTED)
}

/// Returns when the reader of standard output has closed the pipe. On Windows, only the next write notices that.
#[cfg(feature = "tokio")]
pub async fn output_closed() {
    // A file cannot be watched, and has no reader that could leave. The checked constructor would make writes non-blocking.
    #[cfg(unix)]
    if let Ok(output) = duplicate(&io::stdout())
        && let Ok(pipe) = tokio::net::unix::pipe::Sender::from_file_unchecked(output)
        && pipe.ready(tokio::io::Interest::ERROR).await.is_ok()
    {
        return;
    }
    std::future::pending().await
}

/// Whether the terminal understands the escape sequences of colours. That of Windows has to be asked to.
#[must_use]
pub fn enable_colours() -> bool {
    #[cfg(windows)]
    return anstyle_query::windows::enable_ansi_colors() == Some(true);
    #[cfg(unix)]
    true
}

/// Whether this process has a terminal, whatever its standard streams are. Only a job needs to know, and Windows runs none.
#[must_use]
pub fn has_terminal() -> bool {
    cfg!(unix) && File::open("/dev/tty").is_ok()
}

/// If standard input is a terminal, waits until a line is typed there for this process. A job in the background would be stopped
/// if it read from its terminal.
pub fn wait_for_typed_line() {
    #[cfg(unix)]
    {
        use rustix::event::{PollFd, PollFlags, poll};
        use rustix::{process::getpgrp, termios::tcgetpgrp};
        let stdin = io::stdin();
        while tcgetpgrp(&stdin).is_ok() {
            let is_typed = poll(&mut [PollFd::new(&stdin, PollFlags::IN)], None).is_ok();
            if is_typed && tcgetpgrp(&stdin).ok().is_none_or(|it| it == getpgrp()) {
                break;
            }
            // The typed lines are for another program.
            std::thread::sleep(std::time::Duration::from_millis(200));
        }
    }
}

pub(crate) fn duplicate(stream: &impl Stream) -> io::Result<File> {
    #[cfg(unix)]
    return stream.as_fd().try_clone_to_owned().map(File::from);
    #[cfg(windows)]
    stream.as_handle().try_clone_to_owned().map(File::from)
}
