//! The TLS of a connection, which checks as much of the server's certificate as libpq's `sslmode` promises.

use conclave_config::bounded;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::crypto::{WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{
    CertificateDer, CertificateRevocationListDer, PrivateKeyDer, ServerName,
    SignatureVerificationAlgorithm, UnixTime,
};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use rustls::{ClientConfig, DigitallySignedStruct, RootCertStore, SignatureScheme};
use std::sync::Arc;
use webpki::{
    CertRevocationList, EndEntityCert, ExpirationPolicy, KeyUsage, OwnedCertRevocationList,
    RevocationOptionsBuilder,
};

/// The most bytes of a file in PEM. The revocation list of a large authority has tens of megabytes.
const PEM_BYTES_MAX: u64 = 128 << 20;

use super::certificate::{Modernized, is_authority, is_for_tls};
use super::settings::Settings;

/// Checks a server's certificate.
#[derive(Debug)]
struct Verifier {
    /// `None` if the connection is only encrypted.
    trusted: Option<Vec<CertificateDer<'static>>>,
    revocations: Vec<CertRevocationList<'static>>,
    checks_name: bool,
    algorithms: WebPkiSupportedAlgorithms,
}

pub(super) fn configure(settings: &Settings) -> Result<ClientConfig, String> {
    let provider = conclave_crypto::tls_provider::provider();
    let verifier = Verifier::new(settings, provider.signature_verification_algorithms)?;
    let (least, most) =
        (settings.get("ssl_min_protocol_version"), settings.get("ssl_max_protocol_version"));
    let versions = [("tlsv1.2", &TLS12), ("tlsv1.3", &TLS13)].into_iter().filter(|(name, _)| {
        least.is_none_or(|it| *it.to_lowercase() <= **name)
            && most.is_none_or(|it| **name <= *it.to_lowercase())
    });
    let builder = ClientConfig::builder_with_provider(Arc::clone(&provider))
        .with_protocol_versions(&Vec::from_iter(versions.map(|(_, version)| version)))
        .map_err(|_| "the mirror speaks only TLSv1.2 and TLSv1.3")?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(verifier));
    let mut config =
        match settings.get("sslcert").filter(|_| settings.get("sslcertmode") != Some("disable")) {
            None => builder.with_no_client_auth(),
            Some(own) => {
                let file = settings.get("sslkey").unwrap_or(own);
                let unusable = |why: String| {
                    format!("cannot read an unencrypted private key in PEM from {file}: {why}")
                };
                let pem = bounded::read_file(file, PEM_BYTES_MAX)
                    .map_err(|error| unusable(error.to_string()))?;
                let key = PrivateKeyDer::from_pem_slice(&pem)
                    .map_err(|error| unusable(error.to_string()))?;
                let key = provider
                    .key_provider
                    .load_private_key(key)
                    .map_err(|error| unusable(error.to_string()))?;
                // The usual way would parse the certificate, and refuse version 1.
                builder.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(
                    CertifiedKey::new(read(own, "certificate")?, key),
                )))
            }
        };
    config.enable_sni = settings.get("sslsni") != Some("0");
    config.alpn_protocols = vec![b"postgresql".to_vec()];
    Ok(config)
}

fn read<T: PemObject>(file: &str, what: &str) -> Result<Vec<T>, String> {
    let pem = bounded::read_file(file, PEM_BYTES_MAX)
        .map_err(|error| format!("cannot read {file}: {error}"))?;
    match T::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>() {
        Ok(found) if found.is_empty() => Err(format!("{file} has no {what} in PEM")),
        read => read.map_err(|error| format!("cannot read {file}: {error}")),
    }
}

fn revocations(file: &str) -> Result<Vec<CertRevocationList<'static>>, String> {
    let parse = |list: &CertificateRevocationListDer<'_>| {
        let parsed = OwnedCertRevocationList::from_der(list).map(CertRevocationList::from);
        parsed.map_err(|error| {
            format!("{file} is not a revocation list of version 2, which has a number ({error})")
        })
    };
    read(file, "revocation list")?.iter().map(parse).collect()
}

