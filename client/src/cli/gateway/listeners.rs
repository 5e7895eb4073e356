//! The gateway's ports, its socket and its certificates.

use clap::Args;
use conclave_config::ExitCode;
use conclave_crypto::bare_lines;
use conclave_etcd::{ListenError, Revocations, Server, Tls, TlsError};
use conclave_system::files::Stamp;
use conclave_system::signals::Hangups;
use std::convert::Infallible;
use std::fmt::Display;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cli::common::{read_file, uncaught};
use crate::cli::output::{Failure, note, warn};

const DEFAULT_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 2379);

/// The time between two looks at the files of the certificates.
const RENEWAL_PAUSE: Duration = Duration::from_secs(2);

/// The arguments that say where the gateway listens.
#[derive(Debug, Args)]
pub(super) struct Listening {
    /// Where to serve; port 0 takes any that is free [default: 127.0.0.1:2379, or no port with --socket]
    #[arg(long, value_name = "ADDRESS")]
    listen: Option<SocketAddr>,
    /// Serves at a Unix socket, which only this user and its group may open
    #[arg(long, value_name = "PATH")]
    socket: Option<PathBuf>,
    /// Also serves probes and metrics, and nothing else, at this address and without TLS
    #[arg(long, value_name = "ADDRESS")]
    listen_metrics: Option<SocketAddr>,
    /// The gateway's certificate in PEM, followed by any intermediate ones
    #[arg(long, value_name = "FILE", requires_all = ["key_file", "trusted_ca_file"])]
    cert_file: Option<PathBuf>,
    /// The private key of that certificate, in PEM
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    key_file: Option<PathBuf>,
    /// The authorities in PEM, one of which must have signed each client's certificate
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    trusted_ca_file: Option<PathBuf>,
    /// Lists of revoked certificates that those authorities have signed, in PEM or DER. Lists in the authorities' file count too
    #[arg(long, value_name = "FILE", requires = "cert_file")]
    client_crl_file: Option<PathBuf>,
}

/// A gateway that listens, and does not serve yet.
pub(super) struct Bound {
    pub server: Server,
    pub metrics: Option<SocketAddr>,
    pub renewal: Renewal,
}

/// The certificates in use, and the two occasions to read them again.
pub(super) struct Renewal {
    tls: Option<Tls>,
    hangups: Hangups,
    /// The files as they were before they were read.
    stamps: Stamps,
}

/// The stamp of each certificate's file.
type Stamps = Vec<Option<Stamp>>;

impl Listening {
    pub(super) async fn bind(&self) -> Result<Bound, Failure> {
        let stamps = self.stamps();
        let tls = match self.tls().await? {
            Some((tls, revocations)) => Some(tls.with_revocations(revocations?)),
            None => None,
        };
        let mut server = match (&self.socket, self.listen) {
            (None, address) => bind_port(address.unwrap_or(DEFAULT_ADDRESS), tls.clone()).await?,
            (Some(_), None) if tls.is_some() => {
                return Err(Failure::invalid(
                    "the socket has no TLS; give --listen too, or leave out the certificates",
                ));
            }
            (Some(path), address) => {
                let socket = Server::bind_unix(path)
                    .await
                    .map_err(|error| cannot_listen(path.display(), error))?;
                match address {
                    Some(address) => bind_port(address, tls.clone()).await?.and(socket),
                    None => socket,
                }
            }
        };
        let mut metrics = self.listen_metrics;
        if let Some(address) = &mut metrics {
            *address = server
                .bind_probes(*address)
                .await
                .map_err(|error| cannot_listen(&address, error))?;
        }
        let hangups = Hangups::catch().map_err(uncaught)?;
        Ok(Bound { server, metrics, renewal: Renewal { tls, hangups, stamps } })
    }

