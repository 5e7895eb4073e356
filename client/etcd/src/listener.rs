//! The ports and Unix sockets on which the gateway accepts connections.

use conclave_http::{ACCEPT_PAUSE, Io, tune};
use conclave_system::unix_socket::{self, Peer, SocketFile};
use conclave_system::users;
use std::net::SocketAddr;
use tokio::net::{TcpListener, TcpStream};

use crate::caller::{Caller, CallerId};
use crate::log::is_news;
use crate::tls::{Tls, TlsClient};

pub(crate) enum Listener {
    Tcp(TcpListener, Option<Tls>),
    Unix(unix_socket::Listener),
}

/// Something that a listener needs in order to accept clients.
#[derive(Clone)]
pub(crate) enum Need {
    Certificate(Tls),
    SocketFile(SocketFile),
}

impl Need {
    /// Says what is missing, if it is.
    pub(crate) fn trouble(&self) -> Option<String> {
        match self {
            Self::Certificate(tls) => tls.trouble(),
            Self::SocketFile(file) => (!file.is_there()).then(|| {
                format!("the socket {} was deleted; start the gateway again", file.path.display())
            }),
        }
    }
}

/// A connection before its handshake.
pub(crate) enum AcceptedConnection {
    Loopback(TcpStream, Caller),
    Tls(TcpStream, SocketAddr, Tls),
    Unix(unix_socket::Stream),
}

impl Listener {
    pub(crate) fn need(&self) -> Option<Need> {
        match self {
            Self::Tcp(_, tls) => tls.clone().map(Need::Certificate),
            Self::Unix(socket) => Some(Need::SocketFile(socket.file.clone())),
        }
    }

    pub(crate) async fn accept(&self) -> AcceptedConnection {
        loop {
            let accepted = match self {
                Self::Tcp(port, tls) => port
                    .accept()
                    .await
                    .map(|(it, from)| AcceptedConnection::tcp(it, from, tls.clone())),
                Self::Unix(socket) => socket.accept().await.map(AcceptedConnection::Unix),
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
pub(crate) struct IdentifiedConnection {
    pub connection: Box<dyn Io>,
    pub caller: Caller,
    /// Its certificates, if it has TLS.
    pub admitted: Option<TlsClient>,
}

impl AcceptedConnection {
    fn tcp(socket: TcpStream, from: SocketAddr, tls: Option<Tls>) -> Self {
        if let Some(tls) = tls {
            return Self::Tls(socket, from, tls);
        }
        let uid = socket.local_addr().and_then(|to| users::of_connection(from, to)).ok();
        Self::Loopback(socket, Caller::Loopback { from, uid })
    }

    /// The caller, as far as it is known before a handshake.
    pub(crate) fn caller(&self) -> Option<CallerId> {
        match self {
            Self::Loopback(_, caller) => Some(caller.id()),
            Self::Tls(_, from, _) => Some(CallerId::Address(from.ip())),
            Self::Unix(socket) => Some(CallerId::User(Peer::of(socket)?.uid)),
        }
    }

    /// Finds out who calls; `None` if the connection has failed.
    pub(crate) async fn open(self) -> Option<IdentifiedConnection> {
        let (connection, caller, admitted): (Box<dyn Io>, _, _) = match self {
            Self::Loopback(socket, caller) => {
                tune(&socket).ok()?;
                (Box::new(socket), caller, None)
            }
            Self::Tls(socket, from, tls) => {
                tune(&socket).ok()?;
                let to = socket.local_addr().ok()?;
                let (connection, admitted) = tls.accept(socket, from).await?;
                let names = admitted.names.clone();
                (Box::new(connection), Caller::Certified { from, to, names }, Some(admitted))
            }
            Self::Unix(socket) => {
                let Peer { uid, pid } = Peer::of(&socket)?;
                (Box::new(socket), Caller::Process { uid, pid }, None)
            }
        };
        Some(IdentifiedConnection { connection, caller, admitted })
    }
}
