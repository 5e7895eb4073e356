//! `conclave application dev`: a throwaway cluster that always runs the project as it was last saved.

mod clock;
mod deployer;
mod feed;
mod partners;
mod project_source;

use clap::Args;
use conclave_config::{ExitCode, dev_clock, shell_word};
use conclave_system::signals::Hangups;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::time::Instant;

use crate::cli::cluster::node::{node_binary, own_binary, require_replicas};
use crate::cli::cluster::process::{Process, isolated, log_to};
use crate::cli::cluster::{Cluster, Shape};
use crate::cli::for_demo::Page;
use crate::cli::gateway::parse_origin;
use crate::cli::governance::all_owners::Owners;
use crate::cli::output::{Failure, note, print};
use deployer::Deployer;
use partners::Partners;
use project_source::ProjectSource;

/// PBFT needs so many. With fewer organizations, some have two.
const REPLICAS_MIN: usize = 4;

/// Arguments of `application dev`.
#[derive(Debug, Args)]
#[command(after_help = "\
The first deployment gets the project's dev/setup.json as its setup, and each later one dev/upgrade.json, if that exists. The rows \
stay until you end this command. Type a duration such as +31d to move the cluster's clock ahead.")]
pub(super) struct Dev {
    /// The project, in Rust or AssemblyScript
    #[arg(default_value = ".", value_name = "DIR")]
    directory: PathBuf,
    /// The port of the console; the gateways take the next ones. With 0, all take free ones
    #[arg(long, default_value_t = 8400, value_parser = clap::value_parser!(u16).range(..=65531))]
    port: u16,
    #[command(flatten)]
    partners: Partners,
    /// Upgrades without trying the module on the stored rows first
    #[arg(long)]
    force: bool,
    /// Lets the web pages of this origin follow events, as `gateway --allow-origin` does
    #[arg(long, value_name = "ORIGIN", value_parser = parse_origin)]
    allow_origin: Vec<String>,
}

impl Dev {
    /// Runs until it is dropped, which ends its processes and removes its files.
    pub(super) async fn run(self) -> Result<ExitCode, Failure> {
        require_replicas()?;
        self.partners.check()?;
        let failed = |error| Failure::new(ExitCode::Io, format!("cannot start: {error}"));
        let mut hangup = Hangups::catch().map_err(failed)?;
        let scratch = tempfile::Builder::new().prefix("conclave-dev-").tempdir().map_err(failed)?;
        let source = ProjectSource::open(&self.directory, scratch.path())?;
        let addresses = self.addresses()?;
        let console = Page::bind(addresses[0]).await?;
        let names = self.partners.names();
        let shape = Shape {
            name: dev_clock::CLUSTER_NAME,
            replicas: names.len().max(REPLICAS_MIN),
            clients: names.len(),
            organizations: &names,
            receipts: true,
            ..Shape::default()
        };
        let mut cluster = Cluster::start(&node_binary()?, scratch.path(), &shape)?;
        cluster.all_caught_up("the cluster to start").await?;
        let owners = Owners::of(&mut cluster).await?;
        let seals = self.partners.seal(&cluster, &owners).await?;
        let gateways = addresses[1..].iter().enumerate().map(|(id, address)| {
            start_gateway(&cluster, (id, names[id]), *address, &self.allow_origin)
        });
        let _gateways = gateways.collect::<Result<Vec<_>, _>>()?;
        seals.iter().try_for_each(|it| say(&format!("seals     {it}")))?;
        let (homes, genesis) = (cluster.genesis.with_file_name("nodeN/owner"), &cluster.genesis);
        say(&format!(
            "owners    {}\ngenesis   {}\nconsole   {}\nclock     type +31d to move it ahead",
            homes.display(),
            genesis.display(),
            console.url()
        ))?;
        let deployer = Deployer::new(&cluster, owners, &self);
        tokio::select! {
            ended = upgrade_on_changes(source, deployer) => ended?,
            ended = feed::show_calls(&cluster) => ended?,
            ended = clock::jump_on_request(&cluster) => ended?,
            ended = console.serve(cluster.clients[0].clone(), None) => ended?,
            () = hangup.next() => {}
        }
        Ok(ExitCode::Ok)
    }

    /// Free addresses for the console and the gateways.
    fn addresses(&self) -> Result<Vec<SocketAddr>, Failure> {
        let bind = |offset| {
            let port = if self.port == 0 { 0 } else { self.port.saturating_add(offset) };
            let bound = TcpListener::bind((Ipv4Addr::LOCALHOST, port))
                .and_then(|it| Ok((it.local_addr()?, it)));
            bound.map_err(|error| {
                Failure::new(
                    ExitCode::Io,
                    format!("cannot listen on port {port}: {error}; choose others with --port"),
                )
            })
        };
        let bound =
            (0..=self.partners.names().len() as u16).map(bind).collect::<Result<Vec<_>, _>>()?;
        Ok(bound.into_iter().map(|(address, _)| address).collect())
    }
}

fn start_gateway(
    cluster: &Cluster,
    (id, organization): (usize, &str),
    address: SocketAddr,
    origins: &[String],
) -> Result<Process, Failure> {
    let home = cluster.client_home(id);
    let mut command = isolated(&own_binary()?);
    command
        .args([
            "gateway",
            "--allow-calls",
            "--stop-on-eof",
            "--listen",
            &address.to_string(),
            "--home",
        ])
        .arg(&home)
        .args(origins.iter().flat_map(|it| ["--allow-origin", it]));
    // Only Linux names the user of a connection. The cluster is temporary, and its keys are worth nothing elsewhere.
    if !cfg!(target_os = "linux") {
        command.args(["--allow-user", "any"]);
    }
    log_to(&mut command, &home.with_extension("log"))?;
    say(&format!(
        "{organization:9} http://{address}/conclave/v1   conclave --home {}",
        shell_word(&home)
    ))?;
    Process::start(&mut command)
}

async fn upgrade_on_changes(
    mut source: ProjectSource,
    mut deployer: Deployer,
) -> Result<(), Failure> {
    loop {
        source.changed().await;
        say("building")?;
        let upgrade = async {
            let began = Instant::now();
            let module = source.build().await?;
            let built = Instant::now();
            let outcome = deployer.deploy(&module).await?;
            let [build, rest] = [built - began, built.elapsed()].map(|it| it.as_secs_f32());
            say(&format!("{outcome} (build {build:.1} s, deployment {rest:.1} s)"))
        };
        if let Err(failure) = upgrade.await {
            note(&format!("error: {failure}"));
            say("nothing was deployed; waiting for the next change")?;
        }
    }
}

fn say(lines: &str) -> Result<(), Failure> {
    print(format!("{lines}\n").as_bytes())
}
