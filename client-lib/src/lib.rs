//! The client library of Conclave, a ledger and key-value store for organizations that do not trust each other.
//!
//! Three types matter most. A [`ClientHome`] holds a key and the cluster's genesis, a [`Client`] makes all requests, and a
//! [`ClientError`] says what to do after a failure. A program needs no other crate of Conclave.
//!
//! The client connects to every replica, and accepts a result when f+1 of them agree on it, so that at least one of them
//! is correct. It signs and numbers requests, sends them again until they are answered, and follows changes of the primary
//! and of the members. A request takes effect exactly once, or it fails with an error that says whether it may have taken effect.
//!
//! # Connect
//!
//! The library runs on tokio. It is not published in a registry, so depend on a checkout of Conclave with `path`, or on the
//! repository with `git`:
//!
//! ```toml
//! [dependencies]
//! conclave-client-lib = { path = "../conclave/client-lib" }
//! tokio = { version = "1", features = ["macros", "rt-multi-thread"] }
//! ```
//!
//! A client's *home* is a directory with its key and the cluster's genesis. `conclave init` makes one, and
//! `conclave-node testnet --out net` makes `net/client0` beside four replicas.
//!
//! ```no_run
//! use conclave_client_lib::{Client, ClientError, ClientHome};
//!
//! #[tokio::main]
//! async fn main() -> Result<(), ClientError> {
//!     let client = Client::connect(ClientHome::load("net/client0")?)?;
//!     let (entry, _) = client.get(b"ship/42").await?;
//!     println!("{entry:?}");
//!     client.close().await;
//!     Ok(())
//! }
//! ```
//!
//! [`Client::connect`] returns at once. Each call waits for the cluster, by default for ten seconds
//! ([`Client::with_timeout`]). Create one client per process and clone it for each task: the clones share its connections
//! and its session.
//!
//! # Write
//!
//! A write is final when its call returns, and later reads see it.
//!
//! ```no_run
//! # use conclave_client_lib::{Client, ClientError};
//! use conclave_client_lib::Swapped;
//!
//! # async fn example(client: Client) -> Result<(), ClientError> {
//! let (version, committed) = client.put(b"ship/42", b"at sea").await?;
//! println!("version {version}, in block {}", committed.height);
//!
//! match client.compare_and_swap(b"ship/42", Some(b"at sea"), b"in port").await?.0 {
//!     Swapped::Yes => println!("docked"),
//!     Swapped::No(found) => println!("somebody else was first: {found:?}"),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! [`Client::transact`] runs several compares and operations atomically. [`Client::call`] and [`Client::list`] add etcd's
//! revisions and leases. The modules [`transaction`] and [`store`] have the types of their requests.
//!
//! # Keep a receipt
//!
//! A receipt proves a request and its result to a third party, who needs only the genesis file:
//! `conclave receipt verify receipt.json --genesis genesis.toml`.
//!
//! ```no_run
//! # async fn example(client: conclave_client_lib::Client) -> Result<(), Box<dyn std::error::Error>> {
//! let (_, committed) = client.put(b"ship/42", b"unloaded").await?;
//! if let Some(receipt) = committed.receipt() {
//!     std::fs::write("receipt.json", receipt)?;
//! }
//! # Ok(())
//! # }
//! ```
//!
//! So that reads have receipts too, [`Client::connect`] has each [`Client::get`] ordered, which adds a block. A program that needs
//! no receipts uses [`Client::connect_without_receipts`]: the replicas then need not sign their replies, and reads add no block.
//! A Raft cluster gives no receipts. A [`browse::Browser`] fetches the receipts of earlier requests, and receipts that also prove
//! the client's organization. The module [`receipt`] verifies them.
//!
//! # Watch
//!
//! A watch delivers each change of its keys once and in order, also while replicas fail or lie.
//!
//! ```no_run
//! use conclave_client_lib::WatchOptions;
//!
//! # async fn example(client: conclave_client_lib::Client) -> Result<(), Box<dyn std::error::Error>> {
//! let mut watcher = client.watch(WatchOptions::prefix("ship/")).await?;
//! loop {
//!     let changes = watcher.next().await?;
//!     for event in &changes.events {
//!         println!("{}: {:?} {}", changes.revision, event.kind, event.entry.key.escape_ascii());
//!     }
//! }
//! # }
//! ```
//!
//! [`Client::watch`] fails with a [`CallFailure`], which holds either a [`ClientError`] or the store's refusal, and
//! [`Watcher::next`] with a [`WatchError`]. To resume after a restart, store the last revision and pass the next one to
//! [`WatchOptions::starting_at`]. The modules [`lease`] and [`lock`] provide expiring keys, locks and elections.
//!
//! # Seal values
//!
//! Under a prefix that an owner has sealed, the client encrypts what it writes and decrypts what it reads, so that only chosen
//! organizations can read the values. A program needs no change for that; [`sealing`] has the details.
//!
//! # Call an application
//!
//! An application is code that the organizations have deployed by vote, and that every replica runs. Its calls and replies
//! are JSON. With the application's Rust types, use [`Client::call_application`].
//!
//! ```no_run
//! use conclave_client_lib::ApplicationError;
//!
//! # async fn example(client: conclave_client_lib::Client) -> Result<(), ApplicationError> {
//! let transfer = r#"{"transfer": {"from": "acme", "to": "globex", "amount": 30}}"#;
//! match client.call_json("bank", transfer).await {
//!     Ok(paid) => println!("the balance is {}", paid.reply),
//!     // A refusal is as final as a reply, and has a receipt too.
//!     Err(ApplicationError::Refused(refused)) => println!("{}", refused.reply),
//!     Err(error) => return Err(error),
//! }
//! # Ok(())
//! # }
//! ```
//!
//! # Handle an unknown outcome
//!
//! [`ClientError::kind`] tells a program whether a failed request may have taken effect:
//!
//! ```no_run
//! use conclave_client_lib::ErrorKind;
//!
//! # async fn example(client: conclave_client_lib::Client) {
//! if let Err(error) = client.put(b"ship/42", b"sold").await {
//!     match error.kind() {
//!         ErrorKind::Unreachable | ErrorKind::NotSent | ErrorKind::Busy => {
//!             println!("not written; try again");
//!         }
//!         ErrorKind::OutcomeUnknown => println!("perhaps written"),
//!         _ => println!("{error}"),
//!     }
//! }
//! # }
//! ```
//!
//! A client keeps about as many bytes in flight as the cluster completes in one view-change timeout. Further calls wait in
//! the client, and fail early with [`ErrorKind::NotSent`] if their turn would come too late.
//!
//! If a write was sent and no reply came in time, it may have taken effect, or may do so later: the client keeps resending it.
//! The same holds if you drop the future of a call. Calling again makes a *new* request, which could pay twice. So repeat only a
//! request that is harmless the second time.
//!
//! For an application, give the call an idempotency key, which needs cluster version 3. The cluster then runs the call
//! once, whichever process of your organization repeats it within 24 hours:
//!
//! ```no_run
//! use conclave_client_lib::{ApplicationError, Client, Replied};
//!
//! async fn pay(client: &Client, invoice: &str, transfer: &str) -> Result<Replied<String>, ApplicationError> {
//!     let attempt = || client.call_json_once("bank", invoice, transfer);
//!     let unknown = match attempt().await {
//!         Err(error) if error.is_unknown() => error,
//!         known => return known,
//!     };
//!     for _ in 0..5 {
//!         match attempt().await {
//!             Ok(paid) => return Ok(paid),
//!             Err(ApplicationError::Refused(refused)) if refused.reply.is_of_application() => {
//!                 return Err(ApplicationError::Refused(refused));
//!             }
//!             // Only the application's own result settles the first attempt.
//!             Err(_) => {}
//!         }
//!     }
//!     Err(unknown)
//! }
//! ```
//!
//! A [repeated](Replied::is_repeated) result comes without a receipt; [`browse::Browser::fetch_receipt`] fetches one by its
//! [position](Replied::position). The cluster remembers the application's refusals too, so a corrected call needs a new key.
//!
//! One refusal does not mean that nothing has changed: [`applications::Failure::Repeated`] says that a call with this key has run, and that
//! its result is no longer available.
//!
//! For a write to the store, use a compare that the first attempt makes false, such as [`Client::compare_and_swap`] with values
//! that never recur. If the retry fails its compare and finds your value, the first attempt has taken effect. A read alone
//! does not settle the question, because the write may still be executed after the read.

