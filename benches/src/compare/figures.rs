//! Everything that a comparison has measured, as `figures.json` keeps it.

use conclave_client::cli::for_demo::{BUILD, Machine, Recorder, Summary, number};
use conclave_client::cli::output::Failure;
use serde::{Deserialize, Serialize};
use std::path::Path;
use std::time::Duration;

use super::plan::{Case, Load, Plan, System};
use super::usage::UsagePerOperation;

/// The result of one run. The fields up to `mean_bundle` are those of `conclave bench -w json`.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Sample {
    pub(super) operations: u64,
    pub(super) duration_s: f64,
    pub(super) ops_per_second: f64,
    pub(super) p50_ms: f64,
    pub(super) p99_ms: f64,
    pub(super) max_ms: Option<f64>,
    /// Transactions that failed.
    pub(super) errors: u64,
    /// CPU time of all replicas together; not measured for etcd.
    pub(super) cpu_us_per_op: Option<f64>,
    /// Requests for each signature of a client.
    pub(super) mean_bundle: Option<f64>,
    /// From the start of a put until a watcher has its event.
    pub(super) event_p99_ms: Option<f64>,
    /// Of the occasional writers beside this load.
    pub(super) others_p50_ms: Option<f64>,
    /// Seconds of CPU time in each second, of all replicas together.
    pub(super) replicas_cores: Option<f64>,
    /// The same of the client.
    pub(super) client_cores: Option<f64>,
    pub(super) usage: Option<UsagePerOperation>,
}

impl Sample {
    /// The counts and latencies of a load. It is an error if there are none.
    pub(super) fn of(recorder: &Recorder) -> Result<Self, Failure> {
        recorder.verdict().map(|()| recorder.summary().into())
    }

    /// A load whose clients do not wait, and so know no latencies.
    pub(super) fn of_count(operations: u64, elapsed: Duration) -> Self {
        let duration_s = elapsed.as_secs_f64();
        Self {
            operations,
            duration_s,
            ops_per_second: operations as f64 / duration_s,
            ..Self::default()
        }
    }

    /// The cores of replicas and client together.
    pub(super) fn cores(&self) -> Option<f64> {
        Some(self.replicas_cores? + self.client_cores?)
    }
}

impl From<Summary> for Sample {
    fn from(summary: Summary) -> Self {
        let Summary { operations, duration_s, ops_per_second, p50_ms, p99_ms, errors, .. } =
            summary;
        let max_ms = Some(summary.max_ms);
        Self {
            operations,
            duration_s,
            ops_per_second,
            p50_ms,
            p99_ms,
            max_ms,
            errors,
            ..Self::default()
        }
    }
}

/// One case in one round.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct CaseRun {
    pub(super) case: Case,
    pub(super) round: u32,
    pub(super) sample: Sample,
}

/// Runs that followed each other on one cluster.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Growth {
    pub(super) case: Case,
    pub(super) samples: Vec<Sample>,
    /// The most resident memory that a node has had.
    pub(super) memory_bytes: Option<u64>,
    /// From a kill of all replicas at the end until the next write; only measured for Conclave.
    pub(super) restart_s: Option<f64>,
}

impl Growth {
    pub(super) fn new(case: Case) -> Self {
        Self { case, samples: Vec::new(), memory_bytes: None, restart_s: None }
    }

    pub(super) fn seconds(&self) -> f64 {
        self.samples.iter().map(|sample| sample.duration_s).sum()
    }

    pub(super) fn keys(&self) -> u64 {
        self.samples.iter().map(|sample| sample.operations).sum()
    }
}

/// The conditions and results of a comparison.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Figures {
    pub(super) version: String,
    /// The Cargo profile of the programs; `None` in the file of a release that did not record it.
    pub(super) build: Option<String>,
    /// `None` if etcd is not installed.
    pub(super) etcd_version: Option<String>,
    /// `None` if CometBFT is not installed.
    pub(super) cometbft_version: Option<String>,
    pub(super) machine: Machine,
    pub(super) plan: Plan,
    pub(super) runs: Vec<CaseRun>,
    pub(super) growth: Vec<Growth>,
    /// A message for each run that gave no figures.
    pub(super) failures: Vec<String>,
}

impl Figures {
    /// No figures yet.
    pub(super) fn new(plan: Plan, machine: Machine) -> Self {
        Self {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            build: Some(BUILD.to_owned()),
            etcd_version: None,
            cometbft_version: None,
            machine,
            plan,
            runs: Vec::new(),
            growth: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(super) fn read(file: &Path) -> Result<Self, Failure> {
        let text = std::fs::read(file).map_err(|error| Failure::file("read", file, &error))?;
        serde_json::from_slice(&text).map_err(|error| {
            Failure::invalid(format!("{} is not a figures.json: {error}", file.display()))
        })
    }

    pub(super) fn json(&self) -> String {
        format!("{:#}\n", serde_json::json!(self))
    }

    /// Adds the result of a run, and ends the line of progress with it.
    pub(super) fn add_run(&mut self, case: Case, round: u32, measured: Result<Sample, Failure>) {
        match measured {
            Ok(sample) => {
                let (rate, p50) = (number(sample.ops_per_second), number(sample.p50_ms));
                match sample.cores() {
                    Some(cores) => eprintln!("{} cores", number(cores)),
                    None if case.load == Load::Flood => eprintln!("{rate}/s"),
                    None if case.load == Load::Restarts => {
                        eprintln!("longest wait {} ms", number(sample.max_ms.unwrap_or_default()));
                    }
                    None => eprintln!("{rate}/s, p50 {p50} ms"),
                }
                self.runs.push(CaseRun { case, round, sample });
            }
            Err(failure) => self.add_failure(case, &failure),
        }
    }

    /// As [`Self::add_run`], for a ledger that grew.
    pub(super) fn add_growth(&mut self, growth: Growth, ended: Result<(), Failure>) {
        match ended {
            Ok(()) => eprintln!("{} s", number(growth.seconds())),
            Err(failure) => self.add_failure(growth.case, &failure),
        }
        if !growth.samples.is_empty() {
            self.growth.push(growth);
        }
    }

    fn add_failure(&mut self, case: Case, failure: &Failure) {
        eprintln!("{failure}");
        self.failures.push(format!("{case}: {failure}"));
    }

    /// Whether the program of this case was installed.
    pub(super) fn can_run(&self, case: &Case) -> bool {
        match case.system {
            System::Pbft | System::FastPbft | System::Tendermint | System::Raft => true,
            System::Etcd => self.etcd_version.is_some(),
            System::Comet | System::CometDefaults => self.cometbft_version.is_some(),
        }
    }

    /// Whether each run of the plan has left figures or a failure.
    pub(super) fn is_complete(&self) -> bool {
        let count = |cases: Vec<Case>| cases.iter().filter(|case| self.can_run(case)).count();
        let planned =
            count(self.plan.cases()) * self.plan.rounds as usize + count(self.plan.growth());
        self.runs.len() + self.growth.len() + self.failures.len() >= planned
    }

    /// The runs of this case, by round.
    pub(super) fn runs_of(&self, case: Case) -> impl Iterator<Item = &CaseRun> {
        self.runs.iter().filter(move |run| run.case == case)
    }
}
