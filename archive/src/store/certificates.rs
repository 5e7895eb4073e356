//! Checks a store's certificate against a file, which may have the store's authority or, as for curl, the store's own certificate.

use conclave_config::archive::read_credentials;
use conclave_crypto::tls_provider::provider;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, RootCertStore};
use std::path::Path;
use std::sync::Arc;

#[derive(Debug)]
pub(super) struct Verifier {
    named: Vec<CertificateDer<'static>>,
    chains: Arc<WebPkiServerVerifier>,
}

impl Verifier {
    /// Trusts the certificates of this file, and those of `SSL_CERT_DIR`.
    pub(super) fn read(file: &Path) -> Result<Self, String> {
        let unusable = |why: &str| format!("the file that SSL_CERT_FILE or ca_bundle names {why}");
        let text =
            read_credentials(file).map_err(|it| unusable(&format!("cannot be used: {it}")))?;
        let named = Vec::from_iter(CertificateDer::pem_slice_iter(text.as_bytes()).flatten());
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(named.iter().cloned());
        if !roots.is_empty() && std::env::var_os("SSL_CERT_DIR").is_some() {
            roots.add_parsable_certificates(rustls_native_certs::load_native_certs().certs);
        }
        let chains = WebPkiServerVerifier::builder_with_provider(roots.into(), provider()).build();
        Ok(Self { named, chains: chains.map_err(|_| unusable("has no certificate in PEM"))? })
    }

    pub(super) fn into_config(self) -> ClientConfig {
        let builder =
            ClientConfig::builder_with_provider(provider()).with_safe_default_protocol_versions();
        let builder = builder.expect("ring supports the default versions").dangerous();
        builder.with_custom_certificate_verifier(Arc::new(self)).with_no_client_auth()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        match self.chains.verify_server_cert(own, chain, host, ocsp, now) {
            // The dates are checked before the authority, and the name after it.
            Err(Error::InvalidCertificate(why))
                if lacks_authority(&why) && self.named.contains(own) =>
            {
                verify_server_name(&ParsedCertificate::try_from(own)?, host)?;
                Ok(ServerCertVerified::assertion())
            }
            verdict => verdict,
        }
    }

    fn verify_tls12_signature(
        &self,
        signed: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls12_signature(signed, own, signature)
    }

    fn verify_tls13_signature(
        &self,
        signed: &[u8],
        own: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.chains.verify_tls13_signature(signed, own, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.chains.supported_verify_schemes()
    }
}

/// `openssl req -x509` makes a certificate that is its own authority.
fn lacks_authority(error: &CertificateError) -> bool {
    if let CertificateError::Other(other) = error {
        return matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity));
    }
    matches!(error, CertificateError::UnknownIssuer)
}