#![warn(missing_docs)]

// Rustdoc shows the blocks of `Client`'s methods in the order of their modules, so these follow the guide.
mod client;

pub mod transaction;

pub mod store;

mod watch;

pub mod lease;

pub mod lock;

pub mod sealing;

pub mod applications;

pub mod events;

mod idempotent;

pub mod governance;

pub mod browse;
pub mod home;
pub mod receipt;
pub mod secret_fields;

#[doc(hidden)]
pub mod internal;
#[doc(hidden)]
pub mod script;
#[doc(hidden)]
pub mod text;

mod advice;
mod call_failure;
mod callable;
mod client_rights;
mod clock;
mod connection;
mod crowded_out;
mod driver;
mod dry_run;
mod error;
mod gathering;
mod in_force;
mod listing;
mod names;
mod own_fault;
mod own_replicas;
#[cfg(windows)]
mod plain_udp;
mod proven_height;
mod range_counts;
mod renewal;
mod screening;
mod seal_state;
mod session_file;
mod shared_home;
mod socket;
mod status;
mod stored_members;

pub use applications::{ApplicationError, Replied};
pub use call_failure::CallFailure;
pub use client::Client;
pub use conclave_client_core::watch::WatchOptions;
pub use conclave_protocol::frames::read_wire::Consistency;
pub use conclave_protocol::lock::{Fence, FencingToken, TokenError, VerifiedToken};
pub use conclave_protocol::outcome::Refusal;
pub use conclave_protocol::types::{Sequence, Timestamp};
pub use error::{ClientError, ErrorKind, LedgerWentBack};
pub use events::{EventError, Events};
pub use governance::{GovernError, Governed};
pub use home::ClientHome;
pub use lease::{KeepAlive, Lease, LeaseLost};
pub use lock::{Leaders, Leadership, Lock, LockError};
pub use store::{Called, Listed};
pub use transaction::{Committed, Swapped};
pub use watch::{Changes, WatchError, Watcher};