impl Verifier {
    fn new(settings: &Settings, algorithms: WebPkiSupportedAlgorithms) -> Result<Self, String> {
        let mode = settings.ssl_mode();
        let trusted = match (mode, settings.get("sslrootcert")) {
            ("verify-full", None | Some("system")) => {
                Some(rustls_native_certs::load_native_certs().certs)
            }
            // Anybody can get a certificate from a public authority.
            ("verify-ca", None) | (_, Some("system")) => {
                return Err("the system's certificates need sslmode=verify-full; or name your own in sslrootcert".to_owned());
            }
            ("require" | "verify-ca" | "verify-full", Some(file)) => {
                Some(read(file, "certificate")?)
            }
            _ => None,
        };
        let lists = settings.get("sslcrl").filter(|_| trusted.is_some());
        let revocations = lists.map(revocations).transpose()?.unwrap_or_default();
        Ok(Self { trusted, revocations, checks_name: mode == "verify-full", algorithms })
    }

    fn verify(
        &self,
        trusted: &[CertificateDer<'_>],
        (own, intermediates): (&CertificateDer<'_>, &[CertificateDer<'_>]),
        name: &ServerName<'_>,
        now: UnixTime,
    ) -> Result<(), webpki::Error> {
        let modern = Modernized::of(own, Some(name));
        let parsed = EndEntityCert::try_from(&modern.certificate)?;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(trusted.iter().filter(|it| is_authority(it, now)).cloned());
        let algorithms = Vec::from_iter(
            self.algorithms.all.iter().map(|it| modern.with_original_signature(*it)),
        );
        let algorithms =
            Vec::from_iter(algorithms.iter().map(|it| it as &dyn SignatureVerificationAlgorithm));
        let lists = Vec::from_iter(&self.revocations);
        let revocation = RevocationOptionsBuilder::new(&lists).ok();
        let revocation =
            revocation.map(|it| it.with_expiration_policy(ExpirationPolicy::Enforce).build());
        let usage = KeyUsage::server_auth();
        match parsed.verify_for_usage(
            &algorithms,
            &roots.roots,
            intermediates,
            now,
            usage,
            revocation,
            None,
        ) {
            // The user may trust the server's own certificate instead of its authority. Dates are checked before the chain.
            Err(
                webpki::Error::UnknownIssuer
                | webpki::Error::UnsupportedSignatureAlgorithmContext(_),
            ) if trusted.contains(own) && lists.is_empty() => {}
            chained => drop(chained?),
        }
        if self.checks_name { parsed.verify_is_valid_for_subject_name(name) } else { Ok(()) }
    }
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
        let Some(trusted) = &self.trusted else { return Ok(ServerCertVerified::assertion()) };
        let refused = |why: &str| rustls::Error::General(format!("the server's certificate {why}"));
        if !is_for_tls(own) {
            return Err(refused("has a key usage that excludes TLS"));
        }
        self.verify(trusted, (own, intermediates), name, now)
            .map_err(|error| refused(&explain(&error, name)))?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls12_signature(
            message,
            &Modernized::of(certificate, None).certificate,
            signature,
            &self.algorithms,
        )
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        verify_tls13_signature(
            message,
            &Modernized::of(certificate, None).certificate,
            signature,
            &self.algorithms,
        )
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn explain(error: &webpki::Error, name: &ServerName<'_>) -> String {
    use webpki::Error::{
        CertExpired, CertNotValidForName, CertNotValidYet, CertRevoked, CrlExpired, UnknownIssuer,
        UnknownRevocationStatus,
    };
    #[expect(clippy::wildcard_enum_match_arm, reason = "the others are rare")]
    match error {
        UnknownIssuer => "is not signed by a valid authority of sslrootcert".to_owned(),
        CertNotValidForName(_) => format!("is not for the host {}", name.to_str()),
        CertExpired { .. } | CertNotValidYet { .. } => "is not valid now".to_owned(),
        CertRevoked => "is revoked".to_owned(),
        CrlExpired { .. } | UnknownRevocationStatus => {
            "has no current revocation list in sslcrl".to_owned()
        }
        other => format!("is refused: {other}"),
    }
}
