//! Paths of the programs under test.

use std::path::{Path, PathBuf};

/// The node's program.
#[must_use]
pub fn conclave_node() -> PathBuf {
    beside_this_test("conclave-node")
}

/// The attacking replica's program.
#[must_use]
pub(crate) fn conclave_traitor() -> PathBuf {
    beside_this_test("conclave-traitor")
}

/// A node's program with an application.
#[must_use]
pub fn conclave_greeter() -> PathBuf {
    beside_this_test("conclave-greeter")
}

/// The program of the fuzzer.
#[must_use]
pub fn conclave_fuzz() -> PathBuf {
    beside_this_test("conclave-fuzz")
}

/// A node's program with the bank.
#[must_use]
pub fn conclave_bank_node() -> PathBuf {
    beside_this_test("conclave-bank-node")
}

/// The program of the sieges.
#[must_use]
pub fn conclave_siege() -> PathBuf {
    beside_this_test("conclave-siege")
}

/// The client's program.
#[must_use]
pub fn conclave() -> PathBuf {
    beside_this_test("conclave")
}

/// A program of the build that this test belongs to: cargo puts tests into `release/build/PACKAGE/HASH/out`
/// and programs into `release`.
///
/// # Panics
/// If it is not there; the message says how to build it.
fn beside_this_test(name: &str) -> PathBuf {
    let test = std::env::current_exe().expect("a process knows its own program");
    let candidates = test.ancestors().skip(1).take(5).map(|directory| directory.join(name));
    let found = candidates.into_iter().find(|path| path.is_file());
    found.unwrap_or_else(|| {
        let place = test.ancestors().nth(5).unwrap_or(Path::new("target/release"));
        panic!(
            "{} is not there, and the end-to-end tests run it; build it with `cargo build --release --workspace`",
            place.join(name).display()
        )
    })
}