    /// Reads the certificates again when their files change, and at each SIGHUP.
    pub(super) async fn renew(&self, renewal: Renewal) -> Infallible {
        let Renewal { tls, mut hangups, mut stamps } = renewal;
        loop {
            let is_asked = tokio::time::timeout(RENEWAL_PAUSE, hangups.next()).await.is_ok();
            let before = std::mem::replace(&mut stamps, self.stamps());
            if !is_asked && before == stamps {
                continue;
            }
            let Some(tls) = &tls else {
                note("SIGHUP changes nothing, since this gateway has no certificates");
                continue;
            };
            match self.tls().await {
                Ok(Some((next, Ok(revocations)))) => {
                    tls.replace(&next.with_revocations(revocations));
                    note("the certificates were read again");
                }
                // An authority that was removed must lose its trust even if its list is still there.
                Ok(Some((next, Err(failure)))) => {
                    tls.replace_keeping_revocations(&next);
                    warn(&format!("{}; the earlier revocation lists stay in use", failure.message));
                }
                Ok(None) => {}
                Err(failure) => {
                    warn(&format!("{}; the earlier certificates stay in use", failure.message))
                }
            }
        }
    }

    /// Links are followed, since Kubernetes and certbot renew a file by changing a link. A pipe can be read only once.
    fn stamps(&self) -> Stamps {
        let paths = [&self.cert_file, &self.key_file, &self.trusted_ca_file, &self.client_crl_file]
            .into_iter()
            .flatten();
        let files = paths.map(|path| path.metadata().ok().filter(|file| file.is_file()));
        files.map(|file| file.as_ref().map(Stamp::of)).collect()
    }

    /// Reads the certificates, and separately the revocation lists.
    async fn tls(&self) -> Result<Option<(Tls, Result<Revocations, Failure>)>, Failure> {
        let files = (&self.cert_file, &self.key_file, &self.trusted_ca_file);
        let (Some(chain), Some(key), Some(authorities)) = files else { return Ok(None) };
        let read =
            async |what, path: &PathBuf| read_file(what, path.clone()).await.map(|it| as_pem(&it));
        let trusted = read("list of authorities", authorities).await?;
        let tls = Tls::new(&read("certificate", chain).await?, &read("key", key).await?, &trusted);
        let tls = tls.map_err(|error| match error {
            TlsError::Certificate => unusable(chain, &error),
            TlsError::Key | TlsError::Unusable(_) => unusable(key, &error),
            TlsError::Authorities => unusable(authorities, &error),
        })?;
        let revocations = self.revocations(&tls, authorities, &trusted).await;
        Ok(Some((tls, revocations)))
    }

    /// Reads the lists in the text of the authorities' file, and those of `--client-crl-file`.
    async fn revocations(
        &self,
        tls: &Tls,
        authorities: &Path,
        trusted: &[u8],
    ) -> Result<Revocations, Failure> {
        let mut revocations = Revocations::default();
        revocations
            .add_pem(trusted)
            .map_err(|_| unusable(authorities, &"it has a malformed revocation list"))?;
        tls.check_revocations(&revocations).map_err(|error| unusable(authorities, &error))?;
        if let Some(path) = &self.client_crl_file {
            let bytes = read_file("revocation list", path.clone()).await?;
            revocations
                .add_file(&bytes, &as_pem(&bytes))
                .map_err(|error| unusable(path, &error))?;
            tls.check_revocations(&revocations).map_err(|error| unusable(path, &error))?;
        }
        Ok(revocations)
    }
}

fn unusable(file: &Path, why: &dyn Display) -> Failure {
    Failure::invalid(format!("cannot use {}: {why}", file.display()))
}

/// With a byte order mark or indented lines, a certificate of the file would be skipped in silence.
fn as_pem(bytes: &[u8]) -> Vec<u8> {
    // The text around the certificates may be in any code page.
    let text = conclave_config::text::decode(bytes)
        .unwrap_or_else(|_| String::from_utf8_lossy(bytes).into_owned());
    bare_lines(&text).into_bytes()
}

async fn bind_port(address: SocketAddr, tls: Option<Tls>) -> Result<Server, Failure> {
    Server::bind(address, tls).await.map_err(|error| match error {
        ListenError::NeedsTls => Failure::invalid(format!(
            "cannot listen on {address}: {error}; give --cert-file, --key-file and --trusted-ca-file"
        )),
        ListenError::Io(error) => cannot_listen(address, error),
    })
}

fn cannot_listen(place: impl Display, error: std::io::Error) -> Failure {
    Failure::new(ExitCode::Io, format!("cannot listen on {place}: {error}"))
}
