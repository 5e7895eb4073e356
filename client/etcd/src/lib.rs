//! etcd's v3 API in front of a Conclave cluster: the server behind `conclave gateway`.
//!
//! Start with two types. The [`Server`] listens, and stores nothing. It turns each request into a call on a [`Cluster`], which
//! is a client that checks the replicas' replies, and turns the result into etcd's response.
//!
//! | file                                              | job                                              |
//! |---------------------------------------------------|--------------------------------------------------|
//! | `server`, `listener`, `tls`, `revocation`         | accepts connections for `conclave-http`          |
//! | `authority`, `huffman`                            | drops a header that the HTTP/2 server refuses    |
//! | `caller`, `admission`                             | identifies and authorizes the caller             |
//! | `routes`, `methods`                               | maps each path to its handler                    |
//! | `body`, `grpc`, `json`, `messages`                | reads requests and writes responses              |
//! | `memory`                                          | bounds the size of responses                     |
//! | `kv`, `watch`, `lease`, `election`, `maintenance` | etcd's services                                  |
//! | `namespace`                                       | puts all keys under a prefix                     |
//! | `probes`, `metrics`, `log`                        | monitoring                                       |
//! | `gateway`, `exchange`                             | shared state, and the state of one request       |
//! | `status`                                          | etcd's codes and texts for errors                |
//! | `cluster`, `own`                                  | the traits that `conclave gateway` implements    |
//!
//! This crate is internal to Conclave, and changes freely between releases.

#![warn(missing_docs)]

mod admission;
mod authority;
mod body;
mod caller;
mod cluster;
mod election;
mod exchange;
#[cfg(test)]
mod fixture;
mod gateway;
mod grpc;
mod huffman;
mod json;
mod kv;
mod lease;
mod listener;
mod log;
mod maintenance;
mod memory;
// Public for the load of `conclave-compare` alone; any release may change it.
#[doc(hidden)]
pub mod messages;
mod methods;
mod metrics;
mod namespace;
mod own;
mod probes;
mod revocation;
mod routes;
mod server;
mod status;
mod tls;
mod watch;

pub use cluster::{Cluster, ClusterError, MayHold, Pending, RenewedLease, Watches};
pub use gateway::{Identity, Options};
pub use log::{WriteOutcome, position_text};
pub use own::{EventStream, OwnResponse, OwnRoutes, Route};
pub use revocation::{ForeignRevocations, MalformedRevocations, Revocations};
pub use server::{ListenError, Server};
pub use tls::{Tls, TlsError};

/// The decoders of a transaction, which contains every other request on keys, for the fuzzer.
#[doc(hidden)]
pub mod for_fuzzer {
    use prost::Message as _;

    use crate::json::FromJson as _;
    use crate::kv::requests::txn;
    use crate::messages::kv::TxnRequest;

    /// Whether these bytes are a valid transaction in protobuf.
    #[must_use]
    pub fn is_protobuf_txn(bytes: &[u8]) -> bool {
        TxnRequest::decode(bytes).is_ok_and(|request| txn(request).is_ok())
    }

    /// Whether these bytes are a valid transaction in JSON.
    #[must_use]
    pub fn is_json_txn(bytes: &[u8]) -> bool {
        TxnRequest::from_json(bytes).and_then(txn).is_ok()
    }
}
