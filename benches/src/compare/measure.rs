//! Measures a case on a cluster of its own, which is thrown away afterwards.

use conclave_client::cli::for_demo::{Loops, Runner};
use conclave_client::cli::output::Failure;
use std::path::Path;
use std::time::Duration;

use super::figures::Sample;
use super::plan::{Case, Load, Sizes, System};
use super::usage::Readings;
use super::{conclave, etcd};

/// The programs, the place and the times with which cases are measured.
pub(super) struct Bench<'a> {
    conclave: conclave::Programs,
    baseline: Option<conclave::Programs>,
    etcd: Option<etcd::Program>,
    runner: &'a Runner,
    sizes: Sizes,
    warm_up: Duration,
    duration: Duration,
}

/// A running cluster. Dropping it kills its processes and removes their files.
enum Cluster {
    Conclave(conclave::Cluster),
    Etcd(etcd::Cluster),
}

impl<'a> Bench<'a> {
    pub(super) fn new(
        runner: &'a Runner,
        baseline: Option<conclave::Programs>,
        etcd: Option<&Path>,
        sizes: Sizes,
        warm_up: Duration,
        duration: Duration,
    ) -> Result<Self, Failure> {
        let (conclave, etcd) = (conclave::Programs::find()?, etcd::Program::find(etcd)?);
        Ok(Self { conclave, baseline, etcd, runner, sizes, warm_up, duration })
    }

    pub(super) fn etcd_version(&self) -> Option<String> {
        self.etcd.as_ref().map(|etcd| etcd.version.clone())
    }

    pub(super) fn can_run(&self, case: &Case) -> bool {
        case.system != System::Etcd || self.etcd.is_some()
    }

    /// Measures a new cluster once.
    pub(super) async fn run(&self, case: &Case) -> Result<Sample, Failure> {
        let cluster = self.start(case).await?;
        // On one machine a block of a large cluster takes up to a second, and a run needs many.
        let times = u32::try_from(case.replicas / 8).unwrap_or(u32::MAX).max(1);
        let loops = case.loops(self.warm_up * times, self.duration * times);
        cluster.load(case.load, &loops, self.sizes).await
    }

    /// Measures a new cluster again and again, until it holds this many keys.
    pub(super) async fn grow(&self, case: &Case, keys: u64) -> Result<Vec<Sample>, Failure> {
        let cluster = self.start(case).await?;
        let loops = case.loops(Duration::ZERO, self.duration);
        let mut samples: Vec<Sample> = Vec::new();
        // The loop ends, since a run without a single put is a failure.
        while samples.iter().map(|sample| sample.operations).sum::<u64>() < keys {
            samples.push(cluster.load(case.load, &loops, self.sizes).await?);
        }
        Ok(samples)
    }

    async fn start(&self, case: &Case) -> Result<Cluster, Failure> {
        let directory = self.runner.directory()?;
        let programs = self.baseline.as_ref().filter(|_| case.baseline).unwrap_or(&self.conclave);
        Ok(match self.etcd.as_ref().filter(|_| case.system == System::Etcd) {
            Some(etcd) => Cluster::Etcd(etcd.start(case, directory).await?),
            None => Cluster::Conclave(programs.start(case, directory).await?),
        })
    }
}

impl Cluster {
    async fn load(&self, load: Load, loops: &Loops, sizes: Sizes) -> Result<Sample, Failure> {
        let (sample, readings) = match self {
            Self::Conclave(it) => {
                Readings::during(&it.processes(), it.load(load, loops, sizes)).await
            }
            Self::Etcd(it) => Readings::during(&it.processes(), it.load(loops)).await,
        };
        let sample = sample?;
        let usage = readings.usage(loops.duration, sample.ops_per_second);
        Ok(Sample { usage: usage.filter(|_| load == Load::Requests), ..sample })
    }
}
