//! The HTTP stack of the gateway, the console and the replica. It sees to it that no caller keeps a server from the others.
//!
//! A server admits each connection through its [`Connections`], and has the resulting [`Connection`] serve a tower service within
//! its [`Limits`]. [`serve_port`] does both for a plain port. Handlers [`offload`] the work on large bodies.
//!
//! | a caller stalls                               | what ends that                                                    |
//! |-----------------------------------------------|-------------------------------------------------------------------|
//! | before its protocol is known                  | a timeout in `serving`                                            |
//! | in the head of HTTP/1, or between requests    | hyper's timeout for headers                                       |
//! | on a connection of HTTP/2                     | hyper's pings                                                     |
//! | in a body, or by not reading a response       | `activity`, to which `bodies` reports what the server waits for   |
//! | on so many connections that none is left      | `connections` closes the quietest, and `capped` keeps shares free |
//!
//! hyper has no deadline for bodies. tower's begins again with every byte of a request, and does not see a response that nobody reads.
//!
//! This crate is internal to Conclave, and changes freely between releases.

#![warn(missing_docs)]

mod activity;
mod bodies;
mod capped;
mod connections;
mod limits;
mod offload;
mod port;
mod serving;

pub use bodies::{LongLived, RequestBody};
pub use capped::{Capped, Permit};
pub use connections::{Connection, Connections, fitting_connections};
pub use limits::Limits;
pub use offload::offload;
pub use port::{ACCEPT_PAUSE, serve_port, tune};
pub use serving::Io;

type BoxError = Box<dyn std::error::Error + Send + Sync>;
