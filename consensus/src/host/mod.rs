//! The hosts, which connect the engine, the ledger and state transfer in a process. The node and the simulator share
//! them.
//!
//! A process has four hosts, each with a thread of its own: [`ReplicaHost`] drives the engine and its journal,
//! [`LedgerHost`] executes decided batches, [`BackgroundHost`] does slow work, and [`TransferHost`] fetches missing
//! state and blocks from peers, serves them to peers, and decides what is pruned. A host is a plain struct. Its caller hands it events or tasks,
//! takes out one action at a time, and carries out each action before it asks for the next. The caller provides queues,
//! sockets, disks and clocks, real or simulated. An action of one host may be a task for another.
//!
//! [`IngressHost`] stands in front of them and has no thread of its own: it decides where a client's frame goes, and which
//! connections get an answer. It names a client's [`Offence`], except for a bad signature or a full queue, which the
//! caller finds when it verifies the request. [`Debts`] says how long the offender is not read.
//!
//! [`FeedHost`] reads the ledger beside its owner, and pushes its changes to the clients that watch them.
//!
//! A new [`Effect`](conclave_engines::engine::Effect) needs changes in [`conclave_engines::engine`], in the engine that emits it, and in the
//! one `match` in [`ReplicaHost::poll`].

mod abuse;
mod announcing;
mod background;
mod evidence;
mod feeds;
mod filling;
mod independence;
mod ingress;
pub mod journals;
mod leases;
mod ledger;
mod ledger_task;
mod notices;
mod pages;
mod pruning;
mod recent;
mod replica;
pub mod restoring;
mod routes;
mod seal_announcing;
mod transfer;

pub use abuse::{Debts, Offence};
pub use announcing::Announce;
pub use background::{BackgroundHost, BackgroundTask};
pub use evidence::{EvidenceKeeper, ExaminedEvidence, NewFault};
pub use feeds::{FeedHost, FeedLinks, RecentChanges, feed_request};
pub use filling::CertificateCheck;
pub use ingress::{IngressHost, IngressOutput, queue_full};
pub use leases::LeaseNews;
pub use ledger::{LedgerHost, LedgerNews, LedgerOutput, ReadOutput, ReadPermission, Recorded};
pub use ledger_task::LedgerTask;
pub use notices::Notices;
pub use pages::{PagesServed, Paging, Scan};
pub use pruning::SnapshotOutcome;
pub use replica::{ReplicaEvent, ReplicaHost, ReplicaOutput};
pub use seal_announcing::seal_announcement;
pub use transfer::{TransferHost, TransferNote, TransferOutput, TransferTask};
