//! The programs `conclave-demo` and `conclave-compare`, and the end-to-end tests, share these items with the commands.
//!
//! These items are public only because Cargo compiles a program as a crate of its own. They are not part of the
//! library's interface, and any release may change them.

pub use super::bench::compare::scenario::network::connect_sites;
pub use super::bench::loops::{Loops, Start, repeat};
pub use super::bench::profile::{BUILD, note_build};
pub use super::bench::recorder::{Recorder, Summary, Window};
pub use super::bench::runner::chart::{CURVE_CLIENTS, Chart, Line, Mark};
pub use super::bench::runner::machine::Machine;
pub use super::bench::runner::statistics::{Spread, median_of, number};
pub use super::bench::runner::testnet::{Measurement, Testnet};
pub use super::bench::runner::{Runner, alternate};
pub use super::bench::workload::{Keys, KeysOrder};
pub use super::cluster::network::Network;
pub use super::cluster::node::{Node, TRAITOR, as_replica, find_program, run_node};
pub use super::cluster::process::{Process, log_to};
pub use super::cluster::proxy::listen_on;
pub use super::cluster::writers::Writers;
pub use super::cluster::{Cluster, Shape};
pub use super::common::run_blocking;
pub use super::console::Page;
pub use super::console::demonstration::{
    Act, Ask, Board, Contender, Deceit, Demonstration, DemonstrationStep, Exhibit, Figure, Harm,
    Scene, Slide, StepOutcome,
};
pub use super::demo::{Demo, run_program};
pub use super::governance::all_owners::Owners;
pub use super::keys::get::Level;
pub use super::proofs::evidence::check as check_evidence;
pub use super::proofs::receipt::check as check_receipt;

use conclave_client_lib::Client;
use std::path::PathBuf;

use super::import::Import;
use super::import::pipeline::Imported;
use super::output::Failure;

/// Imports a CSV file as `conclave import` does with `--key` and `--prefix`.
pub async fn import_csv(
    client: &Client,
    file: PathBuf,
    key: &str,
    prefix: &str,
) -> Result<Imported, Failure> {
    Ok(Import::of(file, key).with_prefix(prefix).import(client, |_| {}).await?.imported)
}
