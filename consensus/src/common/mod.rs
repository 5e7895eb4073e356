//! The types and rules that all other folders share. Nothing here imports from them.
//!
//! [`types`] has the numbers and identifiers, and [`message`] the requests, batches and blocks, which [`wire`] encodes.
//! [`membership`] names the replicas and clients of a cluster, and [`quorum`] says how many replicas have to agree. The
//! membership changes from epoch to epoch: [`epoch_ends`] keeps how the newest epochs ended, and [`epoch_chain`] proves
//! the members of an epoch from those of genesis. With them, [`proven_header`] judges every header. [`authorize`] says
//! what a client may do, and [`outcome`] what it is told. A [`salt`] tells the processes of one session apart.
//! [`allowance`] limits rates, and [`generations`] bounds caches. On slow links `response_time` adapts timeouts,
//! [`in_flight`] keeps copies from following their originals, and a request's [`size`] decides how it is treated.
//! A [`dispute`] says that a ledger may be wrong.
//!
//! Operators raise the cluster's [`version`] by consent, and with it the [`rules`] of execution.
//! From version 2 on, [`tagged`] operations change the
//! [`configuration`] of an epoch, which holds its voters and [`limits`]. A key enters by a [`join`] statement, and the
//! [`roster`] tells agreement and the transport who takes part. Requests of one client may then share a signature, as
//! a [`bundle`].

pub mod allowance;
pub mod applications;
pub mod authorize;
pub mod bundle;
pub mod commit_proof;
pub mod configuration;
pub mod decision;
pub mod dispute;
pub mod engine_status;
pub mod epoch_chain;
pub mod epoch_ends;
pub mod generations;
pub mod in_flight;
pub mod join;
pub mod key_changes;
pub mod kind;
pub mod kv;
pub mod limits;
pub mod membership;
pub mod message;
pub mod outcome;
pub mod own_voters;
pub mod past;
pub mod protocols;
pub mod proven_header;
pub mod quorum;
pub mod registry_keys;
mod request;
pub(crate) mod response_time;
pub mod retention;
pub mod roster;
pub mod rules;
pub mod salt;
pub mod size;
pub mod state_proof;
pub mod state_trie;
pub mod table;
pub mod tagged;
pub mod transfer_target;
pub mod types;
pub mod version;
pub mod wire;
