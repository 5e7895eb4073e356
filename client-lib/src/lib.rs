//! The client of a Conclave cluster: the library behind the `conclave` command.
//!
//! A [`Client`] connects to every replica and believes a result when f+1 of them attest it. It numbers and signs
//! requests, sends them again until they are answered, and follows the primary. A caller sees one call and one answer:
//! either the request took effect exactly once, or an error says what is known.
//!
//! ```no_run
//! # async fn example() -> Result<(), conclave_client_lib::ClientError> {
//! let home = conclave_config::home::client_config::ClientHome::load("testnet/client0")?;
//! let client = conclave_client_lib::Client::connect(home)?;
//! client.put(b"ship/42", b"at sea").await?;
//! let (found, _) = client.get(b"ship/42").await?;
//! assert_eq!(found.map(|entry| entry.value), Some(b"at sea".to_vec()));
//! client.close().await;
//! # Ok(())
//! # }
//! ```
//!
//! Reading order: [`client`] (what callers see), [`calls`] and [`listing`] (revisions, as in etcd), [`watch`], [`lease`]
//! and [`lock`] (each with an example in `examples/coordination`), `driver` (the task that owns the session),
//! `connection` (QUIC to one replica), [`home`] (sessions across processes), [`browse`] (blocks and histories),
//! [`applications`] (calls of your own code), `cli` (the command).
//!
//! # Depending on the library
//!
//! The default feature `cli` builds the command, with its argument parser, web server and allocator. A program that only
//! uses the library turns the feature off, here and in `conclave-config`:
//!
//! ```toml
//! [dependencies]
//! conclave-client = { path = "conclave/client", default-features = false }
//! conclave-config = { path = "conclave/config", default-features = false }
//! ```

#![warn(missing_docs)]

mod advice;
pub mod applications;
pub mod browse;
mod call_failure;
pub mod calls;
pub mod client;
mod connection;
mod crowded_out;
mod driver;
pub mod error;
#[doc(hidden)]
pub mod for_cli;
mod gathering;
mod governing;
pub mod home;
mod idempotent;
pub mod lease;
pub mod listing;
pub mod lock;
mod names;
mod proven_height;
mod renewal;
mod request_size;
pub mod script;
mod shared_home;
mod socket;
mod status;
mod stored_members;
pub mod text;
mod version;
pub mod watch;

pub use applications::{ApplicationError, Replied};
pub use calls::{CallFailure, Called};
pub use client::{Client, Committed, DetailedStatus, ReplicaStatus, Swapped};
pub use conclave_consensus::clients::client::watch::{Update, WatchId, WatchOptions};
pub use conclave_consensus::clients::lock::{
    Fence, FenceError, FencingToken, TokenError, VerifiedToken,
};
pub use error::{ClientError, ErrorKind};
pub use governing::{GovernError, Governed};
pub use lease::{KeepAlive, Lease, LeaseLost, TimeToLive};
pub use listing::Listed;
pub use lock::{Leaders, Leadership, Lock, LockError};
pub use proven_height::LedgerWentBack;
pub use watch::{Changes, WatchControl, WatchError, WatchStream, Watcher};
