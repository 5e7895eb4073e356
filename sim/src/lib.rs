// This comes first, so that the documentation and its links are left out together with the modules.
#![cfg(feature = "simulation")]
//! The deterministic simulator. It runs real replicas, executors, state transfers and client sessions on simulated disks and
//! links, in virtual time.
//!
//! A seed becomes a [`Plan`](plan::Plan), a [`World`](world::World) carries that out, and [`run::seed`] does both. To test an
//! application of your own, describe it as a [`Workload`](application::Workload).
//!
//! Everything that happens in a run is a function of its seed: the size of the cluster, who lies and how, what the network and
//! the disks do, when the power fails. So every failure can be reproduced: `conclave-sim run --seed S` repeats a run, and
//! `--trace FILE` records what happens in it.
//!
//! | module          | what                                                                                          |
//! |-----------------|-----------------------------------------------------------------------------------------------|
//! | [`hunt`]        | many runs: over seeds, over planted mistakes, and over crash points                           |
//! | [`run`]         | one seed from beginning to end                                                                |
//! | [`scenario`]    | the worked problems of the field, as diagrams                                                 |
//! | [`twins`]       | two correct replicas with one key, partitions and leaders enumerated                          |
//! | [`requests`]    | one ledger under requests whose senders, rights and forms are drawn                           |
//! | [`mistakes`]    | the bugs that can be planted in the product                                                   |
//! | [`world`]       | the event loop, the faults, healing, and the end; the world of colluding replicas             |
//! | [`operators`]   | owners and admins, who change members, clients and limits                                     |
//! | [`plan`]        | what a seed means                                                                             |
//! | [`story`]       | faults that wait for each other                                                               |
//! | [`fault`]       | what can happen to processes, disks, clocks and links                                         |
//! | [`client`]      | correct clients; [`history`] keeps what they saw                                              |
//! | [`node`]        | one replica, with its home, and a file for each thread of a real node                         |
//! | [`adversary`]   | traitors and hostile clients                                                                  |
//! | [`fabric`]      | time, the queue of events, the links, and the observers                                       |
//! | [`application`] | a user's application, its calls and its model                                                 |
//! | [`coverage`]    | the marks that show which rules and rare branches a run reaches                               |
//! | [`check`]       | the properties                                                                                |
//! | [`forgery`]     | false receipts and replies                                                                    |
//! | [`engine`]      | what differs between the protocols                                                            |
//! | [`wish`]        | the changes that operators may want                                                           |
//! | [`disk`]        | a journal and a ledger that lose what was not synced                                          |
//! | [`to_client`]   | the frames that replicas send to clients                                                      |
//! | [`trace`]       | the hash and the text of all that happens in a run                                            |

#![allow(
    clippy::wildcard_enum_match_arm,
    reason = "checks and attackers name what they are about and let the rest pass"
)]

pub mod adversary;
pub mod application;
pub mod check;
pub mod client;
pub mod coverage;
pub mod disk;
pub mod engine;
pub mod fabric;
pub mod fault;
pub mod forgery;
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
pub mod to_client;
pub mod trace;
pub mod twins;
pub mod wish;
pub mod world;

pub use conclave_linearizability::history;
