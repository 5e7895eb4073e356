//! A short run of the fuzzer: every decoder reads some thousands of broken inputs.

use conclave_tests::{binaries, command};
use std::time::Duration;

/// The run is a fixed amount of work, which takes half a minute of a core that other tests share.
const LIMIT: Duration = Duration::from_secs(240);

#[test]
fn every_decoder_reads_broken_inputs_without_a_panic_or_a_large_allocation() {
    let directory = tempfile::TempDir::new().expect("a temporary directory");
    let save = directory.path().join("failing-input");
    let save = save.to_string_lossy();
    let seed = conclave_tests::seed().to_string();
    // The count ends each run, so that a faster machine reads the same inputs.
    let arguments = ["--seed", &seed, "--executions", "20000", "--for", "1h", "--save", &save];
    let outcome =
        command::run_with_input(&binaries::conclave_fuzz(), arguments, "", LIMIT).succeeds();
    println!("{}", outcome.stdout);
}
