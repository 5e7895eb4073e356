//! Measures a case on a cluster of its own, which is thrown away afterwards.

use conclave_client::cli::output::Failure;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;

use super::figures::Sample;
use super::plan::{Case, Sizes, System};
use super::{conclave, etcd};

/// The programs, the place and the times with which cases are measured.
pub(super) struct Bench {
    conclave: conclave::Programs,
    etcd: Option<etcd::Program>,
    place: PathBuf,
    sizes: Sizes,
    warm_up: Duration,
    duration: Duration,
}

/// A running cluster. Dropping it kills its processes.
enum Cluster {
    Conclave(conclave::Cluster),
    Etcd(etcd::Cluster),
}

impl Bench {
    pub(super) fn new(
        place: &Path,
        etcd: Option<&Path>,
        sizes: Sizes,
        warm_up: Duration,
        duration: Duration,
    ) -> Result<Self, Failure> {
        let (conclave, etcd) = (conclave::Programs::find()?, etcd::Program::find(etcd)?);
        Ok(Self { conclave, etcd, place: place.to_owned(), sizes, warm_up, duration })
    }

    pub(super) fn etcd_version(&self) -> Option<String> {
        self.etcd.as_ref().map(|etcd| etcd.version.clone())
    }

    pub(super) fn can_run(&self, case: &Case) -> bool {
        case.system != System::Etcd || self.etcd.is_some()
    }

    /// Measures a new cluster once.
    pub(super) async fn run(&self, case: &Case) -> Result<Sample, Failure> {
        let directory = self.directory()?;
        let cluster = self.start(case, directory.path()).await?;
        // On one machine a block of a large cluster takes up to a second, and a run needs many.
        let times = u32::try_from(case.replicas / 8).unwrap_or(u32::MAX).max(1);
        cluster.load(case, self.sizes, self.warm_up * times, self.duration * times).await
    }

    /// Measures a new cluster again and again, until it holds this many keys.
    pub(super) async fn grow(&self, case: &Case, keys: u64) -> Result<Vec<Sample>, Failure> {
        let directory = self.directory()?;
        let cluster = self.start(case, directory.path()).await?;
        let mut samples: Vec<Sample> = Vec::new();
        // The loop ends, since a run without a single put is a failure.
        while samples.iter().map(|sample| sample.operations).sum::<u64>() < keys {
            samples.push(cluster.load(case, self.sizes, Duration::ZERO, self.duration).await?);
        }
        Ok(samples)
    }

    fn directory(&self) -> Result<TempDir, Failure> {
        TempDir::with_prefix_in("cluster-", &self.place)
            .map_err(|error| Failure::file("write", &self.place, &error))
    }

    async fn start(&self, case: &Case, directory: &Path) -> Result<Cluster, Failure> {
        Ok(match self.etcd.as_ref().filter(|_| case.system == System::Etcd) {
            Some(etcd) => Cluster::Etcd(etcd.start(case, directory).await?),
            None => Cluster::Conclave(self.conclave.start(case, directory).await?),
        })
    }
}

impl Cluster {
    async fn load(
        &self,
        case: &Case,
        sizes: Sizes,
        warm_up: Duration,
        duration: Duration,
    ) -> Result<Sample, Failure> {
        match self {
            Self::Conclave(cluster) => cluster.load(case, sizes, warm_up, duration).await,
            Self::Etcd(cluster) => cluster.load(case, warm_up, duration).await,
        }
    }
}
