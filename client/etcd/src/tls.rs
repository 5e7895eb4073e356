//! Mutual TLS with X.509 certificates, as etcd's clients expect it.

use conclave_crypto::tls_provider::provider;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;
use x509_cert::Certificate;
use x509_cert::der::Decode as _;
use x509_cert::ext::pkix::SubjectAltName;
use x509_cert::ext::pkix::name::GeneralName;

use crate::log::is_news;
use crate::revocation::{ForeignRevocations, Revocations};

/// The longest that a stranger holds a connection.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

/// An open connection's certificate is checked again this often, since it may have expired.
const RECHECK_INTERVAL: Duration = Duration::from_secs(600);

/// The gateway's certificate, and the authorities one of which must have signed each client's.
/// Clones share them.
#[derive(Clone)]
pub struct Tls(watch::Sender<Loaded>);

#[derive(Clone)]
struct Loaded {
    acceptor: TlsAcceptor,
    authorities: Arc<[CertificateDer<'static>]>,
    /// It trusts the authorities that are not revoked; `None` if all are.
    clients: Option<Arc<dyn ClientCertVerifier>>,
    revocations: Arc<Revocations>,
    /// The time in which the gateway's chain is valid.
    valid: Range<SystemTime>,
}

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
        let valid = validity(&chain).ok_or(TlsError::Certificate)?;
        let key = PrivateKeyDer::from_pem_slice(key).map_err(|_| TlsError::Key)?;
        let authorities = certificates(authorities).ok_or(TlsError::Authorities)?;
        let clients = verifier(&authorities).ok_or(TlsError::Authorities)?;
        let provider = provider();
        let mut config = ServerConfig::builder_with_provider(provider)
            .with_protocol_versions(&[&rustls::version::TLS13])
            .and_then(|config| {
                config.with_client_cert_verifier(Arc::clone(&clients)).with_single_cert(chain, key)
            })
            .map_err(TlsError::Unusable)?;
        config.alpn_protocols = vec![b"h2".to_vec(), b"http/1.1".to_vec()];
        let acceptor = TlsAcceptor::from(Arc::new(config));
        Ok(Self(watch::Sender::new(Loaded {
            acceptor,
            authorities: authorities.into(),
            clients: Some(clients),
            revocations: Arc::default(),
            valid,
        })))
    }

    /// Checks that the trusted authorities have issued all these lists.
    ///
    /// # Errors
    /// The first list that none of them has signed.
    pub fn check_revocations(&self, revocations: &Revocations) -> Result<(), ForeignRevocations> {
        revocations.check_issuers(&self.0.borrow().authorities)
    }

    /// The same, which also refuses each client that relies on one of these certificates. If [`Self::check_revocations`] fails, it
    /// is unknown who was to be revoked, so all clients are refused.
    #[must_use]
    pub fn with_revocations(self, revocations: Revocations) -> Self {
        let checked = self.check_revocations(&revocations);
        self.0.send_modify(|loaded| {
            loaded.revoke(Arc::new(revocations));
            if let Err(error) = checked {
                tracing::error!("the gateway refuses all certificates: {error}");
                loaded.clients = None;
            }
        });
        self
    }

    /// The time at which clients begin to refuse the gateway's certificate.
    pub(crate) fn expires(&self) -> SystemTime {
        self.0.borrow().valid.end
    }

    /// Says that the gateway's chain is not valid now, if that is so.
    pub(crate) fn trouble(&self) -> Option<String> {
        let (Range { start, end }, now) = (self.0.borrow().valid.clone(), SystemTime::now());
        let (what, time) =
            if now < start { ("is valid only from", start) } else { ("expired at", end) };
        let time = humantime::format_rfc3339_seconds(time);
        (!(start..end).contains(&now)).then(|| {
            format!("the gateway's own certificate, or an intermediate one, {what} {time}; put valid ones into its file")
        })
    }

    /// Takes these certificates for all further connections, and ends the open ones of clients that they do not admit.
    pub fn replace(&self, next: &Self) {
        let next = next.0.borrow().clone();
        self.0.send_replace(next);
    }

    /// As [`Self::replace`], but the present revocations stay in force.
    pub fn replace_keeping_revocations(&self, next: &Self) {
        let mut next = next.0.borrow().clone();
        self.0.send_modify(|loaded| {
            next.revoke(Arc::clone(&loaded.revocations));
            *loaded = next;
        });
    }

    /// Returns the connection and the client's certificates, or logs why the handshake has failed.
    pub(crate) async fn accept(
        &self,
        socket: TcpStream,
        from: SocketAddr,
    ) -> Option<(TlsStream<TcpStream>, TlsClient)> {
        let handshake = self.0.borrow().acceptor.accept(socket);
        match tokio::time::timeout(HANDSHAKE_TIME, handshake).await.ok()? {
            Ok(connection) => {
                let chain = connection.get_ref().1.peer_certificates()?.to_vec();
                let names = names(chain.first()?);
                let mut admitted = TlsClient { names, from, chain, loaded: self.0.subscribe() };
                admitted.is_trusted().then_some((connection, admitted))
            }
            Err(error) => {
                // Other errors are those of port scans and of a balancer's checks.
                let reason = explain(error.get_ref()?.downcast_ref()?);
                let reason = self.trouble().unwrap_or(reason);
                if is_news(&reason) {
                    tracing::warn!(%from, "a TLS handshake failed: {reason}");
                }
                None
            }
        }
    }
}

