//! Keeps out web pages, and the holders of certificates with other names than the allowed ones.

use http::header::{HOST, ORIGIN};
use http::request::Parts;
use http::uri::Authority;
use http::{HeaderValue, Version};
use std::net::IpAddr;

use crate::caller::Caller;
use crate::log::is_news;

/// The reason why a request must not be served, if there is one. Without `allowed` names every certificate passes.
pub(crate) fn refusal(head: &Parts, caller: &Caller, allowed: &[String]) -> Option<String> {
    if let Caller::Certified { from, names, .. } = caller
        && !allowed.is_empty()
        && !names.iter().any(|name| allowed.contains(name))
    {
        let sentence = format!("the gateway does not allow a certificate with the names {names:?}");
        if is_news(&sentence) {
            tracing::warn!(%from, "{sentence}");
        }
        return Some(sentence);
    }
    let sentence = "the gateway serves no web pages: send no Origin header, and without TLS \
                    call it by localhost or a loopback address";
    may_be_from_a_page(head, caller).then(|| sentence.to_owned())
}

/// Any page in the user's browser can send requests to a loopback port, or to a server for which the browser has a
/// certificate. The browser names the page in `Origin` whenever it posts, and otherwise says in `Sec-Fetch-Site` that a
/// page asks. A page can also get its own DNS name to resolve to loopback and then read responses; `Host` shows that.
/// Without TLS browsers never speak HTTP/2.
fn may_be_from_a_page(Parts { headers, version, .. }: &Parts, caller: &Caller) -> bool {
    let may_be_rebound = matches!(caller, Caller::Loopback(_))
        && *version != Version::HTTP_2
        && headers.get(HOST).is_some_and(|host| !is_loopback(host));
    may_be_rebound
        || headers.contains_key(ORIGIN)
        || headers.get("sec-fetch-site").is_some_and(|site| site != "none")
}

fn is_loopback(host: &HeaderValue) -> bool {
    Authority::try_from(host.as_bytes()).is_ok_and(|authority| {
        let name = authority.host().trim_matches(['[', ']']);
        name.eq_ignore_ascii_case("localhost")
            || name.parse::<IpAddr>().is_ok_and(|address| address.is_loopback())
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use http::Request;

    fn passes(caller: &Caller, (name, value): (&str, &str)) -> bool {
        let (head, ()) = Request::get("/").header(name, value).body(()).unwrap().into_parts();
        refusal(&head, caller, &["app".to_owned()]).is_none()
    }

    #[test]
    fn a_certificate_needs_an_allowed_name_and_does_not_admit_a_page() {
        let to = "127.0.0.1:1".parse().unwrap();
        let named = |name: &str| Caller::Certified { from: to, to, names: vec![name.to_owned()] };
        for host in ["localhost", "LOCALHOST:1", "127.0.0.2:2379", "[::1]:2379"] {
            assert!(passes(&Caller::Loopback(to), ("host", host)), "{host}");
        }
        assert!(passes(&named("app"), ("host", "example.com")));
        assert!(!passes(&named("app2"), ("host", "example.com")));
        assert!(!passes(&named("app"), ("origin", "https://example.com")));
        assert!(!passes(&named("app"), ("sec-fetch-site", "cross-site")));
    }
}
