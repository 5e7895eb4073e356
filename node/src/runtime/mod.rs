//! The threads of a node and what they share.
//!
//! | thread      | owns                                   | waits for          |
//! |-------------|----------------------------------------|--------------------|
//! | transport   | the QUIC endpoints                     | sockets            |
//! | verify-N    | nothing; decodes and verifies          | its queue          |
//! | replica     | the engine                             | its queue, ticks   |
//! | journal     | the journal                            | the disk           |
//! | executor    | the ledger                             | its queue          |
//! | background  | checkpoints, supplies, evidence        | its queue, the disk|
//! | transfer    | fetches and serves state, older blocks | its queue, its pace|
//! | status      | answers to clients' questions          | questions, its pace|
//! | browse      | replies with blocks and histories      | queries, the disk  |
//! | past        | the index of the past; replies from it | queries, its pace  |
//! | scans       | reads long pages from snapshots        | its queue, the disk|
//! | feeds       | pushes changes to watching clients     | blocks, its pace   |
//! | home        | the members file                       | its pace, the ledger|
//! | http        | its listener                           | sockets            |
//!
//! If the replica's or the executor's thread sleeps, the thread that brings it work may do this work itself, see `cells`.
//!
//! All queues are bounded: peers' and clients' shares by `inbox::Quota`, internal ones by the window of the protocol.
//!
//! Further threads write the log, wait for signals, measure the disk, flush RocksDB for the journal, and read
//! snapshots for the operator.

pub(crate) mod background;
pub(crate) mod block_times;
pub(crate) mod browse;
pub(crate) mod cells;
pub(crate) mod clocks;
pub(crate) mod delays;
pub(crate) mod echo_orders;
pub(crate) mod evidence;
pub(crate) mod executor_thread;
mod failure;
pub(crate) mod feeds;
pub(crate) mod home;
pub(crate) mod home_queue;
pub(crate) mod home_report;
pub(crate) mod inbox;
pub(crate) mod ingress;
pub(crate) mod keeping_up;
pub(crate) mod leadership;
pub(crate) mod lease;
pub(crate) mod ledger_report;
pub(crate) mod members;
pub(crate) mod own_proposals;
pub(crate) mod past;
pub(crate) mod peer_directory;
mod queries;
pub(crate) mod read_share;
pub(crate) mod replica_thread;
pub(crate) mod scans;
mod shared;
pub(crate) mod slots;
pub(crate) mod snapshot_source;
pub(crate) mod status_queue;
pub(crate) mod transfer;
pub(crate) mod transfer_queue;
pub(crate) mod verify;
pub(crate) mod verify_queue;
pub(crate) mod view_changes;
pub(crate) mod waiting_reads;
pub(crate) mod watchdog;

pub use failure::{Failure, StopReason};
pub use leadership::Leadership;
pub use shared::NodeState;
