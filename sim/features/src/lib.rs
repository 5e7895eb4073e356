//! An empty crate that saves the simulator's tests from compiling 170 third-party crates a second time.
//!
//! Cargo gives a crate only the features that the selected packages ask for, so `-p conclave-sim` alone gets other builds of
//! most crates than `--workspace` does. The whole workspace cannot be selected, because its programs refuse to compile with
//! the feature `simulation`. Selected beside the simulator, this package asks for the features of all the others.
