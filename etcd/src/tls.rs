//! Mutual TLS with X.509 certificates, as etcd's clients expect it.

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::sync::Arc;
use tokio_rustls::TlsAcceptor;

/// The gateway's certificate, and the authorities one of which must have signed each client's.
pub struct Tls(pub(crate) TlsAcceptor);

/// The reason why [`Tls`] cannot be set up.
#[derive(Debug, thiserror::Error)]
pub enum TlsError {
    /// The gateway's certificates cannot be read.
    #[error("it is not a list of certificates in PEM")]
    Certificate,
    /// The key cannot be read.
    #[error("it is not an unencrypted private key in PEM")]
    Key,
    /// The authorities' certificates cannot be read.
    #[error("it is not a list of valid certificates in PEM")]
    Authorities,
    /// The key is not that of the certificate, or is of an unsupported kind.
    #[error("it does not fit the certificate: {0}")]
    Unusable(rustls::Error),
}

impl Tls {
    /// Takes the contents of three PEM files: the gateway's chain of certificates, its key, and the authorities.
    ///
    /// # Errors
    /// If one of them is malformed, or the key does not fit the chain.
    pub fn new(chain: &[u8], key: &[u8], authorities: &[u8]) -> Result<Self, TlsError> {
        let chain = certificates(chain).ok_or(TlsError::Certificate)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| TlsError::Key)?;
        let mut roots = RootCertStore::empty();
        for authority in certificates(authorities).ok_or(TlsError::Authorities)? {
            roots.add(authority).map_err(|_| TlsError::Authorities)?;
        }
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let clients = WebPkiClientVerifier::builder_with_provider(roots.into(), provider.clone());
        let clients = clients.build().map_err(|_| TlsError::Authorities)?;
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .and_then(|config| {
                config.with_client_cert_verifier(clients).with_single_cert(chain, key)
            })
            .map_err(TlsError::Unusable)?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        Ok(Self(TlsAcceptor::from(Arc::new(config))))
    }
}

/// All certificates of a file; `None` if it has none, or a malformed one.
fn certificates(pem: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    certificates.ok().filter(|certificates| !certificates.is_empty())
}
