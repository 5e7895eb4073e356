//! The runner under `bench --compare` and `conclave-compare`. The two commands choose what is measured and how it is
//! reported; how a figure comes about is decided here, so that the same question gives the same figure.
//!
//! A side is one of the systems that are compared, and a case is a side under one load. [`alternate`] orders the runs.
//! Each run has a new cluster, which is the only one that runs, in a directory from the [`Runner`].
//!
//! | file         | job                                                                    |
//! |--------------|------------------------------------------------------------------------|
//! | `testnet`    | starts a cluster of any `conclave-node`, and measures it under a load  |
//! | `counters`   | the resources that the replicas used meanwhile                         |
//! | `statistics` | medians, ratios and ranges over the rounds                             |
//! | `chart`      | draws                                                                  |
//! | `machine`    | describes where the figures were measured, and how busy it was         |

pub(in crate::cli) mod chart;
pub(super) mod counters;
pub(in crate::cli) mod machine;
pub(in crate::cli) mod statistics;
pub(in crate::cli) mod testnet;

use conclave_config::ExitCode;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

use crate::cli::output::Failure;
use machine::Machine;

/// The place in which the clusters of a comparison run.
#[derive(Debug)]
pub struct Runner {
    place: PathBuf,
}

impl Runner {
    /// Makes the directory at once: if it cannot be written, that should not turn out after minutes of measuring.
    pub fn new(place: &Path) -> Result<Self, Failure> {
        if place.is_file() {
            return Err(Failure::new(
                ExitCode::Io,
                format!("{} is a file, and --out takes a directory", place.display()),
            ));
        }
        std::fs::create_dir_all(place).map_err(|error| Failure::file("make", place, &error))?;
        Ok(Self { place: place.to_owned() })
    }

    /// Describes this machine, with the file system of the clusters.
    pub fn machine(&self) -> Machine {
        Machine::of(&self.place)
    }

    /// An empty directory for the cluster of one run.
    pub fn directory(&self) -> Result<TempDir, Failure> {
        TempDir::with_prefix_in("cluster-", &self.place)
            .map_err(|error| Failure::file("make a directory in", &self.place, &error))
    }
}

/// The runs of a comparison in their order, each with its round, counted from 1. Every round measures each case once,
/// so that a machine whose speed drifts treats all alike. Cases that are compared should follow each other.
pub fn alternate<Case>(cases: &[Case], rounds: u32) -> impl Iterator<Item = (u32, &Case)> {
    (1..=rounds).flat_map(move |round| cases.iter().map(move |case| (round, case)))
}
