//! Measures a case on a cluster of its own, which is thrown away afterwards.

use conclave_client::cli::for_demo::{Loops, Runner};
use conclave_client::cli::output::Failure;
use std::time::Duration;

use super::figures::{Growth, Sample};
use super::plan::{Case, Load, OCCASIONAL_WRITERS, Plan, STEADY_RATE, System, at_rate};
use super::program::Hosts;
use super::uplinks::Uplinks;
use super::usage::{Readings, peak_memory};
use super::{comet, conclave, etcd};

/// The programs, the place and the plan with which cases are measured.
pub(super) struct Bench<'a> {
    pub(super) conclave: conclave::Programs,
    pub(super) baseline: Option<conclave::Programs>,
    pub(super) etcd: Option<etcd::Program>,
    pub(super) comet: Option<comet::Program>,
    pub(super) runner: &'a Runner,
    pub(super) plan: &'a Plan,
}

/// A running cluster. Dropping it kills its processes and removes their files.
enum Cluster {
    Conclave(conclave::Cluster),
    Etcd(etcd::Cluster),
    Comet(comet::Cluster),
}

impl Bench<'_> {
    /// Measures a new cluster once.
    pub(super) async fn run(&self, case: &Case) -> Result<Sample, Failure> {
        let uplinks = case.limited.then(Uplinks::new).transpose()?;
        let mut cluster = self.start(case).await?;
        if case.load == Load::Restarts {
            return cluster.restart_in_turn().await;
        }
        let times = |seconds| Duration::from_secs_f64(seconds) * case.duration_factor();
        let loops = case.loops(times(self.plan.warm_up_s), times(self.plan.duration_s));
        let (load, processes) = (cluster.load(case.load, &loops, self.plan), cluster.processes());
        let Some(uplinks) = &uplinks else { return load.await };
        tokio::select! {
            // The limits are in place before the load begins.
            biased;
            Err(failure) = uplinks.limit(&processes) => Err(failure),
            sample = load => Ok(Sample { usage: None, ..sample? }),
        }
    }

    /// Measures a new cluster until it holds this many keys. After a failure, `growth` keeps the samples so far.
    pub(super) async fn grow(&self, growth: &mut Growth, keys: u64) -> Result<(), Failure> {
        let case = growth.case;
        let mut cluster = self.start(&case).await?;
        let loops = self.plan.growth_loops(&case);
        // The loop ends, since a run without a single put is a failure.
        while growth.keys() < keys {
            growth.samples.push(cluster.load(case.load, &loops, self.plan).await?);
        }
        growth.memory_bytes = peak_memory(&cluster.processes());
        if let Cluster::Conclave(cluster) = &mut cluster {
            growth.restart_s = Some(cluster.restart().await?.as_secs_f64());
        }
        Ok(())
    }

    async fn start(&self, case: &Case) -> Result<Cluster, Failure> {
        let directory = self.runner.directory()?;
        let programs = self.baseline.as_ref().filter(|_| case.baseline).unwrap_or(&self.conclave);
        Ok(match (case.system, &self.etcd, &self.comet) {
            (System::Etcd, Some(etcd), _) => {
                Cluster::Etcd(etcd.start(case, Hosts::new(case, directory)?).await?)
            }
            (System::Comet | System::CometDefaults, _, Some(comet)) => {
                Cluster::Comet(comet.start(case, Hosts::new(case, directory)?).await?)
            }
            _ => Cluster::Conclave(programs.start(case, directory).await?),
        })
    }
}

impl Cluster {
    fn processes(&self) -> Vec<u32> {
        match self {
            Self::Conclave(it) => it.processes(),
            Self::Etcd(it) => it.hosts.processes(),
            Self::Comet(it) => it.hosts.processes(),
        }
    }

    async fn restart_in_turn(&mut self) -> Result<Sample, Failure> {
        match self {
            Self::Conclave(it) => it.restart_in_turn().await,
            Self::Etcd(it) => it.restart_in_turn().await,
            Self::Comet(it) => it.restart_in_turn().await,
        }
    }

    async fn load(&self, load: Load, loops: &Loops, plan: &Plan) -> Result<Sample, Failure> {
        let main = async {
            match self {
                Self::Conclave(it) => it.load(load, loops, plan.sizes).await,
                Self::Etcd(it) if load == Load::Steady => {
                    it.load(&at_rate(STEADY_RATE, loops)).await
                }
                Self::Etcd(it) => it.load(loops).await,
                Self::Comet(it) => it.load(load, loops).await,
            }
        };
        let run = async {
            let (sample, others) = tokio::try_join!(main, self.occasional_writers(load, loops))?;
            Ok::<_, Failure>(Sample { others_p50_ms: others.map(|it| it.p50_ms), ..sample })
        };
        let (sample, readings) = Readings::during(&self.processes(), run).await;
        let sample = sample?;
        let usage = readings.usage(loops.duration, sample.ops_per_second);
        Ok(Sample { usage: usage.filter(|_| load == Load::Requests), ..sample })
    }

    /// Runs the occasional writers, if this load has any.
    async fn occasional_writers(
        &self,
        load: Load,
        loops: &Loops,
    ) -> Result<Option<Sample>, Failure> {
        let count = OCCASIONAL_WRITERS;
        match self {
            _ if load != Load::Unequal => Ok(None),
            Self::Conclave(it) => it.put_at_rate(count, 1..=count, loops).await.map(Some),
            Self::Etcd(it) => {
                it.load(&Loops { clients: 1, ..at_rate(count, loops) }).await.map(Some)
            }
            Self::Comet(_) => Ok(None),
        }
    }
}
