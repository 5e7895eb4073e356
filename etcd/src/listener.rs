//! The ports and Unix sockets on which the gateway accepts connections.

use std::fs::{self, Permissions};
use std::io;
use std::net::SocketAddr;
use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream, UnixListener, UnixSocket, UnixStream};

use crate::caller::{Caller, CallerId};
use crate::log::is_news;
use crate::tls::{Admitted, Tls};

/// The pause after a connection could not be accepted, as when the process has too many open files.
const ACCEPT_PAUSE: Duration = Duration::from_millis(100);

/// The socket's user and its group may connect.
const SOCKET_MODE: u32 = 0o660;

const BACKLOG: u32 = 1024;

/// A connection of any kind. One boxed type keeps the HTTP server from being compiled for each.
pub(crate) trait Connection: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Connection for T {}

pub(crate) enum Listener {
    Tcp(TcpListener, Option<Tls>),
    Unix(UnixListener, Need),
}

/// Something that a listener needs in order to accept clients.
#[derive(Clone)]
pub(crate) enum Need {
    Certificate(Tls),
    /// The path of a Unix socket, and its inode.
    SocketFile(PathBuf, u64),
}

impl Need {
    /// Says what is missing, if it is.
    pub(crate) fn trouble(&self) -> Option<String> {
        match self {
            Self::Certificate(tls) => tls.trouble(),
            Self::SocketFile(path, inode) => {
                let is_there = path.metadata().is_ok_and(|file| file.ino() == *inode);
                let path = path.display();
                (!is_there)
                    .then(|| format!("the socket {path} was deleted; start the gateway again"))
            }
        }
    }
}

/// A connection before its handshake.
pub(crate) enum Accepted {
    Tcp(TcpStream, SocketAddr, Option<Tls>),
    Unix(UnixStream),
}

impl Listener {
    /// Makes a Unix socket. It replaces one on which nobody listens, as a killed gateway leaves it.
    pub(crate) async fn unix(path: &Path) -> io::Result<Self> {
        if let Ok(found) = path.symlink_metadata() {
            if !found.file_type().is_socket() {
                return Err(io::Error::other("something that is not a socket has this name"));
            }
            if UnixStream::connect(path)
                .await
                .is_err_and(|it| it.kind() == io::ErrorKind::ConnectionRefused)
            {
                fs::remove_file(path)?;
            }
        }
        // Nobody can connect between these two steps.
        let socket = UnixSocket::new_stream()?;
        socket.bind(path)?;
        fs::set_permissions(path, Permissions::from_mode(SOCKET_MODE))?;
        let need = Need::SocketFile(path.to_owned(), path.metadata()?.ino());
        Ok(Self::Unix(socket.listen(BACKLOG)?, need))
    }

    pub(crate) fn need(&self) -> Option<Need> {
        match self {
            Self::Tcp(_, tls) => tls.clone().map(Need::Certificate),
            Self::Unix(_, need) => Some(need.clone()),
        }
    }

    pub(crate) async fn accept(&self) -> Accepted {
        loop {
            let accepted = match self {
                Self::Tcp(port, tls) => {
                    port.accept().await.map(|(it, from)| Accepted::Tcp(it, from, tls.clone()))
                }
                Self::Unix(socket, _) => socket.accept().await.map(|(it, _)| Accepted::Unix(it)),
            };
            match accepted {
                Ok(accepted) => return accepted,
                Err(error) if is_news("accept") => {
                    tracing::warn!(%error, "a connection could not be accepted")
                }
                Err(_) => {}
            }
            tokio::time::sleep(ACCEPT_PAUSE).await;
        }
    }
}

/// A connection whose caller is known.
pub(crate) struct Opened {
    pub connection: Box<dyn Connection>,
    pub caller: Caller,
    /// Its certificates, if it has TLS.
    pub admitted: Option<Admitted>,
}

impl Accepted {
    /// The caller, as far as it is known before a handshake.
    pub(crate) fn caller(&self) -> Option<CallerId> {
        match self {
            Self::Tcp(_, from, _) => Some(CallerId::Address(from.ip())),
            Self::Unix(socket) => Some(CallerId::User(socket.peer_cred().ok()?.uid())),
        }
    }

    /// Finds out who calls; `None` if the connection has failed.
    pub(crate) async fn open(self) -> Option<Opened> {
        let (connection, caller, admitted): (Box<dyn Connection>, _, _) = match self {
            Self::Tcp(socket, from, None) => {
                socket.set_nodelay(true).ok()?;
                (Box::new(socket), Caller::Loopback(from), None)
            }
            Self::Tcp(socket, from, Some(tls)) => {
                socket.set_nodelay(true).ok()?;
                let to = socket.local_addr().ok()?;
                let (connection, admitted) = tls.accept(socket, from).await?;
                let names = admitted.names.clone();
                (Box::new(connection), Caller::Certified { from, to, names }, Some(admitted))
            }
            Self::Unix(socket) => {
                let process = socket.peer_cred().ok()?;
                (Box::new(socket), Caller::Process { uid: process.uid(), pid: process.pid() }, None)
            }
        };
        Some(Opened { connection, caller, admitted })
    }
}
