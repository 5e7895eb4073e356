//! Who is at the other end of a connection.

use serde_json::{Value, json};
use std::net::{IpAddr, SocketAddr};

/// The client of a connection.
#[derive(Clone, Debug)]
pub(crate) enum Caller {
    /// A process of this machine, with its user if the system names it.
    Loopback { from: SocketAddr, uid: Option<u32> },
    /// The holder of a certificate with these names.
    Certified { from: SocketAddr, to: SocketAddr, names: Vec<String> },
    /// A process that may open the Unix socket.
    Process { uid: u32, pid: Option<i32> },
}

/// What all connections of one caller have in common.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) enum CallerId {
    Address(IpAddr),
    Names(Vec<String>),
    User(u32),
}

impl std::fmt::Display for CallerId {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Address(address) => write!(f, "{address}"),
            Self::Names(names) => write!(f, "{names:?}"),
            Self::User(uid) => write!(f, "user {uid}"),
        }
    }
}

impl Caller {
    pub(crate) fn id(&self) -> CallerId {
        match self {
            Self::Loopback { from, uid } => {
                uid.map_or(CallerId::Address(from.ip()), CallerId::User)
            }
            Self::Certified { names, .. } => CallerId::Names(names.clone()),
            Self::Process { uid, .. } => CallerId::User(*uid),
        }
    }

    /// The caller as the log of writes names it.
    pub(crate) fn to_json(&self) -> Value {
        match self {
            Self::Loopback { from, uid } => json!({ "address": from, "uid": uid }),
            Self::Certified { from, names, .. } => json!({ "address": from, "names": names }),
            Self::Process { uid, pid } => json!({ "uid": uid, "pid": pid }),
        }
    }
}
