// This comes first, so that the documentation and its links are left out together with the modules.
#![cfg(feature = "simulation")]
//! The deterministic simulator. It runs real replicas, executors, state transfers and client sessions on simulated disks and
//! links, in virtual time.
//!
//! Everything that happens in a run is a function of its seed: the size of the cluster, who lies and how, what the network and
//! the disks do, when the power fails. So every failure can be reproduced: `conclave-sim run --seed S` repeats a run, and
//! `--trace FILE` records what happens in it.
//!
//! | module          | what                                                                                          |
//! |-----------------|-----------------------------------------------------------------------------------------------|
//! | [`run`]         | one seed from beginning to end                                                                |
//! | [`hunt`]        | many runs: over seeds, over planted mistakes, and over crash points                           |
//! | [`plan`]        | what a seed means                                                                             |
//! | [`world`]       | the event loop, the faults, healing, and the end; the world of colluding replicas             |
//! | [`fabric`]      | time, the queue of events, the links, and the trace                                           |
//! | [`node`]        | one replica, with its disks, its home, and a file for each thread of a real node              |
//! | [`engine`]      | what differs between the protocols                                                            |
//! | [`client`]      | correct clients; [`history`] keeps what they saw                                              |
//! | [`operators`]   | owners and admins, who change members, clients and limits                                     |
//! | [`application`] | a user's application, its calls and its model                                                 |
//! | [`requests`]    | one ledger under requests whose senders, rights and forms are drawn                           |
//! | [`adversary`]   | traitors and hostile clients                                                                  |
//! | [`story`]       | faults that wait for each other                                                               |
//! | [`check`]       | the properties                                                                                |
//! | [`coverage`]    | the marks that show which rules and rare branches a run reaches                               |
//! | [`mistakes`]    | the bugs that can be planted in the product                                                   |
//! | [`scenario`]    | the worked problems of the field, as diagrams                                                 |
//! | [`twins`]       | two correct replicas with one key, partitions and leaders enumerated                          |

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "checks and attackers name what they are about and let the rest pass"
)]

pub mod adversary;
pub mod application;
pub mod check;
pub mod client;
pub mod coverage;
pub mod engine;
pub mod fabric;
pub mod hunt;
pub mod keys;
pub mod mistakes;
pub mod node;
pub mod operators;
pub mod plan;
pub mod random;
pub mod requests;
pub mod run;
pub mod scenario;
pub mod story;
mod structure;
pub mod twins;
pub mod world;

pub use conclave_linearizability::history;
