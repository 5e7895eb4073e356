//! `conclave bench`: measures the cluster under a load, and prints the conditions with the result.

pub(super) mod compare;
mod histogram;
pub mod history;
mod identities;
mod intervals;
mod load;
pub(super) mod loops;
pub(super) mod profile;
pub(super) mod recorder;
mod report;
pub(super) mod runner;
mod usage;
pub(super) mod workload;

use clap::Args;
use conclave_config::ExitCode;
use conclave_config::program::command_line::on_disk;
use conclave_protocol::message::REQUEST_WINDOW;
use std::path::PathBuf;

use super::common::json_input::check_json;
use super::common::secret_fields::SecretFields;
use super::common::{Common, closing};
use super::output::{Failure, Format};
use compare::Compare;
use load::{Load, Requests};
use loops::Loops;
use profile::note_build;
use report::BenchReport;
use usage::UsageSample;
use workload::{Call, numbered};

/// Arguments of `bench`.
#[derive(Debug, Args)]
#[command(after_help = "\
Closed loop: each of N clients sends its next transaction when the last one has its reply. All share
this home's identity, one session and one connection per replica, and requests that are ready
together share a signature. With --identities the clients are spread over that many keys, which this
home adds to the cluster for the run; that takes an admin, such as client0 of a testnet.

Open loop (--rate): transactions start by a schedule, whatever the cluster does, and latency counts
from the scheduled start; --clients then only bounds how many are in flight.

Every put writes random bytes, under a new key unless --overwrite is given, and counts when it is
final. With --reads the clients instead read keys that were written before, one at a time. With
--history they put, get, delete and swap a few shared keys, for a checker of linearizability.

A run of more than ten seconds prints a line to stderr for each ten: the puts and view changes so
far, warm-up included; the interval's puts per second, longest wait, and CPU time of all replicas
per put; and the resident memory of the largest replica. -w json lists them as \"intervals\".

With --compare no home is needed: for each protocol in turn, it starts a new cluster on this machine,
puts it under the load, kills its leader, and throws it away. The load runs with one key, and again
with the keys of --identities, by default one for each of up to 64 clients. With --scenario a file
describes the members, their distances, the load and the faults instead.")]
pub(super) struct Bench {
    #[command(flatten)]
    loops: Loops,
    /// Calls an application instead of writing; an n between curly braces in the JSON and in --about becomes the number of
    /// the call, modulo N with --overwrite N
    #[arg(long, num_args = 2, value_names = ["NAME", "JSON"], action = clap::ArgAction::Set, conflicts_with_all = ["reads", "history", "puts", "size", "order"])]
    call: Vec<String>,
    #[command(flatten)]
    secrets: SecretFields,
    /// Mixed operations on shared keys, recorded as JSON lines
    #[arg(long, value_name = "FILE", conflicts_with = "puts", value_parser = on_disk())]
    history: Option<PathBuf>,
    /// With --history, how many keys the clients share
    #[arg(long = "keys", default_value_t = 16, value_parser = clap::value_parser!(u32).range(1..), requires = "history", value_name = "N")]
    shared_keys: u32,
    #[command(flatten)]
    compare: Compare,
}

impl Bench {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        self.check()?;
        if let Some(protocols) = &self.compare.protocols {
            return compare::run(&self, &protocols.0, common).await;
        }
        let client =
            if self.loops.receipts { common.connect_with_receipts()? } else { common.connect()? };
        let requests = self.requests();
        let measure = async |load: &Load<'_>| {
            note_build();
            let (running, ended) = tokio::sync::oneshot::channel();
            let run = async {
                let _running = running;
                load.run(async || UsageSample::read(&client).await).await
            };
            let unit = if self.unit() == "write" { "put" } else { "op" };
            let (ran, intervals) = tokio::join!(run, intervals::watch(&client, load, unit, ended));
            Ok(BenchReport::new(&self, &client, load.recorder.borrow().clone(), ran?, intervals))
        };
        let report = closing(
            &client,
            Load::with((&client, common.home()?), &self.loops, &requests, measure),
        )
        .await?;
        match common.format(Format::Simple) {
            Format::Simple => report.print_lines()?,
            Format::Table => report.print_table()?,
            Format::Json => report.print_json()?,
        }
        report.ended()
    }

    fn check(&self) -> Result<(), Failure> {
        let Loops { clients, identities, duration, .. } = self.loops;
        let SecretFields { sealed_for, public_input, .. } = &self.secrets;
        let why = if u64::from(clients) > REQUEST_WINDOW {
            format!(
                "--clients {clients}: a session has at most {REQUEST_WINDOW} requests in flight, so more \
                 loops than that would wait for each other; use up to {REQUEST_WINDOW}"
            )
        } else if identities > clients {
            format!(
                "--identities {identities} needs --clients {identities} or more, since each client uses one key"
            )
        } else if duration.is_zero() {
            "--duration must be greater than 0".to_owned()
        } else if let [_, json] = &self.call[..] {
            return check_json("call", &numbered(json, 0));
        } else if *public_input || !sealed_for.readers.is_empty() {
            "--wrap, --sealed-for and --public-input need --call".to_owned()
        } else {
            return Ok(());
        };
        Err(Failure::invalid(why))
    }

    fn requests(&self) -> Requests {
        if let [application, json] = &self.call[..] {
            let call = Call {
                application: application.clone(),
                json: json.clone(),
                secrets: self.secrets.clone(),
            };
            return Requests::Calls(call, 0.into());
        }
        let history =
            |path| Requests::History { path, file: None.into(), shared_keys: self.shared_keys };
        self.history.clone().map_or(Requests::Store, history)
    }

    /// The word for one operation of the load.
    fn unit(&self) -> &'static str {
        match (self.loops.reads, &self.history, self.call.is_empty()) {
            (Some(_), ..) => "read",
            (_, Some(_), _) => "operation",
            (.., false) => "call",
            (None, None, true) => "write",
        }
    }
}
