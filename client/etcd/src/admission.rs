//! Keeps out web pages, other users of the machine, and the holders of certificates with other names than the allowed ones.

use conclave_system::users::{self, ROOT};
use http::header::{HOST, ORIGIN, REFERER};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Method, Uri, Version};
use std::net::{IpAddr, SocketAddr};
use std::sync::LazyLock;

use crate::caller::Caller;
use crate::gateway::{Gateway, Options};
use crate::log::is_news;
use crate::own;

/// The reason why a request must not be served, if there is one.
pub(crate) fn refusal(gateway: &Gateway, head: &Parts, caller: &Caller) -> Option<String> {
    if let Some((from, sentence)) = stranger(&gateway.options, caller) {
        if is_news(&sentence) {
            tracing::warn!(%from, "{sentence}");
        }
        return Some(sentence);
    }
    let sentence = "the gateway serves no web pages, except events to those of --allow-origin: send no Origin header, and \
                    without TLS call it by localhost, a loopback address or the host of --advertise-client-url";
    (may_be_from_a_page(gateway, head, caller) && allowed_page(gateway, head).is_none())
        .then(|| sentence.to_owned())
}

/// The address of a caller that is not authorized, and the reason. Without allowed names every certificate passes.
fn stranger(options: &Options, caller: &Caller) -> Option<(SocketAddr, String)> {
    match caller {
        Caller::Certified { from, names, .. } => {
            let allowed = &options.allowed_names;
            (!allowed.is_empty() && !names.iter().any(|name| allowed.contains(name))).then(|| {
                (*from, format!("the gateway does not allow a certificate with the names {names:?}"))
            })
        }
        Caller::Loopback { .. } if options.allows_any_user => None,
        Caller::Loopback { from, uid: Some(uid) } => {
            static OWN: LazyLock<Option<u32>> = LazyLock::new(users::own);
            (*uid != ROOT && Some(*uid) != *OWN && !options.allowed_users.contains(uid)).then(|| {
                (*from, format!("the gateway does not serve user {uid}; its operator can admit it with --allow-user {uid}"))
            })
        }
        Caller::Loopback { from, uid: None } => Some((
            *from,
            "the system does not name the user of this connection, so the gateway serves it only with --allow-user any".to_owned(),
        )),
        // The socket's permissions have admitted it.
        Caller::Process { .. } => None,
    }
}

/// The origin of the page that asks for events, if it is an allowed one. Behind a proxy of its own origin, only `Referer` names it.
pub(crate) fn allowed_page<'a>(gateway: &'a Gateway, head: &Parts) -> Option<&'a str> {
    let page = head.headers.get(ORIGIN).or_else(|| head.headers.get(REFERER))?.to_str().ok()?;
    let (path, reads) = (head.uri.path(), [Method::GET, Method::OPTIONS].contains(&head.method));
    let is_of = |origin: &&str| {
        page.strip_prefix(origin).is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    };
    let mut origins = gateway.options.allowed_origins.iter().map(String::as_str);
    origins
        .find(is_of)
        .filter(|_| reads && path.starts_with(own::PREFIX) && path.ends_with("/events"))
}

/// Any page in the user's browser can send requests to a loopback port, or to a server for which the browser has a
/// certificate. The browser names the page in `Origin` whenever it posts, and otherwise says in `Sec-Fetch-Site` that a
/// page asks. A page can also get its own DNS name to resolve to loopback and then read responses; `Host` shows that.
/// Without TLS browsers never speak HTTP/2.
fn may_be_from_a_page(
    gateway: &Gateway,
    Parts { headers, version, .. }: &Parts,
    caller: &Caller,
) -> bool {
    let may_be_rebound = matches!(caller, Caller::Loopback { .. })
        && *version != Version::HTTP_2
        && headers.get(HOST).is_some_and(|host| !is_own(gateway, host));
    may_be_rebound
        || headers.contains_key(ORIGIN)
        || headers.get("sec-fetch-site").is_some_and(|site| site != "none")
}

/// Most reverse proxies pass on the name by which they were called.
fn is_own(gateway: &Gateway, host: &HeaderValue) -> bool {
    let urls = gateway.options.other_urls.iter().chain([&gateway.identity.client_url]);
    let mut advertised = urls.filter_map(|it| it.parse::<Uri>().ok());
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost")
            || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
            || advertised
                .any(|url| url.host().is_some_and(|it| it.eq_ignore_ascii_case(authority.host())))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixture;
    use http::Request;
    use std::sync::Arc;

    fn passes(caller: &Caller, header: (&str, &str)) -> bool {
        passes_at("/", caller, header)
    }

    fn passes_at(path: &str, caller: &Caller, (name, value): (&str, &str)) -> bool {
        let (head, ()) = Request::get(path).header(name, value).body(()).unwrap().into_parts();
        let mut gateway = Arc::into_inner(fixture::gateway(&Default::default())).unwrap();
        gateway.options.allowed_names = vec!["app".into()];
        gateway.options.allowed_origins = vec!["https://example.com".into()];
        gateway.options.other_urls = vec!["https://ledger.example.com".into()];
        refusal(&gateway, &head, caller).is_none()
    }

    #[test]
    fn an_allowed_page_gets_only_events_and_a_proxy_may_keep_an_advertised_host() {
        let (caller, events) = (fixture::local(), "/conclave/v1/applications/a/events");
        assert!(passes_at(events, &caller, ("origin", "https://example.com")));
        for other in
            ["https://example.com.example.org", "https://example.com:8443", "http://example.com"]
        {
            assert!(!passes_at(events, &caller, ("origin", other)), "{other}");
        }
        assert!(!passes_at("/conclave/v1/history", &caller, ("origin", "https://example.com")));
        assert!(passes(&caller, ("host", "ledger.example.com:443")));
        assert!(!passes(&caller, ("host", "example.com")));
    }

    #[test]
    fn a_port_without_tls_serves_its_own_user_root_and_the_allowed_ones() {
        let served = |options: &Options| {
            let from = "127.0.0.1:1".parse().unwrap();
            [Some(ROOT), users::own().or(Some(ROOT)), Some(54_321), Some(54_322), None]
                .map(|uid| stranger(options, &Caller::Loopback { from, uid }).is_none())
        };
        let mut options = Options::default();
        assert_eq!(served(&options), [true, true, false, false, false]);
        assert_eq!(stranger(&options, &Caller::Process { uid: 54_321, pid: None }), None);
        options.allowed_users = vec![54_321];
        assert_eq!(served(&options), [true, true, true, false, false]);
        options.allows_any_user = true;
        assert_eq!(served(&options), [true; 5]);
    }

    #[test]
    fn a_certificate_needs_an_allowed_name_and_does_not_admit_a_page() {
        let to = "127.0.0.1:1".parse().unwrap();
        let named = |name: &str| Caller::Certified { from: to, to, names: vec![name.to_owned()] };
        for host in ["localhost", "LOCALHOST:1", "127.0.0.2:2379", "[::1]:2379"] {
            assert!(passes(&fixture::local(), ("host", host)), "{host}");
        }
        assert!(passes(&named("app"), ("host", "example.com")));
        assert!(!passes(&named("app2"), ("host", "example.com")));
        assert!(!passes(&named("app"), ("origin", "https://example.com")));
        assert!(!passes(&named("app"), ("sec-fetch-site", "cross-site")));
    }
}
