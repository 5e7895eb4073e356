//! Connects to PostgreSQL, with the TLS that libpq's `sslmode` asks for.

use conclave_config::ExitCode;
use rustls::CertificateError::{ExpiredContext, NotValidYetContext};
use rustls::Error::InvalidCertificate;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::crypto::{
    WebPkiSupportedAlgorithms, ring, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::error::Error as _;
use std::sync::Arc;
use std::time::Duration;
use tokio_postgres::config::SslMode;
use tokio_postgres::{Client, Config};
use tokio_postgres_rustls::MakeRustlsConnect;

use super::error::Error;
use super::settings::Settings;
use crate::cli::output::Failure;

/// The driver's own timeout ends when a socket is open, so the login gets this one.
const LOGIN: Duration = Duration::from_secs(10);

/// Reads the certificates again each time, so that renewed ones take effect.
pub(super) async fn open(settings: &Settings) -> Result<Client, Error> {
    let invalid = |why| {
        Error::Fatal(Failure::invalid(format!("the settings for PostgreSQL cannot be used: {why}")))
    };
    let (config, tls) = configure(settings).map_err(invalid)?;
    let limit = config
        .get_connect_timeout()
        .map_or(Duration::MAX, |it| it.saturating_mul(config.get_hosts().len() as u32));
    let connected = tokio::time::timeout(
        limit.saturating_add(LOGIN),
        config.connect(MakeRustlsConnect::new(tls)),
    )
    .await;
    let (client, connection) = connected
        .map_err(|_| Error::Outage(Failure::new(ExitCode::Io, "PostgreSQL does not reply")))??;
    // The client reports its errors, and it ends with the client.
    tokio::spawn(connection);
    Ok(client)
}

fn configure(settings: &Settings) -> Result<(Config, ClientConfig), String> {
    let mut config = settings
        .for_driver()
        .parse::<Config>()
        .map_err(|error| error.source().unwrap_or(&error).to_string())?;
    let roots = settings.get("sslrootcert");
    let mode = settings.get("sslmode").unwrap_or(if roots == Some("system") {
        "verify-full"
    } else {
        "prefer"
    });
    let is_local = settings.get("hostaddr").is_none()
        && settings.get("host").is_some_and(|it| it.split(',').all(|it| it.starts_with('/')));
    config.ssl_mode(match mode {
        _ if is_local => SslMode::Disable,
        "disable" => SslMode::Disable,
        "allow" | "prefer" => SslMode::Prefer,
        "require" | "verify-ca" | "verify-full" => SslMode::Require,
        _ => {
            return Err(
                "sslmode is none of disable, prefer, require, verify-ca and verify-full".to_owned()
            );
        }
    });
    let trusted = match (mode, roots) {
        ("verify-full", None | Some("system")) => {
            Some(rustls_native_certs::load_native_certs().certs)
        }
        // Anybody can get a certificate from a public authority.
        ("verify-ca", None) | (_, Some("system")) => return Err(
            "the system's certificates need sslmode=verify-full; or name your own in sslrootcert"
                .to_owned(),
        ),
        ("require" | "verify-ca" | "verify-full", Some(file)) => Some(certificates(file)?),
        _ => None,
    };
    let provider = ring::default_provider();
    let verifier = Verifier {
        trusted,
        checks_name: mode == "verify-full",
        algorithms: provider.signature_verification_algorithms,
    };
    let tls = ClientConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .expect("ring has them");
    let tls = tls.dangerous().with_custom_certificate_verifier(Arc::new(verifier));
    let Some(own) = settings.get("sslcert") else { return Ok((config, tls.with_no_client_auth())) };
    let file = settings.get("sslkey").unwrap_or(own);
    let key = PrivateKeyDer::from_pem_file(file)
        .map_err(|error| format!("cannot read a private key from {file}: {error}"))?;
    Ok((
        config,
        tls.with_client_auth_cert(certificates(own)?, key)
            .map_err(|error| format!("{own}: {error}"))?,
    ))
}

fn certificates(file: &str) -> Result<Vec<CertificateDer<'static>>, String> {
    match CertificateDer::pem_file_iter(file).and_then(Iterator::collect::<Result<Vec<_>, _>>) {
        Ok(found) if found.is_empty() => Err(format!("{file} has no certificate in PEM")),
        read => read.map_err(|error| format!("cannot read {file}: {error}")),
    }
}

/// Checks as much of a server's certificate as the mode demands.
#[derive(Debug)]
struct Verifier {
    /// `None` if the connection is only encrypted.
    trusted: Option<Vec<CertificateDer<'static>>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let parsed = ParsedCertificate::try_from(own)?;
        if let Some(trusted) = &self.trusted {
            let mut roots = RootCertStore::empty();
            roots.add_parsable_certificates(trusted.iter().cloned());
            let chained = verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &roots,
                intermediates,
                now,
                self.algorithms.all,
            );
            // Many servers sign their own certificate, which the user then trusts directly. Dates are checked before the chain.
            let is_out_of_date = matches!(
                chained,
                Err(InvalidCertificate(ExpiredContext { .. } | NotValidYetContext { .. }))
            );
            if is_out_of_date || !trusted.contains(own) {
                chained?;
            }
        }
        if self.checks_name {
            verify_server_name(&parsed, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(message, certificate, signature, &self.algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(message, certificate, signature, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