impl Loaded {
    fn revoke(&mut self, revocations: Arc<Revocations>) {
        // A client need not show an intermediate authority that the gateway has in its file.
        self.clients = verifier(self.authorities.iter().filter(|it| !revocations.may_contain(it)));
        self.revocations = revocations;
    }
}

/// The client of a connection whose handshake has succeeded.
pub(crate) struct TlsClient {
    pub names: Vec<String>,
    from: SocketAddr,
    chain: Vec<CertificateDer<'static>>,
    loaded: watch::Receiver<Loaded>,
}

impl TlsClient {
    /// Ends when the gateway no longer trusts this client.
    pub(crate) async fn distrusted(mut self) {
        loop {
            if let Ok(Err(_)) = tokio::time::timeout(RECHECK_INTERVAL, self.loaded.changed()).await
            {
                // The gateway is stopping, so its certificates no longer change.
                std::future::pending::<()>().await;
            }
            if !self.is_trusted() {
                return;
            }
        }
    }

    /// Logs why not. A resumed handshake checks no certificate, so this checks all again.
    fn is_trusted(&mut self) -> bool {
        let Loaded { clients, revocations, .. } = self.loaded.borrow_and_update().clone();
        let verified = clients
            .map(|it| it.verify_client_cert(&self.chain[0], &self.chain[1..], UnixTime::now()));
        let reason = match verified {
            Some(Err(error)) => explain(&error),
            Some(Ok(_)) if !self.chain.iter().any(|it| revocations.may_contain(it)) => return true,
            Some(Ok(_)) | None => "the client's certificate is revoked".to_owned(),
        };
        let sentence = format!("a connection of {:?} was closed: {reason}", self.names);
        if is_news(&sentence) {
            tracing::warn!(from = %self.from, "{sentence}");
        }
        false
    }
}

/// Checks clients against these authorities; `None` if there is none, or a malformed one.
fn verifier<'a>(
    authorities: impl IntoIterator<Item = &'a CertificateDer<'static>>,
) -> Option<Arc<dyn ClientCertVerifier>> {
    let mut roots = RootCertStore::empty();
    authorities.into_iter().try_for_each(|it| roots.add(it.clone())).ok()?;
    let provider = provider();
    WebPkiClientVerifier::builder_with_provider(roots.into(), provider).build().ok()
}

/// The time in which all certificates of a chain are valid, apart from roots, which clients have themselves.
fn validity(chain: &[CertificateDer<'_>]) -> Option<Range<SystemTime>> {
    let (mut start, mut end) = (Duration::ZERO, Duration::MAX);
    for (index, certificate) in chain.iter().enumerate() {
        let certificate = Certificate::from_der(certificate).ok()?;
        let fields = certificate.tbs_certificate();
        if index == 0 || fields.issuer() != fields.subject() {
            start = start.max(fields.validity().not_before.to_unix_duration());
            end = end.min(fields.validity().not_after.to_unix_duration());
        }
    }
    Some(UNIX_EPOCH + start..UNIX_EPOCH.checked_add(end)?)
}

/// The common name and the DNS names of a certificate.
fn names(certificate: &[u8]) -> Vec<String> {
    let Ok(certificate) = Certificate::from_der(certificate) else { return Vec::new() };
    let fields = certificate.tbs_certificate();
    let common =
        fields.subject().common_name().ok().flatten().map(|name| name.value().into_owned());
    let others = fields
        .get_extension::<SubjectAltName>()
        .ok()
        .flatten()
        .into_iter()
        .flat_map(|(_, it)| it.0);
    let dns = others.filter_map(|name| {
        if let GeneralName::DnsName(name) = name { Some(name.to_string()) } else { None }
    });
    common.into_iter().chain(dns).collect()
}

/// rustls names most causes by an identifier alone.
fn explain(error: &rustls::Error) -> String {
    let advice = [
        // An alert names its cause with the same words, but speaks of the gateway's certificate.
        (
            "AlertReceived",
            "the client has given up, as it does if it does not trust the gateway's certificate",
        ),
        (
            "UnsupportedCertVersion",
            "the client's certificate has X.509 version 1; sign it again with extendedKeyUsage=clientAuth",
        ),
        ("UnknownIssuer", "no trusted authority has signed the client's certificate"),
        ("NoCertificatesPresented", "the client has sent no certificate"),
        ("Expired", "the client's certificate has expired"),
        ("InvalidContentType", "the client does not speak TLS; its URL needs https"),
        ("PeerIncompatible", "the client does not speak TLS 1.3"),
    ];
    let identifiers = format!("{error:?}");
    let known = advice.iter().find(|(identifier, _)| identifiers.contains(identifier));
    known.map_or_else(|| error.to_string(), |(_, sentence)| (*sentence).to_owned())
}

/// All certificates of a file; `None` if it has none, or a malformed one.
fn certificates(pem: &[u8]) -> Option<Vec<CertificateDer<'static>>> {
    let certificates: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(pem).collect();
    certificates.ok().filter(|certificates| !certificates.is_empty())
}
