// This comes first, so that the documentation and its links are left out together with the modules.
#![cfg(feature = "simulation")]
//! A whole cluster from one number: real replicas, executors, state transfers and client sessions on simulated disks
//! and wires, in virtual time.
//!
//! Everything that happens in a run is a function of its seed: the size of the cluster, who lies and how, what the
//! network and the disks do, when the power fails. So whatever a seed finds, it finds again:
//! `conclave-sim run --seed S` repeats it, and with `--trace FILE` writes down what happens.
//!
//! | module        | what                                                                              |
//! |---------------|-----------------------------------------------------------------------------------|
//! | [`plan`]      | what a seed means                                                                  |
//! | [`world`]     | the event loop, the faults, healing, and the end                                   |
//! | [`fabric`]    | time, the queue of events, links; [`losses`] of chosen messages                    |
//! | [`node`]      | one replica, with `effects` (its replica thread), `ledger` (executor, background), `ingress`, `feeds`, `transfer` |
//! | [`story`]     | faults that wait for each other                                                    |
//! | [`engine`]    | what differs between the protocols; `translation` gives Tendermint's messages in PBFT's terms |
//! | [`disk`]      | what survives a process; `backups` are the snapshots that operators restore        |
//! | [`client`]    | correct clients, with `reader`, `coordination` and `client_home`; [`history`] keeps what they saw |
//! | [`operators`] | owners and admins, who read the [`chronicle`] and write into each replica's [`home`] |
//! | [`application`] | a user's application, its calls and its model                                    |
//! | [`adversary`] | traitors and hostile clients                                                       |
//! | [`check`]     | the properties                                                                     |
//! | [`coverage`]  | marks in the product, and in `observed`: which rules and rare branches runs reach    |
//! | [`mistakes`]  | what can be made wrong in the product on purpose; [`mutants`] sees to it that each is caught |
//! | [`scenario`]  | the worked problems of the field, as diagrams                                      |
//! | [`twins`]     | two correct replicas with one key, partitions and leaders enumerated                |
//! | [`run`]       | one seed from beginning to end; [`hunt`] many                                      |

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "checks and attackers name what they are about and let the rest pass"
)]

pub mod adversary;
pub mod application;
mod backups;
pub mod check;
pub mod chronicle;
pub mod client;
mod client_home;
mod coordination;
pub mod coverage;
pub mod crash_points;
pub mod disk;
mod effects;
pub mod engine;
pub mod fabric;
mod feeds;
pub mod home;
pub mod hunt;
mod ingress;
pub mod keys;
mod ledger;
pub mod losses;
pub mod mistakes;
pub mod mutants;
pub mod node;
mod observed;
pub mod old_frames;
pub mod operators;
mod order;
pub mod plan;
mod pruning;
mod quorum_reads;
pub mod random;
mod reader;
pub mod run;
pub mod scenario;
pub mod signatures;
pub mod story;
pub mod trace;
mod transfer;
mod translation;
pub mod twins;
pub mod world;

pub use conclave_linearizability::history;
