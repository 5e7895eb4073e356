//! Reports of tests that this machine cannot run.

use std::io::Write as _;

/// Reports on standard error that `what` was not tested, in a line that `.ci/gate` repeats at its end, and that fails
/// CI. It does not use `eprintln!`, whose output the test harness hides where a test passes.
pub fn skipped(what: &str, reason: &str) {
    let _ = std::io::stderr().write_all(format!("skipped: {what}, because {reason}\n").as_bytes());
}
