//! The HTTP client of a bucket. A store need not be trusted, so it can neither fill the memory nor redirect a request.

use super::certificates::Verifier;
use super::settings::Settings;
use crate::segment::OBJECT_BYTES_MAX;
use futures_util::future::BoxFuture;
use http_body_util::{BodyExt as _, Limited};
use object_store::aws::AmazonS3ConfigKey as Key;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse,
    HttpResponseBody, HttpService,
};
use object_store::{ClientConfigKey, ClientOptions};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

const CONNECT_MAX: Duration = Duration::from_secs(10);

/// The longest response that is not an object. A page of a listing has a thousand names of at most 1 KiB. Bytes.
const DOCUMENT_BYTES_MAX: usize = 8 << 20;

/// The error of a longer response.
#[derive(Debug, thiserror::Error)]
#[error("the store's response is longer than any valid one")]
pub(super) struct TooLong;

#[derive(Clone, Debug)]
pub(super) struct Connector {
    client: reqwest::Client,
    allows_http: bool,
}

impl Connector {
    pub(super) fn new(settings: &Settings, silence_max: Option<Duration>) -> Result<Self, String> {
        // It fails only if a provider is installed already.
        let _ = Arc::unwrap_or_clone(conclave_crypto::tls_provider::provider()).install_default();
        let mut builder = reqwest::Client::builder()
            .user_agent("conclave")
            .http1_only()
            .redirect(reqwest::redirect::Policy::none())
            .connect_timeout(CONNECT_MAX);
        if let Some(silence_max) = silence_max {
            builder = builder.read_timeout(silence_max);
        }
        // With keys, no other server is asked for credentials.
        let only = settings.endpoint().filter(|_| settings.get(Key::AccessKeyId).is_some());
        let only = only.and_then(|it| reqwest::Url::parse(it).ok());
        if only.as_ref().and_then(|it| it.host_str()).is_some_and(is_loopback) {
            builder = builder.no_proxy();
        }
        if only.is_some_and(|it| it.scheme() == "http") {
            // A machine without any trusted certificate can still reach such a store.
            builder = builder.tls_certs_only([]);
        } else if let Some(file) = settings.certificates() {
            builder = builder.tls_backend_preconfigured(Verifier::read(file)?.into_config());
        }
        let client = builder.build().map_err(|_| {
            "this machine has no trusted certificates; install them, or name a file in SSL_CERT_FILE"
        })?;
        Ok(Self { client, allows_http: false })
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        if request.uri().scheme_str() != Some("https") && !self.allows_http {
            return Err(failure("the service that gives the credentials needs an https:// URL"));
        }
        let is_for_object = request.uri().query().is_none();
        let response = HttpService::call(&self.client, request).await?;
        let is_object = is_for_object && response.status().is_success();
        let bytes_max = if is_object { OBJECT_BYTES_MAX as usize } else { DOCUMENT_BYTES_MAX };
        Ok(response.map(|body| {
            HttpResponseBody::new(Limited::new(body, bytes_max).map_err(|error| {
                let too_long = |_| HttpError::new(HttpErrorKind::Decode, TooLong);
                error.downcast().map_or_else(too_long, |error| *error)
            }))
        }))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let allowed = options.get_config_value(&ClientConfigKey::AllowHttp);
        let allows_http = allowed.as_deref() == Some("true");
        Ok(HttpClient::new(Self { client: self.client.clone(), allows_http }))
    }
}

impl HttpService for Connector {
    fn call<'own, 'call>(
        &'own self,
        request: HttpRequest,
    ) -> BoxFuture<'call, Result<HttpResponse, HttpError>>
    where
        'own: 'call,
        Self: 'call,
    {
        Box::pin(self.send(request))
    }
}

/// A proxy would reach its own machine at such a host.
fn is_loopback(host: &str) -> bool {
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|it| it.is_loopback())
}

/// An error that is not retried.
fn failure(why: &str) -> HttpError {
    HttpError::new(HttpErrorKind::Decode, std::io::Error::other(why))
}
