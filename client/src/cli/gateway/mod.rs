//! `conclave gateway`: serves etcd's API on this client's side of the network, where the replicas' replies are checked.
//! The server is the crate `conclave-etcd`. `backend` gives it the cluster, and `api` Conclave's own routes.

mod api;
mod backend;
mod cluster_error;
mod listeners;
mod namespace;
mod refusals;
mod users;

use clap::Args;
use conclave_config::ExitCode;
use conclave_config::program::memory;
use conclave_etcd::{Identity, Options};
use futures_util::FutureExt as _;
use std::io;
use std::pin::pin;
use std::time::Duration;
use tokio::sync::Notify;

use super::common::visibility::Visibility;
use super::common::{Common, STATUS_TIMEOUT, interrupted, run_blocking, runtime};
use super::output::{Failure, Format, print, print_json};
use api::Api;
use backend::Backend;
use listeners::{Bound, Listening};
use namespace::Namespace;
use users::Users;

/// At a stop, the time to send the response of a request that has used all of its timeout.
const RESPONSE_TIME: Duration = Duration::from_secs(1);

/// Arguments of `gateway`.
#[derive(Debug, Args)]
#[command(after_help = "\
Run the gateway beside the programs that use it: they trust it as they would trust etcd, and it trusts no single replica. Its callers \
read and write with this client's key. So a loopback port serves only this user and root, and any other address needs mutual TLS.")]
pub(super) struct Gateway {
    #[command(flatten)]
    listening: Listening,
    #[command(flatten)]
    users: Users,
    /// Serves only certificates that have this common name or DNS name; may be repeated
    #[arg(long, value_name = "NAME", requires = "cert_file")]
    allowed_name: Vec<String>,
    /// Lets the web pages of this origin follow events; may be repeated
    #[arg(long, value_name = "ORIGIN", value_parser = parse_origin)]
    allow_origin: Vec<String>,
    /// The URLs in the list of members, with commas: those of all gateways that clients may use [default: that of --listen]
    #[arg(long, value_name = "URL", value_delimiter = ',')]
    advertise_client_url: Vec<String>,
    /// Puts all keys of etcd's API under this prefix, which its clients do not see
    #[arg(long, value_name = "PREFIX")]
    namespace: Option<String>,
    /// Starts although a slash too many or too few after the namespace would put a key beside a seal
    #[arg(long, requires = "namespace")]
    accept_namespace: bool,
    #[command(flatten)]
    visibility: Visibility,
    /// Lets clients call applications
    #[arg(long)]
    allow_calls: bool,
    /// Serves serializable reads as stale reads, which need no quorum
    #[arg(long)]
    stale_reads: bool,
    /// Prints a line of JSON for each write, with its caller, on standard error
    #[arg(long)]
    log_writes: bool,
    /// Stops when standard input ends, so that the gateway does not outlive the program that started it
    #[arg(long)]
    stop_on_eof: bool,
}

