//! `conclave gateway`: serves etcd's API on this client's side of the network, where the replicas' replies are checked.
//! The server is the crate `conclave-etcd`, and `backend` gives it the cluster.

mod backend;

use clap::Args;
use conclave_config::ExitCode;
use conclave_etcd::{Identity, ListenError, Server, Tls, TlsError};
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;

use super::common::{Common, read_file, run_blocking};
use super::output::{Failure, Format, print, print_json};
use backend::Backend;

/// Arguments of `gateway`.
#[derive(Debug, Args)]
#[command(after_help = "\
Run the gateway beside the programs that use it: they trust it as they would trust etcd, and it trusts no single replica. Anybody \
who can connect reads and writes with this client's key, so any address but a loopback address needs mutual TLS.")]
pub(super) struct Gateway {
    /// Where to serve; port 0 takes any that is free
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:2379")]
    listen: SocketAddr,
    /// The gateway's certificate in PEM, followed by any intermediate ones
    #[arg(long, value_name = "FILE", requires_all = ["key_file", "trusted_ca_file"])]
    cert_file: Option<PathBuf>,
    /// The private key of that certificate, in PEM
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// The authorities in PEM, one of which must have signed each client's certificate
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,
    /// The URL in the list of members [default: that of --listen]
    #[arg(long, value_name = "URL")]
    advertise_client_url: Option<String>,
    /// Stops when standard input ends, so that the gateway does not outlive the program that started it
    #[arg(long)]
    stop_on_eof: bool,
}

impl Gateway {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let server = self.listen().await?;
        let backend = Backend { calls: common.connect()?, control: common.connect()? };
        let url = server.url();
        let identity = Identity {
            cluster_id: short_id(backend.calls.cluster().as_bytes()),
            member_id: short_id(common.home()?.key.public().as_bytes()),
            client_url: self.advertise_client_url.unwrap_or_else(|| url.clone()),
        };
        match common.format(Format::Simple) {
            Format::Json => print_json(&serde_json::json!({ "url": url }))?,
            Format::Simple | Format::Table => {
                print(format!("Serving etcd's API at {url}\n").as_bytes())?;
            }
        }
        tokio::select! {
            never = server.serve(Box::new(backend.clone()), identity) => match never {},
            never = backend.guard() => match never {},
            ended = end_of_stdin(), if self.stop_on_eof => ended?,
        }
        tokio::join!(backend.calls.close(), backend.control.close());
        Ok(ExitCode::Ok)
    }

    async fn listen(&self) -> Result<Server, Failure> {
        Server::bind(self.listen, self.tls().await?).await.map_err(|error| {
            let message = format!("cannot listen on {}: {error}", self.listen);
            match error {
                ListenError::NeedsTls => Failure::invalid(format!(
                    "{message}; give --cert-file, --key-file and --trusted-ca-file"
                )),
                ListenError::Io(_) => Failure::new(ExitCode::Io, message),
            }
        })
    }

    async fn tls(&self) -> Result<Option<Tls>, Failure> {
        let files = (&self.cert_file, &self.key_file, &self.trusted_ca_file);
        let (Some(chain), Some(key), Some(authorities)) = files else { return Ok(None) };
        let tls = Tls::new(
            &read_file("certificate", chain.clone()).await?,
            &read_file("key", key.clone()).await?,
            &read_file("list of authorities", authorities.clone()).await?,
        );
        tls.map(Some).map_err(|error| {
            let file = match error {
                TlsError::Certificate => chain,
                TlsError::Key | TlsError::Unusable(_) => key,
                TlsError::Authorities => authorities,
            };
            Failure::invalid(format!("cannot use {}: {error}", file.display()))
        })
    }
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
