//! Connects to `ssh-agent`: at a Unix socket, or on Windows at a named pipe.

use std::io::{self, Read, Write};
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The agent that `SSH_AUTH_SOCK` names, or else the one that Windows has as a service.
#[must_use]
pub fn usual() -> Option<PathBuf> {
    let named = std::env::var_os("SSH_AUTH_SOCK").filter(|it| !it.is_empty()).map(PathBuf::from);
    named.or_else(|| cfg!(windows).then(|| r"\\.\pipe\openssh-ssh-agent".into()))
}

/// Opens a connection. This, and each read or write, fails with [`io::ErrorKind::WouldBlock`] after the timeout.
///
/// # Errors
/// When no agent listens there.
pub fn connect(address: &Path, timeout: Duration) -> io::Result<impl Read + Write + use<>> {
    #[cfg(unix)]
    {
        use socket2::{Domain, SockAddr, Socket, Type};
        let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
        // This timeout also bounds `connect`, which waits once the backlog of a stalled agent is full.
        socket.set_write_timeout(Some(timeout))?;
        socket.set_read_timeout(Some(timeout))?;
        socket.connect(&SockAddr::unix(address)?)?;
        Ok(socket)
    }
    #[cfg(windows)]
    crate::windows::pipe::Pipe::connect(address, timeout)
}
