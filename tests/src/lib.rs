//! Tools for the end-to-end tests, which use real processes, real sockets and real disks.
//!
//! A [`Cluster`] is a testnet that the real `conclave-node testnet` wrote. Each has loopback addresses of its own, so
//! that any number of test processes can run at once on the default ports. Its nodes stop when their
//! standard input closes (`--stop-on-eof`), so they end with the test process however it ends. A [`Workload`] writes
//! from many tasks at once and remembers every write that was acknowledged, and [`audit`] then finds each of them in
//! the ledger of every replica.
//!
//! No test sleeps for a fixed time to let something happen: [`wait::until`] polls a condition under a deadline far
//! above the time that it takes, and when the deadline passes reports the last state that it saw.
//!
//! [`siege`] attacks such a cluster for as long as one likes, and checks it at the end; [`proxy`] gives it a bad
//! network.
//!
//! Reading order: [`cluster`], [`workload`], [`audit`], [`siege`]; the other modules are their tools.
//!
//! This crate is internal to Conclave, and changes freely between releases.

pub mod audit;
pub mod binaries;
pub mod browser;
pub mod bucket;
pub mod cluster;
pub mod command;
pub mod crowd;
pub mod fuzz;
pub mod history;
pub mod hosts;
pub mod http;
pub mod machine;
mod members;
pub mod node;
pub mod page;
pub mod postgres;
pub mod prometheus;
pub mod proxy;
pub mod quic;
pub mod raw_client;
pub mod recorder;
mod running;
mod seed;
pub mod shell;
pub mod siege;
mod skip;
pub mod wait;
pub mod workload;

pub use conclave_config::print_line;
pub use conclave_config::program::output;

pub use cluster::{Cluster, Setup};
pub use command::CommandOutcome;
pub use conclave_linearizability::linearizable;
pub use conclave_node::traitor;
#[cfg(feature = "simulation")]
pub use conclave_sim as sim;
pub use running::Running;
pub use seed::seed;
pub use skip::skipped;
pub use workload::Workload;
