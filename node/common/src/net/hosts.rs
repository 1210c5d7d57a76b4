//! Validates the `Host` header against `--host-whitelist`.
//!
//! ```text
//!   a page of evil.example  --DNS says: 127.0.0.1-->  this server, as Host: evil.example
//! ```
//! In a DNS rebinding attack, a web site resolves its own name to this machine, so that a browser
//! reads local data for it. The `Host` header reveals this. As in etcd, only HTTP/1 without TLS is
//! checked: with TLS the certificate proves the name, and browsers do not use gRPC.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST};
use http::{HeaderValue, Request, Response, StatusCode, Version};
use http_body_util::Full;
use tonic::body::Body;

use crate::logging::throttle::Throttle;
use crate::shell;

/// The accepted host names. An empty list accepts all.
#[derive(Clone, Default, Debug)]
pub struct Hosts(Arc<[String]>, Arc<Throttle>);

impl Hosts {
    /// Accepts these names, or all if one is `*`.
    pub fn new(names: Vec<String>) -> Self {
        let names = names.into_iter().map(|name| name.trim().to_owned());
        let names: Vec<String> = names.filter(|name| !name.is_empty()).collect();
        if names.iter().any(|name| name == "*") {
            Self::default()
        } else {
            Self(names.into(), Arc::default())
        }
    }

    /// Returns etcd's error response if the request's host is not accepted. It is boxed because it
    /// is rare.
    pub fn refusal<B>(&self, request: &Request<B>) -> Option<Box<Response<Body>>> {
        if self.0.is_empty() || request.version() == Version::HTTP_2 {
            return None;
        }
        let authority = authority(request);
        let host = without_port(&authority);
        if self.0.iter().any(|name| name == host) {
            return None;
        }
        let host = shortened(host);
        if let Some(others) = self.1.line() {
            tracing::warn!(
                host,
                "rejected an HTTP request for a host that is not in --host-whitelist{others}"
            );
        }
        let text = format!(
            "\netcd received your request, but the Host header was unrecognized.\n\n\
             To fix this, choose one of the following options:\n\
             - Enable TLS, then any HTTPS request will be allowed.\n\
             - Add the hostname you want to use to the whitelist in settings.\n  \
               - e.g. etcd --host-whitelist {}\n\n\
             This requirement has been added to help prevent \"DNS Rebinding\" attacks \
             (CVE-2018-5702).\n\n",
            shell::quote(host)
        );
        let mut response = Response::new(Body::new(Full::new(Bytes::from(text))));
        *response.status_mut() = StatusCode::MISDIRECTED_REQUEST;
        let kind = HeaderValue::from_static("text/plain; charset=utf-8");
        response.headers_mut().insert(CONTENT_TYPE, kind);
        Some(Box::new(response))
    }
}

/// Returns the host and port that a request names, or an empty string.
pub(super) fn authority<B>(request: &Request<B>) -> Cow<'_, str> {
    if let Some(authority) = request.uri().authority() {
        return authority.as_str().into();
    }
    let header = request.headers().get(HOST).map(HeaderValue::as_bytes);
    String::from_utf8_lossy(header.unwrap_or_default())
}

/// Truncates a client's text for a message, to the maximum length of a DNS name.
pub(super) fn shortened(text: &str) -> &str {
    &text[..text.floor_char_boundary(255)]
}

pub(super) fn without_port(text: &str) -> &str {
    match text.rsplit_once(':') {
        Some(_) if text.ends_with(']') => text.trim_matches(['[', ']']),
        Some((host, _)) if host.ends_with(']') => host.trim_matches(['[', ']']),
        Some((host, _)) if !host.contains(':') => host,
        Some(_) | None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn is_rejected(names: &[&str], host: &str, version: Version) -> bool {
        let names = names.iter().map(|name| (*name).to_owned()).collect();
        let request = Request::builder().version(version).header(HOST, host).body(()).unwrap();
        Hosts::new(names).refusal(&request).is_some()
    }

    #[test]
    fn only_listed_hosts_are_served() {
        let names = ["a.example", "::1"];
        for host in ["a.example", "a.example:2379", "[::1]:2379"] {
            assert!(!is_rejected(&names, host, Version::HTTP_11), "{host}");
        }
        for host in ["b.example", "", "a.example.evil:1", "::1:2"] {
            assert!(is_rejected(&names, host, Version::HTTP_11), "{host}");
        }
        assert!(!is_rejected(&names, "b.example", Version::HTTP_2));
        assert!(!is_rejected(&["a.example", "*"], "b.example", Version::HTTP_11));
        assert!(!is_rejected(&[""], "b.example", Version::HTTP_11));
    }
}
