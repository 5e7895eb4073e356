//! A Unix socket for a user and its group, whose callers the system names. Windows has none.

use std::io;
use std::path::{Path, PathBuf};

#[cfg(unix)]
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};

/// A connection of a [`Listener`].
#[cfg(unix)]
pub type Stream = tokio::net::UnixStream;
/// A connection of a [`Listener`], of which Windows has none.
#[cfg(windows)]
pub type Stream = tokio::io::Empty;

/// A socket that listens.
#[derive(Debug)]
pub struct Listener {
    #[cfg(unix)]
    socket: tokio::net::UnixListener,
    /// Its name in the file system.
    pub file: SocketFile,
}

/// The name of a socket in the file system.
#[derive(Debug, Clone)]
pub struct SocketFile {
    /// Its path.
    pub path: PathBuf,
    #[cfg(unix)]
    inode: u64,
}

/// The process at the other end of a connection.
#[derive(Debug, Clone, Copy)]
pub struct Peer {
    /// Its user.
    pub uid: u32,
    /// Its id, if the system tells.
    pub pid: Option<i32>,
}

#[cfg(unix)]
impl Listener {
    /// The socket's user and its group may connect.
    const MODE: u32 = 0o660;
    const BACKLOG: u32 = 1024;

    /// Makes a socket. It replaces one on which nobody listens, as a killed process leaves it.
    ///
    /// # Errors
    /// When the name is taken, or the system refuses.
    pub async fn bind(path: &Path) -> io::Result<Self> {
        if let Ok(found) = path.symlink_metadata() {
            if !found.file_type().is_socket() {
                return Err(io::Error::other("something that is not a socket has this name"));
            }
            let connected = Stream::connect(path).await;
            if connected.is_err_and(|it| it.kind() == io::ErrorKind::ConnectionRefused) {
                std::fs::remove_file(path)?;
            }
        }
        // Nobody can connect between these two steps.
        let socket = tokio::net::UnixSocket::new_stream()?;
        socket.bind(path)?;
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(Self::MODE))?;
        let file = SocketFile { path: path.to_owned(), inode: path.metadata()?.ino() };
        Ok(Self { socket: socket.listen(Self::BACKLOG)?, file })
    }

    /// Waits for the next connection. Cancel safe.
    ///
    /// # Errors
    /// When the process has too many open files, for example.
    pub async fn accept(&self) -> io::Result<Stream> {
        self.socket.accept().await.map(|(stream, _)| stream)
    }
}

#[cfg(windows)]
#[expect(missing_docs, reason = "as on Unix")]
impl Listener {
    pub async fn bind(_: &Path) -> io::Result<Self> {
        Err(crate::windows::lacks("Unix sockets that name their callers; use a port, or WSL 2"))
    }

    pub async fn accept(&self) -> io::Result<Stream> {
        std::future::pending().await
    }
}

impl SocketFile {
    /// Whether the name still leads to the socket.
    #[must_use]
    pub fn is_there(&self) -> bool {
        #[cfg(unix)]
        return self.path.metadata().is_ok_and(|file| file.ino() == self.inode);
        #[cfg(windows)]
        false
    }
}

impl Peer {
    /// Asks the system; `None` if the connection has failed.
    #[must_use]
    #[cfg_attr(windows, expect(unused_variables))]
    pub fn of(stream: &Stream) -> Option<Self> {
        #[cfg(unix)]
        return stream.peer_cred().ok().map(|it| Self { uid: it.uid(), pid: it.pid() });
        #[cfg(windows)]
        None
    }
}