impl Gateway {
    /// Serves until a signal, and then finishes the requests in flight. A second signal ends it at once.
    pub(super) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let runtime = runtime()?;
        let ended = runtime.block_on(self.serve(common));
        // A thread may still read standard input.
        runtime.shutdown_background();
        ended.map(|()| ExitCode::Ok)
    }

    async fn serve(self, common: &Common) -> Result<(), Failure> {
        // This fails, and is to fail, if `CONCLAVE_LOG` has chosen another log.
        let log =
            tracing_subscriber::fmt().with_env_filter("conclave_etcd=warn").with_target(false);
        let _ = log.with_ansi(false).with_writer(io::stderr).try_init();
        let mut signal = pin!(interrupted());
        let Bound { server, metrics, renewal } = tokio::select! {
            biased;
            watched = &mut signal => return watched,
            bound = self.listening.bind() => bound?,
        };
        let connect = || common.connect().map(|it| self.visibility.apply(it));
        let mut options = Options::default();
        self.users.admit(&server, &mut options)?;
        options.namespace = self.namespace.unwrap_or_default().into_bytes();
        // With `--sealed-for`, a value that misses its seal is withheld.
        let may_miss_seals =
            self.accept_namespace || !self.visibility.sealed_for.readers.is_empty();
        let namespace = Namespace::new(options.namespace.clone(), may_miss_seals);
        let backend = Backend::new(connect()?, connect()?, namespace);
        let (url, mut advertised) = (server.url(), self.advertise_client_url.into_iter());
        let identity = Identity {
            cluster_id: short_id(backend.calls.cluster().as_bytes()),
            member_id: short_id(common.home()?.key.public().as_bytes()),
            client_url: advertised.next().unwrap_or_else(|| url.clone()),
        };
        options.other_urls = advertised.collect();
        options.allowed_names = self.allowed_name;
        options.allowed_origins = self.allow_origin;
        let mut check = pin!(backend.namespace.check(&backend.control).fuse());
        // The gateway also starts while the cluster is down, and then goes on with the check.
        tokio::time::timeout(STATUS_TIMEOUT, &mut check).await.unwrap_or(Ok(()))?;
        options.memory_limit = memory::limit();
        options.open_files_max = raise_open_files_max();
        options.logs_writes = self.log_writes;
        options.stale_reads = self.stale_reads;
        options.own_routes = Some(Box::new(Api::new(&backend, self.allow_calls)));
        let metrics = metrics.map(|address| format!("http://{address}"));
        match common.format(Format::Simple) {
            Format::Json => print_json(&serde_json::json!({ "url": url, "metrics_url": metrics }))?,
            Format::Simple | Format::Table => {
                let metrics = metrics
                    .map(|url| format!("Serving probes and metrics at {url}\n"))
                    .unwrap_or_default();
                print(format!("Serving etcd's API at {url}\n{metrics}").as_bytes())?;
            }
        }
        let stopping = Notify::new();
        let stop = async {
            let ended = tokio::select! {
                watched = signal => watched,
                ended = end_of_stdin(), if self.stop_on_eof => ended,
            };
            stopping.notify_one();
            ended
        };
        let patience = backend.calls.timeout().saturating_add(RESPONSE_TIME);
        tokio::select! {
            ended = server.serve(Box::new(backend.clone()), identity, options, stop, patience) => ended?,
            never = self.listening.renew(renewal) => match never {},
            Err(failure) = check => return Err(failure),
            never = backend.guard() => match never {},
            never = backend.examine() => match never {},
            again = async { stopping.notified().await; interrupted().await } => return again,
        }
        tokio::join!(backend.calls.close(), backend.control.close());
        Ok(())
    }
}

/// An origin as browsers write it.
pub(super) fn parse_origin(text: &str) -> Result<String, &'static str> {
    let origin = text.trim_end_matches('/').to_lowercase();
    let (usual_port, host) = match origin.split_once("://") {
        Some(("http", host)) => (":80", host),
        Some(("https", host)) => (":443", host),
        Some(_) | None => ("", ""),
    };
    if host.is_empty() || host.contains(['/', '*', ',', ' ']) || !host.is_ascii() {
        return Err(
            "expected a scheme and a host, as in https://app.example.com or http://localhost:3000",
        );
    }
    Ok(origin.trim_end_matches(usual_port).to_owned())
}

/// Raises the limit of open files as far as this process may, and returns it. The usual 1,024 are too few for the connections.
fn raise_open_files_max() -> Option<u64> {
    // The gateway works within any limit.
    let _ = conclave_system::process::raise_open_files_max();
    conclave_system::process::open_files_max()
}

/// etcd's ids have 64 bits.
fn short_id(id: &[u8; 32]) -> u64 {
    u64::from_be_bytes(std::array::from_fn(|index| id[index]))
}

async fn end_of_stdin() -> Result<(), Failure> {
    run_blocking(|| {
        // An error ends the input too.
        let _ = io::copy(&mut io::stdin(), &mut io::sink());
        Ok(())
    })
    .await
}
